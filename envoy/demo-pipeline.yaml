# yaml-language-server: $schema=../docs/policy.schema.json
# The demo's policy for `ombre release`. v1 is home, and v2 is the canary.
apiVersion: ombre/v1
services:
  - name: shop
    bind: [demo_v1]
    versions:
      - { name: v1, cluster: demo_v1 }
      - { name: v2, cluster: demo_v2 }
    default: v1
    unit: [{ header: x-user-id }, mint]
    rollout: { slots: [v1, v2], home: v1, weight: 10, within: 5m }
    degrade: {}
