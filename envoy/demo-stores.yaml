# The demo's policy for slots that have a store each. A sync log excludes rescue and pins. The demo replaces the ports.
apiVersion: ombre/v1
services:
  - name: shop
    bind: [demo_v1]
    versions:
      - { name: home, cluster: demo_v1 }
      - { name: canary, cluster: demo_v1_canary }
    default: home
    unit: [{ header: x-user-id }, mint]
    rollout: { slots: [home, canary], home: home, weight: 10, within: 90s }
    degrade:
      sync_log: { apply_urls: { home: "http://127.0.0.1:9001/orders/apply", canary: "http://127.0.0.1:9003/orders/apply" } }
