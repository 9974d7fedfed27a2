//! Carries out the commands in the annotations of Releases, each once, and tells the result in an Event.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::policies::publish::Publisher;
use ombre_engine::{CommandError, Handle, ServiceView};
use ombre_kubernetes::client::Client;
use ombre_kubernetes::command::{ANNOTATION, AnnotatedCommand};
use ombre_kubernetes::names::Key;
use ombre_kubernetes::objects::Release;
use ombre_kubernetes::status::Event;
use ombre_release::machine::{Command, CommandRequest, Expected, Hold};
use ombre_runtime::terminal::is_invisible;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;
use xxhash_rust::xxh64::xxh64;

use super::source::Reconciled;

const INTERVAL: Duration = Duration::from_millis(250);

/// Follows the annotations while this controller leads.
pub(crate) struct Commands {
    pub client: Client,
    pub(crate) reconciled: watch::Receiver<Option<Arc<Reconciled>>>,
    pub publisher: Arc<Publisher>,
    pub releases: Handle,
}

/// What has become of one value of the annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Applied,
    /// An earlier run of a controller has applied it, or its release has ended.
    Outdated,
    Refused(String),
    /// It is tried again.
    Pending(String),
}

impl Commands {
    pub(crate) async fn run(self) {
        let mut known = HashMap::<Key, (String, Outcome)>::new();
        while self.reconciled.has_changed().is_ok() {
            sleep(INTERVAL).await;
            let mut earlier = std::mem::take(&mut known);
            for (key, release, text) in self.annotated() {
                let before = earlier.remove(&key).filter(|(own, _)| *own == text);
                let before = before.map(|(_, outcome)| outcome);
                let outcome = match &before {
                    None | Some(Outcome::Pending(_)) => self.apply(&key, &release, &text).await,
                    Some(settled) => settled.clone(),
                };
                if before.as_ref() != Some(&outcome) {
                    self.announce(&key, &release, &outcome).await;
                }
                known.insert(key, (text, outcome));
            }
        }
    }

    fn annotated(&self) -> Vec<(Key, Arc<Release>, String)> {
        let is_deciding = self.publisher.leads() && self.releases.snapshot().has_begun;
        let Some(reconciled) = self.reconciled.borrow().clone().filter(|_| is_deciding) else {
            return Vec::new();
        };
        let objects = reconciled.objects.borrow();
        let releases = objects.releases.items.iter().flatten();
        releases
            .filter_map(|(key, it)| {
                let text = it.command.clone()?;
                Some((key.clone(), Arc::clone(it), text))
            })
            .collect()
    }

    async fn apply(&self, key: &Key, release: &Release, text: &str) -> Outcome {
        let given = match text.replace(is_invisible, " ").parse::<AnnotatedCommand>() {
            Ok(given) => given,
            Err(error) => return Outcome::Refused(error.to_string()),
        };
        let (service, snapshot) = (key.service(), self.releases.snapshot());
        let view = snapshot.services.iter().find(|it| {
            let is_named = |id| given.is_for(id, it.state.serial.is_some());
            it.service == service && it.build_id.as_deref().is_some_and(is_named)
        });
        let Some(view) = view else {
            let why = format!("`{}` is not a candidate with users", given.revision);
            return Outcome::Pending(why);
        };
        let mut expected = Expected::default();
        if given.command == Command::Promote {
            if let Some(obstacle) = obstacle_to_promotion(view) {
                return Outcome::Refused(obstacle.to_owned());
            }
            // The next step may have one.
            expected.share = Some(view.share);
        }
        let identity = format!("{} {text}", release.edition.uid);
        let request = CommandRequest {
            command: given.command,
            actor: format!("the annotation of {key}"),
            reason: given.reason,
            expected,
            gate: None,
            key: Some(format!("{:016x}", xxh64(identity.as_bytes(), 0))),
        };
        match self.releases.command(service, request).await {
            Ok(()) => Outcome::Applied,
            Err(CommandError::Repeated(_) | CommandError::NoRelease(_)) => Outcome::Outdated,
            Err(
                error
                @ (CommandError::Unrouted(_) | CommandError::Store(_) | CommandError::Stopped),
            ) => Outcome::Pending(error.to_string()),
            Err(error) => Outcome::Refused(error.to_string()),
        }
    }

    async fn announce(&self, key: &Key, release: &Release, outcome: &Outcome) {
        let (is_warning, reason, what) = match outcome {
            Outcome::Outdated => return,
            Outcome::Applied => (false, "CommandApplied", "was applied".to_owned()),
            Outcome::Pending(why) => (false, "CommandPending", format!("waits: {why}")),
            Outcome::Refused(why) => (true, "CommandRefused", format!("was refused: {why}")),
        };
        let event = Event {
            is_warning,
            reason: reason.to_owned(),
            note: format!("the command in `{ANNOTATION}` {what:.900}"),
        };
        if let Err(error) = self.client.record(key, release, event).await {
            warn!(release = %key, %error, "an Event of a Release cannot be written");
        }
    }
}

/// Whoever may edit a Release need not have the right to approve its steps, nor to skip its gates.
fn obstacle_to_promotion(view: &ServiceView) -> Option<&'static str> {
    let is_held_by = |hold: Hold| view.held_by.contains(&hold.into());
    if view.state.is_out() {
        Some("the build has been rolled back")
    } else if is_held_by(Hold::Approval) || is_held_by(Hold::Gate) {
        Some("this step waits for an approval or a gate")
    } else {
        None
    }
}
