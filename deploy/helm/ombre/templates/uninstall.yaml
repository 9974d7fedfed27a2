{{- /*
Refuses `helm uninstall`, and the deletion of an Argo CD Application, while ombre manages a Deployment, which could stay
paused. The hook creates a ConfigMap, and an admission policy denies that for each candidate's Service.
It needs no pod, so it also works when the controller does not.
*/}}
{{- if include "ombre.managed" . }}
{{- $name := print (include "ombre.name" .) "-uninstall" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "ombre.labels" (list . "controller") | nindent 4 }}
spec:
  paramKind: { apiVersion: v1, kind: Service }
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Release.Namespace | quote }} }
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps], resourceNames: [{{ $name }}] }
  matchConditions:
    # Whatever applies the output of `helm template` creates the hook's object with all others.
    # Argo CD runs it as a hook, and names no field manager then.
    - name: hook
      expression: >-
        request.options.?fieldManager.orValue('').matches('helm|argocd') || request.userInfo.username.contains('argocd') ||
        object.metadata.?annotations[?'argocd.argoproj.io/tracking-id'].hasValue()
  validations:
    - expression: "false"
      messageExpression: >-
        'ombre manages the Deployment ' + params.metadata.namespace + '/' + params.metadata.labels['ombre.dev/candidate-of'] +
        ', which could stay paused: delete its Release first' + (!request.options.?fieldManager.orValue('').contains('helm') ? '' :
        ', or pass --no-hooks. To keep ombre, run `helm rollback {{ .Release.Name }} {{ .Release.Revision }} -n {{ .Release.Namespace }}`')
{{- range $namespace := include "ombre.managed" . | fromYamlArray }}
{{- /* A denial names only one Deployment, and the warnings list them all. */}}
{{- range list "Deny" "Warn" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-{{ lower . }}-{{ $namespace }}
  labels: {{- include "ombre.labels" (list $ "controller") | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [{{ . }}]
  paramRef:
    namespace: {{ quote $namespace }}
    parameterNotFoundAction: Allow
    selector:
      matchExpressions: [{ key: ombre.dev/candidate-of, operator: Exists }]
{{- end }}
{{- end }}
{{- end }}
