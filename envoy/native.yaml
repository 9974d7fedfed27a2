# envoy/envoy.yaml with the filter as a dynamic module (docs/envoy/module.md). Only the two parts with comments differ; that
# file explains the rest. Envoy looks for libombre.so in the folder that
# ENVOY_DYNAMIC_MODULES_SEARCH_PATH names in its environment.

node:
  id: envoy-1
  cluster: ombre-demo

bootstrap_extensions:
  # One poller per Envoy. It decodes each document once, for all workers.
  - name: envoy.bootstrap.dynamic_modules
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.bootstrap.dynamic_modules.v3.DynamicModuleBootstrapExtension
      # With this namespace the statistics have the names of the wasm filter's.
      dynamic_module_config: { name: ombre, do_not_close: true, metrics_namespace: wasmcustom }
      extension_name: ombre_poller
      extension_config:
        "@type": type.googleapis.com/google.protobuf.StringValue
        # `node` is the same as `node.id`, which Envoy does not tell a module.
        value: '{"node": "envoy-1", "cluster": "ombre_controller"}'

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
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        - remove: x-traffic-tag
                        - append:
                            header: { key: x-ombre-cluster, value: demo_v1 }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        - append:
                            header: { key: connection, value: upgrade }
                            append_action: OVERWRITE_IF_EXISTS
                http_filters:
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilter
                      dynamic_module_config: { name: ombre, do_not_close: true, metrics_namespace: wasmcustom }
                      filter_name: ombre_worker
                      filter_config:
                        "@type": type.googleapis.com/google.protobuf.StringValue
                        # Envoy selects the route again only for another cluster or path. Write `false` when a route
                        # matches another header that ombre writes, as critical routes do.
                        value: '{"routes_by_cluster_only": true}'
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
                          route: { cluster_header: x-ombre-cluster, timeout: 15s }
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
                access_log:
                  - name: envoy.access_loggers.stdout
                    filter:
                      status_code_filter: { comparison: { op: GE, value: { default_value: 500, runtime_key: ombre.log_from } } }
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
                      log_format:
                        text_format_source:
                          inline_string: "%START_TIME% %REQ(:METHOD)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS% %DURATION%ms cluster=%UPSTREAM_CLUSTER% decision=\"%REQ(X-OMBRE-DECISION)%\" id=%REQ(X-REQUEST-ID)%\n"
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
