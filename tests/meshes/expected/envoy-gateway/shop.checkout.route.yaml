# Written by `ombre init`.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  annotations:
    gateway.envoyproxy.io/ombre: api=checkout:80 api-ombre-candidate=checkout-candidate:80, ombre-0=checkout:80 ombre-0-ombre-candidate=checkout-candidate:80
  name: checkout
  namespace: shop
spec:
  hostnames:
  - shop.example.com
  parentRefs:
  - name: public
    namespace: edge
  rules:
  - backendRefs:
    - name: checkout
      port: 80
    name: ombre-0
  - backendRefs:
    - name: checkout
      port: 80
    filters:
    - requestHeaderModifier:
        set:
        - name: x-rule
          value: api
      type: RequestHeaderModifier
    matches:
    - path:
        type: PathPrefix
        value: /api
    name: api
    timeouts:
      request: 5s
  - backendRefs:
    - name: beta
      port: 80
    matches:
    - headers:
      - name: x-beta
        type: RegularExpression
        value: "yes"
    name: beta
  - backendRefs:
    - name: checkout-candidate
      port: 80
      weight: 1
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        type: Exact
        value: only-for-tests-0123456789/checkout/ombre-0/checkout-candidate.shop.svc:80
      path:
        type: PathPrefix
        value: /
    name: ombre-0-ombre-candidate
  - backendRefs:
    - name: checkout-candidate
      port: 80
      weight: 1
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
        set:
        - name: x-rule
          value: api
      type: RequestHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        type: Exact
        value: only-for-tests-0123456789/checkout/api/checkout-candidate.shop.svc:80
      path:
        type: PathPrefix
        value: /api
    name: api-ombre-candidate
    timeouts:
      request: 5s
