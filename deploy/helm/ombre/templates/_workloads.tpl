{{/* The namespaces that have opted in, as a YAML list. Empty if there is none. */}}
{{- define "ombre.managed" -}}
{{- range $namespace, $grant := .Values.namespaces }}
{{- if $grant.workloads }}
- {{ quote $namespace }}
{{- end }}
{{- end }}
{{- end }}

{{/* The API version of MutatingAdmissionPolicy. Empty for a standing pause. */}}
{{- define "ombre.mutatingApi" -}}
{{- $hold := (.Values.workloads).hold | default "auto" }}
{{- $api := "admissionregistration.k8s.io/v1" }}
{{- if eq $hold "pause" }}
{{- else if .Capabilities.APIVersions.Has (print $api "/MutatingAdmissionPolicy") }}{{ $api }}
{{- else if .Capabilities.APIVersions.Has (print $api "beta1/MutatingAdmissionPolicy") }}{{ $api }}beta1
{{- else if eq $hold "admission" }}{{ $api }}
{{- end }}
{{- end }}

{{/*
A binding, and its policy up to the match conditions. Takes (list $ API KIND SUFFIX RESOURCE [ACTION]).
The parameter is a candidate's Service, so the user's Deployment needs no mark that `kubectl replace` could drop.
*/}}
{{- define "ombre.admission" -}}
{{- $root := index . 0 }}
{{- $kind := index . 2 }}
{{- $name := print (include "ombre.name" $root) (index . 3) -}}
apiVersion: {{ index . 1 }}
kind: {{ $kind }}AdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "ombre.labels" (list $root "controller") | nindent 4 }}
spec:
  policyName: {{ $name }}
  paramRef:
    parameterNotFoundAction: Allow
    selector:
      matchExpressions: [{ key: ombre.dev/candidate-of, operator: Exists }]
  {{- if eq $kind "Validating" }}
  validationActions: [{{ index (append . "Deny") 5 }}]
  {{- end }}
---
apiVersion: {{ index . 1 }}
kind: {{ $kind }}AdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "ombre.labels" (list $root "controller") | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: v1, kind: Service }
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{- include "ombre.managed" $root | trim | nindent 12 }}
    resourceRules:
      - { apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [{{ index . 4 }}] }
  matchConditions:
    - name: managed
      expression: params.metadata.labels['ombre.dev/candidate-of'] == request.name
{{- end }}

{{/*
A binding, and its policy up to the match conditions, for Helm's updates. Takes (list $ API KIND SUFFIX GROUPS RESOURCES).
A validating one only warns.
*/}}
{{- define "ombre.helmAdmission" -}}
{{- $root := index . 0 }}
{{- $kind := index . 2 }}
{{- $name := print (include "ombre.name" $root) (index . 3) -}}
apiVersion: {{ index . 1 }}
kind: {{ $kind }}AdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "ombre.labels" (list $root "controller") | nindent 4 }}
spec:
  policyName: {{ $name }}
  {{- if eq $kind "Validating" }}
  validationActions: [Warn]
  {{- end }}
---
apiVersion: {{ index . 1 }}
kind: {{ $kind }}AdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "ombre.labels" (list $root "controller") | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - { apiGroups: [{{ index . 4 }}], apiVersions: ["*"], operations: [UPDATE], resources: [{{ index . 5 }}] }
  matchConditions:
    # Flux detects drift with a dry run, and would take a new revision for some.
    - name: helm
      expression: >-
        request.options.?fieldManager.orValue('') == 'helm' ||
        request.options.?fieldManager.orValue('') == 'helm-controller' && !request.dryRun
{{- end }}
