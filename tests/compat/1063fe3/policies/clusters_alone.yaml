apiVersion: ombre/v1
clusters:
  - { name: checkout_v1, endpoints: [127.0.0.1:9001] }
