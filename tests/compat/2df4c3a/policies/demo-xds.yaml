# What Envoy gets by xDS in the demo of `make run XDS=1`, beside the policy in demo-policy.yaml: the
# clusters and the listener of envoy/envoy.yaml. The demo copies it to .demo/xds.yaml, with the ports
# that it has: edit that copy too, and no request is lost. Envoy starts with what
# `ombre bootstrap --node envoy-1 --cluster ombre-demo` prints, and has no other configuration.
apiVersion: ombre/v1
clusters:
  - { name: demo_v1, endpoints: ["127.0.0.1:9001"] }
  - { name: demo_v2, endpoints: ["127.0.0.1:9002"] }
listeners:
  - { name: traffic, address: "127.0.0.1:8080", default_cluster: demo_v1 }
