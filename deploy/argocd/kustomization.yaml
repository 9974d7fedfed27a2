# Argo CD's settings for ombre. List this directory under `components` in the kustomization that installs Argo CD.
# Leave the sync timeout off: it spans all retries, so it would end a sync that waits overnight for traffic.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: argocd-cm
    behavior: merge
    files:
      - resource.customizations.health.apps_Deployment=deployment.lua
      - resource.customizations.health.ombre.dev_Release=health.lua
