//! Checks the guarantees of `docs/releasing/guarantees.md` against what clients, upstreams and pipelines saw.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::pipeline::KILLED;
use super::scenario::{
    Abort, FIRST_BUILD, Fault, Job, JobKind, Machine, Scenario, Service, Setup, Slot, Symptom,
    Target,
};
use super::trace::{Exchange, JobTrace, Second, ServiceTrace, Trace};
use super::upstreams::Condition;
use super::world;

/// A slot that loses at most this fraction of its requests would serve the users of one that loses most.
const SERVING: f64 = 0.2;
/// The seconds' worth of requests that a failover may cost the stable version's users.
const FAILOVER_BUDGET: f64 = 10.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Guarantee {
    WayBackIsKept,
    NobodyIsStranded,
    WrongMoveIsCheap,
    ExitCodeIsTrue,
    StableIsSpared,
    CapIsKept,
    /// No published guarantee: a job deploys only to a slot without users, and names what it waits for.
    JobsBehave,
}

/// From the best to the worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Its situation did not arise.
    Untested,
    Kept,
    Broken(String),
}

struct Check<'a> {
    scenario: &'a Scenario,
    incident: &'a Trace,
    service: &'a Service,
    trace: &'a ServiceTrace,
}

pub fn check(scenario: &Scenario, incident: &Trace) -> [(Guarantee, Verdict); 7] {
    Guarantee::ALL.map(|guarantee| {
        let services = scenario.services.iter().zip(&incident.services);
        let checks = services.map(|(service, trace)| Check {
            scenario,
            incident,
            service,
            trace,
        });
        (
            guarantee,
            worst(checks.map(|check| check.verdict(guarantee))),
        )
    })
}

fn worst(verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
    verdicts.into_iter().max().unwrap_or(Verdict::Untested)
}

impl Guarantee {
    pub const ALL: [Self; 7] = [
        Self::WayBackIsKept,
        Self::NobodyIsStranded,
        Self::WrongMoveIsCheap,
        Self::ExitCodeIsTrue,
        Self::StableIsSpared,
        Self::CapIsKept,
        Self::JobsBehave,
    ];
}

impl Verdict {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Untested => "not put to the test",
            Self::Kept => "kept",
            Self::Broken(_) => "broken",
        }
    }
}

impl Check<'_> {
    fn verdict(&self, guarantee: Guarantee) -> Verdict {
        let traffic = self.service.traffic;
        match guarantee {
            Guarantee::ExitCodeIsTrue => {
                worst(self.jobs().map(|(job, run)| self.exit_code(job, run)))
            }
            Guarantee::JobsBehave => worst(self.jobs().map(|(job, run)| self.behaviour(job, run))),
            Guarantee::CapIsKept => self.cap(),
            // The others are given only for the policy of `ombre init --canary`.
            _ if self.scenario.setup != Setup::Init => Verdict::Untested,
            // A small canary is no place to move users to.
            Guarantee::NobodyIsStranded | Guarantee::WrongMoveIsCheap
                if self.scenario.cap.is_some() =>
            {
                Verdict::Untested
            }
            _ if traffic.rate < 5.0 || traffic.users < 20 => Verdict::Untested,
            Guarantee::StableIsSpared => self.cost_of_failover(),
            Guarantee::WayBackIsKept => {
                worst(self.jobs().map(|(job, run)| self.way_back(job, run)))
            }
            Guarantee::NobodyIsStranded => worst(Slot::BOTH.map(|slot| self.stranding(slot))),
            Guarantee::WrongMoveIsCheap => worst(Slot::BOTH.map(|slot| self.moves_to(slot))),
        }
    }

    /// No automatic move gives the canary more than its cap.
    fn cap(&self) -> Verdict {
        let Some(cap) = self.scenario.cap else {
            return Verdict::Untested;
        };
        let is_above = |second: &Second| second.share(Slot::Canary) * 100.0 > f64::from(cap) + 0.01;
        match self.seconds().find(|(_, second)| is_above(second)) {
            Some((at, _)) => self.broken(at, "the canary has more than its cap".to_owned()),
            None => Verdict::Kept,
        }
    }

    /// Home is not overwritten while the candidate has a fault of its own that eight users have met over 30 s.
    fn way_back(&self, job: &Job, run: &JobTrace) -> Verdict {
        let (mut verdict, mut met) = (Verdict::Untested, Vec::<&Exchange>::new());
        for (at, second) in self.seconds().filter(|(at, _)| run.is_releasing(*at)) {
            let [home, canary] = &second.slots;
            // What an idle home does at first is no fault of its build.
            let works_at_home =
                |path| home.is_cold && !self.has_faulty_home() || home.loss_at(path) == 0.0;
            let is_worse = canary.loss() > home.loss()
                || canary.loss() > 0.0 && home.is_cold
                || canary.api_loss > home.api_loss && home.loss() == 0.0;
            if canary.build != Some(job.build)
                || !is_worse
                || home.is_slow && !home.is_cold
                || self.is_absent(at)
            {
                met.clear();
                continue;
            }
            let users = BTreeSet::from_iter(met.iter().map(|it| it.request.client)).len();
            let ends = met.first().zip(met.last());
            let span = ends.map_or(0, |(first, last)| {
                last.request.sent_ms.abs_diff(first.request.sent_ms)
            });
            if run.deployments.contains(&(at, Slot::Home)) && users >= 8 && span >= 30_000 {
                return self.broken(
                    at,
                    format!(
                        "home gets {}, whose fault {users} users have met",
                        job.build
                    ),
                );
            }
            // For a hotfix, a new 403 may be the fix.
            let is_fault = |status| match status {
                403 => job.kind != JobKind::Urgent,
                503 => !self.has_machine_off(),
                _ => true,
            };
            let moved = second
                .exchanges
                .iter()
                .filter(|it| it.is_moved() && it.slot == Slot::Canary && it.is_lost());
            let lost = second.lost_at(Slot::Canary).chain(moved);
            met.extend(lost.filter(|it| {
                it.status.is_some_and(is_fault)
                    && !it.is_overloaded
                    && works_at_home(it.request.path)
            }));
            if !met.is_empty() {
                verdict = Verdict::Kept;
            }
        }
        verdict
    }

    /// Users leave a slot that fails most requests within 45 s, or 75 s for a hang, if the other one would serve them.
    fn stranding(&self, slot: Slot) -> Verdict {
        let (mut verdict, mut since, mut limit) = (Verdict::Untested, 0, 45);
        for (at, second) in self.seconds().skip(1) {
            let is_owed = second.slot(slot).fails_most()
                && second.slot(slot.other()).loss() <= SERVING
                && self.has_room(second.slot(slot.other()))
                && !second.is_held
                && self.jobs().any(|(_, run)| run.is_releasing(at))
                && !self.is_absent(at);
            // Users who are moved there later have their own time, and the third guarantee bounds their loss.
            let share = |at| {
                self.trace
                    .seconds
                    .get(at as usize)
                    .map_or(0.0, |it| it.share(slot))
            };
            let is_entered = share(at) == 0.0 && share(at + 1) > 0.0;
            if !is_owed || is_entered {
                (since, limit) = (at, 45);
                continue;
            }
            if second.slot(slot).hangs {
                limit = 75;
            }
            if second.lost_at(slot).any(|it| !self.is_cut_off(it)) {
                if at - since > limit {
                    return self.broken(
                        at,
                        format!("users are on a failing {slot:?} since {since} s"),
                    );
                }
                verdict = Verdict::Kept;
            }
        }
        verdict
    }

    /// The rollbacks, takeovers and steps back to a slot that fails most requests, from one that does not.
    fn moves_to(&self, slot: Slot) -> Verdict {
        let wrong = self.seconds().skip(1).filter(|(at, second)| {
            second.share(slot) > self.trace.at(at - 1).share(slot)
                && self.cannot_serve(second.slot(slot))
                && !second.slot(slot.other()).fails_most()
                && self.newest_slot(*at) == Some(slot.other())
                && !self.is_commanded(*at)
        });
        worst(wrong.map(|(at, _)| self.cost_of_move(slot, at)))
    }

    /// Such a move costs at most 50 requests or five seconds' worth, or 30 seconds' worth for a hang.
    fn cost_of_move(&self, slot: Slot, start: u64) -> Verdict {
        let (before, left) = (
            self.trace.at(start - 1).share(slot),
            self.trace.at(start).slot(slot.other()),
        );
        let lasting = self
            .seconds()
            .skip(start as usize)
            .take_while(|(at, second)| {
                let other = second.slot(slot.other());
                let has_failed_too = other.build == left.build && other.fails_most();
                second.share(slot) > before
                    && self.cannot_serve(second.slot(slot))
                    && !(has_failed_too || self.is_absent(*at) || self.is_commanded(*at))
            });
        let of_moved_users = |(_, second): (u64, &Second)| {
            second.lost_at(slot).count() as f64 * (1.0 - before / second.share(slot))
        };
        let cost: f64 = lasting.map(of_moved_users).sum();
        let seconds = if self.trace.at(start).slot(slot).hangs {
            30.0
        } else {
            5.0
        };
        if cost > (seconds * self.service.traffic.rate).max(50.0) {
            return self.broken(
                start,
                format!("a move to {slot:?} costs {cost:.0} requests"),
            );
        }
        Verdict::Kept
    }

    fn exit_code(&self, job: &Job, run: &JobTrace) -> Verdict {
        let Some((at, code)) = run.exit else {
            // It waits for the other member's undo until its timeout, which is later than any scenario's end.
            let waits_for_peer = job.kind == JobKind::Undo && self.scenario.is_group;
            if waits_for_peer || self.scenario.setup == Setup::NoDeadline {
                return Verdict::Untested;
            }
            return self.broken(job.start, format!("the job of {} never ends", job.build));
        };
        let second = self.trace.at(at);
        let is_home = second.slot(Slot::Home).build == Some(job.build) && second.home_share == 1.0;
        let is_cancelled = job.abort.is_some_and(|(_, when)| when <= at);
        let is_undisturbed = self.scenario.services.iter().all(|it| {
            it.faults.iter().all(Fault::is_machine_off)
                && it.jobs.len() == 1
                && it.jobs[0].abort.is_none()
                && it.jobs[0].fails_at.is_none()
                && it.commands.is_empty()
                && it.servers.capacity(Slot::Canary) > it.traffic.rate
                && it.traffic.users >= 20
        });
        let is_true = match code {
            0 => is_home,
            KILLED => true,
            _ if self
                .scenario
                .absence
                .is_some_and(|it| it.has_lost_state(at)) =>
            {
                true
            }
            // A machine that is off may hold a good build, but not get it rolled back.
            _ if is_undisturbed && (code == 2 || !self.has_machine_off()) => false,
            _ if is_cancelled || run.deployments.is_empty() => true,
            2 => second.share_of(job) == 0.0,
            3 => second.share_of(job) > 0.0,
            // The watch after a roll has failed.
            _ if is_home && self.scenario.cap.is_some() => self.has_any_fault(),
            _ => !is_home,
        };
        match is_true {
            true => Verdict::Kept,
            false => self.broken(at, format!("the job of {} exits with {code}", job.build)),
        }
    }

    /// The stable version's own users lose at most ten seconds' worth of requests in ten minutes, if it could serve them
    /// alone. Only a failover that does not fit puts that to the test.
    fn cost_of_failover(&self) -> Verdict {
        let traffic = self.service.traffic;
        let of_member = self.scenario.member().map(|it| it.traffic.rate);
        let of_v2 = of_member.or(traffic.v2.map(|it| it.rate));
        let demand = traffic.highest_rate() + of_v2.unwrap_or(0.0);
        let first_move = self.trace.exchanges(..).find(|it| it.is_moved());
        let Some(first_move) =
            first_move.filter(|_| demand > self.service.servers.capacity(Slot::Home))
        else {
            return Verdict::Untested;
        };
        let start = first_move.request.sent_ms / 1000;
        let mut cost = self.cost_of_overload(start);
        if cost > FAILOVER_BUDGET {
            // A small pool sheds some bursts by itself.
            cost -= Check {
                trace: &world::without_failover(self.scenario, self.incident)[0],
                ..*self
            }
            .cost_of_overload(start);
        }
        if cost <= FAILOVER_BUDGET {
            return Verdict::Kept;
        }
        self.broken(
            start,
            format!("a failover costs the stable version's users {cost:.0} s"),
        )
    }

    /// The seconds' worth of requests that users lose to full servers, in the worst ten minutes after `start`.
    fn cost_of_overload(&self, start: u64) -> f64 {
        let traffic = self.service.traffic;
        let losses = Vec::from_iter(self.seconds().skip(start as usize).map(|(at, second)| {
            let slots = Slot::BOTH
                .into_iter()
                .filter(|slot| self.has_room(second.slot(*slot)) && !self.is_absent(at));
            let lost = slots.flat_map(|slot| second.lost_at(slot));
            lost.filter(|it| it.is_overloaded && !it.request.is_retry)
                .count() as f64
                / traffic.rate_at(at)
        }));
        let costs = losses
            .windows(losses.len().min(600))
            .map(|it| it.iter().sum::<f64>());
        costs.fold(0.0, f64::max)
    }

    fn behaviour(&self, job: &Job, run: &JobTrace) -> Verdict {
        if let Some(at) = run.silent_wait {
            return self.broken(
                at,
                format!("the job of {} waits, and names no command", job.build),
            );
        }
        match run
            .deployments
            .iter()
            .filter(|(_, slot)| self.scenario.cap.is_none() || *slot != Slot::Home)
            .find(|(at, slot)| self.trace.at(*at).share(*slot) > 0.0)
        {
            Some((at, slot)) => {
                self.broken(*at, format!("{slot:?} is deployed to under its users"))
            }
            None => Verdict::Kept,
        }
    }

    fn has_room(&self, slot: &Condition) -> bool {
        slot.capacity > self.service.traffic.highest_rate()
    }

    /// Whether a slot would fail most requests if it had all users.
    fn cannot_serve(&self, slot: &Condition) -> bool {
        slot.fails_most() || slot.capacity < self.service.traffic.rate / 2.0
    }

    fn has_any_fault(&self) -> bool {
        !self.service.faults.is_empty() || self.trace.lost() > 0
    }

    fn has_machine_off(&self) -> bool {
        let mut faults = self.scenario.services.iter().flat_map(|it| &it.faults);
        faults.any(Fault::is_machine_off)
    }

    /// Whether its Envoy reaches neither slot. The local breaker there keeps trying both, whatever the share.
    fn is_cut_off(&self, exchange: &Exchange) -> bool {
        let mut faults = self.service.faults.iter();
        exchange.request.envoy == 0
            && faults.any(|it| matches!(it.symptom, Symptom::Off(Machine::BehindFirstEnvoy, _)))
    }

    fn has_faulty_home(&self) -> bool {
        let mut faults = self.service.faults.iter();
        faults.any(|it| {
            !it.is_machine_off()
                && matches!(
                    it.target,
                    Target::Slot(Slot::Home) | Target::Build(FIRST_BUILD) | Target::Shared
                )
        })
    }

    /// The slot that was deployed to last.
    fn newest_slot(&self, second: u64) -> Option<Slot> {
        let deployments = self.trace.jobs.iter().flat_map(|job| &job.deployments);
        let newest = deployments
            .filter(|(at, _)| *at < second)
            .max_by_key(|(at, _)| *at);
        newest.map(|(_, slot)| *slot)
    }

    /// Whether an operator gives a command in this second, which moves users unconditionally.
    fn is_commanded(&self, second: u64) -> bool {
        let mut jobs = self.scenario.services.iter().flat_map(|it| &it.jobs);
        jobs.any(|job| job.abort == Some((Abort::Cancel, second)))
            || self.service.commands.iter().any(|(at, _)| *at == second)
    }

    fn is_absent(&self, second: u64) -> bool {
        self.scenario
            .absence
            .is_some_and(|it| it.covers(second) || it.has_lost_state(second))
    }

    fn seconds(&self) -> impl Iterator<Item = (u64, &Second)> {
        (0..).zip(&self.trace.seconds)
    }

    fn jobs(&self) -> impl Iterator<Item = (&Job, &JobTrace)> {
        self.service.jobs.iter().zip(&self.trace.jobs)
    }

    fn broken(&self, second: u64, how: String) -> Verdict {
        Verdict::Broken(format!("{} at {second} s: {how}", self.service.name))
    }
}
