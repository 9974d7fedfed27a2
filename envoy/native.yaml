# envoy/minimal.yaml with the filter as a dynamic module (docs/envoy/module.md): [1] differs, and [6] is new. Envoy looks for
# libombre.so in the folder that ENVOY_DYNAMIC_MODULES_SEARCH_PATH names in its environment.
# Replace the secret everywhere by the output of `openssl rand -hex 16`: it keeps clients from choosing a version.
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
                  # [1] The filter, directly before the router.
                  - name: ombre
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilter
                      # With this namespace the statistics have the names of the wasm filter's.
                      dynamic_module_config: { name: ombre, do_not_close: true, metrics_namespace: wasmcustom }
                      filter_name: ombre_worker
                      filter_config:
                        "@type": type.googleapis.com/google.protobuf.StringValue
                        value: '{"secret": "replace-this-secret", "specifier": true}'

                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  # [2] Upstreams do not see the secret.
                  request_headers_to_remove:
                    - x-ombre-route

                  # [3] The service's cluster specifier follows the filter's choice: SECRET/CLUSTER.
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
                            # The stable cluster, for requests that the filter does not decide.
                            on_no_match:
                              action:
                                name: demo_v1
                                typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                                  cluster: demo_v1

                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        # [4] Each route of the service names the specifier in place of `cluster: demo_v1`.
                        - match:
                            prefix: /
                          route:
                            cluster_specifier_plugin: shop
  clusters:
    # [5] The controller's `--local-socket`. While the controller is down, a starting Envoy reads the file beside it.
    - name: ombre_controller
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http_protocol_options: {} }
          http_filters:
            - name: ombre_last_known
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
                # Other calls must skip the script: Envoy crashes at its shutdown if a pending poll has passed it.
                xds_matcher:
                  matcher_list:
                    matchers:
                      - predicate:
                          not_matcher:
                            single_predicate:
                              input:
                                name: path
                                typed_config: { "@type": type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput, header_name: ":path" }
                              value_match: { exact: /v1/delivery/last-known }
                        on_match:
                          action:
                            name: skip
                            typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter }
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
            - name: envoy.filters.http.upstream_codec
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.http.upstream_codec.v3.UpstreamCodec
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

node: { id: envoy-1, cluster: ombre }

bootstrap_extensions:
  # [6] One poller per Envoy. It decodes each document once, for all workers.
  - name: envoy.bootstrap.dynamic_modules
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.bootstrap.dynamic_modules.v3.DynamicModuleBootstrapExtension
      dynamic_module_config: { name: ombre, do_not_close: true, metrics_namespace: wasmcustom }
      extension_name: ombre_poller
      extension_config:
        "@type": type.googleapis.com/google.protobuf.StringValue
        # `node` is the same as `node.id`, which Envoy does not tell a module.
        value: '{"node": "envoy-1", "cluster": "ombre_controller"}'
