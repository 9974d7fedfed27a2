# The demo's second service. The shop calls it for `/shop/pay`, and forwards only the `baggage` header.
- name: payments
  bind: [payments]
  routes: [{ name: payments, path: "/payments/{*rest}" }]
  behind: [shop]
  versions:
    - { name: main, cluster: payments }
    - { name: pr-17, cluster: payments_pr17 }
  default: main
  detect: []
  unit: [{ header: x-user-id }, mint]
  # A lane: requests that reach the shop with this color get this version here.
  colors: { pr-17: pr-17 }
  degrade: {}
