use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::experiments::UnitKey;
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Ending, MissedFile, TallyKind};
use ombre_plan::protection::{Passage, SharedState, StateStore};
use ombre_plan::verdict::Verdict;

use super::Recorder;
use crate::host::ExchangeText;
use crate::host::fake::FakeHost;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: /shop }]
    versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 100 }
    degrade: { rescue: { not_found: true } }
    experiment:
      experiment: button
      groups: [{ name: control, weight: 50 }, { name: green, weight: 50 }]
      goals: [{ name: visit, route: pages }]
";

#[derive(Debug)]
pub(super) struct Forgetful;

impl StateStore for Forgetful {
    fn update(&self, _: u64, change: &mut dyn FnMut(&mut SharedState)) {
        change(&mut SharedState::default());
    }
}

#[test]
fn covered_requests_count_against_the_candidate_and_their_group() {
    use Passage::{Rescuable, ShortCircuited};
    let (policy, mut slots) = (load_text(POLICY).unwrap().policy, SlotTables::default());
    slots.secret = Some(UnitKey::new([7; 16]));
    let composite = "ombre_rescue_b_by_a";
    for (passage, cluster, attempts, status, ending) in [
        (Rescuable, composite, 1, "200", Some(Ending::Ok)),
        (Rescuable, composite, 2, "200", Some(Ending::Rescued)),
        (Rescuable, composite, 2, "503", Some(Ending::ServerError)),
        (Rescuable, composite, 2, "404", Some(Ending::NotFound)),
        (Rescuable, "b", 1, "200", Some(Ending::Ok)),
        (Rescuable, "b", 2, "200", Some(Ending::Retried)),
        (Rescuable, "b", 2, "404", Some(Ending::NotFound)),
        (Rescuable, "b", 2, "500", Some(Ending::ServerError)),
        (Rescuable, "a", 1, "200", None),
        (ShortCircuited, "a", 1, "200", Some(Ending::ShortCircuited)),
    ] {
        let mut active = ActivePlan::default();
        active.replace(
            compile(&policy, &policy.slots(&slots)),
            Revision::new(1),
            DecisionTable::default(),
        );
        let headers =
            HeaderMap::encode(&[(":method", "GET"), (":path", "/shop"), ("x-user-id", "7")]);
        let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
            panic!("it is not routed");
        };
        routed.protect(true, |_, _| Some(passage));
        let (mut recorder, host) = (Recorder::protecting(Forgetful), FakeHost::default());
        host.texts.replace(vec![
            (ExchangeText::Header(":status"), status),
            (ExchangeText::Cluster, cluster),
        ]);
        host.attempts.set(Some(attempts));
        recorder.on_request(&host, 1, routed.counted().unwrap());
        recorder.on_response_headers(&host, 1);
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let counted = batch.service("shop").flat_map(|(version, _, tally)| {
            tally
                .outcomes()
                .map(move |(outcome, count)| (version, outcome.ending, count))
        });
        assert_eq!(
            Vec::from_iter(counted),
            Vec::from_iter(ending.map(|ending| ("v2", ending, 1)))
        );
        let mut observed = Vec::new();
        recorder.observer.take(&mut observed, &mut 1000);
        let buckets = observed
            .iter()
            .flat_map(|it| &it.groups)
            .flat_map(|it| &it.buckets);
        let failed = buckets.filter(|[_, failed, _]| *failed == 1).count();
        assert_eq!(
            failed,
            usize::from(ending.is_some_and(Ending::is_failure)),
            "{ending:?}"
        );
    }
}

#[test]
fn chunk_that_the_other_build_serves_is_only_sampled() {
    const CHUNK: &str = "/cart-3f2a9c1d.js";
    let policy = load_text(&POLICY.replace("/shop", CHUNK)).unwrap().policy;
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    let headers = HeaderMap::encode(&[(":method", "GET"), (":path", CHUNK), ("x-user-id", "7")]);
    let (mut recorder, host) = (Recorder::protecting(Forgetful), FakeHost::default());
    let (script, text) = ("text/javascript", "text/plain");
    for (attempts, status, kind, counted, is_missed) in [
        (1, "200", script, Some(Ending::Ok), false),
        (1, "200", text, Some(Ending::Ok), true),
        (2, "200", script, None, true),
        (2, "404", text, Some(Ending::NotFound), true),
    ] {
        let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
            panic!("it is not routed");
        };
        routed.protect(true, |_, allowed| Some(allowed));
        host.texts.replace(vec![
            (ExchangeText::Header(":status"), status),
            (ExchangeText::Header("content-type"), kind),
            (ExchangeText::Cluster, "ombre_rescue_b_by_a"),
        ]);
        host.attempts.set(Some(attempts));
        recorder.on_request(&host, 1, routed.counted().unwrap());
        recorder.on_response_headers(&host, 1);
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let outcome = |kind| {
            let (.., tally) = batch.tallies("shop", kind).find(|it| it.0 == "v2")?;
            tally.outcomes().next().map(|(outcome, _)| outcome)
        };
        let missed = outcome(TallyKind::Sample).and_then(|it| MissedFile::in_label(it.route));
        assert_eq!(
            (
                outcome(TallyKind::Requests).map(|it| it.ending),
                missed.is_some()
            ),
            (counted, is_missed),
            "{attempts} attempts, {status}, {kind}"
        );
    }
}
