# An example with Envoy's own features around ombre, in the order in which a request meets them:
# authentication, the version (ombre), rate limits by route and version, and the cluster of the version,
# isolated from the others. Responses get CORS headers and one error format, and Envoy counts requests for
# each cohort. Copy the parts that you need. envoy/minimal.yaml explains ombre's own.
# Replace the secret everywhere by the output of `openssl rand -hex 16`: it keeps clients from choosing a version.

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
                merge_slashes: false
                path_with_escaped_slashes_action: KEEP_UNCHANGED
                common_http_protocol_options: { headers_with_underscores_action: DROP_HEADER }
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        # The filter removes these too, but not while it is bypassed.
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        # Only the tagging service may set this header (ext_authz, below).
                        - remove: x-traffic-tag
                        # Only authentication may set this header (forward_username_header, below).
                        - remove: x-user-id

                http_filters:
                  # CORS comes first: a browser's preflight has no credentials, and a page can read an error
                  # only if it has the CORS headers.
                  - name: envoy.filters.http.cors
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors

                  # Authentication comes before ombre, so unknown users are refused first. The user name becomes
                  # the unit of experiments (`unit: [{ header: x-user-id }]`), and clients cannot forge it.
                  # In production, use jwt_authn with claim_to_headers, ext_authz or similar.
                  - name: envoy.filters.http.basic_auth
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.basic_auth.v3.BasicAuth
                      # User `demo`, password `demo`: the output of `htpasswd -nbs demo demo`.
                      users: { inline_string: "demo:{SHA}ieSV55Qc+eQOaYDRSha/AjzNTJE=\n" }
                      forward_username_header: x-user-id

                  # A service of yours that knows more than Envoy: it tags traffic, for instance that of a load test or of a
                  # partner's certificate. It answers with the header `x-traffic-tag`, and `color_sources: [tag]` makes
                  # that the color, which goes on from service to service. A tag is no permission, so requests go on
                  # without one when the service does not answer.
                  - name: envoy.filters.http.ext_authz
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      grpc_service: { envoy_grpc: { cluster_name: tagging }, timeout: 0.2s }
                      with_request_body: { max_request_bytes: 10240, allow_partial_message: true }
                      include_peer_certificate: true
                      failure_mode_allow: true

                  # ombre chooses route, version and cohorts.
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        failure_policy: FAIL_OPEN
                        configuration:
                          "@type": type.googleapis.com/google.protobuf.StringValue
                          value: '{"cluster": "ombre_controller", "secret": "replace-this-secret", "specifier": true}'
                        vm_config:
                          vm_id: ombre
                          code:
                            local:
                              filename: target/ombre.wasm

                  # Rate limits come after ombre, because they match its decision in x-ombre-decision:
                  # `route=<route>;version=<version>;reason=<why>`. A limit for one version on one route matches
                  # the first two fields, in whatever spelling the path came: //api/v2/a and /api;x/v2/a count too. But
                  # routes respect case, and keep %2F inside a segment. If your servers do not, and a route takes the
                  # rest (`/{*rest}`), limit that route as well. Each Envoy has its own bucket. For a bucket that all
                  # Envoys share, use envoy.filters.http.ratelimit with the same descriptors.
                  - name: envoy.filters.http.local_ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit
                      stat_prefix: ombre
                      filter_enabled: { default_value: { numerator: 100 } }
                      filter_enforced: { default_value: { numerator: 100 } }
                      # For requests without a descriptor below: 10000 per second.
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

                  # Counts failed gRPC calls, which are HTTP 200 everywhere else.
                  - name: envoy.filters.http.grpc_stats
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.grpc_stats.v3.FilterConfig
                      stats_for_all_methods: false
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                # Give Envoy's own responses (401, 429, 503 without a healthy host, 504, ...) the format of
                # ombre's errors: {"error": "<one word>", "message": "<for people>"}. The first mapper leaves
                # ombre's errors unchanged: those of wasm have no details, those of the module `ombre`.
                local_reply_config:
                  mappers:
                    - filter:
                        extension_filter:
                          name: envoy.access_loggers.extension_filters.cel
                          typed_config:
                            "@type": type.googleapis.com/envoy.extensions.access_loggers.filters.cel.v3.ExpressionFilter
                            expression: response.code_details in ['', 'ombre']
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
                      # Envoy counts requests, errors and latency of each cohort in
                      # vhost.all.vcluster.<name>.upstream_rq_{total,2xx,5xx,time}. The header has
                      # `experiment=group` pairs, separated by commas. Envoy counts a request only in the first
                      # virtual cluster that matches. With several experiments, list the combinations that you
                      # compare.
                      virtual_clusters:
                        - name: checkout-flow-v2_control
                          headers: [{ name: x-ombre-group, string_match: { safe_regex: { regex: "(.*,)?checkout-flow-v2=control(,.*)?" } } }]
                        - name: checkout-flow-v2_treatment
                          headers: [{ name: x-ombre-group, string_match: { safe_regex: { regex: "(.*,)?checkout-flow-v2=treatment(,.*)?" } } }]
                      routes:
                        # A server may resolve a `..` that Envoy does not, as in /shop/..;/api/v2/a, and so serve a path
                        # with a limit under the name of another route.
                        - match: { safe_regex: { regex: '(?i).*(/|\\|%2f|%5c)(\.|%2e){2}([/;\\%].*)?' } }
                          direct_response: { status: 400, body: { inline_string: the path hides a dot segment } }
                        - match: { prefix: / }
                          route: { cluster_specifier_plugin: shop, timeout: 15s }
                  request_headers_to_remove: [x-ombre-route]
                  cluster_specifier_plugins:
                    - extension:
                        name: shop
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
                                  replace-this-secret/demo_v1:
                                    action:
                                      name: demo_v1
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: demo_v1
                                  replace-this-secret/demo_v2:
                                    action:
                                      name: demo_v2
                                      typed_config:
                                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                        cluster: demo_v2
                            on_no_match:
                              action:
                                name: demo_v1
                                typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                  cluster: demo_v1

  clusters:
    # Each version has its own limits, so a version that hangs does not affect the other. Above the limits,
    # Envoy refuses requests at once (503) instead of queueing them.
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

    - name: tagging
      type: STATIC
      connect_timeout: 0.2s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http2_protocol_options: {} }
      load_assignment:
        cluster_name: tagging
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9003 } } } }] }]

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

# Optional: pushes the statistics that the filter's own reports lack, as `ombre init --statistics` does.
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
            attributes: { node: envoy-1 } # The same as `node.id`. # The same as `node.id`.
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

admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
