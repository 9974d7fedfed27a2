//! Where policies come from. A source reads documents; the loader checks and publishes them, and the publisher's status
//! says which were refused.

mod files;
mod own_files;

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::load::Files;
use ombre_language::problem::Problems;
use ombre_runtime::clock::wall;
use ombre_runtime::files::NewestFile;
use tokio::task::JoinError;

use super::publish::PublisherStatus;
use super::selection::{Candidates, PolicySet, Selection};
pub use files::FileSource;

/// A set of named policy documents that changes over time.
pub trait PolicySource: Send + Sync + 'static {
    /// Waits until the documents may have changed. Cancel safe.
    fn notified(&mut self) -> impl Future<Output = ()> + Send;

    /// Whether they differ from those of the last selection. Asked after each notification, and periodically.
    fn has_changed(&mut self) -> impl Future<Output = Result<bool, JoinError>> + Send;

    /// Hands all documents to the selector: one that is left out is deleted. `None` while they cannot be read completely,
    /// which changes nothing.
    fn select(
        &mut self,
        selector: Selector,
    ) -> impl Future<Output = Result<Option<Selection>, JoinError>> + Send;

    /// On a follower: sends the leader the edits that it cannot see itself. Returns whether to try again.
    fn forward(&mut self, _: &mut Selection) -> impl Future<Output = bool> + Send {
        async { false }
    }
}

/// Chooses between the newest and the last good version of each document.
#[derive(Clone)]
pub struct Selector {
    pub(super) set: PolicySet,
    pub(super) status: PublisherStatus,
    /// Problems that were found beside validation.
    pub(super) refused: Option<Problems>,
    /// The prefix of the documents of another source, and all of them.
    pub(super) beside: Option<(&'static str, Arc<[NewestFile]>)>,
}

impl Selector {
    /// What is active.
    pub const fn status(&self) -> &PublisherStatus {
        &self.status
    }

    /// Adds the documents of another source, whose names begin with `prefix`.
    pub fn beside(self, prefix: &'static str, documents: Arc<[NewestFile]>) -> Self {
        let beside = Some((prefix, documents));
        Self { beside, ..self }
    }

    /// Forgets the refusals of these documents, because other versions take their place.
    pub fn without(self, replaced: &BTreeMap<String, Problems>) -> Self {
        let refused = self.refused.iter().flat_map(Problems::iter);
        let kept = refused.filter(|it| !replaced.contains_key(&it.file));
        let refused = Problems::none_of(kept.cloned().collect()).err();
        Self { refused, ..self }
    }

    /// Whether a document belongs to the other source.
    fn is_foreign(&self, name: &str) -> bool {
        self.beside
            .iter()
            .any(|(prefix, _)| name.starts_with(prefix))
    }

    /// Parses and validates. `files` resolves what the documents include. Blocks.
    pub fn select(self, newest: &[NewestFile], files: &dyn Files) -> Selection {
        let beside = self
            .beside
            .iter()
            .flat_map(|(_, documents)| documents.iter());
        let candidates = Candidates {
            newest: &Vec::from_iter(newest.iter().chain(beside).cloned()),
            files,
            last_good: self.status.last_good(),
            refused: self.refused,
            now: wall(),
        };
        candidates.select(self.set)
    }
}
