# Written by `ombre init`: every request goes where Envoy sent it before. `ombre validate` checks your edits.
apiVersion: ombre/v1
services:
  - name: demo
    routes:
      - { name: demo.1, path: "/shop/{*rest}" }
    # The cluster of each version needs a twin route in Envoy.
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
    # With `degrade`, ombre raises the share while the candidate is healthy, and fails back when it is not.
    # degrade: {}
  - name: healthy
    routes:
      - { name: healthy.1, path: "/mail/{*rest}" }
    # The cluster of each version needs a twin route in Envoy.
    versions:
      - { name: v1, cluster: healthy }
    default: v1
    # Where a request can ask for a version, such as `[header]`.
    detect: []
    # What identifies a user. A client that sends neither this header nor ombre's cookie may change its version with
    # every request.
    unit: [{ header: x-user-id }, mint]
    # To release v2, add it to `versions`, and uncomment this line:
    # rollout: { candidate: v2, weight: 1 }
    # With `degrade`, ombre raises the share while the candidate is healthy, and fails back when it is not.
    # degrade: {}
