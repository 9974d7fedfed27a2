apiVersion: ombre/v1
services:
  - name: checkout
    bind: [checkout]
    versions:
      - { name: home, cluster: checkout }
      - { name: canary, cluster: checkout_canary }
      - { name: v2, cluster: checkout_v2, degrade_to: stable }
    default: home
    rollout: { slots: [home, canary], weight: 10 }
    degrade: { sync_log: { apply_url: "http://store/apply" } }
