# Where `degrade_to` is allowed: without a rollout, beside slots, and on the named candidate of a sync log.
apiVersion: ombre/v1
services:
  - name: cart
    bind: [cart]
    versions:
      - { name: v1, cluster: cart }
      - { name: v2, cluster: cart_v2, degrade_to: stable }
    default: v1
    degrade: {}
  - name: checkout
    bind: [checkout]
    versions:
      - { name: home, cluster: checkout, api: v1 }
      - { name: canary, cluster: checkout_canary, api: v1 }
      - { name: v2, cluster: checkout_v2, degrade_to: stable }
    default: home
    rollout: { slots: [home, canary], home: home, weight: 10 }
    degrade: {}
  - name: ledger
    bind: [ledger]
    versions:
      - { name: v1, cluster: ledger }
      - { name: v2, cluster: ledger_v2, degrade_to: stable }
    default: v1
    rollout: { candidate: v2, weight: 0 }
    degrade: { sync_log: { apply_url: "http://store/apply" } }
