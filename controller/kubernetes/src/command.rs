//! A command in a Release's annotation, for operators who have only `kubectl`. It names its build, so it can stay there
//! without affecting a later one.

use std::str::FromStr;

use ombre_release::machine::Command;

/// The annotation.
pub const ANNOTATION: &str = "ombre.dev/command";
const LONGEST: usize = 256;

/// `VERB REVISION [REASON]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnotatedCommand {
    /// What to do.
    pub command: Command,
    /// The candidate's revision, as the Release's status shows it.
    pub revision: String,
    /// Why.
    pub reason: String,
}

/// The annotation has no command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "write `rollback`, `pause`, `resume` or `promote`, then the candidate's revision, and optionally a reason, in at most {LONGEST} bytes"
)]
pub struct Malformed;

impl AnnotatedCommand {
    /// Whether it is for the candidate with this `build_id`. That of a workload is its template's revision and its attempt.
    pub fn is_for(&self, build_id: &str, is_workload: bool) -> bool {
        let template = build_id.rsplit_once('-').map(|(revision, _)| revision);
        build_id == self.revision || is_workload && template == Some(&self.revision)
    }
}

impl FromStr for AnnotatedCommand {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let mut words = text.split_whitespace();
        let command = match words.next().filter(|_| text.len() <= LONGEST) {
            Some("rollback") => Command::Rollback { force: false },
            Some("pause") => Command::Pause,
            Some("resume") => Command::Resume,
            Some("promote") => Command::Promote,
            _ => return Err(Malformed),
        };
        let revision = words.next().ok_or(Malformed)?.to_owned();
        let reason = Some(Vec::from_iter(words).join(" ")).filter(|it| !it.is_empty());
        Ok(Self {
            command,
            revision,
            reason: reason.unwrap_or_else(|| "no reason given".to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_has_a_verb_and_a_revision() {
        let long = format!("pause 7e94 {}", "x".repeat(LONGEST));
        for (text, expected) in [
            ("pause 7e94", Ok((Command::Pause, "no reason given"))),
            (" promote  7e94 step\n2\n", Ok((Command::Promote, "step 2"))),
            ("rollback", Err(Malformed)),
            ("approve 7e94", Err(Malformed)),
            ("", Err(Malformed)),
            (&long, Err(Malformed)),
        ] {
            let parsed = text.parse::<AnnotatedCommand>();
            let found = parsed.as_ref().map(|it| (it.command, &*it.reason));
            assert_eq!(found.map_err(|it| *it), expected, "{text}");
        }
    }

    #[test]
    fn command_is_for_every_attempt_of_its_template_alone() {
        let command: AnnotatedCommand = "pause 7e94".parse().unwrap();
        let builds = ["7e94", "7e94-ab123", "7e945-ab123", "ab12-7e94"];
        assert_eq!(
            builds.map(|it| command.is_for(it, true)),
            [true, true, false, false]
        );
        assert!(!command.is_for("7e94-rc1", false));
    }
}
