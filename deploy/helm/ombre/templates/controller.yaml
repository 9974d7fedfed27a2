{{- $name := include "ombre.name" . }}
{{- $ports := include "ombre.ports" . | fromYamlArray }}
{{- $store := .Values.postgresql }}
{{- $healthz := printf "{ port: api, path: /healthz, scheme: %s }" (ternary "HTTP" "HTTPS" .Values.tls.insecure) }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "ombre.metadata" (list . "controller" "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  {{- if $store.url }}
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  {{- else }}
  # Two controllers without a common database would outbid each other.
  strategy: { type: Recreate }
  {{- end }}
  selector:
    matchLabels: {{- include "ombre.selector" (list . "controller") | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "ombre.labels" (list . "controller") | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      # The settings are read at the start. The controller follows its other files while it runs.
      annotations: {{- merge (dict "checksum/settings" (include "ombre.settings" . | sha256sum)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "ombre.pod" (list . "controller" .Values) | nindent 6 }}
      {{- if $store.url }}
      initContainers:
        - name: migrate
          {{- include "ombre.container" . | nindent 10 }}
          command: [ombre, migrate]
          env: {{- include "ombre.storeEnv" $store | nindent 12 }}
          {{- with include "ombre.storeMounts" $store | trim }}
          volumeMounts: {{- . | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
      {{- end }}
      containers:
        - name: ombre
          {{- include "ombre.container" . | nindent 10 }}
          command: [ombre, serve]
          args:
            - --kubernetes=/etc/ombre/config/kubernetes.yaml
            - --access=/etc/ombre/config/access.yaml
            {{- range $file, $_ := include "ombre.policies" . | fromYaml }}
            - --policy=/etc/ombre/policies/{{ $file }}
            {{- end }}
            - --local-socket=/run/ombre/delivery.sock
            {{- range $ports }}
            - --{{ .flag }}=0.0.0.0:{{ .number }}
            {{- if .tls }}
            - --{{ .name }}-tls-cert=/etc/ombre/tls/tls.crt
            - --{{ .name }}-tls-key=/etc/ombre/tls/tls.key
            {{- else }}
            - --{{ .name }}-insecure
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - { name: OMBRE_STATE_DIR, value: /var/lib/ombre }
            # SQLite needs room for temporary files, and the root is read-only.
            - { name: TMPDIR, value: /var/lib/ombre }
            {{- if $store.url }}
            {{- include "ombre.storeEnv" $store | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $ports }}
            - { name: {{ .name }}, containerPort: {{ .number }} }
            {{- end }}
          # Not /readyz: it fails while nothing can be stored, and Envoys must still get their policy then.
          startupProbe:
            httpGet: {{ $healthz }}
            periodSeconds: 1
            failureThreshold: 300
          readinessProbe:
            httpGet: {{ $healthz }}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {{ $healthz }}
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/ombre/config, readOnly: true }
            - { name: policies, mountPath: /etc/ombre/policies, readOnly: true }
            - { name: state, mountPath: /var/lib/ombre }
            - { name: sockets, mountPath: /run/ombre }
            {{- if .Values.tls.existingSecret }}
            - { name: tls, mountPath: /etc/ombre/tls, readOnly: true }
            {{- end }}
            {{- with include "ombre.storeMounts" $store | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: policies, configMap: { name: {{ $name }}-policies } }
        - { name: sockets, emptyDir: {} }
        {{- if $store.url }}
        - { name: state, emptyDir: {} }
        {{- else }}
        - { name: state, persistentVolumeClaim: { claimName: {{ .Values.persistence.existingClaim | default $name | quote }} } }
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - { name: tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
        {{- with $store.passwordSecret }}
        - { name: store-password, secret: { secretName: {{ quote . }}, items: [{ key: {{ quote $store.passwordKey }}, path: password }] } }
        {{- end }}
        {{- with $store.caSecret }}
        - { name: store-ca, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if not (or $store.url .Values.persistence.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "ombre.metadata" (list . "controller" "") | nindent 2 }}
  # Without its state the controller would move users between groups, and give a failed candidate traffic again.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: { storage: {{ quote .Values.persistence.size }} }
{{- end }}
{{- if gt (int .Values.replicas) 1 }}
---
{{ include "ombre.disruptionBudget" (list . "controller" "") }}
{{- end }}
