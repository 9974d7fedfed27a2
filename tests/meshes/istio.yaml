apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: checkout
  namespace: shop
spec:
  hosts: [shop.example.com]
  gateways: [istio-system/public]
  http:
    - name: beta
      match:
        - headers:
            x-beta: { exact: "yes" }
      route:
        - destination: { host: beta, port: { number: 80 } }
    - name: api
      match:
        - uri: { prefix: /api/ }
      timeout: 5s
      fault:
        delay: { fixedDelay: 1ms, percentage: { value: 0.1 } }
      headers:
        request:
          set: { x-rule: api }
      route:
        - destination: { host: checkout, port: { number: 80 } }
    - route:
        - destination:
            host: checkout.shop.svc.cluster.local
            port:
              number: 80
