# The policy of the demo. `make run` copies it to .demo/policy.yaml: edit that copy while the demo
# runs, save, and the next request is decided by it. A mistake is reported by the controller, and
# the last good policy stays in force.
apiVersion: ombre/v1
services:
  - name: shop
    # Which requests belong to the service. All others pass untouched to the stable cluster.
    routes:
      - { name: shop-api, path: "/api/{version}/{*rest}" }
      - { name: shop-pages, path: "/shop/{*rest}" }

    # What can serve them: the clusters are those of envoy/envoy.yaml.
    versions:
      - { name: v1, cluster: demo_v1, stage: prod, build_id: bld-9a3f2e1 }
      - { name: v2, cluster: demo_v2, stage: canary, build_id: bld-b71c004 }
    default: v1

    # Where a request may say which version it wants; the first that answers wins.
    detect: [accept, path, header, query]
    # `default` serves a request that wants an unknown version by the default; `reject` refuses it.
    on_unknown: default

    # Traffic that is tagged with a color goes to the color's version.
    colors: { canary-v2: v2 }

    # Users are told apart by this header, else by a cookie that the browser is given, and a part
    # of them (in percent) gets the candidate. Raise it: users only ever move to v2.
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 20 }
