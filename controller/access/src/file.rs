//! Follows the access file. A broken one changes nothing: the last good one holds.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ombre_language::load::SourceFile;
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::audit::{Audit, AuditEntry, AuditOutcome};
use ombre_runtime::files::watch::Watch;
use ombre_runtime::files::{Inventory, Reader};
use serde_json::json;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{error, info};

use super::{Access, raw};

/// How often the file is read where the system does not report changes.
const INTERVAL: Duration = Duration::from_secs(2);

/// An access file that is followed.
pub(crate) struct AccessFile {
    path: PathBuf,
    access: Arc<Access>,
    audit: Audit,
    /// Takes valid texts, where several controllers have to agree on one.
    shared: Option<UnboundedSender<String>>,
    /// What was read last.
    seen: Option<Result<String, Problem>>,
}

impl AccessFile {
    /// Reads the file for the first time.
    pub(crate) fn open(
        path: PathBuf,
        access: Arc<Access>,
        audit: Audit,
        shared: Option<UnboundedSender<String>>,
    ) -> Self {
        let mut file = Self {
            path,
            access,
            audit,
            shared,
            seen: None,
        };
        file.reload();
        file
    }

    /// Follows the file until `stop` becomes true.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut watch = Watch::default();
        loop {
            watch.follow(&Inventory::unread(std::slice::from_ref(&self.path)));
            tokio::select! {
                _ = watch.changed() => {}
                () = sleep(INTERVAL) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            // Half of a file may be valid too.
            if !watch.is_being_written() {
                self.reload();
            }
        }
    }

    fn take(&self, text: String) -> Result<(), Problems> {
        let name = self.path.display().to_string();
        let rules = raw::parse(SourceFile {
            name,
            text: text.clone(),
        })?;
        match &self.shared {
            // Fails when the controller stops.
            Some(shared) => drop(shared.send(text)),
            None => {
                info!(file = %self.path.display(), principals = rules.members.len(), "access file active");
                self.access.replace(rules);
            }
        }
        Ok(())
    }

    /// Replaces the rules if the file has changed and is valid.
    fn reload(&mut self) {
        let newest = Reader::default().newest(std::slice::from_ref(&self.path));
        let newest = newest.into_iter().next().map(|file| file.text);
        if newest == self.seen {
            return;
        }
        self.seen.clone_from(&newest);
        let Some(text) = newest else { return };
        let (outcome, problems) = match text
            .map_err(Problems::from)
            .and_then(|text| self.take(text))
        {
            Ok(()) => (AuditOutcome::Done, None),
            Err(problems) if self.access.has_rules() => {
                error!(%problems, "access file rejected; keeping the last good version");
                (AuditOutcome::Refused, Some(problems.to_string()))
            }
            Err(problems) => {
                error!(%problems, "access file rejected, with no earlier version: only local sockets have access");
                (AuditOutcome::Refused, Some(problems.to_string()))
            }
        };
        self.audit.record(AuditEntry {
            principal: None,
            action: "access file".to_owned(),
            service: None,
            detail: json!({ "file": self.path.display().to_string(), "problems": problems }),
            outcome,
        });
    }
}
