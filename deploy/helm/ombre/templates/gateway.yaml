{{- if .Values.gateway.enabled }}
{{- $name := include "ombre.name" . }}
{{- $gateway := .Values.gateway }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "ombre.metadata" (list . "gateway" "-gateway") | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "ombre.metadata" (list . "gateway" "-gateway") | nindent 2 }}
spec:
  replicas: {{ $gateway.replicas }}
  strategy:
    rollingUpdate: { maxUnavailable: 0 }
  selector:
    matchLabels: {{- include "ombre.selector" (list . "gateway") | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "ombre.labels" (list . "gateway") | fromYaml) $gateway.podLabels | toYaml | nindent 8 }}
      # The bootstrap contains the token.
      annotations: {{- merge (dict "checksum/token" (sha256sum .Values.envoyToken.hash)) $gateway.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}-gateway
      automountServiceAccountToken: false
      {{- include "ombre.pod" (list . "gateway" $gateway) | nindent 6 }}
      initContainers:
        - name: bootstrap
          {{- include "ombre.container" . | nindent 10 }}
          # Envoy reads the filter from a file, because it would keep a copy of its code for each decision.
          command:
            - sh
            - -c
            - ombre filter /etc/ombre/bootstrap/ombre.wasm && exec ombre bootstrap "$@" >/etc/ombre/bootstrap/envoy.yaml
            - sh
          args:
            - --node=$(POD_NAME)
            - --cluster={{ $name }}-gateway
            - --controller={{ $name }}-xds.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:18000
            - --token-file=/etc/ombre/token/token
            - --admin=127.0.0.1:9901
            - --metadata=ombre.wasm=/etc/ombre/bootstrap/ombre.wasm
            - --delta
            {{- if .Values.tls.existingSecret }}
            - --ca=/etc/ombre/ca/ca.crt
            - --san={{ include "ombre.host" . }}
            {{- end }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          resources: {{- toYaml $gateway.resources | nindent 12 }}
          volumeMounts:
            - { name: bootstrap, mountPath: /etc/ombre/bootstrap }
            - { name: token, mountPath: /etc/ombre/token, readOnly: true }
            {{- if .Values.tls.existingSecret }}
            - { name: ca, mountPath: /etc/ombre/ca, readOnly: true }
            {{- end }}
      containers:
        - name: envoy
          image: {{ printf "%s:%s" $gateway.image.repository $gateway.image.tag | quote }}
          imagePullPolicy: {{ $gateway.image.pullPolicy }}
          {{- include "ombre.confined" . | nindent 10 }}
          command: [envoy]
          args: [--config-path, /etc/ombre/bootstrap/envoy.yaml, --concurrency, "{{ $gateway.concurrency }}", --disable-hot-restart]
          ports:
            - { name: http, containerPort: 8080 }
          # The listener opens when the configuration has arrived. There is no liveness probe, because a restart would not
          # help an Envoy that waits for the controller.
          readinessProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
          # Envoy ends at once on SIGTERM. Until then the pod leaves its Service, and the controller has Envoy drain its
          # connections. For that, the controller relies on the node's ID, its cluster and the admin address above.
          lifecycle:
            preStop: { sleep: { seconds: 20 } }
          resources: {{- toYaml $gateway.resources | nindent 12 }}
          volumeMounts:
            - { name: bootstrap, mountPath: /etc/ombre/bootstrap, readOnly: true }
            {{- if .Values.tls.existingSecret }}
            - { name: ca, mountPath: /etc/ombre/ca, readOnly: true }
            {{- end }}
            {{- with $gateway.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - { name: bootstrap, emptyDir: { medium: Memory } }
        - { name: token, secret: { secretName: {{ include "ombre.tokenSecret" . | quote }}, items: [{ key: token, path: token }] } }
        {{- with .Values.tls.existingSecret }}
        # Without the controller's key.
        - { name: ca, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
        {{- end }}
        {{- with $gateway.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ombre.metadata" (list . "gateway" "-gateway") | nindent 2 }}
  {{- with $gateway.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $gateway.service.type }}
  selector: {{- include "ombre.selector" (list . "gateway") | nindent 4 }}
  ports:
    - { name: {{ ternary "https" "http" (hasKey $gateway.listener "tls") }}, port: {{ $gateway.service.port }}, targetPort: http }
---
# Envoy sees each controller, and so asks another one when a stream ends. Behind one address it would keep its connection
# to a controller that has lost the database.
apiVersion: v1
kind: Service
metadata: {{- include "ombre.metadata" (list . "controller" "-xds") | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "ombre.selector" (list . "controller") | nindent 4 }}
  ports:
    - { name: {{ ternary "grpc" "tls" .Values.tls.insecure }}-xds, port: 18000, targetPort: xds }
{{- if gt (int $gateway.replicas) 1 }}
---
{{ include "ombre.disruptionBudget" (list . "gateway" "-gateway") }}
{{- end }}
{{- end }}
