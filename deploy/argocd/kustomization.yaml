# Argo CD's settings for ombre. List this directory under `components` in the kustomization that installs Argo CD.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: argocd-cm
    behavior: merge
    files:
      - resource.customizations.health.apps_Deployment=deployment.lua
      - resource.customizations.health.ombre.dev_Release=health.lua
  - name: argocd-cmd-params-cm
    behavior: merge
    literals:
      # Ends a sync that waits for anything else, such as an approval. It must exceed your longest sync.
      - controller.sync.timeout.seconds=1800
