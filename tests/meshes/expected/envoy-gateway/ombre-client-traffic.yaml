# Written by `ombre init`.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: ClientTrafficPolicy
metadata:
  name: clients
  namespace: edge
spec:
  headers:
    earlyRequestHeaders:
      remove:
      - x-internal
      - x-ombre-route
  targetRefs:
  - group: gateway.networking.k8s.io
    kind: Gateway
    name: public
