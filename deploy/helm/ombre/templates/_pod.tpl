{{/* What the pods of the controller and the gateway have in common. Takes (list $ COMPONENT VALUES). */}}
{{- define "ombre.pod" -}}
securityContext: {{- toYaml (first .).Values.podSecurityContext | nindent 2 }}
# The variables of a Service named `ombre` would begin like the controller's own.
enableServiceLinks: false
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "ombre.selector" (initial .) | nindent 8 }}
{{- $chosen := merge (pick (last .) "nodeSelector" "tolerations" "affinity") (pick (first .).Values "imagePullSecrets") }}
{{- range $field, $value := $chosen }}
{{- with $value }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "ombre.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A container of ombre's image. */}}
{{- define "ombre.container" -}}
image: {{ include "ombre.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "ombre.confined" . }}
{{- end }}

{{/* Takes (list $ COMPONENT SUFFIX). */}}
{{- define "ombre.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "ombre.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "ombre.selector" (initial .) | nindent 6 }}
{{- end }}
