apiVersion: ombre/v1
services:
  - name: checkout
    bind: [checkout]
    versions:
      - { name: v1, cluster: checkout }
      - { name: v2, cluster: checkout_v2, degrade_to: stable }
      - { name: v3, cluster: checkout_v3, degrade_to: stable }
    default: v1
    rollout: { candidate: v2, weight: 0 }
    degrade: { sync_log: { apply_url: "http://store/apply" } }
