//! Applies documents and ends freezes: the rules that a wasm worker and the dynamic module share. They differ in
//! where documents wait ([`Inbox`]) and where the leases are ([`TurnRecord`]).

use ombre_plan::active::{ActivePlan, Applied, ApplyError};
use ombre_plan::decisions::Lapse;
use ombre_plan::document::{Kind, Revision, split};
use ombre_plan::switches::Switches;
use ombre_plan::turns::Turns;

use crate::host::{Clock, Counters};
use crate::metrics::{FilterEvent, Meter};

/// The newest documents that the poller has received.
pub trait Inbox {
    /// Their revisions.
    fn latest(&self) -> LatestRevisions;
    /// The sealed document of this kind, if there is one.
    fn sealed(&self, kind: Kind) -> Option<Vec<u8>>;
}

/// The one record of fail-backs and leases that an Envoy has, whatever its workers and configurations.
pub trait TurnRecord: Clock {
    /// Changes the record atomically. Returns it, and the result of `change`, which may run more than once.
    fn update_turns(&self, change: impl FnMut(&mut Turns) -> bool) -> (Turns, bool);
    /// `None` while its leases on shares hold.
    fn lapse(&self) -> Option<Lapse>;
}

/// A revision for each kind of document; zero where there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LatestRevisions {
    /// Of the policy.
    pub policy: Revision,
    /// Of the decisions.
    pub decisions: Revision,
}

/// The active plan, and what the controller may learn of it.
#[derive(Debug)]
pub struct ActiveDocuments<T> {
    pub(crate) active: ActivePlan,
    turns: T,
    attempted: AttemptedRevisions,
    /// The newest decisions that this Envoy may confirm.
    confirmed: Revision,
    rejected: u64,
}

/// The last documents that were tried, so that a rejected one is not decoded again at every tick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct AttemptedRevisions {
    policy: Revision,
    /// The decisions and the policy they were tried with: another policy is a reason to try again.
    decisions: (Revision, Revision),
}

impl LatestRevisions {
    /// The revision of one kind.
    pub const fn of(self, kind: Kind) -> Revision {
        match kind {
            Kind::Policy => self.policy,
            Kind::Decisions => self.decisions,
        }
    }

    /// The same with another revision of one kind.
    #[must_use]
    pub const fn with(mut self, kind: Kind, revision: Revision) -> Self {
        match kind {
            Kind::Policy => self.policy = revision,
            Kind::Decisions => self.decisions = revision,
        }
        self
    }
}

impl<T: TurnRecord + Clone> ActiveDocuments<T> {
    /// No documents yet: every request passes.
    pub fn new(turns: T, switches: Switches) -> Self {
        Self {
            active: ActivePlan::new(switches),
            turns,
            attempted: AttemptedRevisions::default(),
            confirmed: Revision::default(),
            rejected: 0,
        }
    }

    /// What decides requests.
    pub const fn active(&self) -> &ActivePlan {
        &self.active
    }

    /// The documents that polls may report as applied.
    pub const fn confirmed(&self) -> LatestRevisions {
        LatestRevisions {
            policy: self.active.policy_revision(),
            decisions: self.confirmed,
        }
    }

    /// How many documents of the inbox it has rejected.
    pub const fn rejected(&self) -> u64 {
        self.rejected
    }

    /// Applies both documents of an xDS configuration, whatever their revisions.
    ///
    /// # Errors
    /// When one of them cannot be applied. The active documents stay.
    pub fn apply_joined(
        &mut self,
        joined: &[u8],
        meter: &Meter<'_, impl Counters>,
    ) -> Result<(), ApplyError> {
        let mut next = Self::new(self.turns.clone(), self.active.switches().clone());
        let applied = split(joined).map_err(ApplyError::from).and_then(|pair| {
            next.apply(Kind::Policy, pair.policy, meter)?;
            next.apply(Kind::Decisions, pair.decisions, meter)?;
            // Envoy's main thread refuses what lapsed here; after that no worker does.
            next.follow_freezes()
        });
        applied.inspect_err(|_| meter.event(FilterEvent::DocumentRejected))?;
        (self.active, self.attempted) = (next.active, next.attempted);
        self.follow_lapse();
        Ok(())
    }

    /// Applies newer documents of the inbox, and returns whether there was one to try. The policy
    /// goes first, because decisions belong to a policy.
    pub fn apply_newer(&mut self, inbox: &impl Inbox, meter: &Meter<'_, impl Counters>) -> bool {
        let latest = inbox.latest();
        let (before, active) = (self.attempted, self.active.decisions_revision());
        if latest.policy > self.active.policy_revision() && latest.policy != self.attempted.policy {
            self.attempted.policy = latest.policy;
            self.apply_received(Kind::Policy, inbox, meter);
        }
        let decisions = (latest.decisions, self.active.policy_revision());
        if latest.decisions > self.active.decisions_revision()
            && decisions != self.attempted.decisions
        {
            self.attempted.decisions = decisions;
            self.apply_received(Kind::Decisions, inbox, meter);
        }
        if self.active.decisions_revision() != active {
            match self.follow_freezes() {
                Ok(()) => self.confirmed = self.active.decisions_revision(),
                // The rest of them is active. The controller aborts the fail-back that is not confirmed.
                Err(error) => self.reject(Kind::Decisions, &error, meter),
            }
        }
        self.follow_lapse();
        self.attempted != before
    }

    /// Sends the users of expired shares to the stable version, or back. Call it at every tick.
    pub fn follow_lapse(&mut self) {
        if self.active.decisions().has_leases() {
            self.active.follow_lapse(self.turns.lapse().as_ref());
        }
    }

    /// Whether writes to any version are refused.
    pub fn has_freezes(&self) -> bool {
        self.active.decisions().has_freezes()
    }

    /// Lets writes in again whose freeze has ended. Call it every second.
    pub fn end_freezes(&mut self) {
        if self.has_freezes() {
            // Whether the decisions may be confirmed was seen when they came.
            let _ = self.follow_freezes();
        }
    }

    /// Counts the leases down, and notes the freezes of the active decisions.
    fn follow_freezes(&mut self) -> Result<(), ApplyError> {
        let (revision, decisions) = (self.active.decisions_revision(), self.active.decisions());
        let (turns, may_confirm) = self.turns.update_turns(|turns| {
            // A time from before the update of another thread would look like a clock that was set back.
            turns.count(self.turns.now_ms());
            turns.read(revision, decisions)
        });
        let now = self.turns.now_ms();
        self.active.end_freezes(|end| turns.has_ended(end, now));
        may_confirm.then_some(()).ok_or(ApplyError::Lapsed)
    }

    fn apply_received(&mut self, kind: Kind, inbox: &impl Inbox, meter: &Meter<'_, impl Counters>) {
        let Some(sealed) = inbox.sealed(kind) else {
            return;
        };
        match self.apply(kind, &sealed, meter) {
            // Decisions for a policy that is on its way are tried again when it arrives.
            Ok(()) | Err(ApplyError::OtherPolicy { .. }) => {}
            Err(error) => self.reject(kind, &error, meter),
        }
    }

    fn reject(&mut self, kind: Kind, error: &ApplyError, meter: &Meter<'_, impl Counters>) {
        meter.event(FilterEvent::DocumentRejected);
        self.rejected += 1;
        log::warn!("new {} rejected: {error}", kind.name());
    }

    /// Applies a document if it is newer.
    fn apply(
        &mut self,
        kind: Kind,
        sealed: &[u8],
        meter: &Meter<'_, impl Counters>,
    ) -> Result<(), ApplyError> {
        let start = self.turns.now_us();
        let applied = self.active.apply(sealed)?;
        let duration = self.turns.now_us().saturating_sub(start);
        match applied {
            Applied::Policy(revision) => {
                meter.event(FilterEvent::PolicyApplied);
                log::info!("policy {revision} is active");
            }
            Applied::Decisions(revision) => {
                meter.event(FilterEvent::DecisionsApplied);
                log::debug!("decisions {revision} are active");
            }
            Applied::NotNewer => return Ok(()),
        }
        meter.apply_duration(kind, duration);
        Ok(())
    }
}
