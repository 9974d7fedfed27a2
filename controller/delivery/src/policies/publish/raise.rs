//! Publishes above revisions that filters have from elsewhere, because the state of this controller was lost or its clock
//! was set back. Filters ignore every document that is not newer than theirs.

use std::time::{Duration, Instant};

use ombre_plan::document::{Kind, Revision};
use ombre_release::duration::Millis;
use ombre_runtime::clock::wall;
use ombre_runtime::store::access::StoreUnavailable;
use ombre_store::PublishedPolicy;
use tracing::{error, warn};

use super::commit::Change;
use super::{Publisher, State, next};

/// Filters that are further ahead of the clock are overtaken only when a person says so: revisions never fall again.
const MOST_AHEAD: Millis = Millis::from_secs(24 * 3600);
/// The time from one raise to the next, which overtakes all filters that were ahead by then.
const PAUSE: Duration = Duration::from_secs(10);
/// A lost state is overtaken in a step or two. Two controllers that serve the same Envoys would outbid each other for
/// ever.
const MOST_RAISES: u32 = 16;
/// Leaves more numbers than will ever be published. The database has signed ones.
const LARGEST: Revision = Revision::new(1 << 62);

/// When it was published above filters.
#[derive(Debug, Default)]
pub(super) struct Raises {
    count: u32,
    last: Option<Instant>,
    /// The largest revision of a filter that is still to be overtaken.
    reported: Revision,
}

/// Why a fleet cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// There is nothing to publish.
    #[error("there is no valid policy yet")]
    NoPolicy,
    /// It would leave no revisions for later documents.
    #[error("the revision must be below {LARGEST}")]
    TooLarge,
    /// A restart would publish below it again.
    #[error("the revision cannot be stored, and nothing is published: {0}")]
    Store(#[from] StoreUnavailable),
}

impl Publisher {
    /// The largest revision of a filter that is overtaken without a person.
    pub fn most_ahead(&self, kind: Kind) -> Revision {
        let later = Revision::new(wall().after(MOST_AHEAD).unix_millis());
        let published = self.documents.revision(kind);
        published.unwrap_or_default().max(later)
    }

    /// Publishes both documents above a revision that a filter reports, unless that was done a moment ago. Then it
    /// returns the time until the next try.
    pub fn publish_above(&self, kind: Kind, ahead: Revision, now: Instant) -> Option<Duration> {
        let mut state = self.state.lock();
        let published = self.documents.revision(kind)?;
        // One that follows has the same a moment later.
        if published >= ahead || state.raises.count > MOST_RAISES || !self.store.leads() {
            return None;
        }
        let raises = &mut state.raises;
        raises.reported = raises.reported.max(ahead);
        let next_at = raises.last.map(|last| last + PAUSE);
        if let Some(next_at) = next_at.filter(|next_at| *next_at > now) {
            return Some(next_at - now);
        }
        raises.count += 1;
        if raises.count > MOST_RAISES {
            error!(
                "filters are repeatedly ahead of this controller: another controller serves them too; stop one of them, and use `ombre recover` or restart this one"
            );
            return None;
        }
        raises.last = Some(now);
        let above = std::mem::take(&mut raises.reported);
        warn!(kind = kind.name(), %above, "a filter is ahead of this controller: publishing above it");
        // What cannot be stored is published too: until then these filters ignore every decision.
        let _ = self.raise(&mut state, above, true);
        None
    }

    /// Publishes both documents above this revision, as a person commanded, and returns the revision of the policy.
    ///
    /// # Errors
    /// When there is no policy, when the revision is too large, or when it cannot be stored. Then nothing changes.
    pub fn recover(&self, above: Revision) -> Result<Revision, RecoverError> {
        if above >= LARGEST {
            return Err(RecoverError::TooLarge);
        }
        let mut state = self.state.lock();
        let revision = self.raise(&mut state, above, false)?;
        state.raises = Raises::default();
        Ok(revision)
    }

    /// A number above all revisions so far, for something that is ordered among the documents.
    pub fn draw_revision(&self) -> Revision {
        next(&mut self.state.lock().revisions)
    }

    fn raise(
        &self,
        state: &mut State,
        above: Revision,
        urgent: bool,
    ) -> Result<Revision, RecoverError> {
        let mut active = self.status().active.ok_or(RecoverError::NoPolicy)?;
        let mut revisions = state.revisions;
        revisions.last = revisions.last.max(above);
        active.revision = next(&mut revisions);
        revisions.policy = Some(PublishedPolicy {
            fingerprint: active.compiled.fingerprint,
            revision: active.revision,
        });
        revisions.decisions = next(&mut revisions);
        let revision = active.revision;
        self.commit(state, active, revisions, Change::of_policy(urgent))?;
        Ok(revision)
    }
}
