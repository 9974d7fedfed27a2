//! Policy files of several controllers: an edit on any of their machines is published by the one that leads.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ombre_language::problem::Problem;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tracing::{debug, info};

use super::{Loader, PolicyCheck};
use crate::files::{NewestFile, StoredFiles};
use crate::policies::propose::{Proposal, Verdict, identity};
use crate::policies::selection::Selection;
use crate::store::access::AskError;
use crate::store::{PolicyFile, Question};

/// The time between two looks at what other controllers propose.
const LOOK: Duration = Duration::from_millis(250);

impl<C: PolicyCheck> Loader<C> {
    /// Sends an edit of this machine to the controller that leads.
    pub(super) async fn propose(&mut self, selection: Selection) -> Result<(), JoinError> {
        let Selection {
            files,
            mut rejected,
            loaded,
        } = selection;
        let active = self.publisher.status().active;
        let in_force = active.map(|active| active.files).unwrap_or_default();
        let proposal = Proposal::new(files.clone(), self.compared);
        if loaded.is_none() || proposal.is_in_force() {
            self.report(rejected);
            self.unstored = false;
            return Ok(());
        }
        let body = postcard::to_allocvec(&proposal).unwrap_or_default();
        let store = self.publisher.store();
        let answer = tokio::select! {
            answer = store.ask_leader(Question::Policy, body) => answer,
            // It publishes its files itself.
            () = self.leads() => Err(AskError::NoLeader),
        };
        let verdict = answer.map(|answer| postcard::from_bytes(&answer));
        self.unstored = !matches!(verdict, Ok(Ok(Verdict::Published)));
        match verdict {
            Ok(Ok(Verdict::Published)) => {
                self.own.published(&files);
                info!("the leader has published the edited policy files");
            }
            // It is sent again: the leader may be another one by then.
            Ok(Ok(Verdict::Refused(reason))) => {
                let edited = files.iter().filter(|file| !in_force.contains(file));
                rejected.extend(edited.map(|file| {
                    let problem = format!("the controller that leads refuses it: {reason}");
                    (
                        file.path.clone(),
                        Problem::of_file(&file.path, problem).into(),
                    )
                }));
            }
            Ok(Ok(Verdict::Outdated) | Err(_)) => {}
            Err(error) => debug!(%error, "the edited policy files are sent to the leader again"),
        }
        self.report(rejected);
        Ok(())
    }

    async fn leads(&self) {
        while !self.publisher.leads() {
            sleep(LOOK).await;
        }
    }

    /// The files that have missed an edit by another controller.
    pub(super) async fn outdated(
        &mut self,
        selection: &Selection,
    ) -> Result<Vec<Problem>, JoinError> {
        let publisher = Arc::clone(&self.publisher);
        if !publisher.is_shared() {
            return Ok(Vec::new());
        }
        let mut own = std::mem::take(&mut self.own);
        // In place of a file that cannot be used stands its last good version.
        let files = selection.files.iter();
        let files = files.filter(|file| !selection.rejected.contains_key(&file.path));
        let files: Vec<PolicyFile> = files.cloned().collect();
        let compared = spawn_blocking(move || {
            let active = publisher.status().active;
            let in_force = active.map(|active| active.files).unwrap_or_default();
            let found = own.outdated(&files, &in_force, |path, hash| {
                publisher.policy_version(path, hash)
            });
            let held = |file: &&PolicyFile| found.iter().any(|it| it.file == file.path);
            for file in files.iter().filter(held) {
                publisher.hold_back(file);
            }
            (own, found, identity(&in_force))
        });
        let (own, found, compared) = compared.await?;
        (self.own, self.compared) = (own, compared);
        Ok(found)
    }

    /// Waits until another controller proposes something. Cancelling a call loses nothing.
    pub(super) async fn proposed(&self) {
        if !self.publisher.is_shared() {
            return pending().await;
        }
        while !self.publisher.store().is_asked(Question::Policy).await {
            sleep(LOOK).await;
        }
    }

    /// Checks and publishes what other controllers propose.
    pub(super) async fn answer(&mut self) -> Result<(), JoinError> {
        for (id, proposal) in self.publisher.store().questions(Question::Policy).await {
            let verdict = match postcard::from_bytes(&proposal) {
                Ok(proposal) => self.judge(proposal).await?,
                Err(_) => Verdict::Refused("the leader is of another release".to_owned()),
            };
            let answer = postcard::to_allocvec(&verdict).unwrap_or_default();
            self.publisher.store().answer(id, answer).await;
        }
        // The files of this machine may have missed it.
        self.load().await
    }

    /// Whether other policy files are in force than those with which the files of this machine were compared.
    pub(super) fn has_missed_an_edit(&self) -> bool {
        let active = self.publisher.status().active;
        self.publisher.is_shared()
            && active.is_some_and(|active| identity(&active.files) != self.compared)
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

/// Adds the files in force that this controller does not have: another one may know more of them. Their services must not
/// disappear.
pub(super) fn add_missing(newest: &mut Vec<NewestFile>, in_force: &[PolicyFile]) {
    for file in in_force {
        if newest.iter().all(|own| own.path != file.path) {
            let text = "is not among the policy files of this controller: its version in force stays; start all controllers with the same files, and empty one to take it away";
            newest.push(NewestFile {
                path: file.path.clone(),
                text: Err(Problem::of_file(&file.path, text)),
            });
        }
    }
}
