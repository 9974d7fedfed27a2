apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: checkout, path: /checkout }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    experiment:
      experiment: button
      groups: [{ name: control, weight: 50 }, { name: green, weight: 50 }]
      min_effect: 0.05
      goals:
        - { name: a, route: chekout }
        - { name: a, route: checkout, status: 201 }
        - { name: b, route: checkout, status: 2x }
        - { name: c, route: checkout, value: sum }
        - { name: d, event: order placed }
        - { name: e, event: order, status: 2xx }
        - { name: f, event: order, route: checkout }
        - { name: g }
