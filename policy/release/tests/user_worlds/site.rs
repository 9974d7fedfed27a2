//! One release under the README's policy, simulated request by request through the filter's sampler and tallies.

use std::collections::BTreeMap;

use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::document::Revision;
use ombre_plan::json::JsonRules;
use ombre_plan::outcomes::{
    Batch, Content, Ending, ExpectedChange, Fingerprint, Latency, MissedFile, NamedUnits, Outcome,
    OutcomeDetails, Remark, SampleStep, SampledBody, Sampler, Shape, Tally, TallyKind,
};
use ombre_plan::share::Share;
use ombre_release::breaker::ClusterChange;
use ombre_release::builds::{BuildCommand, BuildRequest, Slots};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{
    Circumstances, Desired, Fleet, Member, PodState, Proposal, ReleaseSamples, ReleaseSpec,
    ServiceTerms, Tick,
};
use ombre_release::machine::{Action, Alert, Diversion, PhaseName};
use ombre_release::samples::{Details, Outcomes, Sample, rows_of};
use ombre_release::settings::Terms;

use crate::random::Random;

pub(crate) const SERVICE: &str = "checkout";
const VERSIONS: [&str; 2] = ["v2", "v1"];

/// How a version answers a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) ending: Ending,
    pub(crate) millis: u64,
    pub(crate) bytes: u64,
    pub(crate) content: Content,
    pub(crate) remark: Option<Remark>,
    /// The status of [`Ending::ClientError`].
    pub(crate) client_error: u16,
}

impl Reply {
    const fn status(self) -> u16 {
        match self.ending {
            Ending::Ok if self.bytes == 0 && matches!(self.content, Content::Other) => 204,
            Ending::Ok => 200,
            Ending::Redirect => 301,
            Ending::ClientError => self.client_error,
            Ending::Unauthorized => 401,
            Ending::Forbidden => 403,
            Ending::NotFound => 404,
            Ending::TooMany => 429,
            _ => 500,
        }
    }

    /// Whether a browser cannot use it as a script or a style sheet.
    const fn is_no_code(self) -> bool {
        match self.ending {
            Ending::Ok => matches!(self.content, Content::Html | Content::Other),
            ending => ending.is_failure() || ending.is_client_error(),
        }
    }

    const fn shape(self) -> Shape {
        match self.status() {
            204 => Shape::NO_CONTENT,
            _ => Shape::new(self.content, false, self.bytes),
        }
    }
}

pub(crate) const OK: Reply = reply(Ending::Ok);

pub(crate) const fn reply(ending: Ending) -> Reply {
    Reply {
        ending,
        millis: 20,
        bytes: 9000,
        content: Content::Html,
        remark: None,
        client_error: 400,
    }
}

/// A 200 that proves nothing.
pub(crate) const fn remarked(remark: Remark) -> Reply {
    Reply {
        remark: Some(remark),
        ..OK
    }
}

/// A pronounceable word for each number.
pub(crate) fn word(number: u64) -> String {
    let syllables = (0..6).map(|at| char::from(b'b' + (number >> (4 * at) & 15) as u8));
    syllables.flat_map(|letter| [letter, 'a']).collect()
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
    pub(crate) bodies: Vec<SampledBody>,
    pub(crate) failing_caller: Option<String>,
    /// The name of the route that the next requests take.
    pub(crate) route: &'static str,
    /// Whether filters report. Otherwise there are only Envoy's statistics.
    pub(crate) has_outcomes: bool,
    /// Those of a workload.
    pub(crate) capacity: Option<Share>,
    pub(crate) pods: Option<PodState>,
    declared: Vec<ExpectedChange>,
    slots: Slots,
    salt: u64,
    strangers: Random,
    sampler: Sampler,
}

impl Site {
    /// A release from 10 % with a deadline of five minutes, after `edit` has changed its policy.
    pub(crate) fn new(seed: u64, edit: impl FnOnce(&mut ReleaseSpec, &mut Terms)) -> Self {
        let (slots, mut spec, mut terms) = deploy(None, Moment::default());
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
            bodies: Vec::new(),
            failing_caller: None,
            route: SERVICE,
            has_outcomes: true,
            capacity: None,
            pods: None,
            declared: Vec::new(),
            slots,
            salt: Random(seed).next(),
            strangers: Random(!seed),
            sampler: Sampler::default(),
        };
        site.start();
        site
    }

    /// The same with `steps: [10]`.
    pub(crate) fn capped(seed: u64) -> Self {
        Self::new(seed, |spec, terms| {
            spec.rules.steps = vec![spec.rules.weight];
            terms.has_cap = true;
        })
    }

    /// The same with `json: strict`.
    pub(crate) fn strict(seed: u64) -> Self {
        Self::new(seed, |_, terms| {
            (terms.tolerates_blank_json, terms.is_strict) = (false, true);
        })
    }

    /// The budget from which a filter picks bodies now.
    pub(crate) fn sample_step(&self, rules: &JsonRules) -> SampleStep {
        SampleStep {
            key: self.member().release.phase.share().slots().into(),
            is_urgent: !rules.asked.is_empty(),
        }
    }

    /// Starts the controller with the stored release.
    pub(crate) fn start(&mut self) {
        self.start_with(|json| json);
    }

    /// The same after an edit of what is stored.
    pub(crate) fn start_with(&mut self, edit: fn(String) -> String) {
        let stored = self.fleet.members().map(|(name, member)| {
            let json = edit(serde_json::to_string(&member.release).expect("JSON"));
            let release = serde_json::from_str(&json).expect("a release");
            (name.to_owned(), (member.attempt.clone(), release))
        });
        self.fleet = Fleet::restore(stored.collect());
        for cluster in [&self.spec.candidate_cluster, &self.spec.stable_cluster] {
            self.fleet
                .breakers
                .update(cluster, Revision::default(), ClusterChange::Set);
        }
        self.reconcile();
    }

    /// The slots with the candidate as the stable build, once its watch is over.
    pub(crate) fn finished(&self) -> Option<Slots> {
        let now = self.circumstances().now;
        let slots = self.slots.promoted(&self.member().release, now)?;
        self.member()
            .watch_left(now, false)
            .is_none()
            .then_some(slots)
    }

    /// Deploys the build to home, and begins the return of its users.
    pub(crate) fn return_home(&mut self, finished: Slots) {
        (self.slots, self.spec, self.terms) = deploy(Some(finished), self.circumstances().now);
        self.reconcile();
    }

    /// Does what `--expect` does.
    pub(crate) fn declare(&mut self, changes: &[String]) {
        self.declared = ExpectedChange::parse_lines(&changes.join("\n")).expect("valid changes");
        self.reconcile();
    }

    pub(crate) fn reconcile(&mut self) {
        let terms = ServiceTerms {
            terms: self.terms,
            declared: self.declared.clone(),
            names: None,
        };
        let desired = Desired {
            terms: of_service(terms),
            ..of_service(self.spec.clone()).into()
        };
        let begun = self.fleet.reconcile(&desired, &self.circumstances());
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
            release if release.promoted || release.has_passed_cap() => Verdict::Promoted,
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
        self.serve(user, request, replies);
    }

    /// The same, and returns the position of the reply that the client got.
    pub(crate) fn serve(&mut self, user: Option<u64>, request: &str, replies: [Reply; 2]) -> usize {
        let unit = user.unwrap_or_else(|| self.strangers.next());
        let fingerprint = Fingerprint::new(Random(unit ^ !self.salt).next());
        let has_candidate = self.has_candidate(unit);
        let is_diverted = has_candidate
            && [
                Diversion::Unit(fingerprint.get()),
                Diversion::Route(self.route),
            ]
            .map(Some)
            .contains(&self.member().release.diversion());
        let side = usize::from(!has_candidate || is_diverted);
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let given = replies[side];
        let is_declared = self.declared.iter().any(|it| {
            it.covers(
                method.as_bytes(),
                path.as_bytes(),
                given.ending,
                given.status(),
            )
        });
        let counted = match given.ending.is_success() {
            _ if !is_declared => given,
            true => OK,
            false => remarked(Remark::Probe),
        };
        let Reply {
            ending,
            millis,
            remark,
            ..
        } = counted;
        self.failed += u64::from(side == 0 && ending.is_failure());
        let is_answer = ending.is_success() || ending.is_client_error();
        let mut outcome = Outcome {
            route: self.route,
            decided: true,
            unit: Some(fingerprint),
            ending,
            latency: (is_answer && !is_declared).then(|| Latency::new(millis * 1000, 800_000)),
        };
        let details = OutcomeDetails {
            minted: user.is_none(),
            shape: (ending == Ending::Ok
                && !is_declared
                && !matches!(remark, Some(Remark::Probe | Remark::GraphqlErrors)))
            .then_some(counted.shape()),
        };
        if is_diverted {
            self.batch.add_detailed(
                TallyKind::Diverted,
                (SERVICE, VERSIONS[1], 0),
                &outcome,
                details,
            );
            return side;
        }
        self.batch.add_detailed(
            TallyKind::Requests,
            (SERVICE, VERSIONS[side], 0),
            &outcome,
            details,
        );

        self.sampler
            .locate(method.as_bytes(), path.as_bytes(), method == "gRPC");
        let missed = MissedFile::at(path.as_bytes()).filter(|_| counted.is_no_code());
        let marked = missed.map(|it| it.marked_route(self.route));
        let route = marked.as_deref().unwrap_or(self.route);
        outcome.route = self.sampler.label_with(route, ending, remark);
        self.batch.add_detailed(
            TallyKind::Sample,
            (SERVICE, VERSIONS[side], 0),
            &outcome,
            details,
        );
        if ending == Ending::ClientError {
            let route = &self.sampler.status_label(given.status());
            let outcome = Outcome {
                route,
                decided: true,
                unit: None,
                ending,
                latency: None,
            };
            self.batch
                .add_as(TallyKind::Statuses, (SERVICE, VERSIONS[side], 0), &outcome);
        }
        side
    }

    /// Ends a second.
    pub(crate) fn tick(&mut self) {
        self.second += 1;
        let mut batch = std::mem::take(&mut self.batch);
        batch.trim(NamedUnits::REPORTED);
        let none = Tally::default();
        let tally = |kind, name: &str| {
            let found = batch.tallies(SERVICE, kind).find(|it| it.0 == name);
            found.map_or(&none, |(.., tally)| tally)
        };
        let limit = self.spec.settings.limits.latency;
        let outcomes = |kind| {
            let [candidate, stable] = VERSIONS.map(|it| rows_of(tally(kind, it), limit));
            Outcomes { candidate, stable }
        };
        let all = outcomes(TallyKind::Requests);
        let [candidate_users, stable_users] =
            VERSIONS.map(|it| tally(TallyKind::Requests, it).users());
        let candidate = Sample::fresh(all.candidate.iter().collect());
        let stable = Sample::fresh(all.stable.iter().collect());
        let mut samples = Tick {
            clusters: BTreeMap::from([
                (self.spec.candidate_cluster.clone(), candidate.clone()),
                (self.spec.stable_cluster.clone(), stable.clone()),
            ]),
            releases: of_service(ReleaseSamples {
                candidate,
                stable,
                critical: BTreeMap::new(),
            }),
            interval: Millis::from_secs(1),
            capacities: self.capacity.map(of_service).unwrap_or_default(),
            pods: self.pods.map(of_service).unwrap_or_default(),
            bodies: std::mem::take(&mut self.bodies),
            failing_callers: self
                .failing_caller
                .clone()
                .map(of_service)
                .unwrap_or_default(),
            ..Tick::default()
        };
        if self.has_outcomes {
            samples.outcomes = of_service(all);
            samples.diverted = of_service(rows_of(tally(TallyKind::Diverted, VERSIONS[1]), limit));
            samples.details = of_service(Details {
                candidate_users,
                stable_users,
                ..Details::default()
            });
            samples.sampled = of_service(outcomes(TallyKind::Sample));
            samples.statuses = of_service(outcomes(TallyKind::Statuses));
        }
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

/// Releases a build to the idle slot of the README's policy, which is the one that `ombre init --canary` writes.
pub(crate) fn deploy(slots: Option<Slots>, now: Moment) -> (Slots, ReleaseSpec, Terms) {
    let mut blocks = include_str!("../../../../README.md").split("```");
    let text = blocks.find_map(|block| block.strip_prefix("yaml\n"));
    let policy = load_text(text.expect("a policy"))
        .expect("a valid policy")
        .policy;
    let mut stored = SlotTables::default();
    let slots = slots.or(policy.slots_of(SERVICE, &stored)).expect("slots");
    let request = BuildRequest {
        command: BuildCommand::Release {
            build: "next".to_owned(),
            slot: Some(slots.spare.name.clone()),
        },
        owner: "ci".to_owned(),
        retry: false,
        force: false,
    };
    let slots = slots
        .after(&request, None, now)
        .expect("an idle slot")
        .expect("a new release");
    stored.builds = of_service(slots.clone());
    let policy = policy.with_builds(&stored);
    let spec = policy.release_of(SERVICE).expect("a release");
    (slots, spec, policy.terms_of(SERVICE))
}
