# An Envoy that routes by `cluster_header`, which allows path rewrites and new versions without a new route: the eight
# places marked [1] to [8]. The keys around them show where each belongs. `ombre example minimal` is the shorter form.

# [1] A unique name for this Envoy. During a rollback the controller checks for each name whether that Envoy
# refuses writes. `--service-node NAME` also sets it.
node: { id: envoy-1, cluster: ombre }

# [2] The poller, one per Envoy. It fetches policies from the controller.
bootstrap_extensions:
  - name: envoy.bootstrap.wasm
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.wasm.v3.WasmService
      singleton: true
      config:
        name: ombre_poller
        root_id: poller
        configuration:
          "@type": type.googleapis.com/google.protobuf.StringValue
          value: '{"cluster": "ombre_controller"}'
        vm_config: &ombre_vm
          vm_id: ombre
          runtime: envoy.wasm.runtime.v8
          code: { local: { filename: target/ombre.wasm } }

# [8] Optional statistics. The filter reports how requests end; these add shadow steps and the health of hosts.
stats_flush_interval: 1s
stats_sinks:
  - name: envoy.stat_sinks.open_telemetry
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.stat_sinks.open_telemetry.v3.SinkConfig
      grpc_service: { envoy_grpc: { cluster_name: ombre_controller } }
      emit_tags_as_attributes: false
      use_tag_extracted_name: false
      resource_detectors:
        - name: envoy.tracers.opentelemetry.resource_detectors.static_config
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.tracers.opentelemetry.resource_detectors.v3.StaticConfigResourceDetectorConfig
            attributes: { node: envoy-1 } # The same as `node.id`.
      custom_metric_conversions:
        matcher_list:
          matchers:
            - predicate:
                not_matcher:
                  single_predicate:
                    input:
                      name: name
                      typed_config: { "@type": type.googleapis.com/envoy.extensions.matching.common_inputs.stats.v3.StatFullNameMatchInput }
                    value_match:
                      safe_regex:
                        google_re2: {}
                        regex: '(cluster\..+\.((retry\.)?upstream_rq_completed|upstream_rq_([1-5]xx|101|304|401|403|404|429)|upstream_rq_total|upstream_rq_active|upstream_rq_time|upstream_(rq_timeout|rq_per_try_timeout|rq_per_try_idle_timeout|rq_rx_reset|cx_destroy_remote_with_active_rq|cx_protocol_error|rq_tx_reset|cx_destroy_local_with_active_rq)|grpc\.(.+\.)?([2-9]|1[0-6])|membership_total|membership_healthy|upstream_(cx|rq_pending|rq_active)_overflow)|vhost\..+\.route\..+|server\.(uptime|live)|server\.state|http\..+\.no_cluster)'
              on_match:
                action:
                  name: drop
                  typed_config: { "@type": type.googleapis.com/envoy.extensions.stat_sinks.open_telemetry.v3.SinkConfig.DropAction }

# The limits of `degrade` for slow requests must be buckets: 400 and 800 ms by default.
stats_config:
  histogram_bucket_settings:
    - match: { safe_regex: { regex: '(cluster|vhost\..+\.route)\..+' } }
      buckets: [1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10000, 30000]

static_resources:
  listeners:
    - name: traffic
      address: { socket_address: { address: 127.0.0.1, port_value: 8080 } }
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: traffic

                # [3] Normalize paths, addresses and headers. Otherwise a client could bypass a route or the
                # header removal in [4] with another spelling: /b/../a, x_ombre_group.
                use_remote_address: true
                normalize_path: true
                common_http_protocol_options: { headers_with_underscores_action: DROP_HEADER }

                # [4] Remove ombre's headers from client requests, and set the default: your stable cluster.
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        - remove: x-traffic-tag
                        - append:
                            header: { key: x-ombre-cluster, value: my_service }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        - append:
                            header: { key: connection, value: upgrade }
                            append_action: OVERWRITE_IF_EXISTS

                http_filters:
                  # [5] The filter, after authentication and before the router.
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        name: ombre
                        root_id: worker
                        vm_config: *ombre_vm
                        failure_policy: FAIL_RELOAD
                        reload_config: { backoff: { base_interval: 0.02s } }
                  # Counts failed gRPC calls, which are HTTP 200 everywhere else.
                  - name: envoy.filters.http.grpc_stats
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.grpc_stats.v3.FilterConfig
                      stats_for_all_methods: false
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: { prefix: / }
                          # [6] This replaces `cluster: my_service`. The headers below go to the client.
                          route: { cluster_header: x-ombre-cluster }
                      response_headers_to_add:
                        - header: { key: x-ombre-decision, value: "%REQ(x-ombre-decision)%" }
                          append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        - header: { key: x-ombre-trace, value: "%FILTER_STATE(wasm.ombre_trace:PLAIN)%" }
                          append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        - header: { key: set-cookie, value: "%REQ(x-ombre-set-cookie)%" }
                          append_action: APPEND_IF_EXISTS_OR_ADD
                        - header: { key: vary, value: "%REQ(x-ombre-vary)%" }
                          append_action: APPEND_IF_EXISTS_OR_ADD
                        - header: { key: cache-control, value: "%REQ(x-ombre-cache-control)%" }
                          append_action: APPEND_IF_EXISTS_OR_ADD

  clusters:
    # [7] The controller's `--local-socket`. If the controller runs on another machine, use
    # controller-over-tls.yaml. Keep your own clusters, one per version.
    - name: ombre_controller
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { pipe: { path: ombre-run/delivery.sock } } } }] }]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            http2_protocol_options: { connection_keepalive: { interval: 10s, timeout: 5s } }
    - name: my_service
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: my_service
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
