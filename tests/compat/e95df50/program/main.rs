//! An outside user's program, written against the public items that e95df50 added. It may change only as upgrading.md
//! says.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::outcomes::{Ending, Fingerprint, FlowName, Latency, SampledRequest, Traffic};
use ombre_release::builds::Signals;
use ombre_release::duration::Moment;
use ombre_release::health::{
    Cause, Health, HealthSpec, Notice, Oversight, ServiceHealth, Stage, VersionRecord, VersionSpec,
};
use ombre_release::jobs::{Applicant, Effect, Event, JobTable, Liveness, Offer, Wait};
use ombre_release::settings::Settings;

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    bind: [shop]
    versions:
      - { name: home, cluster: shop }
      - { name: canary, cluster: shop_canary }
      - { name: v2, cluster: shop_v2, degrade_to: stable }
    default: home
    rollout: { slots: [home, canary], home: home, weight: 10, within: 5m }
    degrade: {}
";

const fn at(second: u64) -> Moment {
    Moment::from_unix_millis((1_800_000_000 + second) * 1000)
}

#[test]
fn second_job_waits_for_the_first() -> Result<()> {
    let policy = load_text(POLICY)?.policy;
    let slots = policy.slots_of("shop", &SlotTables::default());
    let slots = slots.context("no slots")?;
    let facts = slots.job_facts(None, &Signals::default(), Liveness::Presumed);
    let request = |id, offer| Event::Request(Applicant::new(id, Some(id)), offer);

    let mut jobs = JobTable::default();
    jobs.step(request("b1", Offer::Free), &facts, at(0));
    assert_eq!(jobs.holder().map(|job| job.stage.name()), Some("deploying"));
    let effects = jobs.step(request("b2", Offer::Busy), &facts, at(1));
    assert!(matches!(
        effects[..],
        [Effect::Wait(Wait::Turn { place: 1, .. })]
    ));
    assert_eq!(Vec::from_iter(jobs.queue().map(|job| &job.id)), ["b2"]);
    Ok(())
}

#[test]
fn outage_moves_a_version_to_the_stable_one() -> Result<()> {
    let mut v2 = VersionSpec::new("v2".to_owned(), 0);
    v2.is_guarded = true;
    let versions = vec![VersionSpec::new("home".to_owned(), 0), v2];
    let spec = HealthSpec::new(Settings::all_triggers(), "home".to_owned(), versions);
    let mut health = ServiceHealth::new(spec, None, &BTreeMap::new());

    let mut traffic = Traffic::default();
    for (version, ending) in [("home", Ending::Ok), ("v2", Ending::ServerError)] {
        let flow = FlowName::new("shop", version, 0);
        traffic.count(flow, 20);
        for client in 0..20 {
            let request = SampledRequest::new(
                Fingerprint::new((client + 1) << 40),
                ending,
                Latency::new(5_000, 800_000),
            );
            traffic.sample(flow, request);
        }
    }
    for second in 0..3 {
        health.observe(traffic.of("shop"), at(second));
    }
    let home = health.monitor("home").context("no monitor")?;
    assert_eq!(home.health(), Health::Serving);

    let step = health.step("v2", &VersionRecord::default(), Oversight::Own, at(2));
    let (record, notices) = step.context("nothing moves")?;
    assert!(matches!(notices[..], [Notice::Moved(fault)] if fault.cause == Cause::Outage));
    assert_eq!(record.episode().map(|it| it.stage), Some(Stage::Degraded));
    Ok(())
}
