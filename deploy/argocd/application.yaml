# Syncs deploy/checkout. Copy that directory into your repository, and set `repoURL`.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: { name: checkout, namespace: argocd }
spec:
  project: default
  source:
    repoURL: https://git.example.com/shop.git
    targetRevision: main
    path: checkout
  destination: { server: https://kubernetes.default.svc, namespace: shop }
  syncPolicy:
    automated: { prune: true, selfHeal: true }
    # Objects that leave Git stay until the new template is promoted.
    syncOptions: [PruneLast=true]
    # A canary that fails or lacks traffic ends the attempt. With `refresh`, each retry takes the newest commit.
    retry:
      # Unlimited: Argo CD never returns to a sync that it has given up, so later waves would miss the promotion.
      limit: -1
      refresh: true
      backoff: { duration: 5s, factor: 2, maxDuration: 20s }
