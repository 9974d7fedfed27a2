//! Groups the commands, and the options of the controller, by task.

use std::fmt::Write as _;

use clap::{Arg, Command};

const COMMANDS: [(&str, &str); 9] = [
    (
        "Common commands",
        "release status why promote pause resume rollback history",
    ),
    (
        "Get started",
        "init run serve doctor filter example bootstrap",
    ),
    (
        "Write policies",
        "validate plan explain assign schema simulate record",
    ),
    ("Watch releases", "releases envoys wait audit console"),
    (
        "Control releases",
        "approve accept set-weight follow-policy unlock",
    ),
    ("Run experiments", "experiment"),
    ("Override", "override route blackout"),
    (
        "Administer",
        "token backup restore migrate accept-store recover",
    ),
    ("Help", "completions man"),
];

/// Each heading with the beginnings of its options. The first match counts.
const OPTIONS: [(&str, &str); 7] = [
    ("Policy", "policy kubernetes"),
    ("Evidence", "envoy-admin evidence- promql- guardrail"),
    ("Envoys", "local-socket delivery- xds-"),
    (
        "API and console",
        "listen api- access console oidc- session",
    ),
    ("Notifications", "webhook slack-"),
    ("Audit log", "audit-"),
    (
        "Storage",
        "state-dir store sync-log- experiment- lease name",
    ),
];

/// The same command line with grouped help.
pub(super) fn grouped(command: Command) -> Command {
    let mut list = String::new();
    for (heading, names) in COMMANDS {
        let _ = writeln!(list, "{heading}:");
        for found in names
            .split(' ')
            .filter_map(|name| command.find_subcommand(name))
        {
            let about = found
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let summary = about.split(". ").next().unwrap_or_default();
            let _ = writeln!(list, "  {:14} {summary}", found.get_name());
        }
        list.push('\n');
    }
    let template = "{about}\n\n{usage-heading} {usage}\n\nLIST\
        Options:\n{options}{after-help}";
    let with_headings = |controller: Command| controller.mut_args(with_heading);
    command
        .help_template(template.replace("LIST", &list))
        .mut_subcommand("serve", with_headings)
        .mut_subcommand("run", with_headings)
}

fn with_heading(arg: Arg) -> Arg {
    let name = arg.get_long().unwrap_or_default();
    let mut groups = OPTIONS.into_iter();
    match groups.find(|(_, starts)| starts.split(' ').any(|start| name.starts_with(start))) {
        Some((heading, _)) => arg.help_heading(heading),
        None => arg,
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::cli;

    #[test]
    fn every_command_is_in_one_group() {
        let command = cli::command();
        let mut all = Vec::from_iter(command.get_subcommands().map(Command::get_name));
        let mut listed = Vec::from_iter(COMMANDS.iter().flat_map(|(_, names)| names.split(' ')));
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn help_leads_with_the_daily_commands() {
        let help = grouped(cli::command()).render_long_help().to_string();
        assert!(help.starts_with("Canary releases"), "{help}");
        let first = help.split("\n\n").nth(2).unwrap().lines().skip(1);
        let names = Vec::from_iter(first.filter_map(|line| line.split_whitespace().next()));
        assert_eq!(
            names.join(" "),
            "release status why promote pause resume rollback history"
        );
    }

    /// Other tests generate these files from the help, the API and the status of every phase and hold.
    #[test]
    fn help_and_messages_use_no_retired_phrase() {
        let files = [
            "../docs/reference/cli.md",
            "../docs/reference/api.md",
            "../docs/policy.schema.json",
            "src/cli/status/golden.txt",
        ];
        let texts = files.map(|file| std::fs::read_to_string(file).unwrap());
        let retired = "fail back|fails back|failed back|fail-back|cohort|a person|by itself|asked for it|is suspected|way back";
        for line in texts.concat().lines() {
            // The name of this hold is a value of the API.
            let line = line.trim_start_matches("other fail-backs:").to_lowercase();
            assert!(
                !retired.split('|').any(|phrase| line.contains(phrase)),
                "{line}"
            );
        }
    }

    #[test]
    fn few_options_of_the_controller_have_no_group() {
        let command = grouped(cli::command());
        let options = command
            .find_subcommand("serve")
            .expect("known")
            .get_arguments();
        let other = options.filter(|arg| arg.get_help_heading().is_none());
        let other = Vec::from_iter(other.filter_map(Arg::get_long));
        assert_eq!(other, ["ca-file", "log-format"]);
    }
}
