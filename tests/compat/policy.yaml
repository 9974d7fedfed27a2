# The policy of scenario.txt: a guarded release with an experiment, one that fails, one without guards, an
# experiment with goals, two services with slots, one with a home for each stage of a release, one with a sync log,
# one for each stage of a job that those lack, a call chain, an API in mid-migration whose v2 is a member, a release
# with a declared field, and three with a cap: one in mid-roll, and two whose deployment to home is held.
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
  - name: deploying
    routes: [{ name: deploying, path: "/deploying/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: ramping
    routes: [{ name: ramping, path: "/ramping/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, pin_pages: true }
    degrade: {}
  - name: watched
    routes: [{ name: watched, path: "/watched/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 12h }
    degrade: {}
  - name: away
    routes: [{ name: away, path: "/away/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: returning
    routes: [{ name: returning, path: "/returning/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: returned
    routes: [{ name: returned, path: "/returned/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: ledger
    routes: [{ name: ledger, path: "/ledger/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade:
      sync_log: { apply_urls: { home: "http://127.0.0.1:9/home", canary: "http://127.0.0.1:9/canary" } }
  - name: urgent
    routes: [{ name: urgent, path: "/urgent/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 12h }
    degrade: {}
  - name: probed
    routes: [{ name: probed, path: "/probed/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: { disable: [graphql, probes, loop] }
  - name: leased
    routes: [{ name: leased, path: "/leased/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: draining
    routes: [{ name: draining, path: "/draining/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    # Without `degrade`, a drain takes its whole time.
    rollout: { slots: [home, canary], home: home, weight: 20 }
  - name: stopping
    routes: [{ name: stopping, path: "/stopping/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: smoking
    routes: [{ name: smoking, path: "/smoking/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: cancelled
    routes: [{ name: cancelled, path: "/cancelled/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: caller
    routes: [{ name: caller, path: "/caller/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }]
    default: v1
    unit: [{ header: x-user-id }, mint]
    experiment:
      experiment: look
      groups: [{ name: plain, weight: 70 }, { name: dark, weight: 30, features: { theme: dark } }]
    assign_colors: [{ color: night, group: look=dark }]
  - name: callee
    routes: [{ name: callee, path: "/callee/{*rest}" }]
    behind: [caller]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }, { name: v3, cluster: healthy }]
    default: v1
    unit: [{ header: x-user-id }, mint]
    colors: { night: v3 }
    rollout: { candidate: v2, weight: 40 }
  - name: api
    routes: [{ name: api, path: "/api/{*rest}" }]
    versions: [{ name: v1, cluster: healthy }, { name: v2, member: api-v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    migrate: { to: v2, weight: 30 }
    deprecated:
      v1: { since: 2027-03-01, sunset: 2127-09-01, link: "https://example.com/v2" }
    degrade: {}
  - name: api-v2
    versions: [{ name: home, cluster: demo_v2 }, { name: canary, cluster: demo_v1 }]
    default: home
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: {}
  - name: declared
    routes: [{ name: declared, path: "/declared/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20, 40, 100], within: 12h, watch: 1s }
    degrade: { json: true }
  - name: rolling
    routes: [{ name: rolling, path: "/rolling/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20], within: 12h, watch: 12h }
    degrade: {}
  - name: held
    routes: [{ name: held, path: "/held/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20], within: 12h, watch: 12h }
    degrade: {}
  - name: passed
    routes: [{ name: passed, path: "/passed/{*rest}" }]
    versions: [{ name: home, cluster: demo_v1 }, { name: canary, cluster: demo_v2 }]
    default: home
    unit: [{ header: x-user-id }]
    rollout: { slots: [home, canary], home: home, weight: 20, steps: [20], within: 12h, watch: 12h }
    degrade: {}
