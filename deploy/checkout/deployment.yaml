apiVersion: apps/v1
kind: Deployment
metadata:
  name: checkout
  annotations:
    # A new value, such as the number of an incident, releases the template of the same commit as a hotfix.
    ombre.dev/urgent: ""
spec:
  replicas: 2
  selector:
    matchLabels: { app: checkout }
  template:
    metadata:
      # To change an endpoint on purpose, add an annotation here, such as `ombre.dev/expect: GET /legacy/** 404`.
      labels: { app: checkout, track: stable }
    spec:
      containers:
        - name: app
          image: checkout
          ports: [{ name: http, containerPort: 8080 }]
          envFrom: [{ configMapRef: { name: checkout } }]
          readinessProbe: { tcpSocket: { port: http } }
---
apiVersion: v1
kind: Service
metadata: { name: checkout }
spec:
  # ombre gives the candidate's pods another `track`.
  selector: { app: checkout, track: stable }
  ports: [{ name: http, port: 80, targetPort: http }]
