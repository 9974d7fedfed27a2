# Written by `ombre init`: every request goes where Envoy sent it before. `ombre validate` checks your edits.
apiVersion: ombre/v1
services:
  - name: demo
    # The service has every request whose Envoy route leads to this cluster.
    bind: [demo_v1]
    # After you add a version, run `ombre init` again.
    versions:
      - { name: v1, cluster: demo_v1 }
      - { name: v2, cluster: demo_v2 }
    default: v1
    # Where a request can ask for a version, such as `[header]`.
    detect: []
    # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
    # every request.
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 30 }
    # With `degrade`, each Envoy skips a candidate that is down, even without the controller.
    local_breaker: true
    # With `degrade`, ombre raises the share while the candidate is healthy, and rolls back when it is not.
    # degrade: {}
  - name: healthy
    # The service has every request whose Envoy route leads to this cluster.
    bind: [healthy]
    # After you add a version, run `ombre init` again.
    versions:
      - { name: v1, cluster: healthy }
      - { name: canary, cluster: healthy_canary }
    default: v1
    # Where a request can ask for a version, such as `[header]`.
    detect: []
    # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
    # every request.
    unit: [{ header: x-user-id }, mint]
    # To release v2, add it to `versions`, and uncomment this line:
    # rollout: { candidate: v2, weight: 1 }
    # To release each build with `ombre release`, replace `candidate` with `slots: [v1, v2]`.
    # With `degrade`, each Envoy skips a candidate that is down, even without the controller.
    local_breaker: true
    degrade: { json: true }
    rollout: { home: v1, on_no_traffic: withdraw, pin_pages: true, slots: [v1, canary], weight: 10, within: "5m" }
    # With `degrade`, ombre raises the share while the candidate is healthy, and rolls back when it is not.
    # degrade: {}
