# Written by `ombre init`.
apiVersion: ombre.dev/v1
kind: Release
metadata: { name: checkout, namespace: shop }
spec:
  # The Release takes every request whose rule leads to this Service.
  bind: [{ name: checkout, port: 80 }]
  # After you change `default` or a version's Service, run `ombre init` again.
  versions:
    - { name: stable, service: { name: checkout, port: 80 } }
    - { name: candidate, service: { name: checkout-candidate, port: 80 } }
  default: stable
  # Where a request can ask for a version, such as `[header]`.
  detect: []
  # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
  # every request.
  unit: [{ header: x-user-id }, mint]
  rollout: { candidate: candidate, weight: 0 }
  # With `degrade`, each Envoy skips a candidate that is down, even without the controller.
  local_breaker: true
  # With `degrade`, ombre raises the share while the candidate is healthy, and rolls back when it is not.
  # degrade: {}
