//! Renders `docs/reference/cli.md` from the definitions of the commands.

use clap::{Arg, Command};
use ombre_controller::cli;
use ombre_tests::reference::{check, head, row};

/// Options that most commands have. The page lists them once.
const SHARED: [&str; 5] = [
    "controller",
    "state-dir",
    "token-file",
    "admin-socket",
    "ca-file",
];

#[test]
fn cli_reference_is_current() {
    let ombre = cli::command();
    let status = ombre.find_subcommand("status").unwrap().get_arguments();
    let shared = status.filter(|arg| arg.get_long().is_some_and(|it| SHARED.contains(&it)));
    let shared = Vec::from_iter(ombre.get_arguments().chain(shared));
    let mut page =
        "[Pipelines](../releasing/pipelines.md) has the exit codes and the JSON output.\n"
            .to_owned();
    page += &index();
    page += &format!(
        "\n## Shared options\n\nEvery command has `--output`. The sections below name the others that a command has.\n\n{}",
        table(&shared)
    );
    let mut pending = Vec::from_iter(ombre.get_subcommands().map(|it| ("ombre".to_owned(), it)));
    pending.reverse();
    while let Some((parent, command)) = pending.pop() {
        let name = format!("{parent} {}", command.get_name());
        page += &section(&name, command, &shared);
        let position = pending.len();
        for inner in command.get_subcommands() {
            pending.insert(position, (name.clone(), inner));
        }
    }
    check("cli.md", "CLI reference", &page).unwrap();
}

/// The commands in the groups of `--help`.
fn index() -> String {
    let mut ombre = std::process::Command::new(env!("CARGO_BIN_EXE_ombre"));
    let help = String::from_utf8(ombre.arg("--help").output().unwrap().stdout).unwrap();
    let groups = help.split("\n\n").skip(2);
    let mut index = String::new();
    for group in groups.take_while(|it| !it.starts_with("Options")) {
        let (heading, commands) = group.split_once(":\n").unwrap();
        index += &format!("\n{}", head(&[heading, "Description"]));
        for line in commands.lines() {
            let (name, about) = line.trim().split_once(' ').unwrap();
            index += &row(&[&format!("[`ombre {name}`](#ombre-{name})"), about.trim()]);
        }
    }
    index
}

fn section(name: &str, command: &Command, shared: &[&Arg]) -> String {
    let is_shared = |arg: &&Arg| shared.iter().any(|it| cells(it) == cells(arg));
    let visible = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) = visible.partition(is_shared);
    let mut parts = vec![format!("\n## {name}\n"), format!("{}.\n", about(command))];
    parts.extend((!own.is_empty()).then(|| table(&own)));
    let shared = Vec::from_iter(
        shared
            .iter()
            .map(|it| format!("`--{}`", it.get_long().unwrap())),
    );
    parts.extend((!shared.is_empty()).then(|| {
        format!(
            "[Shared options](#shared-options): {}.\n",
            shared.join(", ")
        )
    }));
    parts.join("\n")
}

fn about(command: &Command) -> String {
    command.get_about().unwrap().to_string()
}

fn table(args: &[&Arg]) -> String {
    let rows = args
        .iter()
        .map(|arg| row(&cells(arg).each_ref().map(String::as_str)));
    head(&["Option", "Description", "Default", "Environment"]) + &String::from_iter(rows)
}

fn cells(arg: &Arg) -> [String; 4] {
    let takes_value = arg.get_action().takes_values();
    let value = arg
        .get_value_names()
        .map_or_else(|| arg.get_id().as_str().to_uppercase(), |it| it.join(" "));
    let flags = arg
        .get_short()
        .map(|it| format!("-{it},"))
        .into_iter()
        .chain(arg.get_long().map(|it| format!("--{it}")));
    let name = Vec::from_iter(flags.chain(takes_value.then_some(value))).join(" ");
    let mut help = format!("{}.", arg.get_help().unwrap());
    for value in arg
        .get_possible_values()
        .iter()
        .filter(|it| takes_value && !it.is_hide_set())
    {
        let meaning = value
            .get_help()
            .map(|it| format!(": {it}"))
            .unwrap_or_default();
        help += &format!(" `{}`{meaning}.", value.get_name());
    }
    let quoted = |text: &std::ffi::OsStr| format!("`{}`", text.display());
    let default = match arg.get_default_values().first().filter(|it| !it.is_empty()) {
        Some(default) => quoted(default),
        None if arg.is_required_set() => "required".to_owned(),
        None => String::new(),
    };
    [
        format!("`{name}`"),
        help,
        default,
        arg.get_env().map(quoted).unwrap_or_default(),
    ]
}
