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
                          value: "{\"cluster\":\"ombre_controller\",\"originals\":[\"demo_v1\",\"demo_v2\",\"healthy\"],\"secret\":\"0be637263fefd2c2603040cc2b5532e3\"}"
                        failure_policy: FAIL_OPEN
                        vm_config:
                          code:
                            local:
                              filename: target/ombre.wasm
                          vm_id: ombre
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  request_headers_to_remove:
                  - x-ombre-route
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match:
                            headers:
                            - name: x-ombre-route
                              string_match:
                                exact: 0be637263fefd2c2603040cc2b5532e3/demo/demo_v1
                            prefix: /shop/
                          route:
                            cluster: demo_v1
                        - match:
                            headers:
                            - name: x-ombre-route
                              string_match:
                                exact: 0be637263fefd2c2603040cc2b5532e3/demo/demo_v2
                            prefix: /shop/
                          route:
                            cluster: demo_v2
                        - match: { prefix: /shop/ }
                          route:
                            weighted_clusters:
                              clusters: [{ name: demo_v1, weight: 70 }, { name: demo_v2, weight: 30 }]
                        - match:
                            headers:
                            - name: x-ombre-route
                              string_match:
                                exact: 0be637263fefd2c2603040cc2b5532e3/healthy/healthy
                            prefix: /mail/
                          route:
                            cluster: healthy
                        - match: { prefix: /mail/ }
                          route: { cluster: healthy }
  clusters:
    - load_assignment:
        cluster_name: ombre_controller
        endpoints:
        - lb_endpoints:
          - endpoint:
              address:
                pipe:
                  path: ombre-run/delivery.sock
      name: ombre_controller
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
