//! Notices changes of files by notifications of the system. Where these fail (network file systems, exhausted
//! inotify watches), `load` checks every two seconds. Directories are watched instead of files, because
//! editors and Kubernetes replace files. A file that is being written counts as changed when it is closed:
//! the first half of a policy may be valid too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use notify::event::{AccessKind, AccessMode, ModifyKind};
use notify::{Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tracing::{debug, warn};

use super::directory::is_listed;
use crate::files::Inventory;

/// A write is over when nothing has happened for this long.
const QUIET: Duration = Duration::from_millis(10);
/// A file that is written all the time is read after this time.
const PATIENCE: Duration = Duration::from_millis(100);
/// How long an open file is waited for. Some programs never close theirs.
const OPEN_LIMIT: Duration = Duration::from_secs(3);

/// Watches the directories of the files that were read.
pub struct Watch {
    watcher: Option<RecommendedWatcher>,
    signal: Arc<Signal>,
    directories: BTreeMap<PathBuf, Identity>,
}

/// What a notification was about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// A file was written or replaced. Its metadata may look unchanged, because the clocks of file systems
    /// are coarse.
    Written,
    /// Something else changed, such as a symlink on the way to a file.
    Nearby,
}

/// Device and inode. A directory that is replaced needs a new watch.
type Identity = Option<(u64, u64)>;

#[derive(Default)]
struct Signal {
    happened: Notify,
    written: AtomicBool,
    /// The watched files, each with the time since when it is open for writing.
    files: Mutex<BTreeMap<PathBuf, Option<Instant>>>,
}

impl Default for Watch {
    fn default() -> Self {
        let signal = Arc::new(Signal::default());
        let sender = Arc::clone(&signal);
        let watcher = notify::recommended_watcher(move |event| sender.take(event))
            .inspect_err(|error| warn!(%error, "file notifications are unavailable: polling every two seconds"))
            .ok();
        Self {
            watcher,
            signal,
            directories: BTreeMap::new(),
        }
    }
}

impl Watch {
    /// Watches these files and no others. Call it again from time to time, for directories that appeared or
    /// were replaced; it is cheap when nothing changed.
    pub fn follow(&mut self, inventory: &Inventory) {
        let files: BTreeSet<PathBuf> = inventory.paths().flat_map(names).collect();
        let wanted: BTreeMap<PathBuf, Identity> = files
            .iter()
            .map(|file| directory(file))
            .chain(
                inventory
                    .paths()
                    .filter(|path| path.is_dir())
                    .map(Path::to_owned),
            )
            .map(|directory| (directory.clone(), identity(&directory)))
            .collect();
        let mut known = self.signal.files.lock();
        let files = files.into_iter().map(|file| {
            let open = known.remove(&file).flatten();
            (file, open)
        });
        let files = Vec::from_iter(files);
        // A new file of a watched directory has not been read while it is open.
        known.retain(|_, open| open.is_some_and(|since| since.elapsed() < OPEN_LIMIT));
        known.extend(files);
        drop(known);
        if wanted == self.directories {
            return;
        }
        if let Some(watcher) = &mut self.watcher {
            follow(watcher, &self.directories, &wanted);
        }
        self.directories = wanted;
        // A change between reading and watching causes no notification.
        self.signal.happened.notify_one();
    }

    /// Whether a file is open for writing, so that reading it may give half of the content.
    pub fn is_being_written(&self) -> bool {
        self.signal.open_until().is_some()
    }

    /// Waits until a change is over and all files are closed. Cancelling a call loses no write.
    pub async fn changed(&self) -> Hint {
        // A cancelled call may have seen a write already.
        if !self.signal.written.load(Ordering::Acquire) {
            self.signal.happened.notified().await;
        }
        let begun = Instant::now();
        let (patience, limit) = (begun + PATIENCE, begun + OPEN_LIMIT);
        loop {
            let quiet = patience.min(Instant::now() + QUIET);
            let held = self.signal.open_until().map(|until| until.min(limit));
            let happened = timeout_at(held.unwrap_or(quiet), self.signal.happened.notified()).await;
            let now = Instant::now();
            let done = (happened.is_err() || now >= patience) && !self.is_being_written();
            if done || now >= limit {
                break;
            }
        }
        if self.signal.written.swap(false, Ordering::AcqRel) {
            Hint::Written
        } else {
            Hint::Nearby
        }
    }
}

impl Signal {
    fn take(&self, event: notify::Result<Event>) {
        let is_written = match event {
            Ok(event) if !is_change(event.kind) => return,
            Ok(event) => self.note(&event) || event.need_rescan(),
            Err(error) => {
                debug!(%error, "file notification lost");
                true
            }
        };
        if is_written {
            self.written.store(true, Ordering::Release);
        }
        self.happened.notify_one();
    }

    /// Whether the event is about a watched file. A write opens it; closing, removing or replacing it ends that.
    fn note(&self, event: &Event) -> bool {
        let mut files = self.files.lock();
        let mut is_watched = false;
        for path in &event.paths {
            if is_listed(path)
                && path
                    .parent()
                    .is_some_and(|parent| files.contains_key(parent))
            {
                files.entry(path.clone()).or_default();
            }
            let Some(open) = files.get_mut(path) else {
                continue;
            };
            is_watched = true;
            match event.kind {
                EventKind::Modify(ModifyKind::Data(_)) => *open = open.or(Some(Instant::now())),
                EventKind::Modify(ModifyKind::Metadata(_)) => {}
                _ => *open = None,
            }
        }
        is_watched
    }

    /// How long the open files are waited for. `None`: no file is open.
    fn open_until(&self) -> Option<Instant> {
        let now = Instant::now();
        let files = self.files.lock();
        let until = files.values().flatten().map(|since| *since + OPEN_LIMIT);
        until.filter(|until| *until > now).max()
    }
}

fn follow(
    watcher: &mut RecommendedWatcher,
    before: &BTreeMap<PathBuf, Identity>,
    wanted: &BTreeMap<PathBuf, Identity>,
) {
    for (directory, identity) in before {
        if wanted.get(directory) != Some(identity) {
            // Fails if the directory is gone, which removed its watch.
            let _ = watcher.unwatch(directory);
        }
    }
    for (directory, identity) in wanted {
        if identity.is_none() || before.get(directory) == Some(identity) {
            continue;
        }
        // Kubernetes removes a directory as soon as it has swapped it, and the next round watches its successor.
        if let Err(error) = watcher.watch(directory, RecursiveMode::NonRecursive)
            && directory.exists()
        {
            warn!(directory = %directory.display(), %error, "cannot watch this directory: polling every two seconds");
        }
    }
}

/// Reading a file causes a notification too. Treating it as a change would make every load cause the next.
const fn is_change(kind: EventKind) -> bool {
    !matches!(kind, EventKind::Access(access) if !matches!(access, AccessKind::Close(AccessMode::Write)))
}

/// The paths under which changes of this file are reported: its own, and the target of its symlinks.
fn names(path: &Path) -> impl Iterator<Item = PathBuf> {
    let own = path
        .file_name()
        .map(|name| directory(path).join(name))
        .unwrap_or_else(|| path.to_owned());
    let real = own.is_symlink().then(|| fs::canonicalize(path).ok());
    [Some(own), real.flatten()].into_iter().flatten()
}

fn directory(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

fn identity(directory: &Path) -> Identity {
    let meta = fs::metadata(directory).ok()?;
    Some((meta.dev(), meta.ino()))
}

#[cfg(test)]
mod tests;
