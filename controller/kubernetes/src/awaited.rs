//! Whether the release of one pod template has ended, as a pipeline reads it from the API server. A new template does not
//! raise the Release's generation, so its conditions may still be those of the template before.

use serde::Deserialize;
use serde_json::Value;

use crate::deployment::revision;
use crate::json::{at, text};
use crate::mesh::Kind;
use crate::names::GROUP;
use crate::status::{Phase, Revision, Status};
pub use crate::workload::resources::DEPLOYMENT;

/// The kind `Release`.
pub const RELEASE: Kind = Kind::new(GROUP, "v1", "Release");

/// How the release of a template stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has not ended.
    Pending,
    /// All users have the template.
    Released,
    /// It has failed, or cannot go on.
    Failed,
}

/// The Deployment whose templates a Release ships.
pub fn deployment(release: &Value) -> Option<&str> {
    Some(text(release, "/spec/workload/deployment")).filter(|name| !name.is_empty())
}

/// The revision of that Deployment's template.
pub fn template(deployment: &Value) -> String {
    revision(at(deployment, "/spec/template"))
}

/// The outcome for a revision, and the Release's message.
pub fn outcome(release: &Value, revision: &str) -> (Outcome, String) {
    let status = Status::deserialize(at(release, "/status")).unwrap_or_default();
    let has = |version: &Option<Revision>| {
        version
            .as_ref()
            .is_some_and(|version| version.revision.as_deref() == Some(revision))
    };
    let holds = |name| {
        status
            .condition(name)
            .is_some_and(|condition| condition.status == "True")
    };
    let is_current = *at(release, "/metadata/generation") == status.observed_generation;
    let is_own = has(&status.candidate) || status.candidate.is_none() && has(&status.stable);
    match status
        .condition("Ready")
        .filter(|_| is_current && (is_own || !holds("Accepted")))
    {
        None => (
            Outcome::Pending,
            "waiting for the controller to observe this template".to_owned(),
        ),
        Some(ready) if holds("Stalled") => (
            Outcome::Failed,
            format!("{}: {}", ready.reason, ready.message),
        ),
        Some(ready) if holds("Ready") && has(&status.promoted) => {
            (Outcome::Released, ready.message.clone())
        }
        Some(ready) => (Outcome::Pending, ready.message.clone()),
    }
}

/// Whether an operator has resumed a workload's Deployment, and the status still has the verdict that held it back.
///
/// A resume changes neither the template nor the Release's generation, so [`outcome`] cannot tell.
pub fn is_overruled(release: &Value, deployment: &Value) -> bool {
    let status = Status::deserialize(at(release, "/status")).unwrap_or_default();
    let is_accepted = status
        .condition("Accepted")
        .is_some_and(|condition| condition.status == "True");
    // While it finishes a promoted candidate, ombre itself has resumed the Deployment.
    let is_held_back = status.candidate.is_some() && status.phase != Some(Phase::Finishing);
    is_accepted && is_held_back && *at(deployment, "/spec/paused") != true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_operators_resume_overrules_a_verdict() {
        for (name, phase, accepted, is_paused, expected) in [
            ("forced", "FailedBack", "True", false, true),
            ("stalled", "Waiting", "True", false, true),
            ("still_paused", "FailedBack", "True", true, false),
            ("stuck_rollout", "Finishing", "True", false, false),
            ("invalid_spec", "Waiting", "False", false, false),
        ] {
            let release = json!({
                "status": {
                    "phase": phase,
                    "candidate": { "version": "candidate" },
                    "conditions": [{ "type": "Accepted", "status": accepted }],
                },
            });
            let deployment = json!({ "spec": { "paused": is_paused.then_some(true) } });
            assert_eq!(is_overruled(&release, &deployment), expected, "{name}");
        }
    }
}
