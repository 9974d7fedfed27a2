apiVersion: ombre/v1
services:
  - name: checkout
    routes: [{ name: checkout, path: "/checkout/{*rest}" }]
    versions: [{ name: v1, cluster: checkout_v1 }, { name: v2, cluster: checkout_v2 }]
    default: v1
clusters:
  - name: checkout_v1
    endpoints:
      - 10.0.0.1:8080
      - { address: 10.0.0.2:8080, weight: 3, health: draining }
      - { address: "[2001:db8::1]:8080", health: unhealthy }
    connect_timeout: 250ms
    tls: { sni: checkout.internal, ca: /etc/ssl/ca.pem, cert: envoy.pem, key: envoy.key, san: [spiffe://example.com/checkout, 10.0.0.1] }
    http2: true
    circuit_breakers: { connections: 10, pending: 1, requests: 100 }
    outlier_detection: { consecutive_5xx: 1, max_ejection_percent: 100 }
    health_check: { path: "/health/ready?full=1", host: "shop.example.com:8443", interval: 1s, timeout: 200ms, unhealthy: 2, healthy: 2 }
  - name: checkout_v2
    dns: checkout-v2.internal:8443
    tls: { ca: /etc/ssl/ca.pem }
    outlier_detection: off
    health_check: off
listeners:
  - name: edge-a
    address: 0.0.0.0:8080
    default_cluster: checkout_v1
    timeout: 0s
    nodes: { cluster: edge, metadata: { zone: a } }
  - name: edge-b
    address: 0.0.0.0:8080
    default_cluster: checkout_v2
    tls: { cert: /etc/ssl/edge.pem, key: /etc/ssl/edge.key }
    nodes: { metadata: { zone: b } }
