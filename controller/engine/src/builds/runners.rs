//! What the loop knows of the runners of jobs beside what the slots store. A restart begins it anew.

use std::collections::BTreeMap;

use ombre_plan::document::Revision;
use ombre_plan::token::TokenHash;
use ombre_release::builds::Slots;
use ombre_release::duration::Moment;
use ombre_release::jobs::{Heartbeats, LEASE};

use super::AuthorizedRequest;

pub(crate) struct Runners {
    pub(crate) heartbeats: Heartbeats,
    /// By service, the job that SIGTERM has ended, until it is known where its users are better off.
    pub(super) terminated: BTreeMap<String, AuthorizedRequest>,
    /// By service, the first revision with the token of its last smoke test.
    smoke_revisions: BTreeMap<String, (TokenHash, Option<Revision>)>,
}

impl Runners {
    pub(crate) fn new(now: Moment) -> Self {
        Self {
            heartbeats: Heartbeats::new(now),
            terminated: BTreeMap::new(),
            smoke_revisions: BTreeMap::new(),
        }
    }

    /// The revision that a smoke test waits for. Later ones, such as those of a failover, must not keep it waiting.
    pub(super) fn revision_with_token(
        &mut self,
        service: &str,
        hash: TokenHash,
        newest: Option<Revision>,
    ) -> Option<Revision> {
        let first = self
            .smoke_revisions
            .entry(service.to_owned())
            .or_insert((hash, newest));
        if first.0 != hash {
            *first = (hash, newest);
        }
        first.1
    }

    /// Whether a pipeline may be about to deploy the stable build to home. Separate commands are heard by their build.
    pub(super) fn is_expected_home(&self, service: &str, slots: &Slots, now: Moment) -> bool {
        let liveness = self.heartbeats.liveness(service);
        let is_shipped =
            |build| slots.job_table().expects_job(build, &liveness) || liveness.has(build);
        now.since(slots.changed_at()) < LEASE
            || slots.stable.build.as_deref().is_some_and(is_shipped)
    }

    /// Whether the candidate's job is gone.
    pub(super) fn is_orphaned(&self, service: &str, slots: &Slots) -> bool {
        let (build, liveness) = (
            slots.spare.build.as_deref(),
            self.heartbeats.liveness(service),
        );
        build.is_some_and(|it| slots.job_table().is_orphaned(it, &liveness))
    }
}
