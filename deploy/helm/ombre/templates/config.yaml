{{- $hash := .Values.envoyToken.hash }}
{{- if not .Values.envoyToken.existingSecret }}
{{- $token := include "ombre.token" (list . (include "ombre.tokenSecret" .)) }}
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
{{- if include "ombre.metricsSecret" . }}
{{- $hash := (.Values.serviceMonitor.token).hash }}
{{- if not (.Values.serviceMonitor.token).existingSecret }}
{{- $token := include "ombre.token" (list . (include "ombre.metricsSecret" .)) }}
{{- $hash = printf "sha256:%s" (sha256sum $token) }}
apiVersion: v1
kind: Secret
metadata: {{- include "ombre.metadata" (list . "controller" "-metrics") | nindent 2 }}
data:
  token: {{ b64enc $token }}
---
{{- end }}
{{- $viewer := dict "name" "prometheus" "role" "viewer" "services" (list "*") "tokens" (list $hash) }}
{{- $principals = append $principals $viewer }}
{{- end }}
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
