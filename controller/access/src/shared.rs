//! One access file for all controllers with the same PostgreSQL. An edit on one machine holds everywhere within a second. A
//! file that has missed an edit changes nothing, because it would bring back a token that was taken away.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ombre_language::load::SourceFile;
use ombre_runtime::audit::{Audit, AuditEntry, AuditOutcome};
use ombre_runtime::clock::wall;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::AccessVersion;
use serde_json::json;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::{Access, raw};

/// The time between two looks at the database.
const PAUSE: Duration = Duration::from_millis(500);

/// Keeps the rules of this controller the same as those in the database.
pub(super) struct SharedAccess {
    store: Arc<StoreAccess>,
    access: Arc<Access>,
    audit: Audit,
    /// The file on this machine, and the valid texts that it gets.
    path: Option<PathBuf>,
    texts: UnboundedReceiver<String>,
    /// The last of them that the database has seen, and those after it.
    proposed: Option<String>,
    pending: VecDeque<String>,
    in_force: Option<AccessVersion>,
    /// The text from which the rules were made.
    applied: Option<String>,
}

impl SharedAccess {
    /// Applies the version in force, and follows it until `stop` becomes true. Blocks for the first look.
    pub(super) fn start(
        store: Arc<StoreAccess>,
        access: Arc<Access>,
        audit: Audit,
        path: Option<PathBuf>,
        texts: UnboundedReceiver<String>,
        stop: watch::Receiver<bool>,
    ) {
        let shared = Self {
            in_force: AccessVersion::read_copy(store.dir()),
            proposed: AccessVersion::read_proposed(store.dir()),
            store,
            access,
            audit,
            path,
            texts,
            pending: VecDeque::new(),
            applied: None,
        };
        tokio::spawn(shared.look().run(stop));
    }

    async fn run(mut self, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            sleep(PAUSE).await;
            match spawn_blocking(move || self.look()).await {
                Ok(next) => self = next,
                Err(error) => return error!(%error, "stopped watching the access file"),
            }
        }
    }

    fn look(mut self) -> Self {
        while let Ok(text) = self.texts.try_recv() {
            self.pending.push_back(text);
        }
        // The release loop reports a database that is away.
        if self.exchange().is_ok() {
            self.report_difference();
        }
        self.apply();
        self
    }

    fn exchange(&mut self) -> Result<(), StoreUnavailable> {
        self.read()?;
        while let Some(text) = self.pending.front() {
            self.store.write_as_peer(|store| {
                store.propose_access(text, self.proposed.as_deref(), wall())
            })?;
            if let Err(error) = AccessVersion::write_proposed(self.store.dir(), text) {
                warn!(%error, "after a restart an edit of the access file may be refused");
            }
            self.read()?;
            self.proposed = self.pending.pop_front();
            // Each edit that changes nothing is reported.
            self.access.problem.send_replace(None);
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(), StoreUnavailable> {
        if let Some(newer) = self
            .store
            .write_as_peer(|store| store.newer_access(self.in_force.as_ref()))?
        {
            if let Err(error) = newer.write_copy(self.store.dir()) {
                warn!(%error, "the copy of the access file cannot be written");
            }
            self.in_force = Some(newer);
        }
        Ok(())
    }

    /// While the database is away, an edit of the version in force holds here: a token can always be taken away.
    fn apply(&mut self) {
        let in_force = self.in_force.as_ref().map(|version| &version.text);
        let mut own = self.proposed.iter().chain(&self.pending);
        let is_edit = in_force.is_none_or(|base| own.any(|text| text == base));
        let text = self.pending.back().filter(|_| is_edit).or(in_force);
        let Some(text) = text
            .filter(|text| Some(*text) != self.applied.as_ref())
            .cloned()
        else {
            return;
        };
        self.applied = Some(text.clone());
        let path = self
            .path
            .clone()
            .unwrap_or_else(|| AccessVersion::copy_path(self.store.dir()));
        let name = path.display().to_string();
        match raw::parse(SourceFile { name, text }) {
            Ok(rules) => {
                info!(principals = rules.members.len(), "access file active");
                self.access.replace(rules);
            }
            Err(problems) => {
                error!(%problems, "cannot load the shared access file; keeping the previous version")
            }
        }
    }

    /// Names a file that is not the version in force. All controllers show the same audit log, and so that has it too.
    fn report_difference(&self) {
        let in_force = self.in_force.as_ref().map(|version| &version.text);
        let differs = self.proposed.is_some() && self.proposed.as_ref() != in_force;
        let problem = self.path.as_ref().filter(|_| differs).map(|path| {
            let copy = AccessVersion::copy_path(self.store.dir());
            format!("the access file `{}` has missed an edit on another machine, and is ignored: copy `{}` over it, wait five seconds, then repeat your edit", path.display(), copy.display())
        });
        if self.access.problem.send_replace(problem.clone()) != problem
            && let Some(problem) = problem
        {
            warn!("{problem}");
            self.audit.record(AuditEntry {
                principal: None,
                action: "access file".to_owned(),
                service: None,
                detail: json!({ "problems": problem }),
                outcome: AuditOutcome::Refused,
            });
        }
    }
}
