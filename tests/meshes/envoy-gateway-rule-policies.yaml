# Policies of single rules of envoy-gateway.yaml: `api` refuses guests, and allows five exports an hour.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: { name: api, namespace: shop }
spec:
  targetRefs: [{ group: gateway.networking.k8s.io, kind: HTTPRoute, name: checkout, sectionName: api }]
  authorization:
    defaultAction: Allow
    rules:
      - { action: Deny, principal: { headers: [{ name: x-role, values: [guest] }] } }
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: BackendTrafficPolicy
metadata: { name: exports, namespace: shop }
spec:
  targetRefs: [{ group: gateway.networking.k8s.io, kind: HTTPRoute, name: checkout }]
  rateLimit:
    local:
      rules:
        - clientSelectors: [{ headers: [{ name: x-export, value: "yes" }] }]
          limit: { requests: 5, unit: Hour }
