# Written by `ombre init`.
apiVersion: extensions.istio.io/v1alpha1
kind: WasmPlugin
metadata:
  name: ombre
  namespace: istio-system
spec:
  failStrategy: FAIL_OPEN
  match:
  - mode: CLIENT
  pluginConfig:
    cluster: outbound|8601||ombre.ombre.svc.cluster.local
    secret: only-for-tests-0123456789
  selector:
    matchLabels:
      istio: ingressgateway
  url: oci://registry.example.com/ombre-filter:1
  vmConfig:
    env:
    - name: OMBRE_ENVOY_TOKEN
      valueFrom: HOST
