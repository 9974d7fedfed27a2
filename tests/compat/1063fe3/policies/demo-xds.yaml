# The clusters and the listeners that Envoy gets over xDS in the demo of `make run XDS=1`.
# The demo copies this file to .demo/xds.yaml and replaces the ports.
# You can edit that copy too: no request is lost. Envoy's only other configuration is
# the output of `ombre bootstrap --node envoy-1 --cluster ombre-demo`.
apiVersion: ombre/v1
clusters:
  - { name: demo_v1, endpoints: ["127.0.0.1:9001"] }
  - { name: demo_v2, endpoints: ["127.0.0.1:9002"] }
  - { name: demo_v1_canary, endpoints: ["127.0.0.1:9003"] }
  - { name: demo_v2_canary, endpoints: ["127.0.0.1:9006"] }
  - { name: payments, endpoints: ["127.0.0.1:9004"] }
  - { name: payments_pr17, endpoints: ["127.0.0.1:9005"] }
listeners:
  - { name: traffic, address: "127.0.0.1:8080", default_cluster: demo_v1 }
  - { name: internal, address: "127.0.0.1:8081", default_cluster: payments }
