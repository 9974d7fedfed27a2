# The policy of scenario.txt: a guarded release with an experiment, one that fails, one without guards, an
# experiment with goals, and two services with slots.
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: shop, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2, build_id: b2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
    experiment:
      experiment: button
      groups: [{ name: red, weight: 20 }, { name: green, weight: 30 }, { name: blue, weight: 50 }]
    degrade: {}
  - name: cart
    routes: [{ name: cart, path: "/cart/{*rest}" }]
    versions: [{ name: v1, cluster: healthy }, { name: v2, cluster: failing }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50 }
    degrade: {}
  - name: mail
    routes: [{ name: mail, path: "/mail/{*rest}" }, { name: export, path: /export }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }, { name: v3, cluster: healthy }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 5 }
  - name: trial
    routes: [{ name: trial, path: "/trial/{*rest}" }, { name: buy, path: /buy }]
    versions: [{ name: v1, cluster: demo_v1 }]
    default: v1
    unit: [{ header: x-user-id }]
    experiment:
      experiment: price
      groups:
        - { name: control, weight: 40, features: { discount: "0" } }
        - { name: low, weight: 40, features: { discount: "10" } }
        - { name: high, weight: 20, features: { discount: "20" } }
      goals:
        - { name: purchase, route: buy }
        - { name: revenue, event: order, value: sum }
  - name: pay
    routes: [{ name: pay, path: "/pay/{*rest}" }]
    versions: [{ name: blue, cluster: demo_v1 }, { name: green, cluster: demo_v2 }]
    default: blue
    unit: [{ header: x-user-id }]
    rollout: { slots: [blue, green], weight: 20, steps: [20, 40, 100], hold: 1h }
    local_breaker: true
    degrade: {}
  - name: search
    routes: [{ name: search, path: "/search/{*rest}" }]
    versions: [{ name: blue, cluster: demo_v1 }, { name: green, cluster: demo_v2 }]
    default: blue
    unit: [{ header: x-user-id }]
    rollout: { slots: [blue, green], weight: 20, steps: [20, 40, 100], hold: 1h }
    local_breaker: true
    degrade: {}
