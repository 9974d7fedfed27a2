//! A candidate that is well on all requests together, and what its purchases change.

use ombre_plan::share::Share;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::duration::Millis;
use crate::fleet::{Attempt, Circumstances, Fleet, ReleaseSamples, ReleaseSpec, Tick};
use crate::machine::{Action, Alert, Jitter, MovePolicy, Outside, PhaseName, Ramp};
use crate::samples::{Counts, Gap, Sample};
use crate::triggers::Trigger;

fn counted(requests: u64, errors: u64) -> Sample {
    Sample::fresh(Counts {
        requests,
        errors,
        timed: requests,
        ..Counts::default()
    })
}

fn spec() -> ReleaseSpec {
    let settings = Settings::all_triggers();
    let steps = vec![Share::whole_percent(50), Share::FULL];
    let rules = MovePolicy {
        weight: Share::whole_percent(50),
        ramp: Ramp::Automatic,
        has_verification: false,
        ..MovePolicy::new(&settings, steps, Millis::from_secs(10))
    };
    ReleaseSpec {
        is_limited: false,
        attempt: Attempt {
            candidate: "v2".to_owned(),
            build_id: None,
            stable: "v1".to_owned(),
        },
        candidate_cluster: "v2".to_owned(),
        stable_cluster: "v1".to_owned(),
        critical: BTreeMap::new(),
        settings,
        rules,
    }
}

/// A release at 50 % with 500 good requests a second at each version, and these purchases.
struct Run {
    fleet: Fleet,
    second: u64,
    alerts: Vec<Alert>,
}

impl Run {
    fn new() -> Self {
        let mut fleet = Fleet::default();
        let circumstances = Circumstances {
            now: Moment::from_unix_millis(1_000_000),
            jitter: Jitter::new(0.0),
            confirmed: Some(Share::FULL),
            unseen: 0,
            outside: Outside::default(),
        };
        let begun = fleet.reconcile(
            &BTreeMap::from([("shop".to_owned(), spec())]).into(),
            &circumstances,
        );
        begun.proposals.iter().for_each(|it| fleet.accept(it));
        Self {
            fleet,
            second: 0,
            alerts: Vec::new(),
        }
    }

    fn tick(&mut self, candidate: Sample, stable: Sample) {
        self.second += 1;
        let purchases = RouteSamples { candidate, stable };
        let samples = ReleaseSamples {
            candidate: counted(500, 0),
            stable: counted(500, 0),
            critical: [("purchases".to_owned(), purchases)].into(),
        };
        let samples = Tick {
            releases: [("shop".to_owned(), samples)].into(),
            interval: Millis::from_secs(1),
            ..Tick::default()
        };
        let now = Moment::from_unix_millis(1_000_000 + self.second * 1000);
        for proposal in self.fleet.tick(&samples, now).proposals {
            self.fleet.accept(&proposal);
            let alerts = proposal.actions.iter().filter_map(|action| match action {
                Action::Alert(alert) => Some(*alert),
                _ => None,
            });
            self.alerts.extend(alerts);
        }
    }

    /// Its phase, and the critical route that the last judgement is about.
    fn state(&self) -> (PhaseName, f64, Option<&str>) {
        let member = self.fleet.member("shop").unwrap();
        let phase = &member.release.phase;
        let judgement = member.judgement.as_ref();
        let route = judgement.and_then(|it| it.route.as_deref());
        (phase.name(), phase.share().as_percent(), route)
    }
}

/// What happens to purchases at both versions in a second of this number.
type Purchases = fn(u64) -> (Sample, Sample);
/// Name, purchases, seconds, the state after them, and the alerts until then.
type Case = (
    &'static str,
    Purchases,
    u64,
    (PhaseName, f64, Option<&'static str>),
    &'static [Alert],
);

#[test]
fn purchases_decide_among_many_good_requests() {
    const ROUTE: Option<&str> = Some("purchases");
    let cases: [Case; 8] = [
        (
            "all fail",
            |_| (counted(2, 2), counted(2, 0)),
            5,
            (PhaseName::FailedBack, 0.0, ROUTE),
            &[],
        ),
        (
            "a tenth fails",
            |second| (counted(20, 2 * (second % 2)), counted(20, 0)),
            60,
            (PhaseName::FailedBack, 0.0, ROUTE),
            &[],
        ),
        (
            "they fail at both versions",
            |_| (counted(2, 2), counted(2, 2)),
            60,
            (PhaseName::Suspect, 50.0, ROUTE),
            &[Alert::SharedFault(Trigger::Outage)],
        ),
        (
            "there are none",
            |_| (Sample::Idle, Sample::Idle),
            1790,
            (PhaseName::Ramping, 50.0, ROUTE),
            &[],
        ),
        (
            "there are none for half an hour",
            |_| (Sample::Idle, Sample::Idle),
            1810,
            (PhaseName::Ramping, 50.0, ROUTE),
            &[Alert::Undecided],
        ),
        (
            "nobody counts them",
            |_| (Sample::Unknown(Gap::Missing), Sample::Idle),
            100,
            (PhaseName::Ramping, 50.0, ROUTE),
            &[Alert::EvidenceUnknown],
        ),
        (
            "nineteen are well",
            |second| (counted(u64::from(second < 20), 0), Sample::Idle),
            100,
            (PhaseName::Ramping, 50.0, ROUTE),
            &[],
        ),
        (
            "enough are well",
            |_| (counted(1, 0), counted(1, 0)),
            60,
            (PhaseName::Stable, 100.0, None),
            &[],
        ),
    ];
    for (name, purchases, seconds, expected, alerts) in cases {
        let mut run = Run::new();
        for second in 1..=seconds {
            let (candidate, stable) = purchases(second);
            run.tick(candidate, stable);
        }
        assert_eq!(run.state(), expected, "{name}");
        assert_eq!(run.alerts, alerts, "{name}");
    }
}

#[test]
fn missing_requests_grow_with_errors_and_hidden_envoys() {
    let settings = Settings::all_triggers();
    for (name, requests, errors, absent, expected) in [
        ("none yet", 0, 0, 0, 20),
        ("some", 15, 0, 0, 5),
        ("enough", 20, 0, 0, 0),
        ("an error", 40, 1, 0, 160),
        ("an error among many", 200, 1, 0, 0),
        ("half is not seen", 100, 0, 100, 300),
        ("a fifth is not seen", 400, 0, 100, 0),
    ] {
        let mut judge = Judge::new(settings.clone());
        let now = Moment::from_unix_millis(1_000_000);
        let counts = Counts {
            requests,
            errors,
            absent,
            ..Counts::default()
        };
        let span = TrialSpan {
            since: now.before(Millis::from_secs(60)),
            base: Millis::from_secs(60),
            is_warmup: false,
        };
        let judgement = judge.observe(now, Sample::fresh(counts), Sample::Idle, span);
        let trial = judgement.unwrap().trial.unwrap();
        assert_eq!(missing(&trial, &settings), expected, "{name}");
    }
}
