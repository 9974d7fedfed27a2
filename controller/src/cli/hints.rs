//! Names ombre's command when somebody types one of Argo Rollouts or kubectl. clap would suggest a similar spelling.

use clap::error::{ContextKind, ContextValue, Error};

/// What users type, and what does that here.
const HINTS: [(&str, &str); 11] = [
    (
        "abort",
        "`ombre rollback SERVICE --reason WHY` sends all traffic to the stable version",
    ),
    (
        "retry",
        "`ombre release SERVICE --build BUILD --retry` retries a failed build, and `ombre promote SERVICE --reason WHY` any candidate",
    ),
    (
        "undo",
        "`ombre release SERVICE --undo --build BUILD -- DEPLOY` returns to the previous stable build",
    ),
    (
        "get list describe",
        "`ombre status [SERVICE] [--watch]` shows releases",
    ),
    (
        "dashboard",
        "`ombre console` prints a link to the web console",
    ),
    ("version", "`ombre --version` prints the version"),
    ("lint", "`ombre validate FILE` checks a policy"),
    (
        "set create deploy",
        "`ombre release SERVICE --build BUILD` releases a build, and `ombre set-weight` sets its share",
    ),
    (
        "restart",
        "ombre manages no processes: restart them with your deployment tool",
    ),
    ("terminate", "`ombre experiment stop` ends an experiment"),
    (
        "--full",
        "`ombre set-weight SERVICE 100 --reason WHY` skips the remaining steps",
    ),
];

/// The error, with a hint in place of clap's suggestions if there is one.
pub(super) fn with_hint(mut error: Error) -> Error {
    let typed = error
        .get(ContextKind::InvalidSubcommand)
        .or(error.get(ContextKind::InvalidArg));
    let typed = typed.map(ToString::to_string).unwrap_or_default();
    let usage = error
        .get(ContextKind::Usage)
        .map(ToString::to_string)
        .unwrap_or_default();
    // The words mean something else below other commands, such as `ombre experiment`.
    let is_in_place = usage
        .split(' ')
        .nth(2)
        .is_some_and(|word| word == "promote" || word.starts_with(['[', '<']));
    let hint = HINTS
        .iter()
        .find(|(words, _)| is_in_place && words.split(' ').any(|word| word == typed));
    if let Some((_, hint)) = hint {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![hint.into()]),
        );
    }
    error
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn commands_of_argo_rollouts_name_their_equivalent() {
        for (typed, expected) in [
            ("abort shop", "`ombre rollback"),
            ("retry rollout shop", "--retry`"),
            ("undo shop", "--undo --build"),
            ("-o json get rollout shop", "`ombre status"),
            ("dashboard", "`ombre console`"),
            ("version", "`ombre --version`"),
            ("promote shop --full", "`ombre set-weight SERVICE 100"),
            (
                "promote --full shop --reason x",
                "`ombre set-weight SERVICE 100",
            ),
            ("statsu", "'status'"),
        ] {
            let error =
                Cli::try_parse_from(["ombre"].into_iter().chain(typed.split(' '))).unwrap_err();
            let text = with_hint(error).to_string();
            assert!(
                text.contains(expected) && text.matches("tip:").count() == 1,
                "{typed}: {text}"
            );
        }
    }
}
