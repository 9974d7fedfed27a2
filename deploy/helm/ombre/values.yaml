# docs/kubernetes/helm.md explains these values. A choice under `tls` is required.

# `make release` writes it.
image:
  repository: ombre
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# What carries the traffic: gateway (Envoys that ombre feeds by xDS), istio or envoy-gateway.
proxy: gateway
clusterDomain: cluster.local

# What the Releases of each namespace may use.
namespaces: {}
#  shop:
#    hosts: [shop.example.com, "*.shop.example.com"]
#    urls: ["http://loadtester.test/"]
#    guardrails: false
#    # Lets ombre write Deployments, ReplicaSets, HPAs and Services there, for a `workload`. The namespace must exist.
#    workloads: false

workloads:
  # What holds a new template back: admission (a MutatingAdmissionPolicy), pause (a standing pause), or auto, which
  # prefers admission if the cluster has that API.
  hold: auto
  # Istio's root namespace, whose policies cover the pods of all namespaces.
  istioNamespace: istio-system

tls:
  # A Secret with tls.crt and tls.key for the name SERVICE.NAMESPACE.svc, and with ca.crt for the gateway and Prometheus.
  existingSecret: ""
  # Serve all ports without TLS. Tokens and the policy are then readable on the network, unless a mesh encrypts it.
  insecure: false
  # The same for the delivery port alone.
  insecureDelivery: false

# The token by which Envoys get their policy. By default the chart makes one, and keeps it over upgrades.
envoyToken:
  # A Secret with the key `token`, and the hash of that token. `ombre token create` prints both.
  existingSecret: ""
  hash: ""
  # The namespaces of a mesh's gateways, which get a copy of the token that the chart makes.
  namespaces: []

# The access file, to which the chart adds the principal `envoy`. Kubernetes tokens need no entry.
access:
  principals: []
  # The endpoints that need no token. Add `metrics` if every pod may read the names of all services and experiments.
  public: [readyz]

# Policy files beside the Releases, by file name.
policies: {}

# More than one controller needs PostgreSQL.
replicas: 1

# The volume of a controller without PostgreSQL. It survives `helm uninstall`. Unless you name a claim or a class, the
# cluster needs a default StorageClass.
persistence:
  existingClaim: ""
  storageClass: ""
  size: 5Gi

postgresql:
  # Such as postgres://ombre@db.example.com/ombre, without the password.
  url: ""
  passwordSecret: ""
  passwordKey: password
  # A Secret with the authority of the server's certificate in ca.crt.
  caSecret: ""

serviceMonitor:
  enabled: false
  labels: {}
  # Prometheus's token, as in `envoyToken`. The chart adds it to the access file as the viewer `prometheus`.
  token:
    existingSecret: ""
    hash: ""

# More for `ombre serve`.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: { cpu: 100m, memory: 128Mi }
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {}
tolerations: []
affinity: {}

# An Envoy that gets its configuration from the controller. It needs `proxy: gateway`.
gateway:
  enabled: false
  # Serves requests that no Release matches. It is a cluster of a policy without its name, such as
  # { dns: "web.shop.svc.cluster.local:80" }.
  defaultCluster: {}
  # What Envoy connects to for a Release: `pods`, or `services` to leave the balancing to kube-proxy or a sidecar.
  # The default is `pods`, unless the gateway's pods or namespace are labeled for Istio's sidecar or ambient mode.
  balance: ""
  # More fields of the policy's listener, such as `trusted_proxies`, `access_log`, `timeout`, or `tls` with files of
  # `extraVolumes`. Behind a ClusterIP Service and without `tls`, `behind_proxy` defaults to true.
  listener: {}
  replicas: 2
  image:
    repository: envoyproxy/envoy
    tag: v1.40.2
    pullPolicy: IfNotPresent
  # Envoy's worker threads. Each has a VM of the filter.
  concurrency: 2
  service:
    type: ClusterIP
    port: 80
    annotations: {}
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests: { cpu: 250m, memory: 128Mi }
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
