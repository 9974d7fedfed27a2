# A request's whole life around ombre: who are you (authentication) -> which version serves you
# (ombre) -> how much of it may you have (rate limits by route and version) -> the version, isolated
# from the others -> what all answers have in common (CORS, one shape of errors), and what is counted
# for each cohort. Everything but `ombre` is Envoy's own; take what you need. What is not explained
# here is in envoy/envoy.yaml.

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

node: { id: envoy-1, cluster: ombre-demo }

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
                normalize_path: true
                merge_slashes: true
                path_with_escaped_slashes_action: UNESCAPE_AND_FORWARD
                common_http_protocol_options: { headers_with_underscores_action: DROP_HEADER }
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        # Who a user is, only authentication may say (forward_username_header, below).
                        - remove: x-user-id
                        - append:
                            header: { key: x-ombre-cluster, value: demo_v1 }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD

                http_filters:
                  # Before everything, since a browser's preflight carries no credentials; and so that
                  # refusals carry the CORS headers too, without which a page cannot read them.
                  - name: envoy.filters.http.cors
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors

                  # Before the match: whoever is not known is refused here, with nothing decided. The
                  # name becomes the unit of experiments (`unit: [{ header: x-user-id }]`), which then
                  # no client can choose. In production: jwt_authn with claim_to_headers, ext_authz, ...
                  - name: envoy.filters.http.basic_auth
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.basic_auth.v3.BasicAuth
                      # demo:demo, as `htpasswd -nbs demo demo` prints it.
                      users: { inline_string: "demo:{SHA}ieSV55Qc+eQOaYDRSha/AjzNTJE=\n" }
                      forward_username_header: x-user-id

                  # The match: route, version, cohorts.
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        name: ombre
                        root_id: worker
                        vm_config: *ombre_vm
                        failure_policy: FAIL_RELOAD
                        reload_config: { backoff: { base_interval: 0.02s } }

                  # After the match: what was decided is in x-ombre-decision,
                  # `route=<route>;version=<version>;reason=<why>`. A limit for a version on one of its
                  # routes matches the first two. Each Envoy counts for itself; one bucket for all of
                  # them is envoy.filters.http.ratelimit with the same descriptors.
                  - name: envoy.filters.http.local_ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit
                      stat_prefix: ombre
                      filter_enabled: { default_value: { numerator: 100 } }
                      filter_enforced: { default_value: { numerator: 100 } }
                      # Everything without a limit of its own, in requests per second.
                      token_bucket: { max_tokens: 10000, tokens_per_fill: 10000, fill_interval: 1s }
                      always_consume_default_token_bucket: false
                      rate_limits:
                        - actions:
                            - header_value_match:
                                descriptor_value: shop-api/v2
                                headers: [{ name: x-ombre-decision, string_match: { prefix: "route=shop-api;version=v2;" } }]
                      descriptors:
                        - entries: [{ key: header_match, value: shop-api/v2 }]
                          token_bucket: { max_tokens: 5, tokens_per_fill: 5, fill_interval: 10s }
                      response_headers_to_add:
                        - header: { key: retry-after, value: "10" }

                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                # After the handler: whatever Envoy itself answers (401, 429, 503 without a healthy host,
                # 504, ...) has the shape of ombre's own refusals, which pass as they are:
                # {"error": "<one word>", "message": "<for people>"}.
                local_reply_config:
                  mappers:
                    - filter:
                        extension_filter:
                          name: envoy.access_loggers.extension_filters.cel
                          typed_config:
                            "@type": type.googleapis.com/envoy.extensions.access_loggers.filters.cel.v3.ExpressionFilter
                            expression: response.code_details == ''
                      body_format_override:
                        text_format_source: { inline_string: "%LOCAL_REPLY_BODY%" }
                        content_type: application/json
                  body_format:
                    json_format: { error: "%RESPONSE_CODE_DETAILS%", message: "%LOCAL_REPLY_BODY%" }

                route_config:
                  name: traffic
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      typed_per_filter_config:
                        envoy.filters.http.cors:
                          "@type": type.googleapis.com/envoy.extensions.filters.http.cors.v3.CorsPolicy
                          allow_origin_string_match: [{ exact: "https://shop.example.com" }]
                          allow_methods: GET, POST, PUT, DELETE
                          allow_headers: authorization, content-type, x-api-version
                          expose_headers: x-ombre-decision
                          max_age: "600"
                      # Requests, errors and latency of each cohort, counted by Envoy itself:
                      # vhost.all.vcluster.<name>.upstream_rq_{total,2xx,5xx,time}. The header holds
                      # `experiment=group` pairs with commas between them. A request counts in the first
                      # that matches: with several experiments, list the combinations you compare.
                      virtual_clusters:
                        - name: checkout-flow-v2_control
                          headers: [{ name: x-ombre-group, string_match: { safe_regex: { regex: "(.*,)?checkout-flow-v2=control(,.*)?" } } }]
                        - name: checkout-flow-v2_treatment
                          headers: [{ name: x-ombre-group, string_match: { safe_regex: { regex: "(.*,)?checkout-flow-v2=treatment(,.*)?" } } }]
                      routes:
                        - match: { prefix: / }
                          route: { cluster_header: x-ombre-cluster, timeout: 15s }
                  response_headers_to_add:
                    - header: { key: x-ombre-decision, value: "%REQ(x-ombre-decision)%" }
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                    - header: { key: set-cookie, value: "%REQ(x-ombre-set-cookie)%" }
                      append_action: APPEND_IF_EXISTS_OR_ADD

  clusters:
    # Isolation: a version that hangs fills its own limits and nobody else's. Beyond them its
    # requests are refused at once (503) instead of waiting.
    - name: demo_v1
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
      circuit_breakers: &version_limits
        thresholds: [{ max_connections: 64, max_pending_requests: 16, max_requests: 64, max_retries: 4 }]

    - name: demo_v2
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: demo_v2
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } } }] }]
      circuit_breakers: *version_limits

    - name: ombre_controller
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8600 } } } }] }]
      upstream_connection_options:
        tcp_keepalive: { keepalive_probes: 3, keepalive_time: 10, keepalive_interval: 5 }

admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
