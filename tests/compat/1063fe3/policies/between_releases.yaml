apiVersion: ombre/v1
services:
  - name: checkout
    routes:
      - name: checkout-api
        hosts: [shop.example.com]
        methods: [GET, POST]
        path: /api/{version}/checkout/{id:[0-9]+}
      - name: checkout-legacy
        path: /checkout/{*rest}
    versions:
      - { name: v1, cluster: checkout_v1, stage: prod,   build_id: bld-9a3f2e1 }
      - { name: v2, cluster: checkout_v2, stage: canary, build_id: bld-b71c004 }
    default: v1
    detect: [accept, path, header, query]
    colors: { canary-v2: v2 }
    unit: [{ header: x-user-id }, { cookie: uid }, mint]
    degrade: { fallback: v1 }
