apiVersion: ombre/v1
services:
  - name: checkout
    bind: [checkout]
    versions: [{ name: v1, cluster: checkout }]
    default: v1
    degrade: { disable: [graphql, score] }
