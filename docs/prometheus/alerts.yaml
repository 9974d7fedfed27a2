# Alerts for ombre; see docs/operating/controller.md. Prometheus scrapes
# the controller's /metrics and, for OmbreDocumentRefused and OmbreEnvoyCutOff, each Envoy's
# /stats/prometheus; the rules name no jobs, so any job names work.
#
#   rule_files: [alerts.yaml]
#   scrape_configs:
#     - { job_name: ombre, static_configs: [{ targets: ["127.0.0.1:8600"] }] }
#
# severity: `page` when requests may fail before an operator looks, else `ticket`. Tested by
# alerts.test.yaml with `promtool test rules`.
groups:
  - name: ombre
    rules:
      - alert: OmbreAbsent
        expr: absent(ombre_ready)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: Prometheus scrapes no controller of ombre
          action: Traffic goes on, but no release moves. Start the controller again with the same state directory.

      - alert: OmbrePolicyRefused
        expr: ombre_policy_files_refused > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: the newest version of a policy file is refused, its last good version stays active
          action: "`ombre status` names file, line and fix."

      - alert: OmbreNothingMoves
        # A controller that waits for its turn is not ready, and has nothing to move.
        expr: ombre_ready == 0 unless ombre_standby == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: no release can move, and a candidate that fails would keep its traffic
          action: /readyz says why, such as a full disk, a damaged database, or no valid policy.

      - alert: OmbreStoreUnhealthy
        # OmbreNothingMoves covers a controller that is not ready.
        expr: ombre_store_healthy == 0 unless ignoring(store) (ombre_ready == 0 unless ombre_standby == 1)
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "the {{ $labels.store }} store is damaged, full or unreachable"
          action: "`ombre status` shows the cause and the fix."

      - alert: OmbreGroupHarmful
        expr: ombre_group_harmful == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.service }}/{{ $labels.experiment }} has significantly more failed or slow requests"
          action: "`ombre status` shows the numbers and the command that stops it."

      - alert: OmbreStableFailing
        expr: ombre_stable_builds_failing > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: a promoted build is failing, and is no longer rolled back automatically
          action: "`ombre status` names the service and the command that goes back."

      - alert: OmbreVersionFailing
        expr: ombre_version_health{health="failing"} == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.version }} of {{ $labels.service }} is failing"
          action: "`ombre status` shows its errors, and where its requests can go."

      - alert: OmbreVersionDegraded
        expr: ombre_version_degraded == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the stable version of {{ $labels.service }} serves the requests of {{ $labels.version }}"
          action: "Fix that version. It gets its requests back once it passes a try."

      - alert: OmbreReleaseAborted
        expr: ombre_release_phase{phase="aborted"} == 1
        labels: { severity: page }
        annotations:
          summary: "the rollback of {{ $labels.service }} was aborted, and its candidate keeps its traffic"
          action: "`ombre history` says why. Then resume, roll back, or set a weight."

      - alert: OmbreReleaseUnguarded
        expr: ombre_release_held{by=~"locked|shared fault|unknown evidence|stable version's breaker"} == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.service }} is locked or would not roll back: {{ $labels.by }}"
          action: "`ombre status` shows the evidence and its sources. If it is locked, find out why it failed, then `ombre unlock`."

      - alert: OmbreReleaseTripped
        expr: increase(ombre_release_trips_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.service }} rolled back ({{ $labels.trigger }})"
          action: Its candidate has no traffic until the cool-down ends. `ombre history` has the evidence.

      - alert: OmbreReleaseWithdrawn
        expr: increase(ombre_release_withdrawals_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "a build of {{ $labels.service }} was withdrawn as inconclusive"
          action: "`ombre why` says what was in doubt, and how to release it."

      - alert: OmbreReleaseAsks
        expr: increase(ombre_release_alerts_total{alert=~"concern|stable_idle|withheld|undecided|unconfirmed|forced_switch|stable_failed|taken_back|unguarded|needs_approval|guardrail_holds|gates_hold"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.service }} needs an operator: {{ $labels.alert }}"
          action: "`ombre status` says what the release waits for."

      - alert: OmbreEnvoyRefuses
        expr: ombre_envoys_refusing > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} Envoys refuse their configuration from xDS"
          action: "`ombre status` shows the reason that Envoy gives."

      - alert: OmbrePollRefused
        expr: sum(increase(ombre_polls_total{result="refused"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: a client polls under a `node.id` that its certificate does not allow
          action: The controller's log has both names. Correct the certificate or `node.id`.

      - alert: OmbreEnvoyAhead
        expr: sum(increase(ombre_polls_total{result="ahead"}[5m])) > 0
        labels: { severity: page }
        annotations:
          summary: an Envoy has newer documents than the controller, and ignores it
          action: "`ombre status` names it and the command that brings it back. Until then no rollback reaches it."

      - alert: OmbreDocumentRefused
        expr: increase(ombre_documents_rejected_total[15m]) > 0 or increase(envoy_wasmcustom_ombre_documents_rejected_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "the filter in {{ $labels.instance }} refuses a document"
          action: Envoy's log says why. After an upgrade, the filter may need an upgrade too.

      - alert: OmbreModulePanics
        expr: increase(envoy_wasmcustom_ombre_panics_total[15m]) > 0
        labels: { severity: page }
        annotations:
          summary: "the dynamic module in {{ $labels.instance }} panics"
          action: Such requests go to the default cluster, whatever is released. Envoy's log has the place; please report it.

      - alert: OmbreEnvoyBehind
        expr: ombre_envoys_behind_seconds > 60
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "an Envoy runs an older document ({{ $labels.kind }}), for {{ $value | humanizeDuration }}"
          action: "GET /v1/envoys: `applied` is older than the active revision. A candidate that rolled back still has traffic there."

      - alert: OmbreFilterUnreachable
        expr: ombre_envoys_outdated{gets="nothing"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} Envoys have a filter that can read nothing from this controller"
          action: "`ombre status` names them. No rollback reaches them until they have the `ombre.wasm` of this release."

      - alert: OmbreEnvoySilent
        expr: ombre_envoys_silent > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} Envoys disappeared without closing their connections"
          action: "GET /v1/envoys: see `last_seen`. Its machine died, or the network is cut and it serves with an old policy."

      - alert: OmbreEnvoyCutOff
        expr: increase(ombre_polls_failed_total[2m]) > 0 or increase(envoy_wasmcustom_ombre_polls_failed_total[2m]) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not reach the controller"
          action: Check the controller's cluster in that Envoy. It serves with its last policy.

      - alert: OmbreWebhookLost
        expr: increase(ombre_webhook_deliveries_total{result=~"given_up|missed"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.webhook }} missed events ({{ $labels.result }})"
          action: "`ombre history` has them."
