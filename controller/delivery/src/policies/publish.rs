//! The one place where the policy and the decisions change. Each change gets its revision, is stored, and
//! only then published. Blocking: call it off the async threads.

mod commit;
mod edits;
mod follow;
mod intervene;
mod limited;
mod notes;
mod raise;
mod resume;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use ombre_language::decisions::{CandidateDecision, OverridesPatch};
use ombre_language::policy::SlotTables;
use ombre_language::problem::Problems;
use ombre_plan::decisions::Diverted;
use ombre_plan::document::Revision;
use ombre_release::builds::SlotNote;
use ombre_release::duration::Moment;
use ombre_runtime::clock::wall;
use ombre_runtime::metrics::{LoadResult, Metrics};
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{EntryKind, OverrideEntry, PolicyFile, PublishedPolicy, Revisions, Store};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::error;

pub use super::active::ActivePolicy;
use super::compiled::{Compiled, Deciders};
use super::hosts::KnownHosts;
use super::overrides;
use super::provisional::{FirstPolicy, ProvisionalPolicy};
use super::published::PublishedDocuments;
use commit::{Change, OverridesChange};
pub use intervene::InterveneError;
use limited::LimitedPlans;
use raise::Raises;
pub use raise::RecoverError;
pub use status::{PublisherStatus, RejectedFile};

/// Publishes documents, and knows what is published.
pub struct Publisher {
    store: Arc<StoreAccess>,
    documents: Arc<PublishedDocuments>,
    provisional: ProvisionalPolicy,
    limited: LimitedPlans,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    status: RwLock<PublisherStatus>,
    changes: watch::Sender<()>,
    hosts: watch::Sender<Arc<KnownHosts>>,
    notes: Mutex<BTreeMap<String, SlotNote>>,
    edits: edits::EditQueue,
}

/// What the next change starts from.
#[derive(Default)]
struct State {
    revisions: Revisions,
    slots: SlotTables,
    deciders: Deciders,
    overrides: Vec<OverrideEntry>,
    /// When the decisions were compiled last: an override that ended since then changes them.
    decided_at: Moment,
    raises: Raises,
    /// Whether something urgent was published that could not be stored.
    is_unstored: bool,
}

/// What a policy changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// Filters get it under a new revision.
    Published(Revision),
    /// Filters cannot tell it from the one before and get nothing.
    Unchanged(Revision),
    /// The contents of the store were replaced since the loading began: its result may be wrong, and nothing was published.
    Outdated,
}

/// Why overrides were not changed.
#[derive(Debug, thiserror::Error)]
pub enum OverridesError {
    /// There is no policy yet that they could be checked against.
    #[error("there is no valid policy yet")]
    NoPolicy,
    /// They do not fit the policy.
    #[error("the overrides conflict with the policy")]
    Invalid(#[source] Problems),
    /// A restart would lose them.
    #[error("the overrides cannot be stored and are not applied: {0}")]
    Store(#[from] StoreUnavailable),
}

impl Publisher {
    /// A publisher that has published nothing.
    pub fn new(store: Arc<StoreAccess>, metrics: Arc<Metrics>) -> Self {
        Self {
            provisional: ProvisionalPolicy::new(store.dir()),
            store,
            documents: Arc::default(),
            limited: LimitedPlans::default(),
            metrics,
            state: Mutex::default(),
            status: RwLock::default(),
            changes: watch::Sender::default(),
            hosts: watch::Sender::default(),
            notes: Mutex::default(),
            edits: edits::EditQueue::default(),
        }
    }

    /// The documents for the filters.
    pub const fn documents(&self) -> &Arc<PublishedDocuments> {
        &self.documents
    }

    /// What an Envoy without a policy gets while another controller may know more.
    pub fn first_policy(&self) -> FirstPolicy {
        self.provisional.first(&self.documents)
    }

    /// What is active now.
    pub fn status(&self) -> PublisherStatus {
        self.status.read().clone()
    }

    /// Wakes when the status changes.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// What Envoys report of their hosts. Only the leader knows it.
    pub fn hosts(&self) -> Arc<KnownHosts> {
        self.hosts.borrow().clone()
    }

    /// From now on a policy gives no users to a new candidate that lacks a host by these reports.
    pub fn know_hosts(&self, update: impl FnOnce(&mut KnownHosts)) {
        self.hosts.send_modify(|hosts| update(Arc::make_mut(hosts)));
    }

    /// The slots from which the next policy is planned.
    pub fn slots(&self) -> SlotTables {
        self.state.lock().slots.clone()
    }

    /// Calls the publisher off the async threads. `None` if the call panics.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let publisher = Arc::clone(self);
        let called = spawn_blocking(move || call(&publisher)).await;
        let called = called.inspect_err(|error| error!(%error, "publishing failed unexpectedly"));
        called.ok()
    }

    /// Where everything is kept.
    pub const fn store(&self) -> &Arc<StoreAccess> {
        &self.store
    }

    /// Whether other controllers have the same store, and their own policy files.
    pub fn is_shared(&self) -> bool {
        self.store.is_shared()
    }

    /// Since when a version of a policy file was in force last, if it ever was. Blocks.
    pub(crate) fn policy_version(&self, path: &str, hash: &str) -> Option<Moment> {
        let version = self.store.read(|store| store.policy_version(path, hash));
        version.unwrap_or_default()
    }

    /// Keeps a file that has missed an edit from coming back after a restart. Blocks.
    pub(super) fn hold_back(&self, file: &PolicyFile) {
        let note = |store: &Store| store.note_policy_version(&file.path, &file.hash());
        // Without it the file may be taken for an edit after a restart.
        let _ = self.store.write_as_peer(note);
    }

    /// Whether this controller decides what is published. The others follow.
    pub fn leads(&self) -> bool {
        self.store.leads()
    }

    /// Publishes a policy, loaded from these files. `reloads` is that of the status before the loading began.
    ///
    /// # Errors
    /// When it cannot be stored; the policy before it stays active.
    pub fn publish_policy(
        &self,
        compiled: Compiled,
        files: Vec<PolicyFile>,
        reloads: u32,
    ) -> Result<PublishOutcome, StoreUnavailable> {
        let mut state = self.state.lock();
        let status = self.status();
        // A build may have become stable since the policy was checked.
        if status.reloads != reloads || !compiled.policy.check_slots(&state.slots).is_empty() {
            return Ok(PublishOutcome::Outdated);
        }
        let table = status.active.map(|active| active.decided.table.encode());
        let compiled = state.up_to_date(compiled);
        let done = self.activate(&mut state, compiled, files, table, Change::of_policy(false));
        let result = match done {
            Ok(PublishOutcome::Published(_)) => LoadResult::Accepted,
            Ok(PublishOutcome::Unchanged(_) | PublishOutcome::Outdated) => LoadResult::Unchanged,
            Err(_) => LoadResult::Refused,
        };
        self.metrics.loads(result).inc();
        done
    }

    /// Notes which files are not active as they are on the disk, and why.
    pub fn set_rejected(&self, rejected: Vec<RejectedFile>) {
        self.change_status(|status| status.rejected = Arc::new(rejected));
    }

    /// Publishes what the releases decide and divert, and returns the revision under which filters have it; `None`
    /// while it is not published. A decision that is `urgent` is published even if it cannot be stored.
    pub fn publish_with_diversions(
        &self,
        releases: BTreeMap<String, CandidateDecision>,
        diversions: BTreeMap<String, Diverted>,
        urgent: bool,
    ) -> Option<Revision> {
        let mut state = self.state.lock();
        let active = self.status().active?;
        let now = wall();
        let ended = state.deciders.overrides.some_end(state.decided_at, now);
        let is_same =
            state.deciders.releases == releases && state.deciders.diversions == diversions;
        if is_same && !ended && !state.is_unstored {
            return Some(active.decisions_revision);
        }
        let before = (
            std::mem::replace(&mut state.deciders.releases, releases),
            std::mem::replace(&mut state.deciders.diversions, diversions),
        );
        // An override ends in time, also when that cannot be stored.
        let decided = self.decide(&mut state, active, None, urgent || ended);
        decided
            .inspect_err(|_| (state.deciders.releases, state.deciders.diversions) = before)
            .ok()
    }

    /// Publishes the active decisions under a new revision.
    pub fn republish(&self) -> Option<Revision> {
        let mut state = self.state.lock();
        let active = self.status().active?;
        let mut revisions = state.revisions;
        revisions.decisions = next(&mut revisions);
        let change = Change {
            is_policy: false,
            overrides: None,
            urgent: false,
        };
        self.commit(&mut state, active, revisions, change).ok()?;
        Some(revisions.decisions)
    }

    /// Publishes which lanes fall back, now that these clusters have no host. If that cannot be stored, nothing changes.
    pub fn publish_hostless(&self, clusters: BTreeSet<String>) {
        let mut state = self.state.lock();
        let Some(active) = self.status().active else {
            return;
        };
        let before = std::mem::replace(&mut state.deciders.hostless_clusters, clusters);
        if self.decide(&mut state, active, None, false).is_err() {
            state.deciders.hostless_clusters = before;
        }
    }

    /// The clusters that the published decisions take to have no host.
    pub fn hostless(&self) -> BTreeSet<String> {
        self.state.lock().deciders.hostless_clusters.clone()
    }

    /// Whether there is something to publish although no release decided anew: an override has ended, or a
    /// decision could not be stored.
    pub fn is_due(&self) -> bool {
        let state = self.state.lock();
        let overrides = &state.deciders.overrides;
        state.is_unstored || overrides.some_end(state.decided_at, wall())
    }

    /// Whether a change of overrides with this key was carried out.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn has_patched(&self, key: Option<&str>) -> Result<bool, OverridesError> {
        let Some(key) = key else { return Ok(false) };
        let at = self
            .store
            .read(|store| store.carried_out(EntryKind::Override, key))?;
        Ok(at.is_some())
    }

    /// Changes overrides, once for each `key`, and returns the revision under which they hold.
    ///
    /// # Errors
    /// When there is no policy, when the overrides do not fit it, or when they cannot be stored. Then
    /// nothing changes.
    pub fn patch_overrides(
        &self,
        patch: OverridesPatch,
        actor: &str,
        reason: &str,
        key: Option<&str>,
    ) -> Result<Revision, OverridesError> {
        let mut state = self.state.lock();
        let active = self.status().active.ok_or(OverridesError::NoPolicy)?;
        if self.has_patched(key)? {
            return Ok(active.decisions_revision);
        }
        let now = wall();
        let before = &state.deciders.overrides.clone().without_ended(now);
        let after = before.clone().with(patch);
        after
            .added(before)
            .check_within(&after, &active.compiled.policy, now)
            .map_err(OverridesError::Invalid)?;
        let by = (actor, reason, now);
        let entries = overrides::entries(&after, &state.overrides, by);
        let known = overrides::entries(before, &state.overrides, by);
        let history = overrides::changes(&known, &entries, by, key);
        let change = OverridesChange { entries, history };
        let before = std::mem::replace(&mut state.deciders.overrides, after);
        let decided = self.decide(&mut state, active, Some(change), false);
        Ok(decided.inspect_err(|_| state.deciders.overrides = before)?)
    }

    /// Makes a policy active. `decisions` is the body of the decisions that filters have with the policy of
    /// the same fingerprint.
    fn activate(
        &self,
        state: &mut State,
        compiled: Compiled,
        files: Vec<PolicyFile>,
        decisions: Option<Vec<u8>>,
        change: Change,
    ) -> Result<PublishOutcome, StoreUnavailable> {
        let compiled = Arc::new(compiled);
        let now = wall();
        state.deciders.hostless = self.hosts().hostless(&compiled.policy);
        let decided = compiled.decide(&state.deciders, now);
        let mut revisions = state.revisions;
        let known = revisions.policy;
        let known = known.filter(|policy| policy.fingerprint == compiled.fingerprint);
        let revision = known.map_or_else(|| next(&mut revisions), |policy| policy.revision);
        revisions.policy = Some(PublishedPolicy {
            fingerprint: compiled.fingerprint,
            revision,
        });
        let is_same = known.is_some() && decisions == Some(decided.table.encode());
        if !is_same || revisions.decisions <= revision {
            revisions.decisions = next(&mut revisions);
        }
        let active = ActivePolicy {
            compiled,
            revision,
            decisions_revision: revisions.decisions,
            decided: Arc::new(decided),
            deciders: Arc::default(),
            overrides: Arc::default(),
            files: Arc::new(files),
            loaded_at: SystemTime::now(),
        };
        self.commit(state, active, revisions, change)?;
        state.decided_at = now;
        Ok(match known {
            Some(_) => PublishOutcome::Unchanged(revision),
            None => PublishOutcome::Published(revision),
        })
    }

    /// Compiles the decisions anew and publishes them if filters would act otherwise.
    fn decide(
        &self,
        state: &mut State,
        mut active: ActivePolicy,
        overrides: Option<OverridesChange>,
        urgent: bool,
    ) -> Result<Revision, StoreUnavailable> {
        let now = wall();
        let decided = active.compiled.decide(&state.deciders, now);
        let mut revisions = state.revisions;
        if decided.table != active.decided.table {
            revisions.decisions = next(&mut revisions);
        } else if overrides.is_none() && !state.is_unstored && *active.decided == decided {
            state.decided_at = now;
            return Ok(active.decisions_revision);
        }
        active.decided = Arc::new(decided);
        let change = Change {
            is_policy: false,
            overrides,
            urgent,
        };
        self.commit(state, active, revisions, change)?;
        state.decided_at = now;
        Ok(revisions.decisions)
    }

    fn change_status(&self, change: impl FnOnce(&mut PublisherStatus)) {
        change(&mut self.status.write());
        self.changes.send_replace(());
    }
}

/// The next revision: Unix milliseconds that only rise. Both documents draw from one sequence, so that the later
/// one is always larger.
fn next(revisions: &mut Revisions) -> Revision {
    revisions.last = revisions.last.next(wall().unix_millis());
    revisions.last
}

#[cfg(test)]
mod tests;
