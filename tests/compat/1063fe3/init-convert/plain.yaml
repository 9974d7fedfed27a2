# The input of a release's `ombre init`: a route with weights, and a plain one.
admin:
  address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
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
                http_filters:
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm
                      config:
                        configuration:
                          "@type": type.googleapis.com/google.protobuf.StringValue
                          value: '{"cluster":"ombre_controller","originals":["demo_v1","healthy"],"secret":"b1694794280f1bf1691f9183c6693ce5"}'
                        failure_policy: FAIL_OPEN
                        vm_config:
                          code: { local: { filename: target/ombre.wasm } }
                          environment_variables: { host_env_keys: [ROUTE_VERSION, ROUTE_FEATURES, DISABLE_ROUTES] }
                          vm_id: ombre
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match:
                            prefix: /shop/
                            headers: [{ name: x-ombre-route, string_match: { exact: b1694794280f1bf1691f9183c6693ce5/demo/demo_v1 } }]
                          route: { cluster: demo_v1 }
                        - match:
                            prefix: /shop/
                            headers: [{ name: x-ombre-route, string_match: { exact: b1694794280f1bf1691f9183c6693ce5/demo/demo_v2 } }]
                          route: { cluster: demo_v2 }
                        - match: { prefix: /shop/ }
                          route:
                            cluster: demo_v1
                        - match:
                            prefix: /mail/
                            headers: [{ name: x-ombre-route, string_match: { exact: b1694794280f1bf1691f9183c6693ce5/healthy/healthy } }]
                          route: { cluster: healthy }
                        - match:
                            prefix: /mail/
                            headers: [{ name: x-ombre-route, string_match: { exact: b1694794280f1bf1691f9183c6693ce5/healthy/healthy_canary } }]
                          route: { cluster: healthy_canary }
                        - match: { prefix: /mail/ }
                          route: { cluster: healthy }
                  request_headers_to_remove: [x-ombre-route]
  clusters:
    - name: demo_v1
      load_assignment:
        cluster_name: demo_v1
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
    - name: demo_v2
      load_assignment:
        cluster_name: demo_v2
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9002 } } } }] }]
    - name: healthy
      load_assignment:
        cluster_name: healthy
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9003 } } } }] }]
    - name: healthy_canary
      load_assignment:
        cluster_name: healthy_canary
        endpoints:
          - lb_endpoints: [{ endpoint: { address: { socket_address: { address: "127.0.0.1", port_value: 9002 } } } }]
            load_balancing_weight: 1
            locality: {}
      type: STATIC
    - name: ombre_controller
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { pipe: { path: ombre-run/delivery.sock } } } }] }]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http_protocol_options: {} }
          http_filters:
            - name: ombre_last_known
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
                extension_config:
                  name: lua
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
                    default_source_code:
                      inline_string: |
                        function envoy_on_request(call)
                          local headers = call:headers()
                          -- Envoy drops an immediate response to a filter's call, so answer the retry.
                          if not headers:get("x-ombre-retry") then return headers:add("x-ombre-retry", "1") end
                          local file = io.open("ombre-run/last-known", "rb")
                          if not file then return end
                          local documents = file:read("*a")
                          file:close()
                          call:respond({ [":status"] = "200" }, documents)
                        end
                xds_matcher:
                  matcher_list:
                    matchers:
                      - on_match:
                          action:
                            name: skip
                            typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter }
                        predicate:
                          not_matcher:
                            single_predicate:
                              input:
                                name: path
                                typed_config: { "@type": type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput, header_name: ":path" }
                              value_match: { exact: /v1/delivery/last-known }
            - name: envoy.filters.http.upstream_codec
              typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.upstream_codec.v3.UpstreamCodec }
node: { id: local-envoy }
