# Syncs deploy/checkout. Copy that directory into your repository, and set `url`.
#
# Start kustomize-controller with `--feature-gates=CancelHealthCheckOnNewRevision=true`. Without it, a revert or a hotfix
# waits for the end of the running canary.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: { name: shop, namespace: flux-system }
spec:
  url: https://git.example.com/shop.git
  ref: { branch: main }
  interval: 1m
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: { name: checkout, namespace: flux-system }
spec:
  sourceRef: { kind: GitRepository, name: shop }
  path: checkout
  prune: true
  interval: 10m
  # A release that lacked traffic continues without a commit.
  retryInterval: 30s
  # From health.yaml.
  wait: true
  timeout: 15m
  healthCheckExprs:
    - apiVersion: apps/v1
      kind: Deployment
      failed: >-
        has(status.conditions) && status.conditions.exists(c, c.reason == 'ProgressDeadlineExceeded')
      current: >-
        [status.?replicas, status.?updatedReplicas, status.?availableReplicas].all(n, n.orValue(0) == spec.replicas)
