# Another team's route on the host of envoy-gateway.yaml. A twin with a header outranks it.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: { name: docs, namespace: docs }
spec:
  parentRefs: [{ name: public, namespace: edge }]
  hostnames: [shop.example.com]
  rules:
    - matches: [{ queryParams: [{ name: preview, value: "1" }] }]
      backendRefs: [{ name: docs, port: 80 }]
