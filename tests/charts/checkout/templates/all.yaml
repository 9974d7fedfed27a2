{{- $labels := "{ app.kubernetes.io/name: checkout, app.kubernetes.io/instance: checkout }" }}
apiVersion: apps/v1
kind: Deployment
metadata: { name: checkout }
spec:
  progressDeadlineSeconds: {{ .Values.deadline }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: { checksum/config: {{ sha256sum .Values.config | quote }} }
    spec:
      containers:
        - name: app
          image: {{ quote .Values.image }}
          ports: [{ name: http, containerPort: 8080 }]
          envFrom: [{ configMapRef: { name: checkout } }]
      volumes: [{ name: keys, secret: { secretName: keys } }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: checkout }
data: { THEME: {{ quote .Values.config }} }
---
apiVersion: v1
kind: Service
metadata: { name: checkout }
spec:
  selector: {{ $labels }}
  ports: [{ name: http, port: {{ .Values.port }}, targetPort: http }]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: { name: checkout }
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: checkout }
  maxReplicas: 10
---
apiVersion: ombre.dev/v1
kind: Release
metadata: { name: checkout }
spec:
  workload:
    deployment: checkout
    service: { name: checkout, port: {{ .Values.port }} }
    drain: {{ .Values.drain }}
  routes: [{ name: pages, hosts: [shop.example.com], path: "/shop/{*rest}" }]
  unit: [{ header: x-user-id }]
  rollout: { weight: 50, steps: [50, 75, 100], hold: 1s }
  degrade:
    outage: { requests: 10 }
    sustained: { for: 2s, latency: 2s, slow: 0.2, errors: 0.05 }
    evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
