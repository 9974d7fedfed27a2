# A platform team's gateway: three replicas behind an internal load balancer, with a bootstrap, a variable, a policy for
# clients and an extension of its own.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: { name: eg }
spec:
  controllerName: gateway.envoyproxy.io/gatewayclass-controller
  parametersRef: { group: gateway.envoyproxy.io, kind: EnvoyProxy, name: internal, namespace: edge }
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyProxy
metadata: { name: internal, namespace: edge }
spec:
  bootstrap:
    type: Merge
    value: |
      static_resources:
        clusters:
          - { name: collector, connect_timeout: 1s }
  provider:
    type: Kubernetes
    kubernetes:
      envoyDeployment:
        replicas: 3
        container:
          env: [{ name: REGION, value: west }]
      envoyService:
        annotations: { networking.gke.io/load-balancer-type: Internal }
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: public, namespace: edge }
spec:
  gatewayClassName: eg
  listeners:
    - { name: http, protocol: HTTP, port: 80, allowedRoutes: { namespaces: { from: All } } }
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: ClientTrafficPolicy
metadata: { name: clients, namespace: edge }
spec:
  targetRefs: [{ group: gateway.networking.k8s.io, kind: Gateway, name: public }]
  headers:
    earlyRequestHeaders: { remove: [x-internal] }
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyExtensionPolicy
metadata: { name: stamp, namespace: edge }
spec:
  targetRefs: [{ group: gateway.networking.k8s.io, kind: Gateway, name: public }]
  lua:
    - type: Inline
      inline: |
        function envoy_on_response(response)
          response:headers():add("x-stamp", "edge")
        end
