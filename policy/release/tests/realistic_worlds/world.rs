//! Services on two clusters, whose traffic follows their releases.

use std::collections::BTreeMap;

use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::breaker::ClusterChange;
use ombre_release::duration::{Millis, Moment};
use ombre_release::evidence::Breakdown;
use ombre_release::fleet::{
    Attempt, Circumstances, Fleet, Member, Proposal, ReleaseSamples, ReleaseSpec, RouteSamples,
    Tick,
};
use ombre_release::machine::{
    Action, Alert, Command, CommandRequest, Event, Expected, Jitter, MovePolicy, Outside, Ramp,
};
use ombre_release::samples::{Ending, Outcomes, Row, Sample};
use ombre_release::settings::{Settings, Terms};

use super::traffic::{Clients, Traffic};
use crate::user_worlds::site;

const CLUSTERS: [&str; 2] = ["v2", "v1"];

/// The first service is the one that is looked at.
pub(super) struct World {
    pub(super) fleet: Fleet,
    pub(super) spec: ReleaseSpec,
    pub(super) terms: Terms,
    pub(super) services: Vec<Traffic>,
    pub(super) critical: Option<&'static str>,
    /// Whether filters report. Otherwise there are only totals.
    pub(super) has_outcomes: bool,
    /// Whether misrouted requests go to a cluster of no version.
    pub(super) leaves: bool,
    /// Whether the filters are current: they sample users, and can divert a user or a route for a test.
    pub(super) diverts: bool,
    /// The Envoys that give no evidence.
    pub(super) unseen: usize,
    pub(super) second: u64,
    pub(super) alerts: Vec<Alert>,
    /// The lowest share that the candidate has had.
    pub(super) lowest: f64,
    /// The requests of the last second that failed or were abandoned, and all.
    pub(super) failed: (u64, u64),
}

impl World {
    /// A release that ramps from `weight` over 50 to 100 %, a minute each.
    pub(super) fn new(seed: u64, weight: u8, clients: &[Clients]) -> Self {
        let settings = Settings::all_triggers();
        let steps = vec![Share::whole_percent(50), Share::FULL];
        let rules = MovePolicy {
            weight: Share::whole_percent(weight),
            has_verification: false,
            ..MovePolicy::new(&settings, steps, Millis::from_secs(60))
        };
        let [candidate, stable] = CLUSTERS.map(str::to_owned);
        Self {
            fleet: Fleet::default(),
            spec: ReleaseSpec {
                is_limited: false,
                attempt: Attempt {
                    candidate: candidate.clone(),
                    build_id: None,
                    stable: stable.clone(),
                },
                candidate_cluster: candidate,
                stable_cluster: stable,
                critical: BTreeMap::new(),
                settings,
                rules,
            },
            terms: Terms::default(),
            services: vec![Traffic::new(seed, clients)],
            critical: None,
            has_outcomes: true,
            leaves: false,
            diverts: false,
            unseen: 0,
            second: 0,
            alerts: Vec::new(),
            lowest: f64::from(weight),
            failed: (0, 0),
        }
    }

    /// The same world and limits with the README's policy, and current filters.
    pub(super) fn with_deadline(mut self) -> Self {
        let (_, spec, terms) = site::deploy(None, self.circumstances().now);
        self.lowest = spec.rules.weight.as_percent();
        self.spec.settings = Settings {
            limits: self.spec.settings.limits,
            ..spec.settings
        };
        self.spec.rules = spec.rules;
        self.terms = terms;
        self.diverts = true;
        self
    }

    /// Whether the build is promoted, and its watch is over.
    pub(super) fn is_finished(&self) -> bool {
        let member = self.member();
        member.release.promoted && member.watch_left(self.circumstances().now, false).is_none()
    }

    pub(super) fn manual(mut self) -> Self {
        self.spec.rules.ramp = Ramp::Manual;
        self
    }

    /// Only Envoy's statistics, if `has_outcomes` is false.
    pub(super) fn reported(mut self, has_outcomes: bool) -> Self {
        self.has_outcomes = has_outcomes;
        self.services[0].is_coarse = !has_outcomes;
        self
    }

    pub(super) const fn leaving(mut self, leaves: bool) -> Self {
        self.leaves = leaves;
        self
    }

    pub(super) fn clients(&mut self) -> &mut Vec<Clients> {
        &mut self.services[0].clients
    }

    pub(super) fn member(&self) -> &Member {
        self.fleet.member("0").expect("a release")
    }

    pub(super) fn share(&self) -> f64 {
        self.member().release.phase.share().as_percent()
    }

    pub(super) fn breakdown(&self) -> &Breakdown {
        let judgement = self.member().judgement.as_ref().expect("a judgement");
        judgement.breakdown.as_ref().expect("outcomes")
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            now: Moment::from_unix_millis(1_000_000_000 + self.second * 1000),
            jitter: Jitter::new(0.0),
            confirmed: Some(Share::FULL),
            unseen: self.unseen,
            outside: Outside::default(),
        }
    }

    fn accept(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        for proposal in proposals {
            self.fleet.accept(&proposal);
            for action in proposal.actions {
                if let (Action::Alert(alert), "0") = (action, &*proposal.service) {
                    self.alerts.push(alert);
                }
            }
        }
    }

    /// Starts the controller with the stored releases.
    pub(super) fn start(&mut self) {
        let stored = self.fleet.members();
        let stored =
            stored.map(|(name, it)| (name.to_owned(), (it.attempt.clone(), it.release.clone())));
        self.fleet = Fleet::restore(stored.collect());
        for cluster in CLUSTERS {
            (self.fleet.breakers).update(cluster, Revision::default(), ClusterChange::Set);
        }
        self.edit();
    }

    /// Hands the running controller the spec.
    pub(super) fn edit(&mut self) {
        self.services[0].limit = self.spec.settings.limits.latency.get();
        let specs = (0..self.services.len()).map(|number| (number.to_string(), self.spec.clone()));
        let begun = self
            .fleet
            .reconcile(&specs.collect(), &self.circumstances());
        self.fleet.know_terms(|_| self.terms);
        self.accept(begun.proposals);
    }

    pub(super) fn set_weight(&mut self, percent: u8) -> &mut Self {
        self.command(Command::SetWeight(Share::whole_percent(percent)))
    }

    pub(super) fn command(&mut self, command: Command) -> &mut Self {
        let event = Event::Command(CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        });
        let proposal = self.fleet.step("0", event, &self.circumstances());
        self.accept(proposal);
        self
    }

    pub(super) fn run(&mut self, seconds: u64) -> &mut Self {
        if self.second == 0 {
            self.start();
        }
        for _ in 0..seconds {
            self.second += 1;
            let samples = self.samples();
            let ticked = self.fleet.tick(&samples, self.circumstances().now);
            self.accept(ticked.proposals);
            self.lowest = self.lowest.min(self.share());
        }
        self
    }

    /// The seconds until something is true.
    pub(super) fn until(&mut self, patience: u64, is_true: impl Fn(&Self) -> bool) -> Option<u64> {
        (1..=patience).find(|_| is_true(self.run(1)))
    }

    fn samples(&mut self) -> Tick {
        let mut samples = Tick {
            interval: Millis::from_secs(1),
            unseen: self.unseen,
            ..Tick::default()
        };
        let release = &self.member().release;
        let test = release
            .test()
            .filter(|_| self.diverts && release.diversion().is_some());
        self.services[0].diversion = test.map(|test| test.subject.scope.clone());
        let seconds = self.services.iter_mut().zip(self.fleet.members());
        let seconds =
            seconds.map(|(it, (_, member))| it.second(member.release.phase.share().as_percent()));
        let seconds: Vec<_> = seconds.collect();
        for (side, cluster) in CLUSTERS.into_iter().enumerate() {
            let rows = seconds.iter().flat_map(|rows| &rows[side]);
            samples
                .clusters
                .insert(cluster.to_owned(), Sample::fresh(rows.collect()));
        }
        let count =
            |is: fn(Ending) -> bool| seconds[0].iter().flatten().map(|it| it.count(is)).sum();
        self.failed = (
            count(|it| it.is_failure() || it == Ending::Abandoned),
            count(|_| true),
        );
        for (number, [mut candidate, mut stable]) in seconds.into_iter().enumerate() {
            if self.leaves {
                let [candidate, stable] = [&mut candidate, &mut stable].map(take_misrouted);
                let elsewhere = Outcomes { candidate, stable };
                samples.elsewhere.insert(number.to_string(), elsewhere);
            }
            let total = |rows: &[Row], route: Option<&str>| {
                let rows = rows
                    .iter()
                    .filter(|row| route.is_none_or(|it| it == row.route));
                Sample::fresh(rows.collect())
            };
            let critical = self.critical.map(|route| {
                let (candidate, stable) =
                    (total(&candidate, Some(route)), total(&stable, Some(route)));
                (route.to_owned(), RouteSamples { candidate, stable })
            });
            let totals = ReleaseSamples {
                candidate: total(&candidate, None),
                stable: total(&stable, None),
                critical: critical.into_iter().collect(),
            };
            samples.releases.insert(number.to_string(), totals);
            if self.has_outcomes {
                let (service, share) = (number.to_string(), self.share());
                let traffic = &mut self.services[number];
                samples
                    .details
                    .insert(service.clone(), traffic.details(share));
                if self.diverts {
                    samples
                        .sampled
                        .insert(service.clone(), std::mem::take(&mut traffic.sampled));
                }
                samples.diverted.insert(service, traffic.diverted.clone());
                samples
                    .outcomes
                    .insert(number.to_string(), Outcomes { candidate, stable });
            }
        }
        samples
    }
}

fn take_misrouted(rows: &mut Vec<Row>) -> Vec<Row> {
    let taken = rows.iter_mut().filter_map(|row| {
        Some(Row {
            route: row.route.clone(),
            decided: row.decided,
            unit: row.unit,
            endings: [row.endings.remove_entry(&Ending::Misrouted)?].into(),
            ..Row::default()
        })
    });
    let taken = taken.collect();
    rows.retain(|row| !row.endings.is_empty());
    taken
}
