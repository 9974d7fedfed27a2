# Envoy with ombre: one listener, two versions of a demo service, the filter, and the poller that
# fetches policies from the controller. The tests start this file. They replace only
# the example values: the ports 8080, 9901, 9001 and 9002, and the paths of target/ombre.wasm and of the controller's socket.
# To add ombre to an existing Envoy, use `ombre init --envoy-config`.

node:
  # The name under which the controller lists this Envoy (GET /v1/envoys).
  id: envoy-1
  cluster: ombre-demo

# One poller per Envoy. It long-polls the controller, writes each document to memory that all workers
# share, and notifies them. Code and vm_id must be the same as those of the filter below: otherwise the
# memory is not shared.
bootstrap_extensions:
  - name: envoy.bootstrap.wasm
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.wasm.v3.WasmService
      singleton: true
      config:
        name: ombre_poller
        root_id: poller # This name makes it the poller; any other makes it a worker.
        configuration:
          "@type": type.googleapis.com/google.protobuf.StringValue
          # The cluster of the controller. Other fields are refused.
          value: '{"cluster": "ombre_controller"}'
        vm_config: &ombre_vm
          vm_id: ombre
          runtime: envoy.wasm.runtime.v8
          code: { local: { filename: target/ombre.wasm } }
          # The filter reads these variables from Envoy's environment. ROUTE_VERSION overrides the default
          # version that the filter was built with. DISABLE_ROUTES=/admin,/debug answers 404 for these prefixes.
          environment_variables:
            host_env_keys: [ROUTE_VERSION, ROUTE_FEATURES, DISABLE_ROUTES]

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

                # Clients are external: Envoy adds their address to x-forwarded-for, and removes the x-envoy-*
                # headers that only Envoy may set.
                use_remote_address: true
                # Keep the client's x-request-id unchanged. With `pack_trace_reason`, Envoy would write into it
                # whether the request is traced.
                preserve_external_request_id: true
                request_id_extension:
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.request_id.uuid.v3.UuidRequestIdConfig
                    pack_trace_reason: false

                # Resolve /a/../b before ombre decides. /a//b and /a%2Fb go to the upstream as the client sent them. ombre
                # finds the same route for /a//b as for /a/b.
                normalize_path: true
                merge_slashes: false
                path_with_escaped_slashes_action: KEEP_UNCHANGED

                # Leave room for many cookies and long tokens. Envoy answers larger headers with 431.
                max_request_headers_kb: 96
                common_http_protocol_options:
                  max_headers_count: 400
                  idle_timeout: 3600s
                  # Many servers read x_ombre_group as x-ombre-group, but the mutation below removes only the
                  # latter. REJECT_REQUEST is stricter: it answers 400.
                  headers_with_underscores_action: DROP_HEADER

                # Before routing, remove the headers that only ombre may set, so that clients cannot forge
                # them. Then set the stable cluster as the default: for requests that the filter does not
                # decide, and for an Envoy whose filter does not run.
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        # Only a filter in front of ombre may set the tag (`color_sources: [tag]`).
                        - remove: x-traffic-tag
                        - append:
                            header: { key: x-ombre-cluster, value: demo_v1 }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        # An upgrade (WebSocket) keeps its `connection` header, and the next proxy removes every header that it
                        # names. A client must not name those of ombre.
                        - append:
                            header: { key: connection, value: upgrade }
                            append_action: OVERWRITE_IF_EXISTS

                http_filters:
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        name: ombre
                        root_id: worker
                        vm_config: *ombre_vm
                        # If a VM fails, the next request starts a new one, which reads the policy from
                        # shared memory at once. The backoff is the shortest time between two restarts.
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
                  name: traffic
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      # The filter has already chosen the cluster, so one route is enough.
                      routes:
                        - match: { prefix: / }
                          route: { cluster_header: x-ombre-cluster, timeout: 15s }
                  # The decision with its reason, the trace of a request with the policy's `debug` token, the cookie of
                  # a new user, and what caches must know. Envoy does not add a header without a value.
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
                      # Log only failed requests. Without this filter, Envoy logs all.
                      status_code_filter: { comparison: { op: GE, value: { default_value: 500, runtime_key: ombre.log_from } } }
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
                      log_format:
                        text_format_source:
                          inline_string: "%START_TIME% %REQ(:METHOD)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS% %DURATION%ms cluster=%UPSTREAM_CLUSTER% decision=\"%REQ(X-OMBRE-DECISION)%\" id=%REQ(X-REQUEST-ID)%\n"

  clusters:
    # One cluster per version. Each has its own connections, limits and outlier detection, so a version
    # that hangs does not affect the other.
    - name: demo_v1
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
      circuit_breakers: &version_limits
        thresholds: [{ max_connections: 1024, max_pending_requests: 1024, max_requests: 4096, max_retries: 16 }]
      outlier_detection: &version_health
        # Count failed connections separately from 5xx responses.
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

    # The controller. Envoy starts and serves without it, and the poller retries until it answers. This is its
    # `--local-socket`, seen from where Envoy is started. If Envoy runs as another user, give the controller
    # `--local-socket-group` with a group of Envoy's. If the controller runs on another machine, use TLS:
    # controller-over-tls.yaml.
    - name: ombre_controller
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { pipe: { path: ombre-run/delivery.sock } } } }] }]
      # HTTP/2, because the statistics below need it.
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            http2_protocol_options: { connection_keepalive: { interval: 10s, timeout: 5s } }

# Optional: sends the statistics that the filter's own reports lack, such as those of shadow steps, and nothing else.
# The interval is that of everything in this Envoy that waits for its statistics.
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

# The controller judges a version by the share of requests slower than 400 and 800 ms: both limits must be buckets here.
# Only at its admin address Envoy has finer ones.
stats_config:
  histogram_bucket_settings:
    - match: { safe_regex: { regex: '(cluster|vhost\..+\.route)\..+' } }
      buckets: [1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10000, 30000]

# Keep this on the loopback address: any client of the admin interface can stop Envoy.
admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
