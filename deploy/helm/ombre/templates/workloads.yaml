{{- if include "ombre.managed" . }}
{{- $name := include "ombre.name" . }}
{{- $stable := "admissionregistration.k8s.io/v1" }}
{{- $mutating := include "ombre.mutatingApi" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-workloads
  labels: {{- include "ombre.labels" (list . "controller") | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [deployments], verbs: [create, update, patch, delete] }
  - { apiGroups: [""], resources: [services], verbs: [create, patch, delete] }
  - { apiGroups: [apps], resources: [replicasets], verbs: [create, patch, delete] }
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [create, patch, delete] }
{{- range include "ombre.managed" . | fromYamlArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-workloads
  namespace: {{ quote . }}
  labels: {{- include "ombre.labels" (list $ "controller") | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-workloads }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace | quote }} }
{{- end }}
---
{{ include "ombre.admission" (list . ($mutating | default $stable) (ternary "Validating" "Mutating" (empty $mutating)) "-hold" "deployments") }}
    - name: unpaused
      expression: "!object.spec.?paused.orValue(false)"
    # Only ombre and `kubectl rollout resume` end a pause. A replace or a sync would roll a failed template.
    - name: unjudged
      expression: >-
        object.spec.template != oldObject.spec.template ||
        oldObject.spec.?paused.orValue(false) && !(request.options.?fieldManager.orValue('') in ['ombre', 'ombre-force', 'kubectl-rollout'])
  {{- if $mutating }}
  reinvocationPolicy: IfNeeded
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: "[JSONPatch{op: 'add', path: '/spec/paused', value: true}]"
---
{{- /* Validation follows mutation, so it sees an ignored resume only as an edit that changes nothing. */}}
{{ include "ombre.admission" (list . $stable "Validating" "-resume" "deployments" "Warn") }}
    - name: operator
      expression: >-
        request.userInfo.username.contains('argocd-server') ||
        request.options.?fieldManager.orValue('') in ['argocd-server', 'kubectl-edit', 'kubectl-patch']
  validations:
    - expression: "!object.spec.?paused.orValue(false) || object.metadata.generation != oldObject.metadata.generation"
      message: "ombre keeps this Deployment paused until its template is promoted: hurry it with the annotation ombre.dev/urgent, or skip the canary with `kubectl rollout resume`"
  {{- else }}
  validations:
    - expression: "false"
      message: "this edit would roll out a template without a canary: set spec.paused to true in the same edit, or retry when ombre has paused the Deployment again"
  {{- end }}
---
{{ include "ombre.admission" (list . $stable "Validating" "-replicas" "deployments/scale") }}
    - name: hidden-load
      expression: params.metadata.?annotations[?'ombre.dev/keep-replicas'].orValue('') == 'true'
  validations:
    - expression: object.spec.?replicas.orValue(0) >= oldObject.spec.?replicas.orValue(0)
      message: "ombre keeps this Deployment at its size until the release ends, because the HPA cannot see the candidate's load"
---
{{ include "ombre.admission" (list . $stable "Validating" "-rejected" "deployments") }}
    - name: resumed
      expression: >-
        oldObject.spec.?paused.orValue(false) && !object.spec.?paused.orValue(false) &&
        request.options.?fieldManager.orValue('') == 'kubectl-rollout'
  variables:
    # The generation that has the failed template, and the message.
    - name: rejected
      expression: params.metadata.?annotations[?'ombre.dev/rejected'].orValue('').split(' ', 2)
  validations:
    - expression: variables.rejected[0] != string(oldObject.metadata.generation)
      messageExpression: variables.rejected[1]
---
{{- /* Helm does not wait for a paused Deployment, and trusts the status of a Release whose generation is unchanged. */}}
{{ include "ombre.helmAdmission" (list . ($mutating | default $stable) (ternary "Validating" "Mutating" (empty $mutating)) "-wait" "ombre.dev" "releases") }}
    - name: no-revision
      expression: has(object.spec.workload) && object.spec.workload.?revision.orValue('helm-').startsWith('helm-')
  {{- if $mutating }}
  reinvocationPolicy: Never
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: "[JSONPatch{op: 'add', path: '/spec/workload/revision', value: 'helm-' + string(oldObject.metadata.generation)}]"
  {{- else }}
  validations:
    - expression: "false"
      message: {{ `--wait may report the previous build: add "revision: {{ quote .Release.Revision }}" to spec.workload` | quote }}
  {{- end }}
---
{{ include "ombre.helmAdmission" (list . $stable "Validating" "-post-renderer" "gateway.networking.k8s.io, networking.istio.io" "httproutes, grpcroutes, virtualservices") }}
    - name: rendered
      expression: oldObject.metadata.?annotations[?'ombre.dev/post-renderer'].hasValue()
  validations:
    - expression: object.metadata.?annotations[?'ombre.dev/post-renderer'].hasValue()
      message: "this takes ombre out of the route, so no canary can run: upgrade again with ombre's --post-renderer, or delete the Release"
{{- end }}
