# The route and the Release that `ombre init` wrote in 43b4065.
apiVersion: ombre.dev/v1
kind: Release
metadata: { name: checkout, namespace: shop }
spec:
  routes:
    - { name: r1, hosts: ["shop.example.com"], path: "/api/{*rest}" }
    - { name: r2, hosts: ["shop.example.com"], path: "/{*rest}" }
  # Each version needs a twin of every rule of the route.
  versions:
    - { name: stable, service: { name: checkout, port: 80 } }
    - { name: candidate, service: { name: checkout-candidate, port: 80 } }
  default: stable
  # Where a request can ask for a version, such as `[header]`.
  detect: []
  # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
  # every request.
  unit: [{ header: x-user-id }, mint]
  rollout: { candidate: candidate, weight: 0 }
  # With `degrade`, ombre raises the share while the candidate is healthy, and fails back when it is not.
  # degrade: {}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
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
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout.shop.svc:80
      type: ResponseHeaderModifier
  - backendRefs:
    - name: checkout
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
        set:
        - name: x-rule
          value: api
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout.shop.svc:80
      type: ResponseHeaderModifier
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
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: none
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-beta
        type: RegularExpression
        value: "yes"
    name: beta
  - backendRefs:
    - name: checkout
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout.shop.svc:80
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout.shop.svc:80
      path:
        type: PathPrefix
        value: /
  - backendRefs:
    - name: checkout-candidate
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout-candidate.shop.svc:80
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout-candidate.shop.svc:80
      path:
        type: PathPrefix
        value: /
  - backendRefs:
    - name: checkout
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
        set:
        - name: x-rule
          value: api
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout.shop.svc:80
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout.shop.svc:80
      path:
        type: PathPrefix
        value: /api
    name: api-twin-1
    timeouts:
      request: 5s
  - backendRefs:
    - name: checkout-candidate
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
        set:
        - name: x-rule
          value: api
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: checkout-candidate.shop.svc:80
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout-candidate.shop.svc:80
      path:
        type: PathPrefix
        value: /api
    name: api-twin-2
    timeouts:
      request: 5s
  - backendRefs:
    - name: beta
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: none
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-beta
        type: RegularExpression
        value: "yes"
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout.shop.svc:80
    name: beta-twin-1
  - backendRefs:
    - name: beta
      port: 80
    filters:
    - requestHeaderModifier:
        remove:
        - x-ombre-route
      type: RequestHeaderModifier
    - responseHeaderModifier:
        set:
        - name: x-ombre-backend
          value: none
      type: ResponseHeaderModifier
    matches:
    - headers:
      - name: x-beta
        type: RegularExpression
        value: "yes"
      - name: x-ombre-route
        value: only-for-tests-0123456789/shop.checkout/checkout-candidate.shop.svc:80
    name: beta-twin-2
