//! The monitors of one service's versions, and one step of their guards and alerts.

use std::collections::BTreeMap;

use ombre_plan::outcomes::Flow;

use super::episode::Episode;
use super::monitor::Monitor;
use super::moves::Pair;
use super::record::{MemberCandidate, Notice, VersionRecord};
use super::spec::HealthSpec;
use crate::duration::{Millis, Moment};
use crate::timing::ROUND_TRIP;

/// A slot has users if it had a request in this time.
const USERS_WINDOW: Millis = Millis::from_secs(10);
/// With this many times the requests of the stable slot, a candidate has more than the half at which it is compared.
const MAJORITY: u64 = 3;

/// Who else looks after a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Oversight {
    /// Its guard and its alerts alone.
    Own,
    /// An operator keeps it serving. It still raises alerts.
    Kept,
    /// A release judges it, or a decision has taken its users away. It raises no alert.
    Other,
    /// Its guard, while the release of its member compares a build with it.
    Compared,
}

/// The evidence of a service's versions.
#[derive(Debug, Clone)]
pub struct ServiceHealth {
    spec: HealthSpec,
    monitors: BTreeMap<String, Monitor>,
    /// By the version that is a member.
    candidates: BTreeMap<String, MemberCandidate>,
    /// The failure ratio of the previous stable version, when it lost its users.
    inherited: f64,
}

impl ServiceHealth {
    /// Goes on from the stored records, or from the evidence under the policy before. A version with another build keeps
    /// only its background.
    #[must_use]
    pub fn new(
        spec: HealthSpec,
        before: Option<Self>,
        records: &BTreeMap<String, VersionRecord>,
    ) -> Self {
        let inherited = before
            .as_ref()
            .map_or(0.0, |it| it.inherited_by(&spec.stable));
        let (old_spec, mut known) = before.map(|it| (it.spec, it.monitors)).unzip();
        let monitors = spec.versions.iter().map(|version| {
            let name = &version.name;
            let old_build = old_spec
                .as_ref()
                .and_then(|it| Some(it.version(name)?.build));
            let mut fresh = Monitor::default();
            match known.as_mut().and_then(|known| known.remove(name)) {
                Some(monitor) if old_build == Some(version.build) => {
                    return (name.clone(), monitor);
                }
                Some(monitor) => fresh.background = monitor.background,
                None => {
                    fresh.background = records.get(name).cloned().unwrap_or_default().background
                }
            }
            (name.clone(), fresh)
        });
        Self {
            monitors: monitors.collect(),
            spec,
            candidates: BTreeMap::new(),
            inherited,
        }
    }

    /// The failure ratio that is no fault of this version, if it is the stable one under the next policy.
    fn inherited_by(&self, stable: &str) -> f64 {
        match self.monitors.get(&self.spec.stable) {
            Some(previous) if self.spec.stable != stable => previous.last_failure_ratio,
            _ => self.inherited,
        }
    }

    /// What the policy says.
    #[must_use]
    pub const fn spec(&self) -> &HealthSpec {
        &self.spec
    }

    /// The evidence of a version.
    #[must_use]
    pub fn monitor(&self, version: &str) -> Option<&Monitor> {
        self.monitors.get(version)
    }

    /// The evidence of the stable version, to add to or to restart.
    pub fn stable_mut(&mut self) -> Option<&mut Monitor> {
        self.monitors.get_mut(&self.spec.stable)
    }

    /// Looks at the member that has the slots of `version`, and returns those of its flows that count as that version's:
    /// the stable slot's, so that a bad build neither starts nor prolongs a failover. A candidate that has failed over with
    /// all users counts too, because nothing else could show a recovery.
    pub fn follow_member<'f>(
        &mut self,
        version: &str,
        candidate: Option<MemberCandidate>,
        stored: Option<&VersionRecord>,
        flows: impl Iterator<Item = &'f Flow>,
    ) -> Vec<Flow> {
        match candidate {
            Some(candidate) => self.candidates.insert(version.to_owned(), candidate),
            None => self.candidates.remove(version),
        };
        let has_all_users = candidate.is_some_and(|it| it.has_all_users);
        let spec = self.spec.version(version);
        let Some((build, member)) = spec.and_then(|it| Some((it.build, it.member.as_ref()?)))
        else {
            return Vec::new();
        };
        let counts = |flow: &&Flow| match member.candidate.as_ref() == Some(&flow.version) {
            true => has_all_users && stored.is_some_and(|it| it.moves_candidate(flow.build)),
            false => flow.version == member.stable && flow.build == build,
        };
        let renamed = |flow: &Flow| {
            let mut flow = flow.clone();
            (flow.version, flow.build) = (version.to_owned(), build);
            flow
        };
        let own = flows.filter(|flow| flow.moved_from.is_none());
        own.filter(counts).map(renamed).collect()
    }

    /// Its candidate, for its front.
    #[must_use]
    pub fn candidate(&self, has_all_users: bool) -> Option<MemberCandidate> {
        let candidate = self.spec.version(self.spec.candidate.as_ref()?)?;
        let monitor = self.monitor(&candidate.name)?;
        // A young candidate has no background that tells a hang from long polls, but the stable slot has.
        let usual = &self.monitor(&self.spec.stable)?.background;
        let hangs = monitor.answers_nothing() && usual.mostly_answers();
        Some(MemberCandidate {
            build: candidate.build,
            is_failing: hangs || monitor.health().failing().is_some(),
            is_lasting: hangs || monitor.is_lasting,
            has_all_users,
        })
    }

    /// Adds what filters have reported, and judges every version.
    pub fn observe<'f>(&mut self, flows: impl Iterator<Item = &'f Flow>, now: Moment) {
        for flow in flows {
            let is_current = self
                .spec
                .version(&flow.version)
                .is_some_and(|it| it.build == flow.build);
            let Some(served) = self.monitors.get_mut(&flow.version).filter(|_| is_current) else {
                continue;
            };
            let Some(from) = &flow.moved_from else {
                served.observe(flow, now);
                continue;
            };
            // Moved requests are part of the stable version's traffic, and never of its health.
            served.users.add(flow.requests, [].into_iter(), 0, now);
            if let Some(failing) = self.monitors.get_mut(from) {
                failing.observe_moved(flow, flow.version != self.spec.target_of(from), now);
            }
        }
        for version in &self.spec.versions {
            if let Some(monitor) = self.monitors.get_mut(&version.name) {
                let inherited = version.is_new.then_some(self.inherited);
                monitor.assess(&self.spec.settings, inherited, now);
            }
        }
    }

    /// The next record of a version with what to tell of it, if that differs from the stored one. Until it is stored, the
    /// next step proposes it again.
    pub fn step(
        &mut self,
        version: &str,
        stored: &VersionRecord,
        oversight: Oversight,
        now: Moment,
    ) -> Option<(VersionRecord, Vec<Notice>)> {
        let (spec, settings) = (self.spec.version(version)?, &self.spec.settings);
        let own = self.monitors.get_mut(version)?;
        match stored.episode().map(Episode::judged_since) {
            None => own.learn(settings, now),
            Some(Some(since)) => own.judge_from(since),
            Some(None) => {}
        }
        let own = self.monitors.get(version)?;
        let is_guarded = spec.is_guarded
            && matches!(oversight, Oversight::Own | Oversight::Compared)
            && !stored.is_fixed_by(spec.build);
        let pair = is_guarded.then(|| self.pair(version, oversight, now));
        let pair = pair.flatten();
        // An alert that the guard is about to make untrue waits for it.
        let may_move_soon =
            is_guarded && stored.episode().is_none() && own.may_trigger_soon(settings, now);
        // A member raises the alerts for its slots, and its front those for a failover.
        let is_left_to_member = spec.member.is_some() && stored.episode().is_none();
        let mut record = stored.clone();
        let notices = [
            record.guard(pair, now),
            record.alert(
                own,
                settings,
                oversight != Oversight::Other && !may_move_soon && !is_left_to_member,
                now,
            ),
        ];
        if spec.member.is_some() {
            record.follow_slots(spec.build, self.candidates.get(version).copied(), now);
        }
        // Only a guard needs its background right after a restart.
        let is_due = spec.is_guarded && own.background.supersedes(&stored.background);
        if record == *stored && !is_due {
            return None;
        }
        record.background.clone_from(&own.background);
        Some((record, notices.into_iter().flatten().collect()))
    }

    /// Pairs a version with its target. Of the stable version's slots, that is the one with most of its users, and so of
    /// the moved requests.
    fn pair(&self, version: &str, oversight: Oversight, now: Moment) -> Option<Pair<'_>> {
        let target = self.spec.target_of(version);
        let (own, stable) = (self.monitors.get(version)?, self.monitors.get(target)?);
        let mut pair = Pair {
            own,
            stable,
            moved: &own.moved,
            has_candidate: false,
            is_compared: oversight == Oversight::Compared,
            limits: &self.spec.settings.limits,
        };
        let candidate = self.spec.candidate.as_ref();
        let candidate = candidate.filter(|_| target == self.spec.stable);
        if let Some(candidate) = candidate.and_then(|it| self.monitors.get(it)) {
            let requests =
                |window| [stable, candidate].map(|it| it.users.since(now.before(window)).arrived());
            let [_, of_candidate] = requests(USERS_WINDOW);
            pair.has_candidate = of_candidate > 0;
            let [of_stable, of_candidate] = requests(ROUND_TRIP);
            if of_candidate / MAJORITY > of_stable {
                (pair.stable, pair.moved) = (candidate, &own.moved_to_candidate);
            }
        }
        Some(pair)
    }
}
