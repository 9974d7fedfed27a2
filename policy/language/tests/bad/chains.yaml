apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: / }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    behind: [edge, edge, "no name"]
    assign_colors:
      - { color: Gray, audience: staff }
      - { color: gray }
      - { color: default, group: look=dark }
