apiVersion: ombre.dev/v1
kind: Release
metadata: { name: checkout }
spec:
  routes:
    - { name: all, hosts: [shop.example.com], path: "/{*rest}" }
  workload:
    deployment: checkout
    service: { name: checkout, port: 80 }
  unit: [{ header: x-user-id }, mint]
  # Without a deadline, a sync could wait indefinitely.
  rollout: { weight: 10, within: 5m }
  degrade: {}
