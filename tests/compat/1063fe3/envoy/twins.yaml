# A plain Envoy with twin routes: [1] to [4]. `ombre init --twins` adds them to yours. envoy/minimal.yaml needs no twins.
# Replace the secret everywhere by the output of `openssl rand -hex 16`: it keeps clients from choosing a twin route.
admin:
  address:
    socket_address:
      address: 127.0.0.1
      port_value: 9901

static_resources:
  listeners:
    - name: traffic
      address:
        socket_address:
          address: 127.0.0.1
          port_value: 8080
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: traffic
                http_filters:
                  # [1] The filter, before the router and before filters that edit headers.
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        failure_policy: FAIL_OPEN
                        configuration:
                          "@type": type.googleapis.com/google.protobuf.StringValue
                          value: '{"cluster": "ombre_controller", "secret": "replace-this-secret"}'
                        vm_config:
                          vm_id: ombre
                          code:
                            local:
                              filename: target/ombre.wasm

                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  # [2] Upstreams do not see the secret.
                  request_headers_to_remove:
                    - x-ombre-route

                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        # [3] A twin of the route for each version: SECRET/SERVICE/CLUSTER.
                        - match:
                            prefix: /
                            headers:
                              - name: x-ombre-route
                                string_match:
                                  exact: replace-this-secret/shop/demo_v1
                          route:
                            cluster: demo_v1
                        - match:
                            prefix: /
                            headers:
                              - name: x-ombre-route
                                string_match:
                                  exact: replace-this-secret/shop/demo_v2
                          route:
                            cluster: demo_v2

                        # The original route serves requests that the filter does not decide.
                        - match:
                            prefix: /
                          route:
                            cluster: demo_v1
  clusters:
    # [4] The controller's `--local-socket`.
    - name: ombre_controller
      load_assignment:
        cluster_name: ombre_controller
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    pipe:
                      path: ombre-run/delivery.sock

    - name: demo_v1
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
    - name: demo_v2
      load_assignment:
        cluster_name: demo_v2
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } } }] }]
