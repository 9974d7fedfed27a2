apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: releases.ombre.dev
spec:
  group: ombre.dev
  names:
    kind: Release
    listKind: ReleaseList
    plural: releases
    singular: release
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.share
      name: Share
      type: number
    - jsonPath: .status.stable.revision
      name: Stable
      type: string
    - jsonPath: .status.candidate.revision
      name: Candidate
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        description: A service whose versions ombre routes, analyzes and rolls out.
        properties:
          spec:
            anyOf:
            - required:
              - workload
            - required:
              - versions
              - default
            description: "A service: its routes and versions, and how requests are distributed over the versions."
            properties:
              allow:
                description: Warnings that `ombre validate` leaves out for this service.
                items:
                  description: A kind of warning.
                  enum:
                  - underscore
                  - unread_unit
                  - color_without_rollout
                  - trailing_slash
                  - unreachable_version
                  - foreign_parameter
                  - no_health_check
                  - hidden_rule
                  - doubtful_id
                  - unstable_unit
                  type: string
                type: array
              assign_colors:
                description: >-
                  Colors for requests without one that the call chain maps. The first matching
                  entry applies.
                items:
                  description: A color for the requests of an audience, or of an experiment group.
                  properties:
                    audience:
                      description: The audience that gets it.
                      x-kubernetes-preserve-unknown-fields: true
                    color:
                      description: The color.
                      type: string
                    group:
                      description: >-
                        The group that gets it, as `EXPERIMENT=GROUP`. Such a color never selects a
                        slot or a candidate.
                      type: string
                  required:
                  - color
                  type: object
                type: array
              audiences:
                additionalProperties:
                  description: "An audience: the name of one of `audiences`, `crawlers`, or a condition."
                  x-kubernetes-preserve-unknown-fields: true
                description: Named conditions on requests, for rules, the rollout and experiments.
                type: object
              behind:
                description: |-
                  The services that call this one. It then buckets their users, and gets their features. Applications must forward
                  the `baggage` header.
                items:
                  type: string
                type: array
              bind:
                description: "With a mesh: the Services whose routing rules the Release takes. Without `routes`, defaults to that of the first version."
                items:
                  description: The Service that serves the version, in the namespace of the Release.
                  properties:
                    name:
                      description: Its name.
                      type: string
                    port:
                      description: One of its ports. With Istio, a bound Release may omit it.
                      maximum: 65535
                      minimum: 1
                      type: integer
                    subset:
                      description: "With Istio: a subset of its DestinationRule."
                      type: string
                  required:
                  - name
                  type: object
                type: array
              caching:
                description: "How caches are kept from mixing versions while users get different ones. Default: `vary`."
                enum:
                - vary
                - private
                - untouched
                type: string
              color_sources:
                description: "Where a request may carry its color, in this order. Default: header, baggage, cookie, query."
                items:
                  description: Where a request may carry its color.
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              colors:
                additionalProperties:
                  type: string
                description: Colors, each with the version that serves it.
                type: object
              default:
                description: The version for requests that nothing else decides.
                type: string
              degrade:
                description: >-
                  How the candidate is judged and moved. Without this block ombre never moves
                  traffic automatically.
                properties:
                  disable:
                    description: |-
                      The checks to turn off: `route`, `user`, `latency`, `errors`, `tail`, `shape`, `volume`, `loop`, `baseline`, `test`,
                      `graphql`, `probes`, `unreadable`, `streams`.
                    items:
                      description: A rule that compares the candidate with a limit or with other requests.
                      enum:
                      - outage
                      - sustained
                      - score
                      - drift
                      - latency
                      - guardrail
                      - misrouted
                      - route
                      - user
                      - errors
                      - tail
                      - shape
                      - volume
                      - loop
                      - baseline
                      - test
                      - graphql
                      - probes
                      - unreadable
                      - streams
                      type: string
                    type: array
                  drain:
                    description: How long a rollback may refuse writes.
                    properties:
                      settle:
                        description: "The part of `timeout` that is left for writes under way to end. Default: a sixth of it."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      timeout:
                        description: "The longest time from the freeze to the switch. After it the rollback is aborted. Default: 30s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                    type: object
                  drift:
                    description: >-
                      Rolls back when clients get many more answers of one kind, such as 404, than
                      from the stable version.
                    properties:
                      difference:
                        description: "How much larger the candidate's fraction of one kind of answers must be than the stable version's. Default: 0.25."
                        x-kubernetes-preserve-unknown-fields: true
                      enabled:
                        description: "Whether the trigger is on. Default: true."
                        type: boolean
                      ticks:
                        description: "How many judgements in a row must show it. Default: 2."
                        minimum: 0
                        type: integer
                    type: object
                  errors:
                    description: Further responses that count as errors, such as a 200 with `errors` in its body.
                    items:
                      description: A response counts as an error if everything that this names applies to it.
                      properties:
                        header:
                          description: A response header that has a value.
                          type: string
                        is:
                          description: "With `header` or `json`: the value is this text."
                          type: string
                        json:
                          description: |-
                            A field in the first 4 KiB of a decoded JSON body, like `errors` or `result.code`, that is not null, false,
                            0 or empty.
                          type: string
                        routes:
                          description: "The routes that it applies to. Default: all."
                          items:
                            type: string
                          type: array
                        status:
                          description: One status like `429`, a class like `4xx`, or a range like `400-403`.
                          x-kubernetes-preserve-unknown-fields: true
                      type: object
                    type: array
                  evidence:
                    description: How evidence is collected.
                    properties:
                      coverage:
                        description: "The percentage of the traffic that must be covered. Default: 80."
                        maximum: 100
                        minimum: 0
                        type: number
                      enough:
                        description: "The number of requests at which the window stops growing. Default: 300."
                        minimum: 0
                        type: integer
                      exemplars:
                        description: "Whether filters report the method, path and ids of a few failed requests. Default: true."
                        type: boolean
                      interval:
                        description: "How often counters are read. This is one tick. Default: 1s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      judge:
                        description: "How often all triggers are checked. Default: 5s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      longest:
                        description: "The longest window at low traffic. Default: 5m."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      short:
                        description: "The short window. A breach must show in both windows. Default: 10s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      source:
                        description: "What counts the requests. Default: filter."
                        enum:
                        - filter
                        - statistics
                        type: string
                      stale:
                        description: "The age from which evidence counts as unknown. Default: 15s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      window:
                        description: "The window of a judgement. Default: 30s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                    type: object
                  fail_back:
                    description: The stepwise rollback of a partly failing candidate.
                    properties:
                      every:
                        description: "The shortest time at each step. Default: 5s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      steps:
                        description: |-
                          The candidate's shares during a rollback, in percent, descending. After the last one it has none. `[]`: all at once.
                          Default: 50, 25.
                        items:
                          description: "A percentage: `12.5`, `12.5%` or `\"12.5%\"`."
                          maximum: 100
                          minimum: 0
                          type: number
                        type: array
                    type: object
                  fallback:
                    description: "The version that a failing candidate is rolled back to. Default: the service's default version."
                    type: string
                  guardrails:
                    description: Values of other systems that must keep to their limits.
                    items:
                      description: >-
                        A value of a Prometheus, or of another store with its query API, that must keep
                        to its limits. At least one is required.
                      properties:
                        for:
                          description: "How long a breach must last until `on_breach` follows. The next step waits from its beginning on. Default: 1m."
                          pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                          type: string
                        max:
                          description: The highest value.
                          type: number
                        min:
                          description: The lowest value.
                          type: number
                        missing:
                          description: "What a missing value means: with `hold` the next step waits, with `ignore` it does not. Default: `hold`."
                          enum:
                          - hold
                          - ignore
                          type: string
                        name:
                          description: Its name, unique in the service.
                          type: string
                        on_breach:
                          description: "What follows: `hold` alerts an operator, `fail_back` rolls the candidate back. Default: `hold`."
                          enum:
                          - hold
                          - fail_back
                          type: string
                        promql:
                          description: |-
                            The query for one value. `{{service}}`, `{{version}}`, `{{cluster}}`, `{{stable}}` and `{{stable_cluster}}` are filled
                            in.
                          type: string
                        times_stable:
                          description: "The highest value, as a multiple of the stable version's: the same query with its version and cluster."
                          type: number
                      required:
                      - name
                      - promql
                      type: object
                    type: array
                  guards:
                    description: The conditions and limits of automatic moves.
                    properties:
                      ask_after:
                        description: "How long a step may be undecided before an alert. Default: 30m."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      cooldown:
                        description: "The first cool-down after a rollback. It doubles with each one of the last day. Default: 5m."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      idle_stable:
                        description: "Whether to roll back when the stable version has too little traffic to compare with. Default: `move`."
                        enum:
                        - move
                        - hold
                        type: string
                      max_concurrent:
                        description: "The percentage of all services that may move at once. Default: 10."
                        maximum: 100
                        minimum: 0
                        type: number
                      max_cooldown:
                        description: "The longest cool-down. Default: 1h."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      min_requests:
                        description: "The least number of requests for the triggers by score and by sustained breach. Default: 50."
                        minimum: 0
                        type: integer
                      relative:
                        description: How much worse than the stable version the candidate must be.
                        properties:
                          errors:
                            description: "The difference of the error fractions. Default: 0.0025."
                            x-kubernetes-preserve-unknown-fields: true
                          slow:
                            description: "The difference of the slow fractions. Default: 0.005."
                            x-kubernetes-preserve-unknown-fields: true
                          times:
                            description: "The candidate's ratio as a multiple of the stable version's. Default: 1.5."
                            type: number
                        type: object
                      trips_per_day:
                        description: "This many automatic rollbacks of one release in a day lock automatic moves until an operator unlocks them. Default: 3."
                        minimum: 0
                        type: integer
                      warmup:
                        description: |-
                          For this long after a step the candidate may be slow, because its caches are cold: at most half of
                          `rollout.hold`. `0s` allows no slowness. Default: 30s.
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                    type: object
                  json:
                    description: |-
                      Whether a release compares the JSON of both builds: lost fields, changed types, envelopes that report a failure, and
                      nulls or empty lists that last. With `strict`, those roll the build back at once. Off if the evidence is `statistics`.
                    x-kubernetes-preserve-unknown-fields: true
                  outage:
                    description: Rolls back at once when most requests fail.
                    properties:
                      all_failed:
                        description: "This many requests in the window are an outage too if all of them failed. Default: 7."
                        minimum: 0
                        type: integer
                      enabled:
                        description: "Whether the trigger is on. Default: true."
                        type: boolean
                      errors:
                        description: "The fraction of failed requests that is an outage. Default: 0.5."
                        x-kubernetes-preserve-unknown-fields: true
                      requests:
                        description: "The least number of requests in a tick. Default: 50."
                        minimum: 0
                        type: integer
                      ticks:
                        description: "How many ticks in a row must show the outage. Default: 2."
                        minimum: 0
                        type: integer
                      window_requests:
                        description: "The least number of requests in the window. Default: 20."
                        minimum: 0
                        type: integer
                    type: object
                  rescue:
                    description: |-
                      Lets the stable version answer the reads that the candidate fails. Default: off, except for a Kubernetes workload
                      behind the chart's gateway.
                    properties:
                      budget:
                        description: "The most rescues, in percent of the service's requests. Default: 20."
                        maximum: 100
                        minimum: 0
                        type: number
                      enabled:
                        description: "Whether it is on. Default: true."
                        type: boolean
                      not_found:
                        description: Also those with a 404.
                        type: boolean
                    type: object
                  score:
                    description: Rolls back when a weighted score of traffic, latency and errors is too high.
                    properties:
                      enabled:
                        description: "Whether the trigger is on. Default: true."
                        type: boolean
                      errors:
                        description: "Errors as a fraction of requests. Default: `{ full: 0.05, weight: 0.3 }`."
                        properties:
                          full:
                            description: The value from which the part has its full weight.
                            x-kubernetes-preserve-unknown-fields: true
                          weight:
                            description: The weight, 0 to 1. The weights of all parts sum to 1.
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      p95:
                        description: "The 95th percentile of the latency. Default: `{ full: 800ms, weight: 0.4 }`."
                        properties:
                          full:
                            description: The value from which the part has its full weight.
                            pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                            type: string
                          weight:
                            description: The weight, 0 to 1. The weights of all parts sum to 1.
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      qps:
                        description: "Requests per second. Default: `{ full: 1000, weight: 0.3 }`."
                        properties:
                          full:
                            description: The value from which the part has its full weight.
                            type: number
                          weight:
                            description: The weight, 0 to 1. The weights of all parts sum to 1.
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      threshold:
                        description: "The score above which the trigger fires, between 0 and 1. Default: 0.75."
                        x-kubernetes-preserve-unknown-fields: true
                      ticks:
                        description: "How many judgements in a row must be above the threshold. Default: 2."
                        minimum: 0
                        type: integer
                    type: object
                  sustained:
                    description: Rolls back when errors or slow requests stay above a limit for some time.
                    properties:
                      enabled:
                        description: "Whether the trigger is on. Default: true."
                        type: boolean
                      errors:
                        description: "The highest fraction of failed requests. Default: 0.005."
                        x-kubernetes-preserve-unknown-fields: true
                      for:
                        description: "How long the breach must last. Default: 30s."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      latency:
                        description: "The latency above which a request is slow. Default: 800ms."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      slow:
                        description: "The highest fraction of slow requests. Default: 0.01."
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                  sync_log:
                    description: "Where the candidate's writes are replayed in a rollback. Default: the versions share their data."
                    properties:
                      apply_url:
                        description: The `http` or `https` address that applies one entry to the stable version.
                        type: string
                      apply_urls:
                        additionalProperties:
                          type: string
                        description: |-
                          Syncs in both directions, in place of `apply_url`: for the two versions or slots by name, the address that applies
                          one entry to its store.
                        type: object
                    type: object
                  verify:
                    description: What the candidate must show on the verification channel after a rollback.
                    properties:
                      hold:
                        description: "The shortest time. Default: 1m."
                        pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                        type: string
                      requests:
                        description: "The least number of requests. Default: 20."
                        minimum: 0
                        type: integer
                    type: object
                type: object
              deployments:
                additionalProperties:
                  type: string
                description: "No longer supported: a Release that has it is refused. Use `workload`."
                type: object
              deprecated:
                additionalProperties:
                  description: The headers `Deprecation`, `Sunset` and `Link` of an API version's responses.
                  properties:
                    link:
                      description: The URL of a page that tells clients what to do.
                      type: string
                    since:
                      description: When it is deprecated, like `2027-03-01` or `2027-03-01T12:00`, in UTC.
                      type: string
                    sunset:
                      description: When it is expected to stop answering. Only `retired` makes it stop.
                      type: string
                  required:
                  - since
                  type: object
                description: API numbers such as `v1`, whose responses tell their clients to move on.
                type: object
              detect:
                description: "Where a request may ask for a version, in this order. Default: accept, path, header, query."
                items:
                  description: Where a request may ask for a version.
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              except_rules:
                description: >-
                  Rules that keep leading to a bound Service alone, as `ROUTE/RULE`, or `ROUTE`
                  for all rules of a route.
                items:
                  type: string
                type: array
              experiment:
                description: One experiment.
                x-kubernetes-preserve-unknown-fields: true
              experiments:
                description: Several experiments.
                items:
                  description: An experiment, or the path of its file.
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              headers:
                description: The names of headers that upstreams get.
                properties:
                  build_id:
                    description: "Its build. Default: `x-ombre-build-id`."
                    type: string
                  color:
                    description: "The color of the request. Default: `x-envoy-traffic-color`."
                    type: string
                  features:
                    description: "The features of its groups. Default: `x-ombre-features`."
                    type: string
                  send:
                    description: "Which headers requests get: `all`, or only those for `routing`, which costs less. Default: `all`."
                    enum:
                    - all
                    - routing
                    type: string
                  stage:
                    description: "Its stage. Default: `x-ombre-stage`."
                    type: string
                  version:
                    description: "The number of the version that serves the request. Default: `x-ombre-version`."
                    type: string
                type: object
              local_breaker:
                description: "With `degrade`: each Envoy serves the stable version during an outage of the candidate, even without the controller."
                type: boolean
              migrate:
                description: Another default for a share of the users, such as the next API version.
                properties:
                  to:
                    description: Their new version.
                    type: string
                  weight:
                    description: >-
                      The share of the users that moves, in percent. Clients without a unit move at
                      100.
                    maximum: 100
                    minimum: 0
                    type: number
                required:
                - to
                - weight
                type: object
              minors:
                description: "Which version serves a request for a minor that is not there. Default: `compatible`, the next one of its major."
                enum:
                - compatible
                - exact
                type: string
              mint:
                description: The cookie of minted units.
                properties:
                  cookie:
                    description: "Its name. Default: `ombre_uid`."
                    type: string
                  domain:
                    description: "The domain whose hosts share it, like `example.com`. Default: only the host of the request."
                    type: string
                  for:
                    description: "Which requests get a new unit. Default: all but the parts of a page, like images and scripts."
                    enum:
                    - pages
                    - any
                    type: string
                  lifetime:
                    description: "How long browsers keep the cookie. Default: a year."
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                  path:
                    description: "The paths that get it. Default: `/`."
                    type: string
                  same_site:
                    description: "Which requests from other sites carry it. Default: `lax`."
                    enum:
                    - lax
                    - strict
                    - none
                    type: string
                  secure:
                    description: "Whether browsers send it only over https. Default: `auto`, if the client uses https."
                    enum:
                    - auto
                    - always
                    - never
                    type: string
                type: object
              new_major:
                description: "Which requests for a major reach the candidate, when no other version has that major. Default: `on_request`, all of them."
                enum:
                - on_request
                - by_share
                type: string
              on_unknown:
                description: "What happens to a request for a version that nothing serves. Default: `default`."
                enum:
                - default
                - reject
                type: string
              retired:
                description: API numbers such as `v1`, whose requests get 410.
                items:
                  type: string
                type: array
              rewrite_version:
                description: >-
                  Whether a version that takes over another one's request gets its own number in
                  the path's `{version}` segment.
                type: boolean
              rollout:
                description: The release of a candidate.
                properties:
                  ack_timeout:
                    description: "How long a step may stay below `min_acked` before an alert. Default: 30s."
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                  audience:
                    description: "The requests that take part: shares are shares of this audience. Default: all."
                    x-kubernetes-preserve-unknown-fields: true
                  blackouts:
                    description: When it may not.
                    items:
                      description: A span in which nothing goes forward.
                      properties:
                        from:
                          description: Its first day, like `2026-12-24`, or when it begins, like `2026-12-24T18:00`.
                          type: string
                        reason:
                          description: Why.
                          type: string
                        to:
                          description: Its last day, or when it ends.
                          type: string
                        tz:
                          description: "The time zone, like `Europe/Berlin`. Default: `UTC`."
                          type: string
                      required:
                      - from
                      - to
                      - reason
                      type: object
                    type: array
                  candidate:
                    description: The version to release. It is not the default version. Required without `slots`.
                    type: string
                  expect:
                    description: |-
                      Intended changes, whose responses are not compared. Each is `[METHOD] PATH [STATUS]`, like `GET /legacy/** 404`,
                      or `PATH opened`, `field NAME`, `empty [PATH] NAME` or `slower`.
                    items:
                      type: string
                    type: array
                  gates:
                    description: Addresses that have a word on steps.
                    items:
                      description: >-
                        An address that is asked before or after something. It opens with an answer of
                        2xx.
                      properties:
                        after:
                          description: After what it is asked, too.
                          enum:
                          - fail_back
                          type: string
                        before:
                          description: "What waits for it. Default: the steps that name it."
                          enum:
                          - rollout
                          - step
                          - promote
                          - fail_back
                          type: string
                        metadata:
                          additionalProperties:
                            type: string
                          description: The `metadata` in the request.
                          type: object
                        name:
                          description: Its name, unique in the service.
                          type: string
                        namespace:
                          description: "The `namespace` in the request. Default: `default`."
                          type: string
                        on_error:
                          description: "What it means that there is no answer. Default: `hold`."
                          enum:
                          - hold
                          - pass
                          type: string
                        opens_on:
                          description: "The status codes that open it, between 200 and 299. Flagger uses `[200, 201, 202]`. Default: every 2xx."
                          items:
                            maximum: 65535
                            minimum: 0
                            type: integer
                          type: array
                        timeout:
                          description: "How long an answer may take. Default: 10s."
                          pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                          type: string
                        url:
                          description: The `http` or `https` address, which gets a POST request.
                          type: string
                      required:
                      - name
                      - url
                      type: object
                    type: array
                  group:
                    description: >-
                      The release group. Its services give their candidates the same users, and step
                      and roll back together.
                    type: string
                  hold:
                    description: "The shortest time at each step. Default: 5m, or a twelfth of `within`."
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                  home:
                    description: |-
                      The slot that serves between releases, and only ever gets a promoted build. It must be the `default`. Default: none,
                      so that the slots alternate.
                    type: string
                  min_acked:
                    description: "The percentage of Envoys that must run a step before the next one. Default: no condition."
                    maximum: 100
                    minimum: 0
                    type: number
                  on_no_traffic:
                    description: "What becomes of a build that no request has reached by the deadline. Default: `withdraw`, but a Kubernetes workload waits."
                    enum:
                    - withdraw
                    - promote
                    type: string
                  pin_pages:
                    description: |-
                      Keep the scripts and calls of an open page on the build that served it, by a cookie. Default: false, except for a
                      Kubernetes workload.
                    type: boolean
                  ramp:
                    description: "Who raises the share. Default: `automatic` with a `degrade` block, else an operator."
                    enum:
                    - automatic
                    - manual
                    type: string
                  retry:
                    description: "Who gives a failed candidate its next try. Default: `automatic`; with `slots` it is always `manual`."
                    enum:
                    - automatic
                    - manual
                    type: string
                  slots:
                    description: "Instead of `candidate`: the two versions that alternate as stable and candidate. `ombre release` ships builds to them."
                    items:
                      type: string
                    type: array
                  steps:
                    description: |-
                      The shares of the ramp in percent, ascending. It ends at the last one. The first step may be a shadow, before any
                      user gets the candidate. Default: 1, 5, 10, 25, 50, 100.
                    items:
                      description: "A step of the ramp: a share in percent, or a map."
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  watch:
                    description: |-
                      How long a promoted build in a slot or a workload can still be rolled back. Default: with a `home`, or a workload's
                      `within`, five times `hold` and at most 2m; otherwise none.
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                  weight:
                    description: >-
                      The share that a new candidate starts with, in percent with up to three
                      decimals.
                    maximum: 100
                    minimum: 0
                    type: number
                  windows:
                    description: "When the candidate may get a higher share: in any of these. Default: always."
                    items:
                      description: A span of some days of the week, by the clock on the wall.
                      properties:
                        days:
                          description: "The days on which it opens, like `mon` or `mon-fri`. Default: all."
                          items:
                            type: string
                          type: array
                        from:
                          description: "When it opens, like `09:00`. Default: `00:00`."
                          type: string
                        to:
                          description: "When it closes: on the next day, unless it is later than `from`. Default: `24:00`."
                          type: string
                        tz:
                          description: "The time zone, like `Europe/Berlin`. Default: `UTC`."
                          type: string
                      type: object
                    type: array
                  within:
                    description: "The deadline: steps advance in time to meet it, and a build that is still in doubt then is withdrawn. Default: none."
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                required:
                - weight
                type: object
              routes:
                description: >-
                  The requests that belong to the service. With `bind` they are optional, and
                  only name parts of it.
                items:
                  description: "A route: requests that belong to a service. The most specific route wins."
                  properties:
                    api:
                      description: >-
                        The API number that its requests ask for, like `v2`, whatever `detect` finds in
                        them.
                      type: string
                    caching:
                      description: "How caches are kept from mixing versions. Default: as the service says."
                      enum:
                      - vary
                      - private
                      - untouched
                      type: string
                    critical:
                      description: "Whether the candidate is also judged by the requests of this route alone. Default: `false`."
                      type: boolean
                    hosts:
                      description: "Host names without a port, like `shop.example.com` or `*.example.com`. Default: any."
                      items:
                        type: string
                      type: array
                    methods:
                      description: "Methods, like `GET` or `PROPFIND`. Default: any."
                      items:
                        type: string
                      type: array
                    name:
                      description: The name, unique over all policy files.
                      type: string
                    path:
                      description: The path, like `/api/{version}/orders/{id:[0-9]+}` or `/static/{*rest}`.
                      type: string
                    rewrite:
                      description: "The path that the upstream gets, like `/orders/{id}` or `/next{path}`. Default: the request's path."
                      type: string
                    timeout:
                      description: "The longest time for an answer, on listeners that ombre serves over xDS; `0s` for no limit. Default: the listener's."
                      pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                      type: string
                    writes:
                      description: "Which requests may change data: `always`, `never`, or a list of methods. Default: those whose method is not safe."
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - name
                  - path
                  type: object
                type: array
              rules:
                description: Rules that put an audience on a version, or keep it from one.
                items:
                  description: "A rule: puts an audience on a version, keeps it from one, or both."
                  properties:
                    audience:
                      description: The requests that it applies to.
                      x-kubernetes-preserve-unknown-fields: true
                    never:
                      description: The version that they do not get, even if they ask for it or have its color.
                      type: string
                    version:
                      description: The version that they get, unless they ask for another one or have a color.
                      type: string
                  required:
                  - audience
                  type: object
                type: array
              secret:
                description: Metadata of versions that upstreams do not get.
                items:
                  description: A fact about a version that is sent to the upstream.
                  enum:
                  - version
                  - stage
                  - build_id
                  type: string
                type: array
              unit:
                description: "What experiments and the rollout bucket. The first source with a value counts. Default: `mint`."
                items:
                  description: "`{ header: NAME }`, `{ cookie: NAME }`, `{ query: NAME }`, `{ claim: NAME }`, `host` or `mint`."
                  x-kubernetes-preserve-unknown-fields: true
                type: array
              verification:
                description: "Whether a request may choose its version by `X-Stage`, also a degraded one. Default: `off`."
                x-kubernetes-preserve-unknown-fields: true
              versions:
                description: The versions that serve them, 1 to 64.
                items:
                  anyOf:
                  - required:
                    - service
                  - required:
                    - release
                  description: A version of a service.
                  properties:
                    api:
                      description: "The API number by which requests ask for it, like `v2` or `v2.3`, or `none`. Default: the name, if it is such a number."
                      type: string
                    build_id:
                      description: The build, sent as `x-ombre-build-id`. Another build is another candidate.
                      type: string
                    degrade_to:
                      description: |-
                        The version that this one fails over to: `stable`, or the name of another one. It must be able to answer this one's
                        requests, writes included. Needs `degrade`. Default: ombre only alerts.
                      type: string
                    name:
                      description: The name, like `v2`, `1.4.2` or `blue`.
                      type: string
                    on_no_hosts:
                      description: "What its requests get while its cluster has no host. Default: `fail`."
                      enum:
                      - fail
                      - default
                      type: string
                    release:
                      description: |-
                        In place of `service`: a Release of this namespace that has a `workload` and no `routes`. It serves the version with its
                        own canaries. Needs the chart's gateway.
                      type: string
                    rewrite:
                      description: The path that this version gets. It replaces the route's `rewrite`.
                      type: string
                    service:
                      description: The Service that serves the version, in the namespace of the Release.
                      properties:
                        name:
                          description: Its name.
                          type: string
                        port:
                          description: One of its ports. With Istio, a bound Release may omit it.
                          maximum: 65535
                          minimum: 1
                          type: integer
                        subset:
                          description: "With Istio: a subset of its DestinationRule."
                          type: string
                      required:
                      - name
                      type: object
                    stage:
                      description: The stage, sent as `x-ombre-stage`.
                      type: string
                  required:
                  - name
                  type: object
                type: array
              workload:
                description: >-
                  Releases each new pod template of one Deployment. ombre runs the candidate. The
                  versions are `stable` and `candidate`.
                properties:
                  api:
                    description: "The API version that it serves, if `versions` lists others. Default: v1."
                    type: string
                  deployment:
                    description: The name of the Deployment.
                    type: string
                  drain:
                    description: "How long pods stay after every proxy has stopped using them. Default: 30s."
                    pattern: ^(([0-9.]+ ?[a-z]+ ?)+|P[0-9.TWDHMS]+)$
                    type: string
                  overlap:
                    description: |-
                      Whether a candidate may run beside the stable pods although the Deployment's strategy never overlaps two builds.
                      Default: false.
                    type: boolean
                  revision:
                    description: |-
                      Any text that changes with the pod template. It raises the Release's generation, so that `helm --wait` waits for the
                      status of that template.
                    type: string
                  service:
                    description: The Service that selects its pods.
                    properties:
                      name:
                        description: Its name.
                        type: string
                      port:
                        description: One of its ports. With Istio, a bound Release may omit it.
                        maximum: 65535
                        minimum: 1
                        type: integer
                      subset:
                        description: "With Istio: a subset of its DestinationRule."
                        type: string
                    required:
                    - name
                    type: object
                required:
                - deployment
                - service
                type: object
            type: object
          status:
            default:
              observedGeneration: -1
            description: What ombre does with the Release.
            properties:
              candidate:
                description: The version that is being released.
                properties:
                  image:
                    description: The images of its pod template, separated by commas.
                    type: string
                  revision:
                    description: The hash of its pod template, or else its `build_id`.
                    type: string
                  version:
                    description: The name of the version.
                    type: string
                type: object
              conditions:
                description: >-
                  Accepted, Ready, Reconciling and Stalled, with a mesh Routed, and during a
                  failover FailedOver.
                items:
                  description: One aspect of the status.
                  properties:
                    lastTransitionTime:
                      description: When `status` changed last.
                      type: string
                    message:
                      description: Why, and what to do.
                      type: string
                    observedGeneration:
                      description: The generation of the spec that it describes.
                      type: integer
                    reason:
                      description: Why, in one word.
                      type: string
                    status:
                      description: "`True` or `False`."
                      type: string
                    type:
                      description: Its name.
                      type: string
                  type: object
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                type: integer
              phase:
                description: Where it stands.
                enum:
                - Refused
                - Stable
                - Waiting
                - Progressing
                - Promoted
                - Finishing
                - FailingBack
                - FailedBack
                type: string
              promoted:
                description: >-
                  The candidate while it is promoted, otherwise the default version. Pipelines
                  wait for this.
                properties:
                  image:
                    description: The images of its pod template, separated by commas.
                    type: string
                  revision:
                    description: The hash of its pod template, or else its `build_id`.
                    type: string
                  version:
                    description: The name of the version.
                    type: string
                type: object
              share:
                description: The candidate's share of the users, in percent.
                type: number
              shared:
                description: "With a `workload`: the ConfigMaps and Secrets that both versions use. An edit in place reaches all users at once."
                items:
                  type: string
                type: array
              stable:
                description: The default version.
                properties:
                  image:
                    description: The images of its pod template, separated by commas.
                    type: string
                  revision:
                    description: The hash of its pod template, or else its `build_id`.
                    type: string
                  version:
                    description: The name of the version.
                    type: string
                type: object
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
