//! Which requests `local_breaker` and `degrade.rescue` may take from the candidate.

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::protection::Passage::{Candidate, Rescuable, Stable};
use ombre_plan::verdict::Verdict;

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: /shop }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    verification: open
    rollout: { candidate: v2, weight: 100 }
    local_breaker: true
    degrade: { rescue: {} }
";
const SYNC_LOG: &str = "sync_log: { apply_url: 'http://shop.test/' }";

#[test]
fn passage_depends_on_policy_and_request() {
    let (same, plain) = (("", ""), ("accept", "*/*"));
    for ((from, to), header, expected) in [
        (same, plain, Some(Rescuable)),
        (same, ("upgrade", "websocket"), Some(Candidate)),
        (same, ("x-envoy-retry-on", "reset"), Some(Candidate)),
        (same, ("x-envoy-max-retries", "5"), Some(Candidate)),
        (same, ("x-api-version", "2"), None),
        (same, ("x-stage", "v2"), None),
        (same, ("x-api-version", "1"), Some(Stable)),
        (
            ("/shop }", "/shop, writes: always }"),
            plain,
            Some(Candidate),
        ),
        (
            ("shop_v2 }", "shop_v2, rewrite: /new }"),
            plain,
            Some(Candidate),
        ),
        (("rescue: {}", ""), plain, Some(Candidate)),
        (("rescue: {}", SYNC_LOG), plain, None),
        (("degrade: { rescue: {} }", ""), plain, None),
        (
            (
                "local_breaker: true\n    degrade: { rescue: {} }",
                "degrade: {}",
            ),
            plain,
            None,
        ),
    ] {
        let policy = load_text(&POLICY.replace(from, to)).expect(to).policy;
        let mut active = ActivePlan::default();
        active.replace(
            compile(&policy, &policy.slots(&SlotTables::default())),
            Revision::new(1),
            DecisionTable::default(),
        );
        let headers = HeaderMap::encode(&[(":method", "GET"), (":path", "/shop"), header]);
        let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
            panic!("{to} {header:?} is not routed");
        };
        assert_eq!(
            routed.protect(true, |_, allowed| Some(allowed)),
            expected,
            "{to} {header:?}"
        );
    }
}

#[test]
fn mistakes_name_their_place() {
    for (degrade, expected) in [
        ("rescue: { budget: 0 }", "rescue.budget: allows no rescue"),
        ("rescue: { budget: 101 }", "rescue.budget: "),
        (
            &format!("rescue: {{}}, {SYNC_LOG}"),
            "rescue: cannot be used with `sync_log`",
        ),
        (
            "rescue: {}, evidence: { source: statistics }",
            "rescue: cannot be used with `evidence",
        ),
    ] {
        let error = load_text(&POLICY.replace("rescue: {}", degrade))
            .map(drop)
            .expect_err(degrade)
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}
