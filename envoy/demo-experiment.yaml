# An experiment for the service of demo-policy.yaml. The demo's shoppers buy more often with the green button.
experiment:
  experiment: button
  on_login: keep_group
  groups:
    - { name: control, weight: 50, features: { color: gray } }
    - { name: green, weight: 50, features: { color: green } }
  goals:
    - { name: purchase, route: shop-api }
    - { name: revenue, event: order, value: sum }
