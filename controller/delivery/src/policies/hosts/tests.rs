use super::*;
use crate::testing::{compiled_of, reporting};

const SHOP: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: /shop }]
    versions: [{ name: v1, cluster: a }, { name: v2, cluster: 'b:80' }]
    default: v1
    unit: [mint]
    rollout: { candidate: v2, weight: 10 }
";

#[test]
fn candidate_lacks_hosts_only_where_that_is_known() {
    use HostStatus::{Available, NoCluster, NoEndpoint, NoHealthyHost};
    let (listed, by_name) = ("endpoints: ['127.0.0.1:2']", "dns: 'b.internal:80'");
    let drained = "endpoints: [{ address: '127.0.0.1:2', health: draining }]";
    let cases: [(&str, &str, &[&str], Option<HostStatus>); 14] = [
        ("no Envoy", "", &[], None),
        ("no gauges", "", &[""], None),
        ("another service's Envoy", "", &["c=1/1"], None),
        ("healthy", "", &["a=1/1 b_80=3/1"], Some(Available)),
        ("an older sink", "", &["a=1 b_80=1"], Some(Available)),
        ("empty", "", &["a=1 b_80=0"], Some(NoHealthyHost)),
        ("unhealthy", "", &["a=1/1 b_80=3/0"], Some(NoHealthyHost)),
        ("one of two", "", &["a=1 b_80=1", "a=1"], Some(NoCluster)),
        ("not delivered yet", listed, &["a=1/1"], None),
        ("no endpoints yet", listed, &["a=1/1 b_80=0/0"], None),
        ("delivered", listed, &["b_80=1/0"], Some(NoHealthyHost)),
        ("not resolved", by_name, &["b_80=0/0"], Some(NoHealthyHost)),
        ("drained", drained, &[], Some(NoEndpoint)),
        ("being drained", drained, &["b_80=1/1"], Some(NoEndpoint)),
    ];
    for (name, declared, envoys, expected) in cases {
        let clusters = match declared {
            "" => String::new(),
            _ => format!("clusters: [{{ name: a, {listed} }}, {{ name: 'b:80', {declared} }}]"),
        };
        let compiled = compiled_of(&format!("{SHOP}{clusters}"));
        let (policy, known) = (&compiled.policy, reporting(envoys));
        let found = known.of(policy, &policy.releases());
        assert_eq!(found.get("shop").copied(), expected, "{name}");
        let warns = expected == Some(NoCluster) || name == "another service's Envoy";
        assert_eq!(!known.warnings(policy).is_empty(), warns, "{name}");
    }
}

#[test]
fn cluster_is_full_for_a_minute_after_an_overflow() {
    let (policy, mut known) = (compiled_of(SHOP), KnownHosts::default());
    for (second, overflows, is_full) in [
        (0, 7, false),
        (1, 7, false),
        (2, 8, true),
        (61, 8, true),
        (62, 8, false),
    ] {
        let mut gauges = HostGauges::default();
        gauges.take("cluster.b_80.upstream_cx_overflow", Some(overflows));
        known.follow(
            [(0, gauges.finish())].into(),
            Moment::from_unix_millis(second * 1000),
        );
        let full = known.full_clusters(&policy.policy);
        assert_eq!(
            full.iter().any(|(_, it)| it.contains("`b:80` is full")),
            is_full,
            "{second}"
        );
    }
}
