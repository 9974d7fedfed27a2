# The cluster of a controller on another machine. It replaces `ombre_controller` in the other examples.
# Start the controller with
# `ombre serve --delivery-listen 0.0.0.0:8601 --delivery-tls-cert .. --delivery-tls-key .. --delivery-tls-client-ca ..`.
# The tests start an Envoy with this cluster. They replace only the address and the paths.
    - name: ombre_controller
      type: STRICT_DNS
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: ombre.internal, port_value: 8601 } } } }] }]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            http2_protocol_options: { connection_keepalive: { interval: 10s, timeout: 5s } }
      upstream_connection_options:
        tcp_keepalive: { keepalive_probes: 3, keepalive_time: 10, keepalive_interval: 5 }
      transport_socket:
        name: envoy.transport_sockets.tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          sni: ombre.internal
          common_tls_context:
            # Without P-384, Envoy refuses a controller whose key is on that curve. For an Ed25519 key, add
            # `signature_algorithms: [ed25519]`.
            tls_params: { ecdh_curves: [P-256, P-384] }
            # This Envoy's own certificate. One of its DNS names or URIs must be the `node.id`, a SPIFFE URI with its
            # trust domain and its whole path. If the controller asks for no certificate, leave it out, and put a token
            # into the filter's configuration: `"token": "ombre_.."`, and into the
            # `grpc_service` of the sink: `initial_metadata: [{ key: authorization, value: Bearer ombre_.. }]`.
            tls_certificates:
              - certificate_chain: { filename: /etc/ombre/envoy.pem }
                private_key: { filename: /etc/ombre/envoy.key }
            # Without both fields Envoy accepts policies from any server.
            validation_context:
              trusted_ca: { filename: /etc/ombre/ca.pem }
              match_typed_subject_alt_names: [{ san_type: DNS, matcher: { exact: ombre.internal } }]
