# An application for deploy/argocd and deploy/flux. A commit that changes the tag or the configuration starts a canary.
namespace: shop
resources: [deployment.yaml, release.yaml]
images:
  - { name: checkout, newTag: v1 }
configMapGenerator:
  - name: checkout
    literals: [THEME=light]
# The stable pods need their ConfigMap until a later template is promoted, so neither tool may prune it.
generatorOptions:
  labels: { generated-for: checkout }
  annotations:
    argocd.argoproj.io/sync-options: Prune=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
# A new image also changes the Release, so that neither tool reads the status of the previous one.
replacements:
  - source: { kind: Deployment, fieldPath: spec.template.spec.containers.0.image }
    targets:
      - { select: { kind: Release }, fieldPaths: [spec.workload.revision], options: { create: true } }
