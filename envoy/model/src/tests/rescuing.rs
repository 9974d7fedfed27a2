use super::*;
use crate::document::parse;

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    bind: [shop]
    versions: [{ name: v1, cluster: shop }, { name: v2, cluster: b }]
    default: v1
    rollout: { candidate: v2, weight: 1 }
    degrade: { rescue: {} }
";

/// A place, the fields that it gets, and the setting that `init` names. Without one, the rescue stays.
const CASES: &str = "\
candidate | connection_pool_per_downstream_connection: true | connection_pool_per_downstream_connection
stable | connectionPoolPerDownstreamConnection: true | connectionPoolPerDownstreamConnection
candidate | connection_pool_per_downstream_connection: false
candidate | metadata: { filter_metadata: { a: { b: c } } } | metadata
candidate | field_of_a_later_envoy: 1 | field_of_a_later_envoy
candidate | type: ORIGINAL_DST | ORIGINAL_DST
candidate | cluster_type: { name: envoy.clusters.aggregate } | aggregate
candidate | load_assignment: { policy: { drop_overloads: [{}] } } | drop_overloads
candidate | load_balancing_policy: { policies: [{ typed_extension_config: { typed_config: { '@type': v3.OverrideHost } } }] } | OverrideHost
candidate | type: strict_dns, connectTimeout: 1s, lb_policy: MAGLEV, health_checks: [{}]
action | priority: HIGH | priority
action | rate_limits: [{ actions: [{ destination_cluster: {} }] }] | destination_cluster
action | timeout: 1s, retry_policy: { retry_on: reset }
other action | priority: HIGH, hedge_policy: {}
host | hedge_policy: { hedge_on_per_try_timeout: true } | hedge_policy
table | request_headers_to_add: [{ header: { key: a, value: '%UPSTREAM_CLUSTER%' } }] | %UPSTREAM_CLUSTER
filter | '@type': filters.http.stateful_session.v3.Config | cors
filter | '@type': filters.http.lua.v3.Config | cors
filter | '@type': filters.http.fault.v3.Config, upstream_cluster: b | upstream_cluster
filter | '@type': filters.http.fault.v3.Config";

fn pointer(place: &str) -> String {
    let manager = "/static_resources/listeners/0/filter_chains/0/filters/0/typed_config";
    let host = format!("{manager}/route_config/virtual_hosts/0");
    match place {
        "candidate" => "/static_resources/clusters/0".to_owned(),
        "stable" => "/static_resources/clusters/1".to_owned(),
        "filter" => format!("{manager}/http_filters/0/typed_config"),
        "table" => format!("{manager}/route_config"),
        "action" => format!("{host}/routes/0/route"),
        "other action" => format!("{host}/routes/1/route"),
        _ => host,
    }
}

#[test]
fn only_settings_known_to_be_safe_get_a_rescue() {
    let update = |text: &str| run(Command::Update, text, POLICY).unwrap();
    let all = json!([route("/shop", "shop"), route("/", "web")]);
    let plain = envoy_of(&["b"], &[manager(&[filter("cors", json!({}))], &all)]);
    for before in [update(&plain).envoy, plain] {
        for case in CASES.lines() {
            let parts = Vec::from_iter(case.split(" | "));
            let mut config = parse(&before).unwrap();
            for (name, value) in parse(&format!("{{ {} }}", parts[1]))
                .unwrap()
                .as_object()
                .unwrap()
            {
                config.pointer_mut(&pointer(parts[0])).unwrap()[name] = value.clone();
            }
            let Written { envoy, notes, .. } = update(&config.to_string());
            assert_eq!(
                envoy.contains("composite"),
                parts.len() == 2,
                "{case}: {notes}"
            );
            assert_eq!(update(&envoy).envoy, envoy, "{case}");
            if let Some(setting) = parts.get(2) {
                assert!(
                    notes.contains(&format!("because `{setting}`")),
                    "{case}: {notes}"
                );
                assert!(routes(&envoy).starts_with("b,b,shop>shop"), "{case}");
                let without = run(Command::Update, &envoy, &POLICY.replace("rescue: {}", ""));
                assert!(!without.unwrap().envoy.contains("rescue"), "{case}");
            }
        }
    }
}
