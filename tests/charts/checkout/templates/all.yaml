{{- $name := .Release.Name }}
{{- $labels := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/instance: %s }" $name $name }}
apiVersion: apps/v1
kind: Deployment
metadata: { name: {{ $name }} }
spec:
  progressDeadlineSeconds: {{ .Values.deadline }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/config: {{ sha256sum .Values.config | quote }}
        {{- with .Values.expect }}
        ombre.dev/expect: {{ quote . }}
        {{- end }}
    spec:
      containers:
        - name: app
          image: {{ quote .Values.image }}
          ports: [{ name: http, containerPort: 8080 }]
          envFrom: [{ configMapRef: { name: {{ $name }} } }]
      volumes: [{ name: keys, secret: { secretName: keys } }]
      {{- if .Values.spread }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: {{ $labels }} } }
      {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: { name: {{ $name }} }
data: { THEME: {{ quote .Values.config }} }
---
apiVersion: v1
kind: Service
metadata: { name: {{ $name }} }
spec:
  selector: {{ $labels }}
  ports: [{ name: http, port: {{ .Values.port }}, targetPort: http }]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: { name: {{ $name }} }
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }} }
  maxReplicas: 10
  metrics: [{ type: Resource, resource: { name: cpu, target: { type: AverageValue, averageValue: 100m } } }]
---
apiVersion: ombre.dev/v1
kind: Release
metadata: { name: {{ $name }} }
spec:
  {{- if .Values.plain }}
  versions: [{ name: only, service: { name: {{ $name }}, port: {{ .Values.port }} } }]
  default: only
  routes: [{ name: pages, hosts: [shop.example.com], path: /plain }]
  {{- else }}
  workload:
    deployment: checkout
    service: { name: {{ $name }}, port: {{ .Values.port }} }
    drain: {{ .Values.drain }}
    {{- if .Values.stamped }}
    revision: {{ quote .Release.Revision }}
    {{- end }}
  routes: [{ name: pages, hosts: [shop.example.com], path: "/shop/{*rest}" }]
  unit: [{ header: x-user-id }]
  rollout: {{ toJson .Values.rollout }}
  {{- if .Values.experiment }}
  experiment: { experiment: look, groups: [{ name: old, weight: 50 }, { name: new, weight: 50, version: candidate }] }
  {{- end }}
  degrade:
    outage: { requests: 10 }
    sustained: { for: 2s, latency: 2s, slow: 0.2, errors: 0.05 }
    evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
  {{- end }}
