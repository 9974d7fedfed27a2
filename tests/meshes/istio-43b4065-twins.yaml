# The route and the Release that `ombre init` wrote in 43b4065, and the plugin.
apiVersion: extensions.istio.io/v1alpha1
kind: WasmPlugin
metadata:
  name: ombre
  namespace: istio-system
spec:
  failStrategy: FAIL_OPEN
  match:
  - mode: CLIENT
  pluginConfig:
    cluster: outbound|8601||ombre.ombre.svc.cluster.local
    secret: only-for-tests-0123456789
  selector:
    matchLabels:
      istio: ingressgateway
  url: file:///ombre.wasm
  vmConfig:
    env:
    - name: OMBRE_ENVOY_TOKEN
      valueFrom: HOST
---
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
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: checkout
  namespace: shop
spec:
  gateways:
  - istio-system/public
  hosts:
  - shop.example.com
  http:
  - headers:
      request:
        remove:
        - x-ombre-route
    match:
    - headers:
        x-beta:
          exact: "yes"
    name: beta
    route:
    - destination:
        host: beta
        port:
          number: 80
  - fault:
      delay:
        fixedDelay: 1ms
        percentage:
          value: 0.1
    headers:
      request:
        remove:
        - x-ombre-route
        set:
          x-rule: api
    match:
    - headers:
        x-ombre-route:
          exact: only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local
      uri:
        prefix: /api/
    name: api
    route:
    - destination:
        host: checkout
        port:
          number: 80
    timeout: 5s
  - fault:
      delay:
        fixedDelay: 1ms
        percentage:
          value: 0.1
    headers:
      request:
        remove:
        - x-ombre-route
        set:
          x-rule: api
    match:
    - headers:
        x-ombre-route:
          exact: only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local
      uri:
        prefix: /api/
    name: api
    route:
    - destination:
        host: checkout-candidate
        port:
          number: 80
    timeout: 5s
  - fault:
      delay:
        fixedDelay: 1ms
        percentage:
          value: 0.1
    headers:
      request:
        remove:
        - x-ombre-route
        set:
          x-rule: api
    match:
    - uri:
        prefix: /api/
    name: api
    route:
    - destination:
        host: checkout
        port:
          number: 80
    timeout: 5s
  - headers:
      request:
        remove:
        - x-ombre-route
    match:
    - headers:
        x-ombre-route:
          exact: only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local
    route:
    - destination:
        host: checkout
        port:
          number: 80
  - headers:
      request:
        remove:
        - x-ombre-route
    match:
    - headers:
        x-ombre-route:
          exact: only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local
    route:
    - destination:
        host: checkout-candidate
        port:
          number: 80
  - headers:
      request:
        remove:
        - x-ombre-route
    route:
    - destination:
        host: checkout.shop.svc.cluster.local
        port:
          number: 80
