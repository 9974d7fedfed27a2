//! Releases that a test moves by hand or puts into any state, as the API shows them.

use std::collections::BTreeMap;

use ombre_api::findings::HoldView;
use ombre_api::messages::Running;
use ombre_api::records::Backlog;
use ombre_api::services::ServiceDetail;
use ombre_api::stages::Stages;
use ombre_delivery::testing::{compiled_of, text};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Circumstances, Fleet, Member, ReleaseSamples, Tick};
use ombre_release::machine::{
    Circuits, Command, CommandRequest, Event, Expected, Hold, HostStatus, Jitter, Outside, Release,
};
use ombre_release::samples::{Bin, Counts, Ending, Outcomes, Row, Sample};
use ombre_status::surroundings::Surroundings;
use ombre_status::{self as sentences, LastMove, MoveContext, history_entries};
use ombre_store::OverrideEntry;
use strum::VariantArray;

use crate::runtime::Runtime;
use crate::snapshot::ServiceView;

/// When every story begins.
pub const BEGUN: Moment = Moment::from_unix_millis(1_767_225_600_000);

/// One release of `shop`, without a store and Envoys.
pub struct Story {
    pub fleet: Fleet,
    now: Moment,
    last: LastMove,
    /// What keeps all releases from going forward.
    pub blackout: Option<OverrideEntry>,
    /// What Envoys report of the hosts of v2.
    pub hosts: Option<HostStatus>,
    /// What the history has, oldest first.
    pub sentences: Vec<String>,
}

impl Story {
    /// The release of v2 under a policy with these lines more.
    pub fn new(more: &str) -> Self {
        Self::of(&format!("{}{more}", text("canary")))
    }

    /// The release of v2 under this policy.
    pub fn of(policy: &str) -> Self {
        let compiled = compiled_of(policy);
        let desired = compiled.policy.desired(&compiled.slots);
        let mut story = Self {
            fleet: Fleet::default(),
            now: BEGUN,
            last: LastMove::default(),
            blackout: None,
            hosts: None,
            sentences: Vec::new(),
        };
        let proposals = story
            .fleet
            .reconcile(&desired, &story.circumstances())
            .proposals;
        story.tell(proposals);
        story
    }

    /// A minute in which both versions have 100 good requests a second, and these.
    pub fn with_rows(candidate: &[Row], stable: &[Row]) -> Self {
        let with_good = |rows: &[Row]| [&[row(Ending::Ok, 100, 20)], rows].concat();
        let outcomes = Outcomes {
            candidate: with_good(candidate),
            stable: with_good(stable),
        };
        let mut story = Self::new("    degrade: {}\n");
        story.report(60, &outcomes);
        story
    }

    /// Lets seconds pass in which both versions have requests: all, failed and slow ones in each second.
    pub fn pass(&mut self, seconds: u64, candidate: [u64; 3], stable: [u64; 3]) {
        for _ in 0..seconds {
            self.tick(1000, [candidate, stable].map(sample), |_| {});
        }
    }

    /// Lets seconds pass in each of which filters report these requests.
    pub fn report(&mut self, seconds: u64, outcomes: &Outcomes) {
        for _ in 0..seconds {
            self.report_once(1000, outcomes, |_| {});
        }
    }

    /// One tick or early look after `millis`, with these requests and what `edit` adds.
    pub(crate) fn report_once(
        &mut self,
        millis: u64,
        outcomes: &Outcomes,
        edit: impl FnOnce(&mut Tick),
    ) {
        let rows = [&outcomes.candidate, &outcomes.stable];
        let totals = rows.map(|rows| Sample::fresh(rows.iter().collect()));
        self.tick(millis, totals, |samples| {
            samples.outcomes.insert("shop".to_owned(), outcomes.clone());
            edit(samples);
        });
    }

    fn tick(
        &mut self,
        millis: u64,
        [candidate, stable]: [Sample; 2],
        edit: impl FnOnce(&mut Tick),
    ) {
        self.now = self.now.after(Millis::new(millis));
        let samples = ReleaseSamples {
            candidate,
            stable,
            critical: BTreeMap::new(),
        };
        let mut samples = Tick {
            interval: Millis::from_secs(1),
            releases: [("shop".to_owned(), samples)].into(),
            hosts: self
                .hosts
                .map(|it| ("shop".to_owned(), it))
                .into_iter()
                .collect(),
            outside: self.circumstances().outside,
            ..Tick::default()
        };
        edit(&mut samples);
        let ticked = self.fleet.tick(&samples, self.now);
        self.tell(ticked.proposals);
    }

    /// Ann gives a command.
    pub fn command(&mut self, command: Command) {
        let request = CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        let event = Event::Command(request);
        let proposal = self.fleet.step("shop", event, &self.circumstances());
        self.tell(proposal.into_iter().collect());
    }

    /// The release as it is now, after a change that no event makes.
    pub fn view(&self, change: impl FnOnce(&mut Release)) -> ServiceView {
        let mut member: Member = self.fleet.member("shop").unwrap().clone();
        change(&mut member.release);
        let mut runtime = Runtime::new(None, Vec::new(), self.last.at);
        runtime.last_move = self.last.clone();
        let unseen = ["edge-9".to_owned()];
        let around = Surroundings {
            harmful_group: None,
            awaited_peers: Vec::new(),
            fault: None,
            swap_obstacle: None,
            bypassed: &[],
            now: self.now,
            circuits: Circuits::default(),
            unseen: match member.release.unknown {
                Some(_) => &unseen,
                None => &[],
            },
            blackout: self.blackout.as_ref(),
            outside: self.circumstances().outside,
            guardrail_problems: None,
        };
        ServiceView::of("shop", &member, &runtime, &around)
    }

    /// The same as `GET /v1/services/shop` returns it.
    pub fn detail(&self, change: impl FnOnce(&mut Release)) -> ServiceDetail {
        ServiceDetail {
            release: self.view(change).into_api(Running::default()).unwrap(),
            details: Vec::new(),
            sync_log: Backlog::default(),
            audiences: Vec::new(),
            ramp: None,
            stages: Stages::default(),
            has_sync_log: false,
        }
    }

    /// Every hold there is.
    pub fn all_holds(&self) -> Vec<HoldView> {
        let member = self.fleet.member("shop").unwrap();
        let around = Surroundings {
            now: self.now,
            ..Surroundings::default()
        };
        sentences::holds("shop", member, Hold::VARIANTS, &around)
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            now: self.now,
            jitter: Jitter::new(0.0),
            confirmed: None,
            unseen: 0,
            outside: Outside {
                blackout: self.blackout.is_some(),
                ..Outside::default()
            },
        }
    }

    fn tell(&mut self, proposals: Vec<ombre_release::fleet::Proposal>) {
        for proposal in proposals {
            let known = MoveContext {
                member: self.fleet.member("shop"),
                last: &self.last,
                now: self.now,
            };
            let second = self.now.since(BEGUN).get() / 1000;
            for entry in history_entries::of(&proposal, &known) {
                let last = LastMove::of(&entry.numbered("shop", 0));
                self.sentences
                    .push(format!("{second:>4} {}: {}", entry.kind.name(), last.text));
                if ["begun", "transition"].contains(&entry.kind.name()) {
                    self.last = last;
                }
            }
            self.fleet.accept(&proposal);
        }
    }
}

fn sample([requests, errors, slow]: [u64; 3]) -> Sample {
    Sample::fresh(Counts {
        requests,
        errors,
        timed: requests,
        slow,
        ..Counts::default()
    })
}

/// So many requests to the route `pages`, which take this long.
pub fn row(ending: Ending, count: u64, millis: u64) -> Row {
    let is_timed = ending.is_success() || ending.is_client_error();
    let timed = if is_timed { count } else { 0 };
    let bin = Bin {
        lower: millis * 1000,
        width: 0,
    };
    Row {
        route: "pages".to_owned(),
        decided: true,
        unit: None,
        endings: [(ending, count)].into(),
        latency: [(bin, timed)].into_iter().collect(),
        slow: if millis > 800 { timed } else { 0 },
        ..Row::default()
    }
}
