//! Keeps the published documents in a file beside the local socket. An Envoy that starts while the controller is down
//! routes by them.

use std::sync::Arc;

use ombre_listen::SocketFolder;
use ombre_plan::document::{Kind, Revision, join, split};
use ombre_plan::plan::slot_note;
use ombre_runtime::logging::LogLimit;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::policies::publish::Publisher;

static UNWRITTEN: LogLimit = LogLimit::new();

/// The file of the last run speaks for Envoys that are stopped, or too old to say which slots are stable.
pub fn recall(folder: &SocketFolder, publisher: &Publisher) {
    if let Ok(documents) = split(&folder.last_known().unwrap_or_default()) {
        publisher.hear_notes(slot_note(documents.policy), |_| true);
    }
}

/// Replaces the file after each publication, until `stop` becomes true.
pub async fn keep(
    folder: SocketFolder,
    publisher: Arc<Publisher>,
    mut stop: watch::Receiver<bool>,
) {
    let (mut changes, mut written) = (publisher.changes(), None);
    loop {
        changes.mark_unchanged();
        let is_last = *stop.borrow();
        let current = |kind| publisher.documents().subscribe(kind).borrow().clone();
        // Provisional documents may be older than those in the file.
        if let (Some(policy), Some(decisions)) = (current(Kind::Policy), current(Kind::Decisions))
            && policy.revision != Revision::PROVISIONAL
            && !publisher.knows_less()
            && written != Some(decisions.revision)
        {
            let folder = folder.clone();
            let is_written = spawn_blocking(move || {
                let policy = policy.without_queries();
                write(&folder, &join(&policy.bytes, &decisions.bytes))
            });
            written = is_written
                .await
                .unwrap_or_default()
                .then_some(decisions.revision);
        }
        if is_last {
            return;
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            stopped = stop.changed() => if stopped.is_err() { return },
        }
    }
}

/// Returns whether the file has these documents now.
fn write(folder: &SocketFolder, joined: &[u8]) -> bool {
    // In the middle of a publication they do not belong together. Its end is another change.
    if split(joined).is_err() {
        return false;
    }
    let result = folder.replace_last_known(joined);
    if let Err(error) = &result
        && UNWRITTEN.pass("")
    {
        warn!(%error, "`last-known` cannot be written beside the local socket: an Envoy that starts while the controller is down uses its fallback clusters");
    }
    result.is_ok()
}
