apiVersion: ombre/v1
services:
  - name: checkout
    routes: [{ name: graphql, path: /graphql }]
    versions: [{ name: v1, cluster: checkout_v1 }, { name: v2, cluster: checkout_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
    degrade:
      evidence: { source: statistics }
      disable: [shape, outage, guardrail, misrouted]
      errors:
        - { routes: [graphql] }
        - { header: x-failed, json: errors }
        - { status: 429, is: "yes" }
        - { header: x-failed, is: "" }
        - { header: "x failed" }
        - { status: 403-400 }
        - { json: "$.errors[0]", routes: [grapql] }
