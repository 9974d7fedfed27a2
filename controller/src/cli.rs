//! The command line: one file for each subcommand, with its options and what it does. The help texts are the
//! reference of the options.

mod accept_store;
mod actor;
mod assign;
mod audit;
mod backup;
mod bootstrap;
mod build_outcome;
mod commands;
mod completions;
mod console;
mod controller_client;
mod doctor;
mod embedded;
mod endpoint_table;
mod envoys;
pub mod exit;
mod experiment;
mod explain;
mod fallbacks;
mod guardrail_args;
mod help;
mod hints;
mod history;
mod init;
mod interrupts;
mod migrate;
mod output;
mod overrides;
mod plan;
mod polling;
mod progress;
mod record;
mod recover;
mod release;
mod releases;
mod run;
mod schema;
mod screen;
mod serve;
mod server_args;
mod simulate;
mod state_dir;
mod status;
mod table;
mod token;
mod validate;
mod values;
mod wait;
mod why;

use std::env;
use std::io::{self, Write};

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use ombre_release::machine::Command;
use ombre_runtime::terminal::is_invisible;

use crate::client::propagation;
use exit::Ended;
use output::{OutputFormat, Unread};

/// `--help` ends with these examples, and with what to type when something burns.
const EXAMPLES: &str = "API versions and colors:
  ombre init --api-version shop:v2=HOST:PORT --canary shop:v2=HOST:PORT
                                                    add v2, with its own builds
  ombre release shop-v2 --build BUILD -- DEPLOY     release a build of v2
  ombre explain '/api/v2/cart?color=preview'        show which version a request gets, and why

In an emergency:
  ombre status                                      show what needs attention, and how to fix it
  ombre rollback SERVICE --reason WHY               send all traffic to the stable version
  ombre rollback '*' --reason WHY                   do the same for every service
  ombre release SERVICE --build FIX --urgent -- DEPLOY
                                                    ship a hotfix
  ombre release SERVICE --undo --build BUILD -- DEPLOY
                                                    return to the previous stable build
  ombre override send SERVICE v2 --to v1 --reason WHY
                                                    send any version's requests to another version
  ombre route off ROUTE --for 1h --reason WHY       disable a route (404)
  ombre pause '*' --reason WHY                      pause all rollouts
  ombre blackout --for 8h --reason WHY              pause all rollouts for a limited time";

/// Canary releases, automatic rollbacks and A/B tests for Envoy.
#[derive(Debug, Parser)]
#[command(name = "ombre", version, long_version = ombre_runtime::version::long(), propagate_version = true, after_help = EXAMPLES)]
struct Cli {
    /// The format of results (standard output) and errors (standard error).
    #[arg(long, short, value_enum, default_value_t = OutputFormat::Text, global = true)]
    output: OutputFormat,
    /// What to do.
    #[command(subcommand)]
    subcommand: Subcommand,
}

/// The definition of the command line.
#[must_use]
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the command line of this process.
#[must_use]
pub fn main() -> Ended {
    // `-h` keeps the flat list of commands, which scripts may read.
    let command = match env::args_os().any(|arg| arg == "-h") {
        true => command(),
        false => help::grouped(command()),
    };
    let matches = without_empty_variables(command).try_get_matches();
    let cli = match matches.and_then(|it| Cli::read(&it)) {
        Ok(cli) => cli,
        Err(error) => return refuse(&hints::with_hint(error)),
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
    // clap would quote a line break or an escape sequence as it is.
    let is_plain = !env::args_os().any(|arg| arg.to_string_lossy().contains(is_invisible));
    if !error.use_stderr() || output.is_text() && is_plain {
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
enum Subcommand {
    /// Add ombre to an existing Envoy configuration. Writes a new configuration, the filter, and a policy that leaves
    /// routing unchanged. With `--for`, writes resources for Istio or Envoy Gateway instead.
    Init(Box<init::InitArgs>),
    /// Check the controller and its Envoys, and suggest fixes. Exits with 0 if all checks pass and 2 if any fails.
    Doctor(doctor::DoctorArgs),
    /// Run the controller. It watches the policy files, delivers them to Envoy and drives releases.
    Serve(Box<serve::ServeArgs>),
    /// Run the controller together with an Envoy. The policy must define `clusters` and `listeners`. Ctrl-C stops both.
    Run(Box<run::RunArgs>),
    /// Write the Wasm filter for Envoy to a file.
    Filter(embedded::FilterArgs),
    /// Print an example Envoy configuration or policy.
    Example(embedded::ExampleArgs),
    /// Validate policy files. Exits with 0 if they are valid and 1 otherwise.
    Validate(validate::ValidateArgs),
    /// Preview a policy change and the users it would move. Exits with 0 if nothing changes, 2 if something changes,
    /// and 1 if the files would be rejected.
    Plan(plan::PlanArgs),
    /// Show which version would serve a request, and why.
    Explain(explain::ExplainArgs),
    /// Print the experiment groups of users. Reads user IDs from standard input, one per line.
    Assign(assign::AssignArgs),
    /// Generate tokens for the access file.
    Token(token::TokenArgs),
    /// Print the JSON Schema for policy files. Editors use it for completion and validation.
    Schema(schema::SchemaArgs),
    /// Show each service's traffic and what needs attention. With a service name, show that service in detail.
    Status(status::StatusArgs),
    /// Show a release's recent transitions and their evidence.
    Why(why::WhyArgs),
    /// Show what each Envoy runs and whether it is up to date.
    Envoys(envoys::EnvoysArgs),
    /// Deploy and release a build. With a deploy command or `--wait`, exits with 0 if the build is promoted, 2 if it fails,
    /// and 3 on timeout. Repeating the command resumes the release, or gives the same result.
    Release(release::ReleaseArgs),
    /// Advance a release by one step.
    Promote(commands::PromoteArgs),
    /// Approve a release's next step, or open a gate. Applies to steps that require approval in the policy. The step is
    /// taken once the evidence allows it.
    Approve(commands::ApproveArgs),
    /// Accept an intended difference that holds a ramp, such as a new response size. This applies to the current
    /// build only. A failing candidate is still rolled back.
    Accept(commands::CommandArgs),
    /// Pause a release's automatic steps until `resume`. A failing candidate is still rolled back.
    Pause(commands::PauseArgs),
    /// Resume a paused release. After an aborted rollback, return to the previous phase.
    Resume(commands::CommandArgs),
    /// Roll back a release to the stable version now. Without slots, this also pauses the release: `promote` retries the
    /// candidate, and `resume` ends the pause.
    Rollback(commands::RollbackArgs),
    /// Set the candidate's traffic share and hold it there.
    SetWeight(commands::SetWeightArgs),
    /// Reset the candidate's share to the policy's weight. Later edits to the weight apply again.
    FollowPolicy(commands::CommandArgs),
    /// Unlock a release after too many rollbacks.
    Unlock(commands::CommandArgs),
    /// Show experiment results, import events, or stop, ship or resume an experiment.
    Experiment(experiment::ExperimentArgs),
    /// Reroute a version's requests or freeze its writes. Overrides apply independently of releases.
    Override(overrides::OverrideArgs),
    /// Disable or enable a route.
    Route(overrides::RouteArgs),
    /// Pause all rollouts until the given time. Failing candidates are still rolled back.
    Blackout(overrides::BlackoutArgs),
    /// Wait until a release is stable or rolled back. Exits with 0 on the requested outcome, 2 on any other
    /// outcome, 3 on timeout, and 1 if the controller does not respond.
    Wait(wait::WaitArgs),
    /// Show the history of services, newest first. It lists transitions, commands, overrides and policy edits.
    History(history::HistoryArgs),
    /// List releases with their results, newest first. `--output wide` shows whole build IDs and causes.
    Releases(releases::ReleasesArgs),
    /// Show the audit log, newest first. It lists who made or attempted each change.
    Audit(audit::AuditArgs),
    /// Replay a recording against a policy. Shows when each release would have moved, and why.
    Simulate(simulate::SimulateArgs),
    /// Record a running controller's release inputs for `simulate`. Runs until interrupted.
    Record(record::RecordArgs),
    /// Back up the controller's database to a file. Works while the controller is running.
    Backup(backup::BackupArgs),
    /// Restore the controller's database from a backup. Works while the controller is running.
    Restore(backup::RestoreArgs),
    /// Create or upgrade the PostgreSQL schema. Required before `serve --store`.
    Migrate(migrate::MigrateArgs),
    /// Confirm rollout state after a restore or a lossy database failover. Needed when PostgreSQL has lost recent changes,
    /// because it was restored from a backup or a lagging replica was promoted.
    AcceptStore(accept_store::AcceptStoreArgs),
    /// Print a sign-in link for the web console. The link signs you in once and expires after 15 minutes.
    Console(controller_client::ControllerArgs),
    /// Recover Envoys that are ahead of the controller. Such Envoys ignore the controller's updates.
    Recover(recover::RecoverArgs),
    /// Print a bootstrap configuration for an xDS-managed Envoy.
    Bootstrap(bootstrap::BootstrapArgs),
    /// Print a shell completion script.
    Completions(completions::CompletionsArgs),
    /// Write man pages to a directory.
    Man(completions::ManArgs),
}

impl Cli {
    /// Runs the subcommand.
    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut cli = Self::from_arg_matches(matches)?;
        if let (Subcommand::Assign(args), Some((_, own))) =
            (&mut cli.subcommand, matches.subcommand())
        {
            args.controller_source = own.value_source("controller");
        }
        Ok(cli)
    }

    fn run(self) -> anyhow::Result<Ended> {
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
            Subcommand::Release(args) => return release::run(&args, output),
            Subcommand::Promote(args) => return commands::promote(&args, output),
            Subcommand::Approve(args) => return commands::approve(&args, output),
            Subcommand::Accept(args) => return commands::run(&args, Command::Accept, output),
            Subcommand::Pause(args) => return commands::pause(&args, output),
            Subcommand::Resume(args) => return commands::run(&args, Command::Resume, output),
            Subcommand::FollowPolicy(args) => {
                return commands::run(&args, Command::FollowPolicy, output);
            }
            Subcommand::Unlock(args) => return commands::run(&args, Command::Unlock, output),
            Subcommand::Rollback(args) => return commands::rollback(&args, output),
            Subcommand::SetWeight(args) => return commands::set_weight(&args, output),
            Subcommand::Experiment(args) => experiment::run(&args, output),
            Subcommand::Override(args) => overrides::run(&args, output),
            Subcommand::Route(args) => overrides::route(&args, output),
            Subcommand::Blackout(args) => overrides::blackout(&args, output),
            Subcommand::Wait(args) => return wait::run(&args, output),
            Subcommand::History(args) => history::run(&args, output),
            Subcommand::Releases(args) => releases::run(&args, output),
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
        command().debug_assert();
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
