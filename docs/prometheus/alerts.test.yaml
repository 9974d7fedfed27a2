# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: all is well
    interval: 15s
    input_series:
      - { series: ombre_ready, values: "1x40" }
      - { series: ombre_policy_files_refused, values: "0x40" }
      - { series: 'ombre_release_phase{service="shop",phase="aborted"}', values: "0x40" }
      - { series: 'ombre_release_held{service="shop",by="locked"}', values: "0x40" }
      - { series: 'ombre_release_held{service="shop",by="paused"}', values: "1x40" }
      - { series: 'ombre_release_trips_total{service="shop",trigger="outage"}', values: "3x40" }
      - { series: 'ombre_release_alerts_total{service="shop",alert="undecided"}', values: "2x40" }
      - { series: ombre_envoys_refusing, values: "0x40" }
      - { series: ombre_envoys_silent, values: "0x40" }
      - { series: 'ombre_envoys_outdated{gets="nothing"}', values: "0x40" }
      # An upgrade of a few minutes.
      - { series: 'ombre_envoys_behind_seconds{kind="policy"}', values: "0x40" }
      # A change that is on its way at each scrape.
      - { series: 'ombre_envoys_behind_seconds{kind="decisions"}', values: "0.2x40" }
      - { series: 'ombre_documents_rejected_total{instance="edge-1"}', values: "5x40" }
      - { series: 'envoy_wasmcustom_ombre_panics_total{instance="edge-1"}', values: "5x40" }
      # The controller was started again: its polls failed for half a minute.
      - { series: 'ombre_polls_failed_total{instance="edge-1"}', values: "0x4 7 14 14x34" }
      - { series: 'ombre_webhook_deliveries_total{webhook="http://hook",result="taken"}', values: "0+1x40" }
      - { series: 'ombre_webhook_deliveries_total{webhook="http://hook",result="given_up"}', values: "0x40" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 2m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: [] }

  - name: the controller
    interval: 15s
    input_series:
      - { series: 'ombre_ready{instance="a"}', values: "1x4 0x20" }
      - { series: 'ombre_standby{instance="a"}', values: "0x24" }
      # Waits for the end of `a`.
      - { series: 'ombre_ready{instance="b"}', values: "0x24" }
      - { series: 'ombre_standby{instance="b"}', values: "1x24" }
      - { series: 'ombre_policy_files_refused{instance="a"}', values: "0x4 1x20" }
      - { series: 'ombre_webhook_deliveries_total{instance="a",webhook="http://hook",result="given_up"}', values: "0x4 1x20" }
    alert_rule_test:
      - alertname: OmbreNothingMoves
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, instance: a }
            exp_annotations:
              summary: no release can move, and a candidate that fails would keep its traffic
              action: /readyz says why, such as a full disk, a damaged database, or no valid policy.
      - alertname: OmbrePolicyRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a }
            exp_annotations:
              summary: the newest version of a policy file is refused, its last good version stays active
              action: "`ombre status` names file, line and fix."
      - alertname: OmbreWebhookLost
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a, webhook: "http://hook", result: given_up }
            exp_annotations:
              summary: http://hook missed events (given_up)
              action: "`ombre history` has them."
      - { alertname: OmbreNothingMoves, eval_time: 90s, exp_alerts: [] }

  - name: no controller
    interval: 15s
    input_series: [{ series: ombre_ready, values: "1x3 _x30" }]
    alert_rule_test:
      - { alertname: OmbreAbsent, eval_time: 1m, exp_alerts: [] }
      - alertname: OmbreAbsent
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: Prometheus scrapes no controller of ombre
              action: Traffic goes on, but no release moves. Start the controller again with the same state directory.

  - name: releases
    interval: 15s
    input_series:
      - { series: 'ombre_release_phase{service="shop",phase="aborted"}', values: "0x4 1x20" }
      - { series: 'ombre_release_phase{service="cart",phase="aborted"}', values: "0x24" }
      - { series: 'ombre_release_held{service="shop",by="stable version''s breaker"}', values: "0x4 1x20" }
      - { series: 'ombre_release_held{service="cart",by="paused"}', values: "1x24" }
      - { series: 'ombre_release_trips_total{service="shop",trigger="sustained"}', values: "0x4 1x20" }
      - { series: 'ombre_release_trips_total{service="cart",trigger="sustained"}', values: "7x24" }
      - { series: 'ombre_release_withdrawals_total{service="shop"}', values: "0x4 1x20" }
      - { series: 'ombre_release_alerts_total{service="shop",alert="undecided"}', values: "0x4 1x20" }
    alert_rule_test:
      - alertname: OmbreReleaseAborted
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: page, service: shop, phase: aborted }
            exp_annotations:
              summary: the rollback of shop was aborted, and its candidate keeps its traffic
              action: "`ombre history` says why. Then resume, roll back, or set a weight."
      - alertname: OmbreReleaseUnguarded
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: page, service: shop, by: "stable version's breaker" }
            exp_annotations:
              summary: "shop is locked or would not roll back: stable version's breaker"
              action: "`ombre status` shows the evidence and its sources. If it is locked, find out why it failed, then `ombre unlock`."
      - alertname: OmbreReleaseTripped
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, service: shop, trigger: sustained }
            exp_annotations:
              summary: shop rolled back (sustained)
              action: Its candidate has no traffic until the cool-down ends. `ombre history` has the evidence.
      - alertname: OmbreReleaseWithdrawn
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, service: shop }
            exp_annotations:
              summary: a build of shop was withdrawn as inconclusive
              action: "`ombre why` says what was in doubt, and how to release it."
      - alertname: OmbreReleaseAsks
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: ticket, service: shop, alert: undecided }
            exp_annotations:
              summary: "shop needs an operator: undecided"
              action: "`ombre status` says what the release waits for."
      - { alertname: OmbreReleaseTripped, eval_time: 1m, exp_alerts: [] }

  - name: Envoys
    interval: 15s
    input_series:
      - { series: ombre_envoys_refusing, values: "0x4 2x20" }
      - { series: ombre_envoys_silent, values: "0x4 1x20" }
      - { series: 'ombre_polls_total{kind="policy",result="refused"}', values: "0x4 3x20" }
      - { series: 'ombre_polls_total{kind="policy",result="ahead"}', values: "0x4 2+2x20" }
      - { series: 'ombre_polls_total{kind="policy",result="delivered"}', values: "0+1x24" }
      - { series: 'ombre_envoys_behind_seconds{kind="policy"}', values: "0x4 15+15x20" }
      - { series: 'ombre_documents_rejected_total{instance="edge-1"}', values: "0x4 1x20" }
      - { series: 'envoy_wasmcustom_ombre_panics_total{instance="edge-1"}', values: "0x4 1x20" }
      - { series: 'ombre_polls_failed_total{instance="edge-1"}', values: "0x4 3+7x20" }
    alert_rule_test:
      - alertname: OmbreEnvoyRefuses
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: 2 Envoys refuse their configuration from xDS
              action: "`ombre status` shows the reason that Envoy gives."
      - { alertname: OmbrePollRefused, eval_time: 30s, exp_alerts: [] }
      - alertname: OmbrePollRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: a client polls under a `node.id` that its certificate does not allow
              action: The controller's log has both names. Correct the certificate or `node.id`.
      - { alertname: OmbreEnvoyAhead, eval_time: 30s, exp_alerts: [] }
      - alertname: OmbreEnvoyAhead
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: an Envoy has newer documents than the controller, and ignores it
              action: "`ombre status` names it and the command that brings it back. Until then no rollback reaches it."
      - alertname: OmbreEnvoySilent
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: 1 Envoys disappeared without closing their connections
              action: "GET /v1/envoys: see `last_seen`. Its machine died, or the network is cut and it serves with an old policy."
      - { alertname: OmbreEnvoyBehind, eval_time: 2m, exp_alerts: [] }
      - alertname: OmbreEnvoyBehind
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: page, kind: policy }
            exp_annotations:
              summary: an Envoy runs an older document (policy), for 3m 0s
              action: "GET /v1/envoys: `applied` is older than the active revision. A candidate that rolled back still has traffic there."
      - alertname: OmbreModulePanics
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, instance: edge-1 }
            exp_annotations:
              summary: the dynamic module in edge-1 panics
              action: Such requests go to the default cluster, whatever is released. Envoy's log has the place; please report it.
      - alertname: OmbreDocumentRefused
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: edge-1 }
            exp_annotations:
              summary: the filter in edge-1 refuses a document
              action: Envoy's log says why. After an upgrade, the filter may need an upgrade too.
      - alertname: OmbreEnvoyCutOff
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: page, instance: edge-1 }
            exp_annotations:
              summary: edge-1 does not reach the controller
              action: Check the controller's cluster in that Envoy. It serves with its last policy.

  - name: filters of another release
    interval: 1m
    input_series:
      - { series: 'ombre_envoys_outdated{gets="nothing"}', values: "0x10 2x100" }
    alert_rule_test:
      - { alertname: OmbreFilterUnreachable, eval_time: 9m, exp_alerts: [] }
      - alertname: OmbreFilterUnreachable
        eval_time: 75m
        exp_alerts:
          - exp_labels: { severity: page, gets: nothing }
            exp_annotations:
              summary: 2 Envoys have a filter that can read nothing from this controller
              action: "`ombre status` names them. No rollback reaches them until they have the `ombre.wasm` of this release."

  - name: stores and experiments
    interval: 15s
    input_series:
      - { series: 'ombre_ready{instance="a"}', values: "1x20" }
      - { series: 'ombre_store_healthy{instance="a",store="releases"}', values: "1x20" }
      - { series: 'ombre_store_healthy{instance="a",store="experiments"}', values: "0x20" }
      - { series: 'ombre_ready{instance="b"}', values: "0x20" }
      - { series: 'ombre_store_healthy{instance="b",store="releases"}', values: "0x20" }
      - { series: 'ombre_group_harmful{service="shop",experiment="button",group="green"}', values: "1x20" }
      - { series: 'ombre_group_harmful{service="shop",experiment="button",group="control"}', values: "0x20" }
    alert_rule_test:
      - alertname: OmbreStoreUnhealthy
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a, store: experiments }
            exp_annotations:
              summary: the experiments store is damaged, full or unreachable
              action: "`ombre status` shows the cause and the fix."
      - alertname: OmbreGroupHarmful
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, service: shop, experiment: button, group: green }
            exp_annotations:
              summary: group green of shop/button has significantly more failed or slow requests
              action: "`ombre status` shows the numbers and the command that stops it."

  - name: one version fails, and another is degraded
    interval: 15s
    input_series:
      - { series: 'ombre_version_health{service="shop",version="v2",health="failing"}', values: "1x30" }
      - { series: 'ombre_version_health{service="shop",version="v1",health="serving"}', values: "1x30" }
      - { series: 'ombre_version_degraded{service="shop",version="v3"}', values: "1x30" }
    alert_rule_test:
      - alertname: OmbreVersionFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, service: shop, version: v2, health: failing }
            exp_annotations:
              summary: v2 of shop is failing
              action: "`ombre status` shows its errors, and where its requests can go."
      - alertname: OmbreVersionDegraded
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, service: shop, version: v3 }
            exp_annotations:
              summary: the stable version of shop serves the requests of v3
              action: "Fix that version. It gets its requests back once it passes a try."

  - name: a stable build fails
    interval: 15s
    input_series:
      - { series: ombre_stable_builds_failing, values: "1x20" }
    alert_rule_test:
      - alertname: OmbreStableFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: a promoted build is failing, and is no longer rolled back automatically
              action: "`ombre status` names the service and the command that goes back."
