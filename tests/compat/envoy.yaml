# The Envoy of the gate. Its one route has a cluster specifier for all services of policy.yaml, which match by their `routes`.
node:
  id: envoy-1
  cluster: ombre-demo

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

                use_remote_address: true
                preserve_external_request_id: true
                request_id_extension:
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.request_id.uuid.v3.UuidRequestIdConfig
                    pack_trace_reason: false

                normalize_path: true
                merge_slashes: false
                path_with_escaped_slashes_action: KEEP_UNCHANGED

                max_request_headers_kb: 96
                common_http_protocol_options:
                  max_headers_count: 400
                  idle_timeout: 3600s
                  headers_with_underscores_action: DROP_HEADER

                http_filters:
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        failure_policy: FAIL_OPEN
                        configuration:
                          "@type": type.googleapis.com/google.protobuf.StringValue
                          value: '{"cluster": "ombre_controller", "secret": "only-for-the-gate", "specifier": true}'
                        vm_config:
                          vm_id: ombre
                          code:
                            local:
                              filename: target/ombre.wasm
                  - name: envoy.filters.http.grpc_stats
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.grpc_stats.v3.FilterConfig
                      stats_for_all_methods: false
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                route_config:
                  name: traffic
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: { prefix: / }
                          route: { cluster_specifier_plugin: shop.shared, timeout: 15s }
                  request_headers_to_remove: [x-ombre-route]
                  cluster_specifier_plugins:
                    - extension:
                        name: shop.shared
                        typed_config:
                          "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.MatcherClusterSpecifier
                          cluster_matcher:
                            matcher_tree:
                              input:
                                name: x-ombre-route
                                typed_config:
                                  "@type": type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                                  header_name: x-ombre-route
                              exact_match_map:
                                map:
                                  only-for-the-gate/demo_v1:
                                    action:
                                      name: demo_v1
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: demo_v1
                                  only-for-the-gate/demo_v2:
                                    action:
                                      name: demo_v2
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: demo_v2
                                  only-for-the-gate/healthy:
                                    action:
                                      name: healthy
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: healthy
                                  only-for-the-gate/failing:
                                    action:
                                      name: failing
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: failing
                            on_no_match:
                              action:
                                name: demo_v1
                                typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                  cluster: demo_v1

  clusters:
    - name: demo_v1
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
      circuit_breakers: &version_limits
        thresholds: [{ max_connections: 1024, max_pending_requests: 1024, max_requests: 4096, max_retries: 16 }]
      outlier_detection: &version_health
        split_external_local_origin_errors: true
        consecutive_local_origin_failure: 5
        consecutive_5xx: 20
        interval: 2s
        base_ejection_time: 5s
        max_ejection_percent: 50

    - name: demo_v2
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v2
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } } }] }]
      circuit_breakers: *version_limits
      outlier_detection: *version_health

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

stats_config:
  histogram_bucket_settings:
    - match: { safe_regex: { regex: '(cluster|vhost\..+\.route)\..+' } }
      buckets: [1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10000, 30000]

admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
