# An ingress gateway, and another team's route on the host of istio.yaml. Its rule has the name of one of those.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: { name: public, namespace: istio-system }
spec:
  selector: { istio: ingressgateway }
  servers:
    - { port: { number: 10080, name: http, protocol: HTTP }, hosts: [shop.example.com] }
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: docs, namespace: docs }
spec:
  hosts: [shop.example.com]
  gateways: [istio-system/public]
  http:
    - name: api
      match: [{ uri: { prefix: /docs } }]
      route: [{ destination: { host: docs } }]
