# Written by `ombre init`.
apiVersion: networking.istio.io/v1alpha3
kind: EnvoyFilter
metadata:
  annotations:
    envoyfilter.istio.io/referenced-services: ombre/ombre.ombre.svc.cluster.local,shop/checkout-candidate.shop.svc.cluster.local,shop/checkout.shop.svc.cluster.local
  name: ombre.shop.checkout
  namespace: istio-system
spec:
  configPatches:
  - applyTo: HTTP_ROUTE
    match:
      context: GATEWAY
      proxy:
        proxyVersion: ^(1\.[3-9]\d|[2-9]\.)
      routeConfiguration:
        vhost:
          route:
            action: ROUTE
            name: api.shop.checkout
    patch:
      operation: MERGE
      value:
        metadata:
          filter_metadata:
            ombre:
              cluster: outbound|80||checkout.shop.svc.cluster.local
              replaces: outbound|80||checkout.shop.svc.cluster.local
        request_headers_to_remove:
        - x-ombre-route
        route:
          inline_cluster_specifier_plugin:
            extension:
              name: ombre/shop.checkout
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.MatcherClusterSpecifier
                cluster_matcher:
                  matcher_tree:
                    exact_match_map:
                      map:
                        only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local:
                          action:
                            name: outbound|80||checkout-candidate.shop.svc.cluster.local
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                              cluster: outbound|80||checkout-candidate.shop.svc.cluster.local
                        only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local:
                          action:
                            name: outbound|80||checkout.shop.svc.cluster.local
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                              cluster: outbound|80||checkout.shop.svc.cluster.local
                    input:
                      name: x-ombre-route
                      typed_config:
                        "@type": type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                        header_name: x-ombre-route
                  on_no_match:
                    action:
                      name: outbound|80||checkout.shop.svc.cluster.local
                      typed_config:
                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                        cluster: outbound|80||checkout.shop.svc.cluster.local
  - applyTo: HTTP_ROUTE
    match:
      context: GATEWAY
      proxy:
        proxyVersion: ^(1\.[3-9]\d|[2-9]\.)
      routeConfiguration:
        vhost:
          route:
            action: ROUTE
            name: ombre-2.shop.checkout
    patch:
      operation: MERGE
      value:
        metadata:
          filter_metadata:
            ombre:
              cluster: outbound|80||checkout.shop.svc.cluster.local
              replaces: outbound|80||checkout.shop.svc.cluster.local
        request_headers_to_remove:
        - x-ombre-route
        route:
          inline_cluster_specifier_plugin:
            extension:
              name: ombre/shop.checkout
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.MatcherClusterSpecifier
                cluster_matcher:
                  matcher_tree:
                    exact_match_map:
                      map:
                        only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local:
                          action:
                            name: outbound|80||checkout-candidate.shop.svc.cluster.local
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                              cluster: outbound|80||checkout-candidate.shop.svc.cluster.local
                        only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local:
                          action:
                            name: outbound|80||checkout.shop.svc.cluster.local
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                              cluster: outbound|80||checkout.shop.svc.cluster.local
                    input:
                      name: x-ombre-route
                      typed_config:
                        "@type": type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                        header_name: x-ombre-route
                  on_no_match:
                    action:
                      name: outbound|80||checkout.shop.svc.cluster.local
                      typed_config:
                        "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction
                        cluster: outbound|80||checkout.shop.svc.cluster.local
  - applyTo: HTTP_ROUTE
    match:
      context: GATEWAY
      proxy:
        proxyVersion: ^1\.2[2-9]
      routeConfiguration:
        vhost:
          route:
            action: ROUTE
            name: api.shop.checkout
    patch:
      operation: MERGE
      value:
        metadata:
          filter_metadata:
            ombre:
              cluster: outbound|80||checkout.shop.svc.cluster.local
              replaces: outbound|80||checkout.shop.svc.cluster.local
        request_headers_to_remove:
        - x-ombre-route
        route:
          inline_cluster_specifier_plugin:
            extension:
              name: ombre/shop.checkout
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig
                default_cluster: outbound|80||checkout.shop.svc.cluster.local
                source_code:
                  inline_string: |
                    local clusters = {
                      ["only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local"] = "outbound|80||checkout-candidate.shop.svc.cluster.local",
                      ["only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local"] = "outbound|80||checkout.shop.svc.cluster.local",
                    }
                    function envoy_on_route(route)
                      return clusters[route:headers():get('x-ombre-route')] or "outbound|80||checkout.shop.svc.cluster.local"
                    end
  - applyTo: HTTP_ROUTE
    match:
      context: GATEWAY
      proxy:
        proxyVersion: ^1\.2[2-9]
      routeConfiguration:
        vhost:
          route:
            action: ROUTE
            name: ombre-2.shop.checkout
    patch:
      operation: MERGE
      value:
        metadata:
          filter_metadata:
            ombre:
              cluster: outbound|80||checkout.shop.svc.cluster.local
              replaces: outbound|80||checkout.shop.svc.cluster.local
        request_headers_to_remove:
        - x-ombre-route
        route:
          inline_cluster_specifier_plugin:
            extension:
              name: ombre/shop.checkout
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig
                default_cluster: outbound|80||checkout.shop.svc.cluster.local
                source_code:
                  inline_string: |
                    local clusters = {
                      ["only-for-tests-0123456789/shop.checkout/outbound|80||checkout-candidate.shop.svc.cluster.local"] = "outbound|80||checkout-candidate.shop.svc.cluster.local",
                      ["only-for-tests-0123456789/shop.checkout/outbound|80||checkout.shop.svc.cluster.local"] = "outbound|80||checkout.shop.svc.cluster.local",
                    }
                    function envoy_on_route(route)
                      return clusters[route:headers():get('x-ombre-route')] or "outbound|80||checkout.shop.svc.cluster.local"
                    end
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: ombre.shop.checkout
  namespace: shop
spec:
  gateways:
  - istio-system/public
  hosts:
  - ombre.invalid
  tcp:
  - match:
    - port: 1
    route:
    - destination:
        host: checkout-candidate.shop.svc.cluster.local
        port:
          number: 80
      weight: 1
    - destination:
        host: checkout.shop.svc.cluster.local
        port:
          number: 80
      weight: 1
    - destination:
        host: ombre.ombre.svc.cluster.local
        port:
          number: 8601
      weight: 1
