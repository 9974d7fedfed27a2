apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: checkout
  namespace: shop
spec:
  parentRefs:
    - { name: public, namespace: edge }
  hostnames: [shop.example.com]
  rules:
    - backendRefs:
        - name: checkout
          port: 80
    - name: api
      matches:
        - path: { type: PathPrefix, value: /api }
      timeouts: { request: 5s }
      filters:
        - type: RequestHeaderModifier
          requestHeaderModifier:
            set: [{ name: x-rule, value: api }]
      backendRefs:
        - { name: checkout, port: 80 }
    - name: beta
      matches:
        - headers: [{ name: x-beta, type: RegularExpression, value: "yes" }]
      backendRefs:
        - { name: beta, port: 80 }
