{{/* The controller's ports. `protocol` is what a mesh is told. */}}
{{- define "ombre.ports" -}}
{{- $tls := not .Values.tls.insecure }}
{{- $delivery := and $tls (not .Values.tls.insecureDelivery) }}
- { name: api, number: 8600, flag: listen, tls: {{ $tls }}, protocol: {{ ternary "https" "http" $tls }} }
- { name: delivery, number: 8601, flag: delivery-listen, tls: {{ $delivery }}, protocol: {{ ternary "https" "http" $delivery }} }
{{- if eq .Values.proxy "gateway" }}
- { name: xds, number: 18000, flag: xds-listen, tls: {{ $tls }}, protocol: {{ ternary "tls" "grpc" $tls }} }
{{- end }}
{{- end }}

{{/* Istio's sidecar and its waypoints see only what the gateway sends to a Service's address. */}}
{{- define "ombre.balance" -}}
{{- $gateway := .Values.gateway }}
{{- $namespace := lookup "v1" "Namespace" "" .Release.Namespace | dig "metadata" "labels" dict }}
{{- $marks := merge dict ($gateway.podLabels | default dict) ($gateway.podAnnotations | default dict) $namespace }}
{{- $inject := get $marks "sidecar.istio.io/inject" }}
{{- $isMarked := or (eq $inject "true") (eq (get $marks "istio-injection") "enabled") (hasKey $marks "istio.io/rev") }}
{{- $hasSidecar := and $isMarked (ne $inject "false") }}
{{- $isAmbient := eq (get $marks "istio.io/dataplane-mode") "ambient" }}
{{- $isMeshed := and $gateway.enabled (or $hasSidecar $isAmbient) }}
{{- $gateway.balance | default (ternary "services" "pods" $isMeshed) }}
{{- end }}

{{/* The file of `--kubernetes`. */}}
{{- define "ombre.settings" -}}
{{ toYaml (dict "proxy" .Values.proxy "cluster_domain" .Values.clusterDomain "namespaces" .Values.namespaces) }}
{{- if eq (include "ombre.balance" .) "services" }}
balance: services
{{- end }}
{{- if include "ombre.managed" . }}
hold: {{ ternary "pause" "admission" (empty (include "ombre.mutatingApi" .)) }}
istio_namespace: {{ (.Values.workloads).istioNamespace | default "istio-system" | quote }}
{{- end }}
{{- end }}

{{/* The files of `--policy`, by name. */}}
{{- define "ombre.policies" -}}
{{- $files := deepCopy .Values.policies }}
{{- if .Values.gateway.enabled }}
{{- $nodes := dict "cluster" (printf "%s-gateway" (include "ombre.name" .)) }}
{{- $listener := dict "name" "gateway" "address" "0.0.0.0:8080" "default_cluster" "gateway_default" "nodes" $nodes }}
{{- $listener = merge $listener .Values.gateway.listener }}
{{- $isInternal := and (eq .Values.gateway.service.type "ClusterIP") (not (hasKey $listener "tls")) }}
{{- if and $isInternal (not (hasKey .Values.gateway.listener "behind_proxy")) }}
{{- $_ := set $listener "behind_proxy" true }}
{{- end }}
{{- $cluster := merge (dict "name" "gateway_default") .Values.gateway.defaultCluster }}
{{- $_ := set $files "gateway.yaml" (toYaml (dict "apiVersion" "ombre/v1" "listeners" (list $listener) "clusters" (list $cluster))) }}
{{- end }}
{{- toYaml $files }}
{{- end }}

{{/* How `ombre migrate` and `ombre serve` reach PostgreSQL. As variables, they also serve `kubectl exec`. */}}
{{- define "ombre.storeEnv" -}}
- { name: OMBRE_STORE, value: {{ .url | quote }} }
{{- if .passwordSecret }}
- { name: OMBRE_STORE_PASSWORD_FILE, value: /etc/ombre/store-password/password }
{{- end }}
{{- if .caSecret }}
- { name: OMBRE_CA_FILE, value: /etc/ombre/store-ca/ca.crt }
{{- end }}
{{- end }}

{{- define "ombre.storeMounts" -}}
{{- if .passwordSecret }}
- { name: store-password, mountPath: /etc/ombre/store-password, readOnly: true }
{{- end }}
{{- if .caSecret }}
- { name: store-ca, mountPath: /etc/ombre/store-ca, readOnly: true }
{{- end }}
{{- end }}
