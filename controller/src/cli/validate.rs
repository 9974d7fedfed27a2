//! `ombre validate`: checks policy files and access files as `ombre serve` would.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ombre_access::raw;
use ombre_delivery::envoys::cluster_check::ClusterCheck;
use ombre_delivery::envoys::config_dump;
use ombre_delivery::policies::automation::planned;
use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::load::PolicyCheck;
use ombre_envoy::check::Summary;
use ombre_language::policy::{Policy, SlotTables};
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::http_clients::address::shown;
use ombre_runtime::terminal::escaped;
use reqwest::Url;
use serde::Serialize;

use super::controller_client::{TrustArgs, runtime};
use super::guardrail_args::GuardrailArgs;
use super::output::OutputFormat;
use super::values::address;

/// How long an Envoy has to show its configuration.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// `ombre validate`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ValidateArgs {
    /// The policy files, or directories of them, which are combined into one policy.
    #[arg(value_name = "FILE", required_unless_present = "access")]
    pub policies: Vec<PathBuf>,
    /// Also validate this access file.
    #[arg(long, value_name = "FILE")]
    pub access: Option<PathBuf>,
    /// Also verify that the Envoy at this admin address, such as `http://127.0.0.1:9901`, has the policy's clusters and
    /// runs health checks on them. May be repeated.
    #[arg(long = "envoy-admin", value_name = "URL", value_parser = address)]
    pub envoy_admins: Vec<Url>,
    /// Also ask the store of guardrails whether their queries work.
    #[command(flatten)]
    pub guardrails: GuardrailArgs,
    /// Treat warnings as errors.
    #[arg(long)]
    pub strict: bool,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
}

/// What valid files contain.
#[derive(Debug, Default, Serialize)]
struct Valid {
    principals: Option<usize>,
    services: usize,
    routes: usize,
    versions: usize,
    /// What ombre does with each release by itself.
    by_itself: BTreeMap<String, String>,
    warnings: Vec<Problem>,
    /// What is probably misread. `--strict` does not count these.
    notes: Vec<Problem>,
}

/// Prints what valid files contain. Warnings and notes go to standard error, one a line.
pub(crate) fn run(args: &ValidateArgs, output: OutputFormat) -> anyhow::Result<()> {
    let mut valid = Valid::default();
    let mut lines = Vec::new();
    if let Some(path) = &args.access {
        let principals = raw::load(path)?.members.len();
        valid.principals = Some(principals);
        lines.push(format!("valid: {}", count(principals, "principal")));
    }
    if let Some(first) = args.policies.first() {
        // The files are compiled as well: a policy that cannot be compiled is not valid.
        let compiled = Compiled::from_files(&args.policies, &SlotTables::default())?;
        (valid.services, valid.versions, valid.routes) = compiled.policy.size();
        lines.push(format!(
            "valid: {}, {}, {}",
            count(valid.services, "service"),
            count(valid.routes, "route"),
            count(valid.versions, "version")
        ));
        for (service, spec) in compiled.policy.planned_releases() {
            let by_itself = planned(&compiled.policy, &service, &spec);
            lines.push(format!("{service} strategy: {by_itself}"));
            valid.by_itself.insert(service, by_itself);
        }
        let (policy, file) = (&compiled.policy, first.display().to_string());
        valid.warnings = ask_envoys(args, policy, &file)?;
        valid.warnings.extend(ask_store(args, policy, &file)?);
        valid.warnings.extend(compiled.warnings);
        valid.notes = compiled.policy.notes().to_vec();
    }
    if args.strict {
        Problems::none_of(valid.warnings.clone())?;
    }
    for warning in &valid.warnings {
        output.remark(escaped(&format!("warning: {warning}")));
    }
    for note in &valid.notes {
        output.remark(escaped(&format!("note: {note}")));
    }
    let printed = output.print(&valid, lines.join("\n"));
    match output.is_text() {
        // The exit code is the answer, so that a full disk behind standard output does not matter.
        true => Ok(()),
        false => printed,
    }
}

/// What the Envoys miss. Those that get their clusters from the policy are not asked.
fn ask_envoys(args: &ValidateArgs, policy: &Policy, file: &str) -> anyhow::Result<Vec<Problem>> {
    if args.envoy_admins.is_empty() || !policy.clusters().is_empty() {
        return Ok(Vec::new());
    }
    let (clients, runtime) = (args.trust.clients()?, runtime()?);
    let check = ClusterCheck::new(&clients, args.envoy_admins.clone())?;
    // First, because it fails for an Envoy that does not answer.
    let mut found = runtime.block_on(check.without_health_checks(policy))?;
    runtime.block_on(check.check(policy))?;
    // The Envoys that send all requests to a cluster without a version when they start without the controller.
    let client = clients.direct(TIME_LIMIT)?;
    for admin in &args.envoy_admins {
        let dump = runtime.block_on(config_dump::read(&client, admin));
        for text in Summary::of_dump(&dump.unwrap_or_default()).unknown_fallbacks(policy) {
            let text = format!("the Envoy at {}: {text}", shown(admin));
            found.push(Problem::of_file(file, text));
        }
    }
    Ok(found)
}

/// The guardrails whose queries cannot work, in the words of the store.
fn ask_store(args: &ValidateArgs, policy: &Policy, file: &str) -> anyhow::Result<Vec<Problem>> {
    let Some(store) = args.guardrails.store(&args.trust.clients()?)? else {
        return Ok(Vec::new());
    };
    let broken = runtime()?.block_on(store.broken(&policy.planned_releases()));
    let problems = broken.into_iter().map(|(service, name, error)| {
        let text = format!("the guardrail `{name}` of `{service}` has no value: {error}");
        Problem::of_file(file, text)
    });
    Ok(problems.collect())
}

fn count(number: usize, one: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {one}{plural}")
}
