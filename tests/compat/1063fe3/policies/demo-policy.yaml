# yaml-language-server: $schema=../docs/policy.schema.json
# The demo's routing with a named candidate instead of slots, for the benchmarks and the console's tests.
# `ombre-demo --policy` starts with a copy of it, which you can edit while the demo runs. The controller
# reports mistakes, and the last good policy stays active.
apiVersion: ombre/v1
services:
  - name: shop
    # The service takes every request that Envoy routes to this cluster.
    bind: [demo_v1]
    # Optional names for parts of the service: for `{version}` in the path, goals and switches.
    routes:
      - { name: shop-api, path: "/api/{version}/{*rest}" }
      - { name: shop-pages, path: "/shop/{*rest}" }

    # The versions that can serve them. Their clusters are in envoy/minimal.yaml.
    versions:
      - { name: v1, cluster: demo_v1, stage: prod, build_id: bld-9a3f2e1 }
      - { name: v2, cluster: demo_v2, stage: canary, build_id: bld-b71c004 }
    default: v1
    # The upstreams get their version and stage under these names, instead of x-ombre-version and x-ombre-stage.
    headers: { version: x-api-version, stage: x-env-stage }

    # Where a request can ask for a version. The first place with a version wins.
    detect: [accept, path, header, query]
    # For a request that asks for an unknown version: `default` sends it to the default version, `reject`
    # refuses it.
    on_unknown: default

    # Requests with this color go to this version.
    colors: { canary-v2: v2 }

    # This header identifies a user. Without it, ombre sets a cookie. `weight` is the percentage of users
    # that get the candidate. If you raise it, users move only from v1 to v2.
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 20 }
