//! An outside user's program, written against the public items of 5e5d1f5. It may change only as upgrading.md says.
//! Literals and patterns name every field and variant on purpose: a new one would break such a user.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use ombre_analysis as analysis;
use ombre_api::builds::{BuildAction, BuildCommandRequest, SlotUsage, SlotsView};
use ombre_language::compile::compile;
use ombre_language::explain::{Question, explain};
use ombre_language::load::{Loaded, load_text};
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Batch, Ending, Fingerprint, Outcome, Report, ReportHead, UserSketch};
use ombre_plan::share::Share;
use ombre_plan::verdict::{Edit, Verdict};
use ombre_release::builds::{BuildState, Slot};
use ombre_release::duration::{Millis, Moment};
use ombre_release::evidence::Breakdown;
use ombre_release::finding::{Finding, Level, Scope};
use ombre_release::fleet::{
    Attempt, Circumstances, Fleet, Proposal, ReleaseSamples, ReleaseSpec, Samples, Ticked,
};
use ombre_release::judge::{Assessment, Confidence, Judge, Judgement};
use ombre_release::machine::{
    Action, Cause, Command, CommandRequest, Event, Expected, Jitter, MovePolicy, Outside, Phase,
    PhaseName, Release,
};
use ombre_release::samples::{Bin, Counts, Details, Histogram, Outcomes, Row, Sample, Statuses};
use ombre_release::settings::Settings;
use ombre_release::triggers::Trigger;
use serde_json::json;

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: '/shop/{*rest}' }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2, build_id: b2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50, hold: 1h }
    degrade: {}
";

fn policy() -> Result<Policy> {
    let Loaded {
        policy,
        warnings: _,
    } = load_text(POLICY)?;
    Ok(policy)
}

fn plan() -> Result<ActivePlan> {
    let policy = policy()?;
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    Ok(active)
}

fn shop<T>(value: T) -> BTreeMap<String, T> {
    BTreeMap::from([("shop".to_owned(), value)])
}

fn at(second: u64) -> Circumstances {
    Circumstances {
        now: Moment::from_unix_millis(1_800_000_000_000 + second * 1000),
        jitter: Jitter::new(0.0),
        confirmed: Some(Share::FULL),
        unseen: 0,
        outside: Outside::default(),
    }
}

fn spec() -> Result<ReleaseSpec> {
    let written = policy()?.release_of("shop").context("no release")?;
    Ok(ReleaseSpec {
        attempt: Attempt {
            candidate: "v2".to_owned(),
            build_id: Some("b2".to_owned()),
            stable: "v1".to_owned(),
        },
        candidate_cluster: "shop_v2".to_owned(),
        stable_cluster: "shop_v1".to_owned(),
        critical: BTreeMap::new(),
        settings: written.settings,
        rules: written.rules,
        is_limited: false,
    })
}

fn started(mut fleet: Fleet) -> Result<Fleet> {
    for proposal in fleet.reconcile(&shop(spec()?), &at(0)).proposals {
        fleet.accept(&proposal);
    }
    Ok(fleet)
}

fn release(fleet: &Fleet) -> Result<&Release> {
    Ok(&fleet.member("shop").context("no member")?.release)
}

fn latency(requests: u64) -> Histogram {
    Histogram::from_iter([(
        Bin {
            lower: 1000,
            width: 100,
        },
        requests,
    )])
}

fn sample(errors: u64) -> Sample {
    Sample::fresh(Counts {
        requests: 100,
        errors,
        client_errors: 0,
        statuses: Statuses::default(),
        timed: 100,
        slow: 0,
        absent: 0,
        latency: latency(100),
    })
}

/// A second of statistics: 100 requests for each version, and so many errors of the candidate.
fn statistics(errors: u64) -> Result<Samples> {
    Ok(Samples {
        releases: shop(ReleaseSamples {
            candidate: sample(errors),
            stable: sample(0),
            critical: BTreeMap::new(),
        }),
        outcomes: BTreeMap::new(),
        details: BTreeMap::new(),
        diverted: BTreeMap::new(),
        unjudged: BTreeMap::new(),
        elsewhere: BTreeMap::new(),
        hosts: BTreeMap::new(),
        capacities: BTreeMap::new(),
        clusters: BTreeMap::new(),
        interval: Millis::from_secs(1),
        confirmed: shop(Share::FULL),
        unseen: 0,
        guardrails: BTreeMap::new(),
        outside: Outside::default(),
        jitter: 0.0,
        early: false,
    })
}

/// Routes and counts a request of each of 200 users, as a filter does. The candidate fails its first `errors`.
fn report(mut errors: u64) -> Result<Report> {
    let mut active = plan()?;
    let mut batch = Batch::default();
    for user in 0..200 {
        let user = user.to_string();
        let headers = HeaderMap::encode(&[
            (":method", "GET"),
            (":path", "/shop/a"),
            ("x-user-id", &user),
        ]);
        let routed = match active.decide(HeaderMap::new(&headers), || [0; 16]) {
            Verdict::Route(routed) => routed,
            Verdict::Pass | Verdict::Refuse(_) => bail!("user {user} is not routed"),
        };
        let mut ending = Ending::Ok;
        if routed.version() == "v2" && errors > 0 {
            errors -= 1;
            ending = Ending::ServerError;
        }
        routed
            .counted()
            .context("not counted")?
            .count(&mut batch, ending, 1000);
    }
    let head = ReportHead {
        node: "edge".to_owned(),
        instance: 1,
        epoch: 1,
        sequence: 1,
    };
    Ok(Report::decode(&Report { head, batch }.encode())?)
}

fn rows(batch: &Batch, version: &str) -> (Vec<Row>, UserSketch) {
    let mut rows = Vec::new();
    let mut users = UserSketch::default();
    for (_, _, tally) in batch.service("shop").filter(|(name, ..)| *name == version) {
        users.merge(&tally.users());
        for (outcome, count) in tally.outcomes() {
            let Outcome {
                route,
                decided,
                unit,
                ending,
                latency: _,
            } = outcome;
            rows.push(Row {
                route: route.to_owned(),
                decided,
                unit: unit.map(Fingerprint::get),
                endings: BTreeMap::from([(ending, count)]),
                latency: latency(count),
                slow: 0,
                minted: false,
                shapes: Vec::new(),
            });
        }
    }
    (rows, users)
}

/// A second of a filter's outcomes.
fn outcomes(errors: u64) -> Result<Samples> {
    let batch = report(errors)?.batch;
    let (candidate, candidate_users) = rows(&batch, "v2");
    let (stable, stable_users) = rows(&batch, "v1");
    ensure!(Counts::from_iter(candidate.iter().chain(&stable)).requests == 200);
    ensure!(candidate.iter().all(|row| row.route == "pages"));
    Ok(Samples {
        releases: shop(ReleaseSamples {
            candidate: Sample::fresh(candidate.iter().collect()),
            stable: Sample::fresh(stable.iter().collect()),
            critical: BTreeMap::new(),
        }),
        outcomes: shop(Outcomes { candidate, stable }),
        details: shop(Details {
            candidate_users,
            stable_users,
            envoys: Vec::new(),
            exemplars: Vec::new(),
        }),
        ..statistics(0)?
    })
}

/// Returns whether the release was rolled back.
fn tick(fleet: &mut Fleet, samples: &Samples, second: u64) -> bool {
    let Ticked {
        proposals,
        breakers: _,
    } = fleet.tick(samples, at(second).now);
    proposals.iter().for_each(|proposal| fleet.accept(proposal));
    let mut actions = proposals.iter().flat_map(|proposal| &proposal.actions);
    actions.any(|action| match action {
        Action::Notify(transition) => transition.to == PhaseName::FailedBack,
        Action::StopDrain { decision_id: _ }
        | Action::Publish(_)
        | Action::StartDrain { .. }
        | Action::ForgetEvidence
        | Action::Alert(_)
        | Action::Promoted
        | Action::Refuse(_)
        | Action::ReportTest => false,
    })
}

fn cause(phase: &Phase) -> Option<Cause> {
    match phase {
        Phase::FailedBack {
            since: _,
            until: _,
            cause,
            origin: _,
            tried: _,
        } => Some(*cause),
        Phase::Stable { share: _ }
        | Phase::Ramping { share: _, since: _ }
        | Phase::Suspect { .. }
        | Phase::Probing { .. }
        | Phase::Lowering { .. }
        | Phase::Freezing { .. }
        | Phase::Draining { .. }
        | Phase::Preparing { .. }
        | Phase::Returning { .. }
        | Phase::Verifying { .. }
        | Phase::Aborted { .. } => None,
    }
}

fn is_fired(judgement: &Judgement) -> bool {
    match judgement.assessment {
        Assessment::Fired(
            Trigger::Outage
            | Trigger::Drift
            | Trigger::Sustained
            | Trigger::Score
            | Trigger::Guardrail
            | Trigger::Misrouted
            | Trigger::Test,
        ) => true,
        Assessment::Quiet(Confidence::Open | Confidence::Passing | Confidence::Clear)
        | Assessment::Unknown(_)
        | Assessment::Idle
        | Assessment::Breached
        | Assessment::Held(_)
        | Assessment::SharedFault(_) => false,
    }
}

#[test]
fn request_is_classified_and_explained() -> Result<()> {
    let mut active = plan()?;
    let question = Question {
        method: "GET".to_owned(),
        scheme: "http".to_owned(),
        authority: "shop.test".to_owned(),
        target: "/shop/a".to_owned(),
        headers: vec![("x-api-version".to_owned(), "2".to_owned())],
    };
    ensure!(explain(&mut active, &question).version.as_deref() == Some("v2"));
    let headers = question.encoded();
    let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
        bail!("it is not routed");
    };
    let mut cluster = Vec::new();
    routed.write(|edit| match edit {
        Edit::Set("x-ombre-cluster", value) => cluster = value.to_vec(),
        Edit::Set(..) | Edit::Remove(_) => {}
    });
    ensure!(cluster == b"shop_v2");
    Ok(())
}

#[test]
fn fleet_rolls_back_only_a_failing_candidate() -> Result<()> {
    for source in [statistics, outcomes] {
        let mut fleet = started(Fleet::default())?;
        let healthy = source(0)?;
        ensure!(!(1..60).any(|second| tick(&mut fleet, &healthy, second)));
        ensure!(release(&fleet)?.phase.share() == Share::whole_percent(50));
        let failing = source(100)?;
        ensure!((60..120).any(|second| tick(&mut fleet, &failing, second)));
        match cause(&release(&fleet)?.phase) {
            Some(Cause::Trigger(_)) => {}
            Some(Cause::Command) | None => bail!("{:?}", release(&fleet)?),
        }
    }
    Ok(())
}

#[test]
fn commanded_rollback_survives_storage() -> Result<()> {
    let event = Event::Command(CommandRequest {
        command: Command::Rollback { force: false },
        actor: "ann".to_owned(),
        reason: "doubt".to_owned(),
        expected: Expected {
            phase: None,
            share: None,
        },
        gate: None,
        key: None,
    });
    let proposal = started(Fleet::default())?.step("shop", event, &at(0));
    let Proposal {
        service: _,
        event: _,
        attempt,
        before: _,
        after,
        actions: _,
    } = proposal.context("no proposal")?;
    let stored = serde_json::to_string(&shop((attempt, after)))?;
    let fleet = started(Fleet::restore(serde_json::from_str(&stored)?))?;
    ensure!(cause(&release(&fleet)?.phase) == Some(Cause::Command));
    Ok(())
}

#[test]
fn judge_alone_finds_an_outage() -> Result<()> {
    let spec = spec()?;
    let release = Release::begin(&spec.rules, at(0).now);
    for errors in [0, 100] {
        let mut judge = Judge::new(spec.settings.clone());
        let mut judgements = (1..60).filter_map(|second| {
            let now = at(second).now;
            judge.observe(
                now,
                sample(errors),
                sample(0),
                release.trial(now, &spec.rules),
            )
        });
        ensure!(judgements.any(|judgement| is_fired(&judgement)) == (errors > 0));
    }
    Ok(())
}

#[test]
fn experiment_has_a_winner() -> Result<()> {
    use analysis::Verdict::{KeepRunning, NoDifference, NotTrustworthy, Winner};
    let design = analysis::Design {
        groups: vec![analysis::GroupState::Running; 2],
        goals: vec![analysis::Goal {
            measure: analysis::Measure::Conversion,
            better: analysis::Better::Higher,
        }],
        strata: vec![vec![0.5, 0.5]],
        min_effect: 0.05,
    };
    let mut tally = analysis::Tally::new(design, 0, 0);
    for (group, buyers) in [(0, 500), (1, 1000)] {
        for user in 0..5000 {
            let mut purchase = (user < buyers).then_some(analysis::Action {
                goal: 0,
                at_ms: 0,
                value: 1.0,
            });
            tally.add(analysis::Unit {
                stratum: 0,
                group,
                exposed_ms: 0,
                saw_several: false,
                actions: purchase.as_mut_slice(),
            });
        }
    }
    match tally.analyze(0.0).verdict {
        Winner { group } => ensure!(group == 1),
        NoDifference | KeepRunning { .. } | NotTrustworthy(_) => bail!("no winner"),
    }
    Ok(())
}

#[test]
fn api_messages_are_written_and_read() -> Result<()> {
    let request = BuildCommandRequest {
        command: BuildAction::Release,
        build: Some("b2".to_owned()),
        slot: None,
        run: None,
        retry: false,
        force: false,
        actor: None,
        reason: "deployed".to_owned(),
    };
    ensure!(json!(request).get("command") == Some(&json!("release")));
    let slot = |name: &str| Slot {
        name: name.to_owned(),
        cluster: format!("shop_{name}"),
        build: None,
    };
    let answer = json!({ "service": "shop", "stable": slot("green"), "spare": slot("blue"), "usage": "previous", "text": "" });
    let SlotsView {
        service: _,
        stable,
        spare: _,
        usage,
        text: _,
    } = serde_json::from_value(answer)?;
    match usage {
        SlotUsage::Previous => ensure!(stable.name == "green"),
        SlotUsage::Free | SlotUsage::Reserved | SlotUsage::Candidate | SlotUsage::Failed => {
            bail!("{usage:?}")
        }
    }
    Ok(())
}

/// Compiles only while a struct has exactly these fields.
macro_rules! fields {
    ($kind:ident: $($field:ident)*) => {
        const _: fn($kind) -> $kind = |it| $kind { $($field: it.$field),* };
    };
}

/// Compiles only while an enum has exactly these variants.
macro_rules! variants {
    ($kind:ident: $($variant:ident)*) => {
        const _: fn($kind) = |it| match it { $($kind::$variant { .. } => {})* };
    };
}

fields!(Settings: score sustained outage drift limits guards evidence fail_back verify drain sync_log disabled);
fields!(MovePolicy: weight ramp guards fail_back verify drain_timeout sync_log has_verification shadow steps
    approved_steps calendar gates guardrails hold quorum retry group has_local_breaker serial is_scaled);
fields!(Release: phase target decision_id moved_by earlier weight pending_edit promoted waits untried reach trips
    acquitted paused unguarded_until locked stable_failed lowered_from raised step approval shared_fault unknown
    unknown_alerted unconfirmed evidence stable_before baseline tests probe accepted observe_until failed followed serial
    // upgrading.md lists this addition.
    record);
fields!(Judgement: at route assessment span candidate stable score drift breach votes outage_tick outage_window fired
    trial guardrail latency breakdown findings);
fields!(Breakdown: failures hangs undecided routes outliers misrouted exemplars);
fields!(Finding: check scope level measure candidate reference against comparison);
variants!(Scope: All Route User FirstVisits Zone Envoy);
variants!(Level: Clear Watch Hold Test Suspect FailBack);
variants!(BuildState: Running Promoted Failed Undone);
variants!(Command: Promote Approve Pause Unguard Resume Rollback SetWeight FollowPolicy Unlock Accept);
variants!(Event: Restarted Clock Judged Frozen Drained DrainFailed Prepared Gate Command Edited Group);
variants!(Ending: Ok Redirect NotModified Unauthorized Forbidden NotFound TooMany ClientError ServerError Retried Broken
    TimedOut Unreachable Abandoned Misrouted Stalled PolicyError Rescued ShortCircuited);
