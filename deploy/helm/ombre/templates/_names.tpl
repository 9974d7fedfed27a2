{{/* The name of the controller's objects. Others add a suffix of at most 9 characters. */}}
{{- define "ombre.name" -}}
{{- ternary .Release.Name (printf "%s-ombre" .Release.Name) (contains "ombre" .Release.Name) | trunc 54 | trimSuffix "-" -}}
{{- end }}

{{/* The name in the controller's certificate. */}}
{{- define "ombre.host" -}}
{{ include "ombre.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "ombre.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "ombre.tokenSecret" -}}
{{ .Values.envoyToken.existingSecret | default (printf "%s-envoy" (include "ombre.name" .)) }}
{{- end }}

{{/* The Secret with the ServiceMonitor's token. Empty if none is needed. */}}
{{- define "ombre.metricsSecret" -}}
{{- $access := .Values.access }}
{{- if and .Values.serviceMonitor.enabled (hasKey $access "public") (not (has "metrics" $access.public)) }}
{{- (.Values.serviceMonitor.token).existingSecret | default (printf "%s-metrics" (include "ombre.name" .)) }}
{{- end }}
{{- end }}

{{/* The token in one of the chart's Secrets, or a new one. Takes (list $ NAME). */}}
{{- define "ombre.token" -}}
{{- $known := lookup "v1" "Secret" (first .).Release.Namespace (last .) | dig "data" "token" "" | b64dec }}
{{- $known | default (printf "ombre_%s" (randBytes 32 | sha256sum)) }}
{{- end }}

{{/* Both take (list $ COMPONENT). */}}
{{- define "ombre.selector" -}}
app.kubernetes.io/name: ombre
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "ombre.labels" -}}
{{ include "ombre.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{/* The metadata of a namespaced object. Takes (list $ COMPONENT SUFFIX). */}}
{{- define "ombre.metadata" -}}
name: {{ include "ombre.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "ombre.labels" (initial .) | nindent 2 }}
{{- end }}
