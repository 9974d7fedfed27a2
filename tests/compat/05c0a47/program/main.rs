//! An outside user's program, written against the public items that 05c0a47 added, and against the types of its policy
//! files. It may change only as upgrading.md says.

use anyhow::{Context, Result};
use ombre_language::load::{SourceFile, load_other, load_text, misplaced_space};
use ombre_language::policy::{HOTFIX_STAGE, SlotTables};
use ombre_language::raw::{OnNoHosts, RawDegrade, RawPolicy, RawService, RawVersion};
use ombre_plan::outcomes::{Remark, Remarks, Signal};
use ombre_plan::probe::ProbeRequest;
use ombre_plan::share::Share;
use ombre_release::builds::{Attendance, Jobs, Probing, Readiness, Signals};
use ombre_release::duration::{Millis, Moment};
use ombre_release::finding::Check;

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    bind: [shop]
    versions: [{ name: home, cluster: shop }, { name: canary, cluster: shop_canary }]
    default: home
    rollout: { slots: [home, canary], home: home, weight: 10, steps: [50, 100], within: 5m }
    degrade: { disable: [graphql, loop] }
";

#[test]
fn jobs_wait_in_order_until_a_hotfix_overtakes_them() {
    let mut jobs = Jobs::default();
    assert_eq!(jobs.running, Attendance::Unknown);
    assert_eq!(jobs.join("ann", "b1"), Some(1));
    assert_eq!(jobs.join("bob", "b2"), Some(2));
    let ahead = jobs.ahead_of("bob").map(|place| place.build.as_str());
    assert_eq!(Vec::from_iter(ahead), ["b1"]);

    jobs.start("ann", "b1");
    assert!(!jobs.has("ann") && jobs.has("bob"));
    jobs.overtake("fix", None);
    assert_eq!(jobs.overtaker("bob", "b2", false), Some("fix"));
    assert_eq!(jobs.waiting().count(), 0);
}

#[test]
fn probe_finds_a_slot_ready() -> Result<()> {
    let request: ProbeRequest = "http://shop.test/version".parse()?;
    let request = request.naming("b1");
    assert!(request.headers().contains(&(":path", "/version")));
    assert!(request.accepts(b"200", &|| b"build b1".to_vec()));

    let policy = load_text(POLICY)?.policy;
    let slots = policy.slots_of("shop", &SlotTables::default());
    let canary = slots.context("no slots")?.spare;
    let probing = Probing::of_spare(request, Moment::default());
    let mut signals = Signals::default();
    assert_eq!(signals.readiness(&probing, &canary), Readiness::Unknown);
    for second in 1..=3 {
        let now = Moment::default().after(Millis::from_secs(second));
        signals.observe([Signal::Ready(probing.id(&canary))].into_iter(), true, now);
    }
    assert_eq!(signals.readiness(&probing, &canary), Readiness::Ready);
    assert!(!signals.is_dead(&probing, &canary));
    Ok(())
}

#[test]
fn remarks_are_named_and_turned_off() {
    assert_eq!(Remark::named("graphql"), Some(Remark::GraphqlErrors));
    let remarks = Remarks::ALL.without(Remark::Probe);
    assert!(remarks.has(Remark::Unreadable) && !remarks.has(Remark::Probe));
}

#[test]
fn policy_lists_its_stages() -> Result<()> {
    let named = POLICY.replace("slots: [home, canary], home: home", "candidate: canary");
    let policy = load_text(&named)?.policy;
    let shares = [10, 50, 100].map(Share::whole_percent).to_vec();
    assert_eq!(policy.stages_of("shop"), Some((shares, false)));
    assert_eq!(policy.token_headers().count(), 0);
    assert_eq!(misplaced_space(POLICY), None);
    Ok(())
}

#[test]
fn policy_file_is_read_into_raw_types() -> Result<()> {
    let file = SourceFile {
        name: "policy.yaml".to_owned(),
        text: POLICY.to_owned(),
    };
    let RawPolicy {
        api_version,
        services,
        clusters,
        listeners,
        debug,
    } = load_other(file, |_, raw: RawPolicy| raw)?;
    assert_eq!(api_version, "ombre/v1");
    assert!(clusters.is_empty() && listeners.is_empty() && debug.is_none());
    let shop = services.into_iter().flatten().next().context("no shop")?;
    let disabled = shop.degrade.as_ref().map(|it| it.disable.as_slice());
    assert_eq!(disabled, Some([Check::Loop].as_slice()));

    let edited = RawService {
        versions: vec![RawVersion {
            name: "v2".to_owned(),
            api: None,
            cluster: "shop_v2".to_owned(),
            stage: Some(HOTFIX_STAGE.to_owned()),
            build_id: None,
            rewrite: None,
            on_no_hosts: OnNoHosts::Fail,
        }],
        degrade: Some(RawDegrade {
            disable: vec![Check::Loop],
            ..RawDegrade::default()
        }),
        ..shop
    };
    assert_eq!(edited.name, "shop");
    Ok(())
}
