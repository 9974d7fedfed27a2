//! The command line: one file for each subcommand, with its options and what it does. The help texts are the
//! reference of the options.

pub mod accept_store;
pub mod actor;
pub mod assign;
pub mod audit;
pub mod backup;
pub mod bootstrap;
pub mod commands;
pub mod completions;
pub mod console;
pub mod controller_client;
pub mod credentials;
pub mod doctor;
pub mod embedded;
pub mod envoys;
pub mod exit;
pub mod experiment;
pub mod explain;
pub mod guardrail_args;
mod help;
pub mod history;
pub mod init;
pub mod migrate;
pub mod output;
pub mod overrides;
pub mod plan;
mod propagation;
pub mod record;
pub mod recover;
pub mod run;
pub mod schema;
pub mod serve;
pub mod server_args;
pub mod simulate;
pub mod state_dir;
pub mod status;
mod table;
pub mod token;
pub mod validate;
mod values;
pub mod wait;
pub mod why;

use std::env;
use std::io::{self, Write};

use clap::{CommandFactory, FromArgMatches, Parser};
use ombre_release::machine::Command;

use exit::Ended;
use output::{OutputFormat, Unread};

/// What to type when something burns. `--help` ends with it.
const EMERGENCY: &str = "In an emergency:
  ombre status                                      what needs a person, and what to type
  ombre rollback SERVICE --reason WHY               take the traffic of a new version away
  ombre rollback '*' --reason WHY                   the same for every service
  ombre override send SERVICE v2 --to v1 --reason WHY
                                                    send the requests of any version to another one
  ombre route off ROUTE --for 1h --reason WHY       answer a route with 404
  ombre pause '*' --reason WHY                      let no new version get more traffic
  ombre blackout --for 8h --reason WHY              the same, and it ends by itself";

/// Gray release behind Envoy.
#[derive(Debug, Parser)]
#[command(name = "ombre", version, about, propagate_version = true, after_help = EMERGENCY)]
pub struct Cli {
    /// The format of answers, on standard output, and of errors, on standard error.
    #[arg(long, short, value_enum, default_value_t = OutputFormat::Text, global = true)]
    pub output: OutputFormat,
    /// What to do.
    #[command(subcommand)]
    pub subcommand: Subcommand,
}

/// Runs the command line of this process.
#[must_use]
pub fn main() -> Ended {
    // `-h` keeps the flat list of commands, which scripts may read.
    let command = match env::args_os().any(|arg| arg == "-h") {
        true => Cli::command(),
        false => help::grouped(Cli::command()),
    };
    let matches = without_empty_variables(command).try_get_matches();
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => return refuse(&error),
    };
    let output = cli.output;
    match cli.run() {
        Ok(ended) => ended,
        Err(error) if error.is::<Unread>() => Ended::Done,
        Err(error) => {
            // Nothing can be done when nobody reads it, and `eprintln!` would panic.
            let _ = writeln!(io::stderr(), "{}", output.error(&error));
            Ended::Failed
        }
    }
}

/// A variable that is set to nothing counts as not set: containers often have such.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|arg| {
        let value = arg.get_env().and_then(env::var_os);
        match value.is_some_and(|value| value.is_empty()) {
            true => arg.env(None::<&'static str>),
            false => arg,
        }
    });
    command.mut_subcommands(without_empty_variables)
}

/// Prints the help that was asked for, or what is wrong with the arguments. clap would exit with 2, which `wait` and `plan`
/// need for something else.
fn refuse(error: &clap::Error) -> Ended {
    let output = OutputFormat::of_broken(env::args_os());
    if !error.use_stderr() || output.is_text() {
        let _ = error.print();
    } else {
        let text = problem(&error.to_string());
        let _ = writeln!(io::stderr(), "{}", output.error(&anyhow::Error::msg(text)));
    }
    match error.use_stderr() {
        true => Ended::Failed,
        false => Ended::Done,
    }
}

/// What is wrong with the arguments, in one line and without the usage.
fn problem(text: &str) -> String {
    let lines = text.lines().map(str::trim);
    let lines =
        lines.take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"));
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Subcommand {
    /// Add ombre to an Envoy's configuration. Writes a new configuration, a policy that moves no request, and the filter.
    /// With --for it writes the resources for Istio or Envoy Gateway instead.
    Init(init::InitArgs),
    /// Check the controller and its Envoys from end to end, and say what to mend. Exits with 0 when all is well, and with 2
    /// when something is not.
    Doctor(doctor::DoctorArgs),
    /// Run the controller: watch the policy files, deliver them to Envoy and move releases.
    Serve(Box<serve::ServeArgs>),
    /// Run the controller and an Envoy for a policy with `clusters` and `listeners`. Ctrl-C ends both.
    Run(Box<run::RunArgs>),
    /// Write the filter that Envoy loads to a file.
    Filter(embedded::FilterArgs),
    /// Print an example of an Envoy configuration or a policy.
    Example(embedded::ExampleArgs),
    /// Check policy files. Exits with 0 when they are valid, else with 1.
    Validate(validate::ValidateArgs),
    /// Show what policy files would change, and whom they would move. Exits with 0 when nothing changes, with 2 when
    /// something does, and with 1 when the files would be refused.
    Plan(plan::PlanArgs),
    /// Show which version would serve a request, and why.
    Explain(explain::ExplainArgs),
    /// Print the experiment groups of users, whose ids are read from standard input.
    Assign(assign::AssignArgs),
    /// Make tokens for the access file.
    Token(token::TokenArgs),
    /// Print the JSON Schema of policy files, for editors.
    Schema(schema::SchemaArgs),
    /// Show what needs a person, and where the traffic of each service is and why; or one service in full.
    Status(status::StatusArgs),
    /// Show the last moves of a release, with the evidence behind each.
    Why(why::WhyArgs),
    /// Show what each Envoy does with the traffic, and whether it follows.
    Envoys(envoys::EnvoysArgs),
    /// Move a release one step forward.
    Promote(commands::PromoteArgs),
    /// Let a release take its next step when the evidence allows it, if the policy wants a person to look at this one. Or
    /// open a gate.
    Approve(commands::ApproveArgs),
    /// Take no further step by itself until `resume`. A candidate that fails is still failed back.
    Pause(commands::PauseArgs),
    /// End a pause. After an aborted fail-back, return to the phase before it.
    Resume(commands::CommandArgs),
    /// Fail a release back now. It stays failed back until `promote`.
    Rollback(commands::RollbackArgs),
    /// Set the candidate's share of the traffic and keep it.
    SetWeight(commands::SetWeightArgs),
    /// Give the candidate the policy's weight, and follow edits of it again.
    FollowPolicy(commands::CommandArgs),
    /// Unlock a release that failed back too often.
    Unlock(commands::CommandArgs),
    /// Show the results of experiments, and stop, ship or resume them.
    Experiment(experiment::ExperimentArgs),
    /// Decide something beside the releases: send a version's requests to another one, or refuse writes to it.
    Override(overrides::OverrideArgs),
    /// Switch a route off, or on again.
    Route(overrides::RouteArgs),
    /// Let no release go forward until a time, of any service. Candidates that fail are still failed back.
    Blackout(overrides::BlackoutArgs),
    /// Wait until a release is stable or has failed back. Exits with 0 when it ended as asked, with 2 when it ended
    /// otherwise, with 3 when the time is up, and with 1 when the controller does not answer.
    Wait(wait::WaitArgs),
    /// Show what happened to services, newest first: moves, commands, overrides and edits of the policy.
    History(history::HistoryArgs),
    /// Show who changed something, and who tried to, newest first.
    Audit(audit::AuditArgs),
    /// Show when releases would have moved with a recording, and why.
    Simulate(simulate::SimulateArgs),
    /// Record the input of a running release loop for `simulate`, until interrupted.
    Record(record::RecordArgs),
    /// Copy the controller's database into a file, also while the controller runs.
    Backup(backup::BackupArgs),
    /// Replace the controller's database by a backup, also while the controller runs.
    Restore(backup::RestoreArgs),
    /// Create the tables in PostgreSQL, or bring them up to date. `serve --store` needs them.
    Migrate(migrate::MigrateArgs),
    /// Say what holds after the PostgreSQL database went back in time, by a backup or a replica that lacked the last changes.
    AcceptStore(accept_store::AcceptStoreArgs),
    /// Print a link that opens the console in a browser, signed in as you. It works once, within 15 minutes.
    Console(controller_client::ControllerArgs),
    /// Bring back Envoys that are ahead of the controller and ignore what it publishes.
    Recover(recover::RecoverArgs),
    /// Print the bootstrap configuration of an Envoy that gets everything else by xDS.
    Bootstrap(bootstrap::BootstrapArgs),
    /// Print the completions for a shell.
    Completions(completions::CompletionsArgs),
    /// Write the manual pages.
    Man(completions::ManArgs),
}

impl Cli {
    /// Runs the subcommand.
    pub fn run(self) -> anyhow::Result<Ended> {
        let output = self.output;
        let done = match self.subcommand {
            Subcommand::Init(args) => init::run(&args, output),
            Subcommand::Doctor(args) => return doctor::run(&args, output),
            Subcommand::Serve(args) => serve::run(*args),
            Subcommand::Run(args) => run::run(*args, output),
            Subcommand::Filter(args) => embedded::write_filter(&args, output),
            Subcommand::Example(args) => embedded::print_example(&args, output),
            Subcommand::Validate(args) => validate::run(&args, output),
            Subcommand::Plan(args) => return plan::run(&args, output),
            Subcommand::Explain(args) => explain::run(&args, output),
            Subcommand::Assign(args) => assign::run(&args, output),
            Subcommand::Token(args) => token::run(&args, output),
            Subcommand::Schema(args) => schema::run(&args, output),
            Subcommand::Status(args) => status::run(&args, output),
            Subcommand::Why(args) => why::run(&args, output),
            Subcommand::Envoys(args) => envoys::run(&args, output),
            Subcommand::Promote(args) => return commands::promote(&args, output),
            Subcommand::Approve(args) => return commands::approve(&args, output),
            Subcommand::Pause(args) => return commands::pause(&args, output),
            Subcommand::Resume(args) => return commands::run(&args, Command::Resume, output),
            Subcommand::FollowPolicy(args) => {
                return commands::run(&args, Command::FollowPolicy, output);
            }
            Subcommand::Unlock(args) => return commands::run(&args, Command::Unlock, output),
            Subcommand::Rollback(args) => return commands::rollback(&args, output),
            Subcommand::SetWeight(args) => {
                return commands::run(&args.command, Command::SetWeight(args.weight), output);
            }
            Subcommand::Experiment(args) => experiment::run(&args, output),
            Subcommand::Override(args) => overrides::run(&args, output),
            Subcommand::Route(args) => overrides::route(&args, output),
            Subcommand::Blackout(args) => overrides::blackout(&args, output),
            Subcommand::Wait(args) => return wait::run(&args, output),
            Subcommand::History(args) => history::run(&args, output),
            Subcommand::Audit(args) => audit::run(&args, output),
            Subcommand::Simulate(args) => simulate::run(&args, output),
            Subcommand::Record(args) => record::run(&args, output),
            Subcommand::Backup(args) => backup::backup(&args, output),
            Subcommand::Restore(args) => backup::restore(&args, output),
            Subcommand::Migrate(args) => migrate::run(&args, output),
            Subcommand::AcceptStore(args) => accept_store::run(&args, output),
            Subcommand::Console(args) => console::run(&args, output),
            Subcommand::Recover(args) => recover::run(&args, output),
            Subcommand::Bootstrap(args) => bootstrap::run(&args, output),
            Subcommand::Completions(args) => completions::run(&args, output),
            Subcommand::Man(args) => completions::man(&args, output),
        };
        done.map(|()| Ended::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn refusal_says_what_is_missing_in_one_line() {
        for (args, expected) in [
            (
                &["rollback", "shop"][..],
                "the following required arguments were not provided: --reason <",
            ),
            (
                &["rollback", "shop", "--reson", "a"],
                "unexpected argument '--reson' found tip: a similar argument exists: '--reason'",
            ),
        ] {
            let error = Cli::try_parse_from([&["ombre"], args].concat()).unwrap_err();
            let text = problem(&error.to_string());
            assert!(text.starts_with(expected), "{text}");
            assert!(
                !text.contains("Usage") && !text.contains("--help"),
                "{text}"
            );
        }
    }
}
