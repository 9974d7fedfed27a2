//! `ombre experiment`: lists experiments, shows their results, and stops, ships or resumes them.

mod import;
mod report;

use anyhow::ensure;
use ombre_api::experiments::{
    Experiment, ExperimentAction, ExperimentCommand, ExperimentList, ExperimentResults,
    ExperimentState,
};
use ombre_api::whole::Whole;
use ombre_experiments::csv;
use ombre_language::policy::is_name;

use super::actor::ActorArgs;
use super::controller_client::{ControllerArgs, ControllerClient, service_path, typed};
use super::output::OutputFormat;
use super::propagation::Followers;
pub(crate) use import::ImportArgs;

/// `ombre experiment`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExperimentArgs {
    /// What to do.
    #[command(subcommand)]
    pub subcommand: ExperimentSubcommand,
}

/// The subcommands of `ombre experiment`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum ExperimentSubcommand {
    /// List all experiments and their winning groups.
    List(ControllerArgs),
    /// Show the winner, each group's result for each goal, and group health.
    Results(ResultsArgs),
    /// Stop an experiment and move all its units to the first group. If a group is given, stop only that group.
    Stop(GroupArgs),
    /// End an experiment and move all its units to one group. Defaults to the winner.
    Ship(GroupArgs),
    /// Undo `stop` or `ship`. Units return to their own groups and measurement continues.
    Resume(ResumeArgs),
    /// Import, correct or delete events from a CSV, JSON or NDJSON file. Exits with 1 if a row is rejected.
    Import(ImportArgs),
}

/// One experiment of a controller.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExperimentName {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The name of the experiment.
    pub experiment: String,
}

/// `ombre experiment results`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ResultsArgs {
    /// The experiment.
    #[command(flatten)]
    pub of: ExperimentName,
    /// Print CSV, with one row per goal and group.
    #[arg(long, conflicts_with = "output")]
    pub csv: bool,
    /// Show the last experiment that had this name before, with other groups or another salt.
    #[arg(long)]
    pub previous: bool,
}

/// `ombre experiment stop` and `ship`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct GroupArgs {
    /// The experiment.
    #[command(flatten)]
    pub of: ExperimentName,
    /// Run only if the experiment is in this state, such as `running`.
    #[arg(long, value_name = "STATE", value_parser = state)]
    pub if_state: Option<ExperimentState>,
    /// The group to stop or ship.
    pub group: Option<String>,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// `ombre experiment resume`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ResumeArgs {
    /// The experiment.
    #[command(flatten)]
    pub of: ExperimentName,
    /// Who decides, and why.
    #[command(flatten)]
    pub by: ActorArgs,
}

/// Runs the subcommand.
pub(crate) fn run(args: &ExperimentArgs, output: OutputFormat) -> anyhow::Result<()> {
    let (of, command, group, by) = match &args.subcommand {
        ExperimentSubcommand::List(at) => {
            let list: Whole<ExperimentList> =
                typed(ControllerClient::new(at)?.get("/v1/experiments"))?;
            return output.print(&list, report::list(&list.experiments));
        }
        ExperimentSubcommand::Results(args) => return results(args, output),
        ExperimentSubcommand::Import(args) => return import::run(args, output),
        ExperimentSubcommand::Stop(args) => {
            (&args.of, ExperimentAction::Stop, &args.group, &args.by)
        }
        ExperimentSubcommand::Ship(args) => {
            (&args.of, ExperimentAction::Ship, &args.group, &args.by)
        }
        ExperimentSubcommand::Resume(args) => (&args.of, ExperimentAction::Resume, &None, &args.by),
    };
    let if_state = match &args.subcommand {
        ExperimentSubcommand::Stop(args) | ExperimentSubcommand::Ship(args) => args.if_state,
        _ => None,
    };
    let command = ExperimentCommand {
        command,
        group: group.clone(),
        reason: by.reason.clone(),
        actor: Some(by.actor()),
        if_state,
        if_stopped: None,
    };
    let client = ControllerClient::new(&of.at)?;
    let mut answer: Whole<Experiment> = typed(client.post(&of.path("/commands")?, &command))?;
    let followers = Followers::wait(&client);
    answer
        .json
        .insert("envoys_behind".to_owned(), followers.behind());
    output.print(
        &answer,
        format_args!("{} is {}\n\n{}", answer.name, answer.text, followers.text()),
    )
}

fn results(args: &ResultsArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.of.at)?;
    let query = if args.previous { "?previous=true" } else { "" };
    let results: Whole<ExperimentResults> = typed(client.get(&(args.of.path("")? + query)))?;
    match args.csv {
        true => output.print_raw(&results, &csv::text(&results)),
        false => output.print(&results, report::results(&results)),
    }
}

fn state(text: &str) -> Result<ExperimentState, serde_json::Error> {
    serde_json::from_value(text.into())
}

impl ExperimentName {
    fn path(&self, rest: &str) -> anyhow::Result<String> {
        let name = &self.experiment;
        ensure!(is_name(name), "`{name}` is not a valid experiment name");
        service_path(&self.service, &format!("/experiments/{name}{rest}"))
    }
}
