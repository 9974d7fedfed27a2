{{- /* Refuses values that do not fit together. values.schema.json checks each value alone. */}}
{{- with .Values }}

{{- if not (or .tls.existingSecret .tls.insecure) }}
{{- fail (printf "the controller has no certificate: set tls.existingSecret to a TLS Secret for %s, or set tls.insecure=true" (include "ombre.host" $)) }}
{{- end }}
{{- if and .tls.existingSecret .tls.insecure }}
{{- fail "tls.existingSecret and tls.insecure exclude each other: remove one" }}
{{- end }}
{{- if and (eq .proxy "istio") (not (or .tls.insecure .tls.insecureDelivery)) }}
{{- fail "Istio's proxies poll the delivery port with plain HTTP, which the mesh encrypts: set tls.insecureDelivery=true, and give the controller a sidecar" }}
{{- end }}

{{- if and (gt (int .replicas) 1) (not .postgresql.url) }}
{{- fail "several controllers need a common database: set postgresql.url, or replicas=1" }}
{{- end }}
{{- if and (or .postgresql.passwordSecret .postgresql.caSecret) (not .postgresql.url) }}
{{- fail "postgresql has a Secret but no address: set postgresql.url" }}
{{- end }}
{{- if regexMatch "^[a-z]+://[^/@]*:[^/@]*@|[?&]password=" .postgresql.url }}
{{- fail "postgresql.url contains a password: put it into a Secret, and set postgresql.passwordSecret" }}
{{- end }}

{{- if ne (empty .envoyToken.existingSecret) (empty .envoyToken.hash) }}
{{- fail "envoyToken.existingSecret and envoyToken.hash go together: `ombre token create --name envoy --role envoy` prints a token and its hash" }}
{{- end }}
{{- /* Every cluster has this namespace, so without it `lookup` cannot find the token of the last installation either. */}}
{{- if and (not .envoyToken.existingSecret) (not (lookup "v1" "Namespace" "" "kube-system")) }}
{{- fail "without a cluster (helm template, Argo CD) each rendering would make a new token and lock running Envoys out: set envoyToken.existingSecret and envoyToken.hash" }}
{{- end }}
{{- /*
Helm would fail only after it has created other objects, and then refuse to install the same name again. A parent chart may
create the namespaces itself.
*/}}
{{- if and $.Chart.IsRoot (lookup "v1" "Namespace" "" "kube-system") }}
{{- $copies := ternary (.envoyToken.namespaces | default list) list (empty .envoyToken.existingSecret) }}
{{- range concat (include "ombre.managed" $ | fromYamlArray) $copies }}
{{- if and (ne . $.Release.Namespace) (not (lookup "v1" "Namespace" "" .)) }}
{{- fail (printf "the namespace %s does not exist: run `kubectl create namespace %s`, or remove it from the values" . .) }}
{{- end }}
{{- end }}
{{- end }}
{{- range .access.principals }}
{{- if eq (toString .name) "envoy" }}
{{- fail "the chart adds the principal `envoy` itself: choose another name in access.principals" }}
{{- end }}
{{- end }}

{{- if include "ombre.metricsSecret" $ }}
{{- $token := .serviceMonitor.token | default dict }}
{{- $isMade := and (not $token.existingSecret) (not $token.hash) (lookup "v1" "Namespace" "" "kube-system") }}
{{- if not (or $isMade (and $token.existingSecret $token.hash)) }}
{{- fail "the ServiceMonitor needs a token, which the chart can make only with a cluster: set serviceMonitor.token.existingSecret and serviceMonitor.token.hash, or add `metrics` to access.public" }}
{{- end }}
{{- range .access.principals }}
{{- if eq (toString .name) "prometheus" }}
{{- fail "the chart adds the principal `prometheus` itself: choose another name in access.principals" }}
{{- end }}
{{- end }}
{{- end }}

{{- if .gateway.enabled }}
{{- if ne .proxy "gateway" }}
{{- fail (printf "the gateway gets no configuration with proxy=%s: set proxy=gateway, or gateway.enabled=false" .proxy) }}
{{- end }}
{{- if not .gateway.defaultCluster }}
{{- fail "the gateway needs a backend for requests that no Release matches: set gateway.defaultCluster.dns to HOST:PORT" }}
{{- end }}
{{- if hasKey .policies "gateway.yaml" }}
{{- fail "the chart writes the policy file gateway.yaml itself: choose another name in policies" }}
{{- end }}
{{- end }}

{{- end }}
