# Written by `ombre init`.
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
  - match:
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
        set:
          x-rule: api
    match:
    - uri:
        prefix: /api/
    name: api.shop.checkout
    route:
    - destination:
        host: checkout
        port:
          number: 80
    timeout: 5s
  - name: ombre-2.shop.checkout
    route:
    - destination:
        host: checkout.shop.svc.cluster.local
        port:
          number: 80
