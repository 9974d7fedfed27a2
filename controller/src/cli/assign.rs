//! `ombre assign`: prints the experiment groups of users. The slots and groups are computed by the code that runs in
//! the filter.

use std::io::{self, BufRead, BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::parser::ValueSource;
use ombre_delivery::policies::compiled::Compiled;
use ombre_language::assign::{Assignment, assign_list};
use ombre_language::policy::SlotTables;
use ombre_language::similar::did_you_mean;
use ombre_plan::document::open;
use ombre_plan::plan::Plan;
use ombre_store::{Store, StoreError, Stored};
use reqwest::Url;
use serde_json::{Value, json};

use super::controller_client::{ControllerArgs, ControllerClient, TrustArgs};
use super::fallbacks::Fallbacks;
use super::output::OutputFormat;
use super::values::address;
use crate::client::credentials::CredentialArgs;

/// `ombre assign`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AssignArgs {
    /// The other addresses of `--controller`.
    #[command(flatten)]
    pub fallbacks: Fallbacks,
    /// Assign groups from this policy file, as if its weights had never changed. May be repeated.
    #[arg(
        long = "policy",
        value_name = "FILE",
        required_unless_present_any = ["state_dir", "controller"]
    )]
    pub policies: Vec<PathBuf>,
    /// Use the groups stored in this controller state directory. With `--policy`, use the groups that the controller
    /// would assign after loading those files.
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Use the live groups of this running controller, which match what Envoy assigns. The option takes precedence over
    /// `--policy` and `--state-dir`; the environment variable does not, because it may be set for other commands.
    #[arg(long, value_name = "URL", env = "OMBRE_CONTROLLER", value_delimiter = ',', value_parser = address)]
    pub controller: Option<Url>,
    /// Where `controller` comes from.
    #[arg(skip)]
    pub controller_source: Option<ValueSource>,
    /// What proves who asks.
    #[command(flatten)]
    pub credentials: CredentialArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The name of the service.
    #[arg(long)]
    pub service: String,
}

/// Reads one identifier per line from standard input, and prints `id<TAB>experiment<TAB>slot<TAB>group` for each of its
/// groups.
pub(crate) fn run(args: &AssignArgs, output: OutputFormat) -> anyhow::Result<()> {
    let plan = plan(args, output)?;
    let names: Vec<&str> = plan.services().iter().map(|it| it.name.as_str()).collect();
    let mut services = plan.services().iter();
    let service = services.find(|service| service.name == args.service);
    let service = service.with_context(|| {
        let hint = did_you_mean(&args.service, &names);
        format!("the policy has no service `{}`{hint}", args.service)
    })?;
    if service.layers.is_empty() {
        output.remark(format_args!("`{}` has no experiment", args.service));
    } else if io::stdin().is_terminal() {
        output.remark("reading user IDs from the terminal, one per line; press Ctrl-D to finish");
    }
    let mut ids = io::stdin().lock();
    if ids.fill_buf().context("standard input")?.is_empty() {
        output.warn("standard input is empty: expected user IDs, one per line");
    }
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let assigned = assign_list(service, ids, |id, assignment| match output.is_text() {
        true => assignment.write_line(id, &mut out),
        false => writeln!(out, "{}", assignment_json(id, assignment)),
    });
    match assigned.and_then(|doubts| out.flush().map(|()| doubts)) {
        Ok(doubts) => {
            for lines in doubts.iter() {
                output.warn(format_args!("standard input: {lines}"));
            }
        }
        // `ombre assign .. | head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            // The rows of a short list are still in the buffer, and would look like the whole result.
            drop(out.into_parts());
            return Err(error).context("standard input");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn assignment_json(id: &str, assignment: Assignment<'_>) -> Value {
    let Assignment {
        experiment,
        slot,
        group,
    } = assignment;
    json!({ "id": id, "experiment": experiment, "slot": slot, "group": group })
}

fn plan(args: &AssignArgs, output: OutputFormat) -> anyhow::Result<Plan> {
    let is_local = !args.policies.is_empty() || args.state_dir.is_some();
    let controller = args.controller.as_ref();
    if let Some(controller) =
        controller.filter(|_| !is_local || args.controller_source == Some(ValueSource::CommandLine))
    {
        if !args.policies.is_empty() {
            output.remark("using the controller's groups; `--policy` is ignored");
        }
        let client = ControllerClient::new(&ControllerArgs {
            fallbacks: args.fallbacks.clone(),
            controller: controller.clone(),
            state_dir: args.state_dir.clone(),
            credentials: args.credentials.clone(),
            trust: args.trust.clone(),
        })?;
        return decoded(&client.post_for_bytes("/v1/delivery/policy", &json!({ "after": 0 }))?);
    }
    let stored = args.state_dir.as_deref().map(stored).transpose()?;
    if args.policies.is_empty() {
        let stored = stored.context("one of --policy, --state-dir or --controller is required")?;
        let documents = stored.documents;
        let documents = documents.context("the controller has not published a policy yet")?;
        return decoded(&documents.policy);
    }
    let slots = stored.map(|stored| stored.slots);
    let compiled = Compiled::from_files(
        &args.policies,
        slots.as_ref().unwrap_or(&SlotTables::default()),
    );
    let compiled = compiled.map_err(anyhow::Error::msg)?;
    if slots.is_none()
        && compiled
            .experiments
            .iter()
            .any(|it| it.service == args.service)
    {
        output.remark("note: a running controller assigns different groups once weights or shares have changed: use `--controller URL` for the live assignment");
    }
    Ok(compiled.plan)
}

fn stored(dir: &Path) -> anyhow::Result<Stored> {
    match Store::open_read_only(dir) {
        Err(StoreError::File { path, source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            bail!(
                "`{}`: {source}; name the --state-dir of a controller, or use `--controller URL` if it keeps its state in PostgreSQL",
                path.display()
            )
        }
        opened => Ok(opened?.load()?),
    }
}

fn decoded(document: &[u8]) -> anyhow::Result<Plan> {
    Ok(Plan::decode(open(document)?.body)?.0)
}
