# Merge this into a Flux Kustomization. The built-in check never accepts a paused Deployment. This one accepts it once all
# its pods run its template, which is after the promotion.
spec:
  wait: true
  timeout: 15m
  healthCheckExprs:
    - apiVersion: apps/v1
      kind: Deployment
      failed: >-
        has(status.conditions) && status.conditions.exists(c, c.reason == 'ProgressDeadlineExceeded')
      current: >-
        [status.?replicas, status.?updatedReplicas, status.?availableReplicas].all(n, n.orValue(0) == spec.replicas)
