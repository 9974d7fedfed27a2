# Envoy with ombre: one listener, two versions of a demo service, the filter, and the poller that
# fetches policies from the controller. `make run` and the tests start this very file; they replace
# only the example values: the ports 8080, 9901, 8600, 9001 and 9002, and the path target/ombre.wasm.
# For an Envoy that you already have, envoy/minimal.yaml holds just what has to be added.

node:
  # The name under which the controller lists this Envoy (GET /v1/nodes).
  id: envoy-1
  cluster: ombre-demo

# One poller per Envoy: it long-polls the controller, lays what comes into memory that all workers
# share, and wakes them. Same code and same vm_id as the filter below, which is what makes it shared.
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
          # The cluster in which the controller is found. Anything else in here is refused.
          value: '{"cluster": "ombre_controller"}'
        vm_config: &ombre_vm
          vm_id: ombre
          runtime: envoy.wasm.runtime.v8
          code: { local: { filename: target/ombre.wasm } }
          # Overrides what was compiled in. ROUTE_VERSION and ROUTE_FEATURES are read from Envoy's own
          # environment when set there; DISABLE_ROUTES=/admin,/debug answers 404 for these prefixes.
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

                # Clients are outside: x-forwarded-for gets their address, x-envoy-* from them is removed.
                use_remote_address: true
                # A request keeps the id that it came with, to the letter: without the second, Envoy
                # writes into it whether the request is traced.
                preserve_external_request_id: true
                request_id_extension:
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.request_id.uuid.v3.UuidRequestIdConfig
                    pack_trace_reason: false

                # What is classified is what the upstream gets: /a/../b, /a//b and /a%2Fb are made plain first.
                normalize_path: true
                merge_slashes: true
                path_with_escaped_slashes_action: UNESCAPE_AND_FORWARD

                # Many cookies and long tokens are no error. Larger heads get a 431.
                max_request_headers_kb: 96
                common_http_protocol_options:
                  max_headers_count: 400
                  idle_timeout: 3600s
                  # Many servers read x_ombre_group as x-ombre-group; the guard below knows only the latter.
                  # REJECT_REQUEST is stricter: it answers 400.
                  headers_with_underscores_action: DROP_HEADER

                # Before anything is routed: what only ombre may say is taken from the client, and the
                # cluster is set to the stable one. That is the guard against forging, and the default
                # for everything that the filter does not decide, or when there is no filter.
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        - append:
                            header: { key: x-ombre-cluster, value: demo_v1 }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD

                http_filters:
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        name: ombre
                        root_id: worker
                        vm_config: *ombre_vm
                        # Should a VM ever die, the next request gets a new one, which has the policy
                        # from shared memory at once. The short backoff is the time between two deaths.
                        failure_policy: FAIL_RELOAD
                        reload_config: { backoff: { base_interval: 0.02s } }
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                route_config:
                  name: traffic
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      # The decision has been made: one route sends each request where it says.
                      routes:
                        - match: { prefix: / }
                          route: { cluster_header: x-ombre-cluster, timeout: 15s }
                  # What was decided and why, for whoever looks at the answer; and the cookie for a user
                  # who has just been given an identity. Nothing is added when there is nothing to say.
                  response_headers_to_add:
                    - header: { key: x-ombre-decision, value: "%REQ(x-ombre-decision)%" }
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                    - header: { key: set-cookie, value: "%REQ(x-ombre-set-cookie)%" }
                      append_action: APPEND_IF_EXISTS_OR_ADD

                access_log:
                  - name: envoy.access_loggers.stdout
                    filter:
                      # Requests that went wrong. Without this filter: all of them.
                      status_code_filter: { comparison: { op: GE, value: { default_value: 500, runtime_key: ombre.log_from } } }
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
                      log_format:
                        text_format_source:
                          inline_string: "%START_TIME% %REQ(:METHOD)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS% %DURATION%ms cluster=%UPSTREAM_CLUSTER% decision=\"%REQ(X-OMBRE-DECISION)%\" id=%REQ(X-REQUEST-ID)%\n"

  clusters:
    # One cluster per version: connections, limits and the judgement over hosts are each version's
    # own, so that a version that hangs takes nothing from the other.
    - name: demo_v1
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
      circuit_breakers: &version_limits
        thresholds: [{ max_connections: 1024, max_pending_requests: 1024, max_requests: 4096, max_retries: 16 }]
      outlier_detection: &version_health
        # Hosts that cannot be reached are told apart from hosts that answer with 5xx.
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

    # The controller. Envoy starts and serves without it; the poller tries again until it is there. One on
    # another machine is reached over TLS: controller-over-tls.yaml.
    - name: ombre_controller
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8600 } } } }] }]
      # A long poll is silent for 30 s: only the kernel can tell that the other end is gone.
      upstream_connection_options:
        tcp_keepalive: { keepalive_probes: 3, keepalive_time: 10, keepalive_interval: 5 }

# A version is judged by the share of requests slower than 400 and 800 ms. Read from Prometheus, these
# limits have to be bounds of the histogram; from Envoy itself the controller reads finer ones.
stats_config:
  histogram_bucket_settings:
    - match: { prefix: cluster. }
      buckets: [1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10000, 30000]

# Whoever reaches this can stop Envoy: loopback only.
admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
