# What an Envoy that you already have needs for ombre, and nothing else. Seven places, marked [1]
# to [7]; the keys around them show where each belongs. Reasons and the rest: envoy/envoy.yaml. With
# several services behind one listener: docs/operations.md, "Several services behind one listener".

# [1] Who this Envoy is, with a name that no other has: a fail-back asks each by name whether it refuses
# writes. `--service-node NAME` does the same.
node: { id: envoy-1, cluster: ombre }

# [2] The poller: one per Envoy.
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

                # [3] One form of each path, address and header, so that nothing gets past a route or the
                # guard by being written otherwise: //a, /b/../a, x_ombre_group.
                use_remote_address: true
                normalize_path: true
                merge_slashes: true
                path_with_escaped_slashes_action: UNESCAPE_AND_FORWARD
                common_http_protocol_options: { headers_with_underscores_action: DROP_HEADER }

                # [4] The guard, and the default: your stable cluster.
                early_header_mutation_extensions:
                  - name: ombre_guard
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { prefix: x-ombre-, ignore_case: true } }
                        - append:
                            header: { key: x-ombre-cluster, value: my_service }
                            append_action: OVERWRITE_IF_EXISTS_OR_ADD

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
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: { prefix: / }
                          # [6] Instead of `cluster: my_service`; and what clients are told.
                          route: { cluster_header: x-ombre-cluster }
                      response_headers_to_add:
                        - header: { key: x-ombre-decision, value: "%REQ(x-ombre-decision)%" }
                          append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        - header: { key: set-cookie, value: "%REQ(x-ombre-set-cookie)%" }
                          append_action: APPEND_IF_EXISTS_OR_ADD

  clusters:
    # [7] The controller; when it is on another machine: controller-over-tls.yaml. Beside it one cluster per
    # version, as you have it.
    - name: ombre_controller
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: ombre_controller
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8600 } } } }] }]
    - name: my_service
      type: STATIC
      connect_timeout: 1s
      load_assignment:
        cluster_name: my_service
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }]
