//! Policy files on this machine. With several controllers each has its own copies, and an edit of any of them counts.

use std::path::PathBuf;
use std::sync::Arc;

use ombre_language::problem::{Problem, Problems};
use ombre_runtime::files::watch::{Hint, Watch};
use ombre_runtime::files::{Inventory, NewestFile, Reader};
use ombre_runtime::store::Role;
use ombre_runtime::store::access::AskError;
use ombre_store::{PolicyFile, Question};
use tokio::task::{JoinError, spawn_blocking};
use tracing::{debug, info};

use super::own_files::OwnFiles;
use super::{PolicySource, Selector};
use crate::policies::propose::{Proposal, Verdict, identity};
use crate::policies::publish::Publisher;
use crate::policies::selection::Selection;

/// Watched files and directories.
pub struct FileSource {
    paths: Vec<PathBuf>,
    publisher: Arc<Publisher>,
    inventory: Inventory,
    watch: Watch,
    /// The notification that has not been looked into.
    hint: Hint,
    /// Which files were edited here, where other controllers have their own.
    own: OwnFiles,
    /// The files that have missed an edit by another controller.
    outdated: Vec<Problem>,
    /// Identifies the files in force with which they were compared.
    compared: u64,
}

impl PolicySource for FileSource {
    fn notified(&mut self) -> impl Future<Output = ()> {
        // At once, also if the future is never polled.
        self.watch.follow(&self.inventory);
        async { self.hint = self.watch.changed().await }
    }

    /// A file that is being written is read when it is closed.
    async fn has_changed(&mut self) -> Result<bool, JoinError> {
        let hint = std::mem::replace(&mut self.hint, Hint::Nearby);
        if self.watch.is_being_written() {
            return Ok(false);
        }
        let before = self.inventory.clone();
        let unchanged = spawn_blocking(move || {
            if hint == Hint::Nearby && !before.may_have_changed() {
                return Some(before);
            }
            Some(before.again()).filter(|now| now.same_content(&before))
        });
        let Some(now) = unchanged.await? else {
            return Ok(true);
        };
        self.inventory = now;
        Ok(self.has_missed_an_edit())
    }

    async fn select(&mut self, mut selector: Selector) -> Result<Option<Selection>, JoinError> {
        // A selection with refusals repeats the one before, which has compared the files.
        if selector.refused.is_none() {
            let (selection, inventory) = self.read(selector.clone()).await?;
            if self.watch.is_being_written() {
                // It may have been read in the middle. Its content will differ from now, so that it is read again.
                return Ok(None);
            }
            self.inventory = inventory;
            self.outdated = self.outdated(&selection, &selector).await?;
            if self.outdated.is_empty() {
                return Ok(Some(selection));
            }
        }
        let refused = selector.refused.iter().flat_map(Problems::iter);
        let held = self.outdated.iter().chain(refused).cloned().collect();
        selector.refused = Problems::none_of(held).err();
        Ok(Some(self.read(selector).await?.0))
    }

    async fn forward(&mut self, selection: &mut Selection) -> bool {
        let active = self.publisher.status().active;
        let in_force = active.map(|active| active.files).unwrap_or_default();
        let proposal = Proposal::new(selection.files.clone(), self.compared);
        if selection.loaded.is_none() || proposal.is_in_force() {
            return false;
        }
        let body = postcard::to_vec(&proposal).unwrap_or_default();
        let store = self.publisher.store();
        let answer = tokio::select! {
            answer = store.ask_leader(Question::Policy, body) => answer,
            // It publishes its files itself.
            () = store.becomes(Role::Leader) => Err(AskError::NoLeader),
        };
        match answer.map(|answer| postcard::from_bytes(&answer)) {
            Ok(Ok(Verdict::Published)) => {
                self.own.published(&selection.files);
                info!("the leader published the edited policy files");
                return false;
            }
            // It is sent again: the leader may be another one by then.
            Ok(Ok(Verdict::Refused(reason))) => {
                for file in selection.files.iter().filter(|it| !in_force.contains(it)) {
                    let text = format!("the leader refuses it: {reason}");
                    let problem = Problem::of_file(&file.path, text);
                    selection.rejected.insert(file.path.clone(), problem.into());
                }
            }
            Ok(Ok(Verdict::Outdated) | Err(_)) => {}
            Err(error) => debug!(%error, "resending the edited policy files to the leader"),
        }
        true
    }
}

impl FileSource {
    /// A source that has read nothing yet.
    pub fn new(paths: Vec<PathBuf>, publisher: Arc<Publisher>) -> Self {
        Self {
            inventory: Inventory::unread(&paths),
            paths,
            publisher,
            watch: Watch::default(),
            hint: Hint::Nearby,
            own: OwnFiles::default(),
            outdated: Vec::new(),
            compared: 0,
        }
    }

    async fn read(&self, selector: Selector) -> Result<(Selection, Inventory), JoinError> {
        let (paths, is_shared) = (self.paths.clone(), self.publisher.is_shared());
        spawn_blocking(move || {
            let reader = Reader::default();
            let mut newest = reader.newest_after(&paths, selector.status.last_good());
            if let Some(active) = selector.status.active.as_ref().filter(|_| is_shared) {
                let own = active
                    .files
                    .iter()
                    .filter(|it| !selector.is_foreign(&it.path));
                add_missing(&mut newest, own);
            }
            (selector.select(&newest, &reader), reader.inventory())
        })
        .await
    }

    /// The files that have missed an edit by another controller.
    async fn outdated(
        &mut self,
        selection: &Selection,
        selector: &Selector,
    ) -> Result<Vec<Problem>, JoinError> {
        let publisher = Arc::clone(&self.publisher);
        if !publisher.is_shared() {
            return Ok(Vec::new());
        }
        let mut own = std::mem::take(&mut self.own);
        // In place of a file that cannot be used stands its last good version.
        let files = selection.files.iter();
        let files = files.filter(|file| !selection.rejected.contains_key(&file.path));
        let files = files.filter(|file| !selector.is_foreign(&file.path));
        let files: Vec<PolicyFile> = files.cloned().collect();
        // Those that the selection was made from: it repeats the other source's documents among them.
        let active = selector.status.active.as_ref();
        let in_force = active.map(|it| Arc::clone(&it.files)).unwrap_or_default();
        let compared = spawn_blocking(move || {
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

    /// Whether other policy files are in force than those with which the files of this machine were compared.
    fn has_missed_an_edit(&self) -> bool {
        let active = self.publisher.status().active;
        self.publisher.is_shared()
            && active.is_some_and(|active| identity(&active.files) != self.compared)
    }
}

/// Adds the files in force that this controller does not have: another one may know more of them. Their services must not
/// disappear.
fn add_missing<'f>(newest: &mut Vec<NewestFile>, in_force: impl Iterator<Item = &'f PolicyFile>) {
    for file in in_force {
        if newest.iter().all(|own| own.path != file.path) {
            let text = "is not among the policy files of this controller: its active version stays; start all controllers with the same files, and empty a file to remove it";
            newest.push(NewestFile {
                path: file.path.clone(),
                text: Err(Problem::of_file(&file.path, text)),
            });
        }
    }
}
