//! One release under the README's policy, simulated request by request through the filter's sampler and tallies.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{
    Batch, Content, Ending, Fingerprint, Latency, NamedUnits, Outcome, OutcomeDetails, Sampler,
    Shape, Tally, sample_of,
};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{
    Attempt, Circumstances, Fleet, Member, Proposal, ReleaseSamples, ReleaseSpec, Samples,
};
use ombre_release::machine::{Action, Alert, MovePolicy, PhaseName, Retry};
use ombre_release::samples::{Details, Outcomes, Sample, rows_of};
use ombre_release::settings::{Settings, Terms};

use crate::random::Random;

pub(crate) const SERVICE: &str = "site";
const VERSIONS: [&str; 2] = ["v2", "v1"];

/// How a version answers a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) ending: Ending,
    pub(crate) millis: u64,
    pub(crate) bytes: u64,
}

/// How a release stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Running,
    Promoted,
    RolledBack,
    Inconclusive,
}

pub(crate) struct Site {
    pub(crate) fleet: Fleet,
    pub(crate) spec: ReleaseSpec,
    pub(crate) terms: Terms,
    pub(crate) second: u64,
    pub(crate) alerts: Vec<Alert>,
    pub(crate) was_suspect: bool,
    pub(crate) highest: f64,
    /// The requests that the candidate has failed.
    pub(crate) failed: u64,
    pub(crate) batch: Batch,
    /// The name of the route that the next requests take.
    pub(crate) route: &'static str,
    salt: u64,
    strangers: Random,
    sampler: Sampler,
}

impl Site {
    /// A release from 10 % with a deadline of five minutes, after `edit` has changed its policy.
    pub(crate) fn new(seed: u64, edit: impl FnOnce(&mut ReleaseSpec, &mut Terms)) -> Self {
        let settings = Settings::all_triggers();
        let steps = [1, 5, 10, 25, 50, 100].map(Share::whole_percent);
        let [candidate, stable] = VERSIONS.map(str::to_owned);
        let mut spec = ReleaseSpec {
            candidate_cluster: candidate.clone(),
            stable_cluster: stable.clone(),
            attempt: Attempt {
                candidate,
                build_id: None,
                stable,
            },
            critical: BTreeMap::new(),
            rules: MovePolicy {
                weight: Share::whole_percent(10),
                has_verification: false,
                retry: Retry::Manual,
                ..MovePolicy::new(&settings, steps.into(), Millis::from_secs(25))
            },
            settings,
            is_limited: false,
        };
        let mut terms = Terms::default();
        terms.within = Some(Millis::from_secs(300));
        edit(&mut spec, &mut terms);
        let mut site = Self {
            fleet: Fleet::default(),
            spec,
            terms,
            second: 0,
            alerts: Vec::new(),
            was_suspect: false,
            highest: 0.0,
            failed: 0,
            batch: Batch::default(),
            route: SERVICE,
            salt: Random(seed).next(),
            strangers: Random(!seed),
            sampler: Sampler::default(),
        };
        site.start();
        site
    }

    /// Starts the controller with the stored release.
    pub(crate) fn start(&mut self) {
        let stored = self.fleet.members().map(|(name, member)| {
            let json = serde_json::to_string(&member.release).expect("JSON");
            let release = serde_json::from_str(&json).expect("a release");
            (name.to_owned(), (member.attempt.clone(), release))
        });
        self.fleet = Fleet::restore(stored.collect());
        let specs = [(SERVICE.to_owned(), self.spec.clone())].into();
        let begun = self.fleet.reconcile(&specs, &self.circumstances());
        self.fleet.know_terms(|_| self.terms);
        self.accept(begun.proposals);
    }

    pub(crate) fn member(&self) -> &Member {
        self.fleet.member(SERVICE).expect("a release")
    }

    pub(crate) fn share(&self) -> f64 {
        self.member().release.phase.share().as_percent()
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match &self.member().release {
            release if release.promoted => Verdict::Promoted,
            release if release.record.inconclusive => Verdict::Inconclusive,
            release if release.is_out() => Verdict::RolledBack,
            _ => Verdict::Running,
        }
    }

    pub(crate) fn has_candidate(&self, user: u64) -> bool {
        Random(user ^ self.salt).fraction() * 100.0 <= self.share()
    }

    /// Counts a request such as `GET /cart`. A client without a user keeps no cookie. The candidate's reply comes first.
    pub(crate) fn send(&mut self, user: Option<u64>, request: &str, replies: [Reply; 2]) {
        let unit = user.unwrap_or_else(|| self.strangers.next());
        let side = usize::from(!self.has_candidate(unit));
        let Reply {
            ending,
            millis,
            bytes,
        } = replies[side];
        self.failed += u64::from(side == 0 && ending.is_failure());
        let is_answer = ending.is_success() || ending.is_client_error();
        let mut outcome = Outcome {
            route: self.route,
            decided: true,
            unit: Some(Fingerprint::new(Random(unit ^ !self.salt).next())),
            ending,
            latency: is_answer.then(|| Latency::new(millis * 1000, 800_000)),
        };
        let details = OutcomeDetails {
            minted: user.is_none(),
            shape: (ending == Ending::Ok).then_some(Shape::new(Content::Html, false, bytes)),
        };
        self.batch
            .add_detailed((SERVICE, VERSIONS[side], 0), &outcome, details);
        let (method, path) = request.split_once(' ').expect("a method and a path");
        self.sampler
            .locate(method.as_bytes(), path.as_bytes(), method == "gRPC");
        outcome.route = self.sampler.label(self.route, ending);
        self.batch
            .add_detailed((SERVICE, &sample_of(VERSIONS[side]), 0), &outcome, details);
    }

    /// Ends a second.
    pub(crate) fn tick(&mut self) {
        self.second += 1;
        let mut batch = std::mem::take(&mut self.batch);
        batch.trim(NamedUnits::REPORTED);
        let none = Tally::default();
        let tally = |name: &str| {
            let found = batch.service(SERVICE).find(|it| it.0 == name);
            found.map_or(&none, |(.., tally)| tally)
        };
        let outcomes = |name: fn(&str) -> String| {
            let limit = self.spec.settings.limits.latency;
            let [candidate, stable] = VERSIONS.map(|it| rows_of(tally(&name(it)), limit));
            Outcomes { candidate, stable }
        };
        let all = outcomes(str::to_owned);
        let [candidate_users, stable_users] = VERSIONS.map(|it| tally(it).users());
        let mut samples = Samples {
            releases: of_service(ReleaseSamples {
                candidate: Sample::fresh(all.candidate.iter().collect()),
                stable: Sample::fresh(all.stable.iter().collect()),
                critical: BTreeMap::new(),
            }),
            outcomes: of_service(all),

            details: of_service(Details {
                candidate_users,
                stable_users,
                ..Details::default()
            }),
            interval: Millis::from_secs(1),
            ..Samples::default()
        };
        samples.set_sample(SERVICE, outcomes(sample_of));
        let ticked = self.fleet.tick(&samples, self.circumstances().now);
        self.accept(ticked.proposals);
    }

    pub(crate) fn circumstances(&self) -> Circumstances {
        Circumstances {
            now: Moment::from_unix_millis(1_000_000_000 + self.second * 1000),
            ..Circumstances::default()
        }
    }

    pub(crate) fn accept(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        for proposal in proposals {
            self.fleet.accept(&proposal);
            self.highest = self.highest.max(self.share());
            self.was_suspect |= proposal.after.phase.name() == PhaseName::Suspect;
            for action in proposal.actions {
                if let Action::Alert(alert) = action {
                    self.alerts.push(alert);
                }
            }
        }
    }
}

fn of_service<T>(value: T) -> BTreeMap<String, T> {
    [(SERVICE.to_owned(), value)].into()
}
