apiVersion: v1
kind: Service
metadata: {{- include "ombre.metadata" (list . "controller" "") | nindent 2 }}
spec:
  selector: {{- include "ombre.selector" (list . "controller") | nindent 4 }}
  # Istio takes the protocol from the name. It would not detect HTTP in the filter's calls by itself.
  ports:
    {{- range include "ombre.ports" . | fromYamlArray }}
    - { name: {{ .protocol }}-{{ .name }}, port: {{ .number }}, targetPort: {{ .name }} }
    {{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ombre.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "ombre.labels" (list . "controller") | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "ombre.selector" (list . "controller") | nindent 6 }}
  {{- /* Without honorLabels, the target's `service` label would replace that of the releases. */}}
  endpoints:
    - port: {{ ternary "http" "https" .Values.tls.insecure }}-api
      path: /metrics
      honorLabels: true
      {{- with include "ombre.metricsSecret" . }}
      authorization: { credentials: { name: {{ quote . }}, key: token } }
      {{- end }}
    {{- if not .Values.tls.insecure }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ombre.host" . }}
        ca: { secret: { name: {{ quote .Values.tls.existingSecret }}, key: ca.crt } }
    {{- end }}
{{- end }}
