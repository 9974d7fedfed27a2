//! An outside user's program, written against the public items that acedba2 added. It may change only as upgrading.md
//! says.

use anyhow::{Context, Result};
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::outcomes::{Ending, ExpectedChange, SampleLabel, Sampler};
use ombre_release::builds::{BuildCommand, BuildRequest, HomeState};
use ombre_release::duration::Millis;
use ombre_release::fleet::{Circumstances, Fleet};

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    bind: [shop]
    versions: [{ name: home, cluster: shop }, { name: canary, cluster: shop_canary }]
    default: home
    rollout: { slots: [home, canary], home: home, weight: 10, within: 5m, pin_pages: true }
    degrade: {}
";

#[test]
fn build_is_released_with_a_deadline() -> Result<()> {
    let policy = load_text(POLICY)?.policy;
    let circumstances = Circumstances::default();
    let mut stored = SlotTables::default();
    let request = BuildRequest {
        command: BuildCommand::Release {
            build: "b1".to_owned(),
            slot: None,
        },
        owner: "ci".to_owned(),
        retry: false,
        force: false,
    };
    let change: ExpectedChange = "GET /legacy/** 404".parse()?;
    let slots = policy.slots_of("shop", &stored).context("no slots")?;
    let slots = slots.after(&request, None, circumstances.now)?;
    let slots = slots.context("no change")?.expecting(vec![change]);
    assert_eq!(slots.home_state(None), Some(HomeState::Serving));
    stored.builds.insert("shop".to_owned(), slots);

    let policy = policy.with_builds(&stored);
    let mut fleet = Fleet::default();
    for proposal in fleet
        .reconcile(&policy.releases(), &circumstances)
        .proposals
    {
        fleet.accept(&proposal);
    }
    fleet.know_terms(|service| policy.terms_of(service));
    let member = fleet.member("shop").context("no release")?;
    assert_eq!(member.terms.watch, Millis::from_secs(120));
    assert_eq!(member.time_left(), Some(Millis::from_secs(300)));
    assert!(member.time_to_step() < member.time_left());
    assert_eq!(member.watch_left(circumstances.now, false), None);
    assert_eq!(member.seen().failures.trials, 0);
    assert!(!member.release.record.inconclusive);
    Ok(())
}

#[test]
fn sampler_names_an_endpoint() -> Result<()> {
    let mut sampler = Sampler::default();
    sampler.locate(b"GET", b"/orders/17?page=2", false);
    let label = SampleLabel::parse(sampler.label("shop", Ending::Ok)).context("no label")?;
    assert_eq!(label.endpoint.name(), "GET /orders/*");
    Ok(())
}
