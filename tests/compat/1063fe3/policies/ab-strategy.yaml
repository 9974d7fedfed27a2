# ab-strategy.yaml
version: v1
experiment: checkout-flow-v2
groups:
  - name: control
    weight: 60
    features: { enable_new_cart: false }
  - name: treatment
    weight: 40
    features: { enable_new_cart: true }
