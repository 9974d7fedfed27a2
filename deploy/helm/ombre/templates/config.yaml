{{- $hash := .Values.envoyToken.hash }}
{{- if not .Values.envoyToken.existingSecret }}
{{- $known := lookup "v1" "Secret" .Release.Namespace (include "ombre.tokenSecret" .) | dig "data" "token" "" | b64dec }}
{{- $token := $known | default (printf "ombre_%s" (randBytes 32 | sha256sum)) }}
{{- $hash = printf "sha256:%s" (sha256sum $token) }}
apiVersion: v1
kind: Secret
metadata: {{- include "ombre.metadata" (list . "controller" "-envoy") | nindent 2 }}
data:
  token: {{ b64enc $token }}
{{- range without (.Values.envoyToken.namespaces | default list) .Release.Namespace }}
---
apiVersion: v1
kind: Secret
metadata:
  name: ombre-envoy
  namespace: {{ quote . }}
  labels: {{- include "ombre.labels" (list $ "controller") | nindent 4 }}
data:
  token: {{ b64enc $token }}
{{- end }}
{{- end }}
---
{{- $principals := prepend .Values.access.principals (dict "name" "envoy" "role" "envoy" "tokens" (list $hash)) }}
{{- $access := merge (dict "apiVersion" "ombre/v1" "principals" $principals) (omit .Values.access "principals") }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ombre.metadata" (list . "controller" "") | nindent 2 }}
data:
  kubernetes.yaml: | {{- include "ombre.settings" . | nindent 4 }}
  access.yaml: | {{- toYaml $access | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ombre.metadata" (list . "controller" "-policies") | nindent 2 }}
data: {{- include "ombre.policies" . | nindent 2 }}
