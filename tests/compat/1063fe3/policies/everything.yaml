# A policy that uses every field there is; the fuzz targets run requests against it.
apiVersion: ombre/v1
debug: { header: x-trace-me, token: sesame-sesame }
services:
  - name: shop
    routes:
      - { name: api, hosts: [shop.example.com, '*.gold.example.com'], methods: [GET, POST], path: '/api/{version}/users/{id:[0-9]+}' }
      - { name: api-any, path: '/api/{version}/users/{id}', caching: private, writes: [POST, MKCOL], critical: true }
      - { name: old, path: '/old/{id}/{*tail}', rewrite: '/new/{tail}/of/{id}', writes: never }
      - { name: static, path: /static/app.js }
      - { name: all, path: '/{*rest}' }
    versions:
      - { name: v1, cluster: shop_v1, stage: prod, build_id: b1 }
      - { name: v2, cluster: shop_v2, stage: canary }
      - { name: v2.3, cluster: shop_v23, rewrite: '/next{path}' }
    default: v1
    detect: [{ query: v }, accept, path, header, { accept: { vendors: [acme, '*'], parameter: v } }, { content_type: { parameter: version } }, { header: api-version }]
    minors: compatible
    new_major: by_share
    on_unknown: default
    colors: { canary-v2: v2, blue: v2.3 }
    color_sources: [{ query: color }, header, baggage, cookie, tag, { header: x-lane }, { cookie: lane }]
    headers: { version: x-api-version, stage: x-env-stage, build_id: x-build-id, color: x-envoy-traffic-color, features: x-features }
    caching: vary
    allow: [color_without_rollout]
    unit: [{ header: X-User-Id }, { cookie: uid }, mint]
    mint: { lifetime: 30d, cookie: visitor, domain: example.com, path: /, same_site: strict, secure: auto, for: pages }
    rollout:
      candidate: v2
      weight: 12.5
      steps: [{ shadow: 20, for: 10m }, 1, 5, { weight: 10, wait: person }, { weight: 25, gate: qa }, 50, 100]
      hold: 5m
      windows: [{ days: [mon-thu], from: 09:00, to: "17:00", tz: Europe/Berlin }, { days: [fri, sat-sun], to: "12:00" }, {}]
      gates:
        - { name: qa, url: 'https://qa.example.com/gate', timeout: 5s, on_error: pass, namespace: shop, metadata: { suite: smoke } }
        - { name: change, url: 'http://127.0.0.1:9001/', before: promote, after: fail_back }
        - { name: stop, url: 'http://127.0.0.1:9001/stop', before: fail_back }
      blackouts: [{ from: 2026-12-24, to: 2027-01-02T12:00, tz: Europe/Berlin, reason: holidays }]
    experiments:
      - ab-strategy.yaml
      - experiment: look
        version: v1
        layer: page
        share: 50
        salt: look-1
        unit: [{ cookie: sid }]
        groups:
          - { name: plain, weight: 50 }
          - { name: dark, weight: 30, features: { theme: 'dark "é"', old: ~ }, version: v2 }
          - { name: off, weight: 20, features: { theme: light } }
      - { experiment: size, layer: page, share: 25, unit: [{ cookie: sid }], groups: [{ name: big, weight: 100, features: { size: big } }] }
    degrade:
      fallback: v1
      score: { enabled: true, threshold: 0.8, qps: { full: 500, weight: 0.2 }, p95: { full: 1s, weight: 0.5 }, errors: { full: 0.1, weight: 0.3 }, ticks: 3 }
      sustained: { enabled: true, latency: 1s, slow: 0.02, errors: 0.01, for: 1m }
      outage: { enabled: false, errors: 0.6, requests: 40, window_requests: 30, all_failed: 9, ticks: 3 }
      guards: { min_requests: 60, relative: { times: 2, errors: 0.003, slow: 0.006 }, idle_stable: hold, cooldown: 6m, max_cooldown: 2h, trips_per_day: 4, max_concurrent: 20, ask_after: 40m }
      evidence: { interval: 2s, judge: 6s, window: 40s, longest: 6m, enough: 400, short: 12s, stale: 20s, coverage: 70 }
      guardrails:
        - { name: orders, promql: 'sum(rate(orders{version="{{version}}"}[5m]))', times_stable: 0.8, min: 1, for: 2m, on_breach: fail_back, missing: ignore }
      fail_back: { steps: [60, 30.5], every: 20s }
      verify: { hold: 2m, requests: 30 }
      drain: { timeout: 40s, settle: 7s }
      sync_log: { apply_url: 'http://127.0.0.1:9000/apply' }
    verification: { header: x-stage-token, token: sesame-sesame }
    secret: [build_id]
  - name: strict
    routes: [{ name: strict, path: '/strict/{version}' }, { name: gone, path: /strict/v1/gone }]
    versions: [{ name: v1, cluster: strict_v1 }, { name: v2, cluster: strict_v2 }]
    default: v1
    on_unknown: reject
    allow: [trailing_slash]
    verification: open
  - name: single
    routes: [{ name: single, methods: [PATCH], path: /single }]
    versions: [{ name: v1, cluster: single_v1 }]
    default: v1
    unit: [{ header: x-user-id }]
    allow: [trailing_slash]
    experiment: { experiment: only, groups: [{ name: one, weight: 100 }] }
    verification: off
