# Written by `ombre init`.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyProxy
metadata:
  name: internal
  namespace: edge
spec:
  bootstrap:
    type: Merge
    value: |
      static_resources:
        clusters:
        - connect_timeout: 1s
          name: collector
        - connect_timeout: 1s
          load_assignment:
            cluster_name: ombre_controller
            endpoints:
            - lb_endpoints:
              - endpoint:
                  address:
                    socket_address:
                      address: ombre.ombre.svc.cluster.local
                      port_value: 8601
          name: ombre_controller
          type: STRICT_DNS
          upstream_connection_options:
            tcp_keepalive:
              keepalive_interval: 5
              keepalive_probes: 3
              keepalive_time: 10
  filterOrder:
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.dynamic_modules
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.geoip
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.rbac
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.local_ratelimit
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.ratelimit
  - before: envoy.filters.http.wasm
    name: envoy.filters.http.bandwidth_limit
  provider:
    kubernetes:
      envoyDeployment:
        container:
          env:
          - name: REGION
            value: west
          - name: OMBRE_ENVOY_TOKEN
            valueFrom:
              secretKeyRef:
                key: token
                name: ombre-envoy
                optional: true
        replicas: 3
      envoyService:
        annotations:
          networking.gke.io/load-balancer-type: Internal
    type: Kubernetes
