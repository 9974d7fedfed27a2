# Written by `ombre init`.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyExtensionPolicy
metadata:
  name: stamp
  namespace: edge
spec:
  lua:
  - inline: |
      function envoy_on_response(response)
        response:headers():add("x-stamp", "edge")
      end
    type: Inline
  targetRefs:
  - group: gateway.networking.k8s.io
    kind: Gateway
    name: public
  wasm:
  - code:
      image:
        url: registry.example.com/ombre-filter:1
      type: Image
    config:
      backend_header: true
      cluster: ombre_controller
      secret: only-for-tests-0123456789
    env:
      hostKeys:
      - OMBRE_ENVOY_TOKEN
    failOpen: true
    name: ombre
