# A policy for `ombre run policy.yaml`. Replace the addresses by those of your upstreams.
apiVersion: ombre/v1
listeners:
  - { name: traffic, address: "127.0.0.1:8080", default_cluster: shop_v1 }
clusters:
  - { name: shop_v1, endpoints: ["127.0.0.1:9001"] }
  - { name: shop_v2, endpoints: ["127.0.0.1:9002"] }
services:
  - name: shop
    routes: [{ name: shop, path: "/{*rest}" }]
    versions:
      - { name: v1, cluster: shop_v1 }
      - { name: v2, cluster: shop_v2 }
    default: v1
    # This header identifies a user. Without it, ombre sets a cookie.
    unit: [{ header: x-user-id }, mint]
    # v2 starts with 10 % of the users. ombre raises the share while v2 is healthy, and rolls back when it is not.
    rollout: { candidate: v2, weight: 10 }
    degrade: {}
