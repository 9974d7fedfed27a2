# The EnvoyProxy and the plugin that `ombre init` wrote in 43b4065.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyProxy
metadata:
  name: ombre
  namespace: edge
spec:
  bootstrap:
    type: Merge
    value: |
      static_resources:
        clusters:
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
  provider:
    kubernetes:
      envoyDeployment:
        container:
          env:
          - name: OMBRE_ENVOY_TOKEN
            valueFrom:
              secretKeyRef:
                key: token
                name: ombre-envoy
                optional: true
    type: Kubernetes
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyExtensionPolicy
metadata:
  name: ombre
  namespace: edge
spec:
  targetRefs:
  - group: gateway.networking.k8s.io
    kind: Gateway
    name: public
  wasm:
  - code:
      http:
        url: http://127.0.0.1:8700/ombre.wasm
      type: HTTP
    config:
      backend_header: true
      cluster: ombre_controller
      secret: only-for-tests-0123456789
    env:
      hostKeys:
      - OMBRE_ENVOY_TOKEN
    failOpen: true
    name: ombre
