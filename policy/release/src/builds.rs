//! Which build is where. A service has two slots, which alternate as stable and candidate. The controller stores them
//! with the policy, and derives the service's default version and rollout from them.
//!
//! ```text
//! the spare slot:  Free -> Reserved -> Candidate -> (promoted: the slots swap) -> Previous -> Reserved
//!                                          `-> (failed) -> Reserved                  `-> (undone: they swap back) -> Free
//! ```
//!
//! With a home, a build that is stable on the other slot goes through that cycle once more, to return its users home.
//! With a cap, the slots never swap: `roll.rs` deploys the build to home under its users.

mod command;
mod home;
mod identity;
mod job_table;
mod jobs;
mod note;
mod pages;
mod probing;
mod request;
mod roll;
mod slot;
mod stable_trial;
mod way_back;

use ombre_plan::document::Revision;
use ombre_plan::outcomes::ExpectedChange;
use serde::{Deserialize, Serialize};

use crate::duration::{Millis, Moment};
use crate::fleet::{Attempt, Member};
use crate::jobs::JobTable;
use crate::machine::{Outside, Release, Serial};
pub use crate::roll_state::RollState;
use crate::samples::Sum;
pub use home::HomeState;
use jobs::Jobs;
pub use note::SlotNote;
pub use probing::{Probing, Readiness, Signals};
pub use request::{BuildCommand, BuildRefusal, BuildRequest};
pub use roll::RollFailure;
pub use slot::{Build, BuildState, Reservation, Slot, Usage};
pub use stable_trial::StableTrial;

/// How long a pipeline has to deploy its build.
const RESERVATION: Millis = Millis::from_secs(1800);
/// How many ended builds a service remembers.
const MOST_ENDED: usize = 50;

/// The two slots of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slots {
    /// The slot that serves by default.
    pub stable: Slot,
    /// The other slot.
    pub spare: Slot,
    /// What the spare slot is used for.
    pub usage: Usage,
    /// Envoys with older decisions than these have missed the last swap of the slots.
    pub swapped: Option<Revision>,
    /// What 0.3.0 stored in place of `job_table`.
    #[serde(default, skip_serializing_if = "Jobs::is_empty")]
    jobs: Jobs,
    /// What filters probe beside a job's readiness check, until the slots change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probing: Option<Probing>,
    /// `None` if a controller before 0.4.0 has stored them last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    job_table: Option<JobTable>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    moved_pages: Option<pages::MovedPages>,
    /// The release in which open pages follow the share, because the stable build is out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unpinned: Option<Serial>,
    /// When the spare slot was last seen to serve worse than the stable one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spare_failed: Option<Moment>,
    /// Whether the stable slot is the one that is being deployed to, because the canary has failed meanwhile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_home_early: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    roll: Option<roll::Roll>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shown: Option<identity::ShownBuild>,
    /// The builds whose release has ended, newest first.
    ended: Vec<Build>,
    serial: Serial,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    expected: Vec<ExpectedChange>,
    /// The stable slot's recent requests when the last deployment to the spare one began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stable_at_deployment: Option<Sum>,
    /// The build that was stable before the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous: Option<String>,
    /// Whether a pipeline has asked to release another build since the slots last swapped.
    #[serde(default)]
    has_later_attempt: bool,
    #[serde(default)]
    last: Change,
    /// Whether filters still count the requests of the stable slot.
    #[serde(default)]
    is_monitored: bool,
    /// Whether they did when the spare slot lost its users, and so know its open requests.
    #[serde(default)]
    was_counted: bool,
    /// Whether the spare slot has had no unpromoted build since it was stable.
    #[serde(default)]
    is_spare_trusted: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    home: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    watch: Option<Millis>,
}

/// The last change of the slots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    number: u64,
    at: Moment,
    kind: ChangeKind,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ChangeKind {
    #[default]
    Other,
    /// A job has the lease on the spare slot. Only controllers before 0.4.0 need to be told that.
    Leased,
    /// The candidate has yet to be let into an experiment.
    Waiting,
    /// The candidate was rolled back.
    Failed,
    Promoted,
    /// The users moved to another slot by an undo, or returned home.
    Switched,
    /// Home got another build under its users.
    Rolled,
    /// The stable slot was taken from the Envoys, because the store had lost it.
    Recovered,
}

impl Slots {
    /// Slots to which no build has been released.
    #[must_use]
    pub fn new(stable: Slot, spare: Slot) -> Self {
        Self {
            stable,
            spare,
            usage: Usage::Free,
            swapped: None,
            jobs: Jobs::default(),
            probing: None,
            job_table: None,
            moved_pages: None,
            unpinned: None,
            spare_failed: None,
            is_home_early: false,
            roll: None,
            shown: None,
            ended: Vec::new(),
            serial: Serial::default(),
            expected: Vec::new(),
            stable_at_deployment: None,
            previous: None,
            has_later_attempt: false,
            last: Change::default(),
            is_monitored: false,
            was_counted: false,
            is_spare_trusted: false,
            home: None,
            watch: None,
        }
    }

    /// These slots with the policy's `home` and `watch`.
    #[must_use]
    pub fn with_rules(self, home: Option<String>, watch: Option<Millis>) -> Self {
        Self {
            home,
            watch,
            ..self
        }
    }

    /// When they last changed.
    #[must_use]
    pub const fn changed_at(&self) -> Moment {
        self.last.at
    }

    /// The names of the candidate and the stable version in messages: their builds, where those differ.
    #[must_use]
    pub fn names(&self) -> Attempt {
        let name = |slot: &Slot| match &slot.build {
            Some(build) if !self.has_one_build() => format!("build {build}"),
            _ => slot.to_string(),
        };
        Attempt {
            candidate: name(&self.spare),
            build_id: self.spare.build.clone(),
            stable: name(&self.stable),
        }
    }

    /// The changes that the candidate's pipeline has declared.
    #[must_use]
    pub fn expected(&self) -> &[ExpectedChange] {
        &self.expected
    }

    /// These slots with the declared changes of the command that led to them.
    #[must_use]
    pub fn expecting(self, expected: Vec<ExpectedChange>) -> Self {
        Self { expected, ..self }
    }

    /// How the stable slot was doing when the candidate's deployment began.
    #[must_use]
    pub const fn stable_at_deployment(&self) -> Option<Sum> {
        self.stable_at_deployment
    }

    /// These slots with the stable slot's recent requests, if a deployment has begun since `before`. A build fills its
    /// pools and runs its migrations before its first request, so its release begins too late to date a fault.
    #[must_use]
    pub fn dated(mut self, before: &Self, stable: Option<Sum>) -> Self {
        let was_reserved = matches!(before.usage, Usage::Reserved(_));
        if !was_reserved && matches!(self.usage, Usage::Reserved(_) | Usage::Candidate { .. }) {
            self.stable_at_deployment = stable;
        }
        self
    }

    /// The serial of the candidate's release. `None` without a candidate.
    #[must_use]
    pub fn serial(&self) -> Option<Serial> {
        matches!(self.usage, Usage::Candidate { .. }).then_some(self.serial)
    }

    /// The service's release, if it is the candidate's. It begins a moment after the slots have changed.
    #[must_use]
    pub fn own<'r>(&self, release: Option<&'r Release>) -> Option<&'r Release> {
        release.filter(|release| release.serial.is_some() && release.serial == self.serial())
    }

    /// The candidate and the ended builds, newest first.
    pub fn builds(&self, release: Option<&Release>) -> impl Iterator<Item = Build> {
        self.candidate(release)
            .into_iter()
            .chain(self.ended.iter().cloned())
    }

    /// The slots with the candidate as the stable build. `None` unless its release is promoted.
    #[must_use]
    pub fn promoted(&self, release: &Release, now: Moment) -> Option<Self> {
        self.own(Some(release))
            .filter(|release| release.is_complete() && !self.is_rolling())?;
        Some(self.with_promotion(now))
    }

    /// The slots with the candidate as the stable build before its watch is over, because the other slot serves worse and
    /// a hotfix needs one of them.
    #[must_use]
    pub fn yielded(&self, now: Moment) -> Self {
        Self {
            spare_failed: Some(now),
            ..self.with_promotion(now)
        }
    }

    fn with_promotion(&self, now: Moment) -> Self {
        if self.is_return() {
            return self.switched(now);
        }
        let mut next = self.next(ChangeKind::Promoted, now);
        next.end(&self.spare, BuildState::Promoted, now);
        next.swap(Usage::Previous);
        next
    }

    /// The slots after their candidate has failed, or an operator has retried it. `None` if neither has happened. Envoys
    /// learn of each change, so that an older store cannot give a failed build its users again.
    #[must_use]
    pub fn following(&self, release: &Release, now: Moment) -> Option<Self> {
        match (self.own(Some(release))?.is_out(), self.last.kind) {
            (false, ChangeKind::Failed) => Some(self.next(ChangeKind::Other, now)),
            (true, ChangeKind::Other | ChangeKind::Waiting) => {
                Some(self.next(ChangeKind::Failed, now))
            }
            _ => None,
        }
    }

    /// The candidate's build, while an experiment may give it users.
    #[must_use]
    pub fn testable(&self) -> Option<&str> {
        let is_running = self.serial().is_some()
            && self.last.kind == ChangeKind::Other
            && !self.is_return()
            && !self.is_rolling();
        if is_running {
            self.spare.build.as_deref()
        } else {
            None
        }
    }

    /// These slots with a candidate that experiments leave alone until it is [admitted](Self::admitted).
    #[must_use]
    pub const fn waiting(mut self) -> Self {
        self.last.kind = ChangeKind::Waiting;
        self
    }

    /// The slots once a waiting candidate may get users. Whatever holds its first share also holds its experiment.
    #[must_use]
    pub fn admitted(&self, member: &Member, outside: Outside, now: Moment) -> Option<Self> {
        let release = self.own(Some(&member.release))?;
        let rules = &member.spec.rules;
        let is_held =
            release.waits || rules.closed(outside, now).is_some() || rules.has_gate_before_users();
        (self.last.kind == ChangeKind::Waiting && (release.has_users() || !is_held))
            .then(|| self.next(ChangeKind::Other, now))
    }

    /// When the stable build was promoted, if the history of the slots has that.
    #[must_use]
    pub fn promoted_at(&self) -> Option<Moment> {
        let mut ended = self.ended.iter();
        Some(
            ended
                .find(|build| Some(&build.id) == self.stable.build.as_ref())?
                .since,
        )
    }

    /// Whether the spare slot has had its present reservation since then.
    #[must_use]
    pub fn was_reserved_at(&self, at: Moment) -> bool {
        matches!(&self.usage, Usage::Reserved(reservation) if reservation.until < at.after(RESERVATION))
    }

    /// These slots under a policy that has `written`. `None` if it lacks the stable slot.
    #[must_use]
    pub fn under(&self, written: &Self) -> Option<Self> {
        let pairs = [
            (&written.stable, &written.spare),
            (&written.spare, &written.stable),
        ];
        let (stable, spare) = pairs
            .into_iter()
            .find(|(stable, _)| stable.name == self.stable.name)?;
        let mut next = self.clone().with_rules(written.home.clone(), written.watch);
        let is_moved = spare.cluster != self.spare.cluster
            && matches!(self.usage, Usage::Previous | Usage::Free);
        if spare.name != self.spare.name || is_moved {
            next.clear_spare();
        }
        next.stable.cluster.clone_from(&stable.cluster);
        next.spare = Slot {
            build: next.spare.build,
            ..spare.clone()
        };
        Some(next)
    }

    fn candidate(&self, release: Option<&Release>) -> Option<Build> {
        let (&Usage::Candidate { since }, false) = (&self.usage, self.is_return()) else {
            return None;
        };
        let failed = self.own(release).and_then(|release| release.failed);
        Some(Build {
            id: self.spare.build.clone()?,
            slot: self.spare.name.clone(),
            state: failed.map_or(BuildState::Running, |_| BuildState::Failed),
            since: failed.unwrap_or(since),
        })
    }

    /// Ends the candidate's release, if there is one, as failed.
    fn withdraw(&mut self, release: Option<&Release>) {
        if let Some(candidate) = self.candidate(release) {
            self.end(&self.spare.clone(), BuildState::Failed, candidate.since);
        }
    }

    fn end(&mut self, slot: &Slot, state: BuildState, since: Moment) {
        let Some(id) = slot.build.clone() else { return };
        self.ended.retain(|build| build.id != id);
        self.ended.insert(
            0,
            Build {
                id,
                slot: slot.name.clone(),
                state,
                since,
            },
        );
        let is_replaced = |build: &Build| Some(&build.id) != self.stable.build.as_ref();
        if self.ended.len() > MOST_ENDED
            && let Some(oldest) = self.ended.iter().rposition(is_replaced)
        {
            self.ended.remove(oldest);
        }
    }

    fn has_one_build(&self) -> bool {
        self.stable.build.is_some() && self.stable.build == self.spare.build
    }

    fn next(&self, kind: ChangeKind, at: Moment) -> Self {
        let number = self.last.number.saturating_add(1);
        Self {
            last: Change { number, at, kind },
            probing: None,
            is_home_early: false,
            ..self.clone()
        }
    }

    /// Forgets what the spare slot has.
    fn clear_spare(&mut self) {
        self.withdraw(None);
        self.usage = Usage::Free;
        self.is_spare_trusted = false;
        self.spare.build = None;
    }

    fn swap(&mut self, usage: Usage) {
        if !self.has_one_build() {
            self.previous.clone_from(&self.stable.build);
        }
        std::mem::swap(&mut self.stable, &mut self.spare);
        self.was_counted = self.is_monitored || self.serial().is_some();
        self.is_spare_trusted = true;
        self.usage = usage;
        self.is_monitored = true;
        self.has_later_attempt = false;
        self.spare_failed = None;
        self.stable_at_deployment = None;
        self.roll = None;
    }
}

#[cfg(test)]
mod tests;
