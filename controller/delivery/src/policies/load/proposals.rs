//! The leader checks and publishes the edits that followers forward.

use std::future::pending;
use std::time::Duration;

use ombre_runtime::files::StoredFiles;
use ombre_store::Question;
use tokio::task::JoinError;
use tokio::time::sleep;

use super::{Loader, PolicyCheck};
use crate::policies::propose::{Proposal, Verdict, identity};
use crate::policies::publish::Publisher;
use crate::policies::selection::Selection;
use crate::policies::source::PolicySource;

/// The time between two looks at what other controllers propose.
const LOOK: Duration = Duration::from_millis(250);

/// Waits until another controller proposes something. Cancelling a call loses nothing.
pub(super) async fn proposed(publisher: &Publisher) {
    if !publisher.is_shared() {
        return pending().await;
    }
    while !publisher.store().is_asked(Question::Policy).await {
        sleep(LOOK).await;
    }
}

impl<C: PolicyCheck, S: PolicySource> Loader<C, S> {
    /// Checks and publishes what other controllers propose.
    pub(super) async fn answer(&mut self) -> Result<(), JoinError> {
        for (id, proposal) in self.publisher.store().questions(Question::Policy).await {
            let verdict = match postcard::from_bytes(&proposal) {
                Ok(proposal) => self.judge(proposal).await?,
                Err(_) => Verdict::Refused("the leader runs a different ombre version".to_owned()),
            };
            let answer = postcard::to_vec(&verdict).unwrap_or_default();
            self.publisher.store().answer(id, answer).await;
        }
        // The files of this machine may have missed it.
        self.load().await
    }

    async fn judge(&mut self, proposal: Proposal) -> Result<Verdict, JoinError> {
        let active = self.publisher.status().active;
        let in_force = active.map(|active| active.files).unwrap_or_default();
        let Some(files) = proposal.files(&in_force) else {
            return Ok(Verdict::Outdated);
        };
        let loaded = match StoredFiles(&files).load() {
            Ok(loaded) => loaded,
            Err(problems) => return Ok(Verdict::Refused(problems.to_string())),
        };
        if let Err(problems) = self.check(&loaded.policy).await {
            return Ok(Verdict::Refused(problems.to_string()));
        }
        let status = self.publisher.status();
        self.reloads = status.reloads;
        let rejected = status.rejected.iter();
        let rejected = rejected.map(|file| (file.path.clone(), file.problems.clone()));
        let proposed = identity(&files);
        let selection = Selection {
            loaded: Some(loaded),
            files,
            rejected: rejected.collect(),
        };
        self.publish(selection).await?;
        let active = self.publisher.status().active;
        let is_active = active.is_some_and(|active| identity(&active.files) == proposed);
        Ok(match is_active {
            true => Verdict::Published,
            false => Verdict::Outdated,
        })
    }
}
