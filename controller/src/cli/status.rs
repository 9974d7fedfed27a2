//! `ombre status`: what needs a person, and a line for each service; or one service in full.

mod health;
mod overview;
pub(super) mod service;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ombre_api::health::ServiceHealth;
use ombre_api::messages::{Attention, Running, Traffic};
use ombre_api::status::Status;
use ombre_language::problem::Problem;
use ombre_runtime::clock::wall;
use ombre_runtime::terminal::escaped;
use serde_json::{Value, json};

use super::controller_client::{ControllerArgs, ControllerClient, is_not_found};
use super::output::{OutputFormat, URGENT};
pub(super) use overview::controllers;

/// How often `--watch` asks.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// `ombre status`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// Show details for this service.
    pub service: Option<String>,
    /// Refresh every second.
    #[arg(long, short)]
    pub watch: bool,
    /// Also show internal details: phases, votes and trigger values.
    #[arg(long, short)]
    pub verbose: bool,
}

/// Prints the status, again and again with `--watch`.
pub(crate) fn run(args: &StatusArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let verbose = args.verbose || output == OutputFormat::Wide;
    let (mut answer, mut text) = status(args, verbose, &client)?;
    if !args.watch {
        return output.print(&answer, text);
    }
    loop {
        output.replace(&answer, text)?;
        std::thread::sleep(WATCH_EVERY);
        // A controller that restarts is back in a moment.
        (answer, text) = status(args, verbose, &client).unwrap_or_else(|error| {
            let text = OutputFormat::Text.error(&error);
            (json!({ "error": text }), text)
        });
    }
}

/// The status as JSON and as text.
fn status(
    args: &StatusArgs,
    verbose: bool,
    client: &ControllerClient,
) -> anyhow::Result<(Value, String)> {
    let mut controller = client.status()?;
    let failing = Vec::from_iter(controller.health.iter().flat_map(ServiceHealth::attention));
    controller.view.needs_person.splice(..0, failing);
    let notes = notes(&controller, args.service.as_deref());
    let (mut answer, text) = match &args.service {
        Some(service) => of_service(service, verbose, &controller, client)?,
        None => {
            let mut releases = client.services()?;
            let text = overview::text(&controller, &releases, verbose, wall());
            let jobs = controller.jobs.iter();
            let text = with_lines(
                text,
                jobs.map(|it| format!("job: {}, {}", it.service, it.text)),
            );
            releases.json.extend(controller.json);
            (releases.json.into(), text)
        }
    };
    let text = with_lines(text, notes.iter().map(|it| format!("note: {it}")));
    if let Some(fields) = answer.as_object_mut() {
        fields.insert("notes".to_owned(), json!(notes));
    }
    Ok((answer, text))
}

/// Appends a paragraph, if it has any lines.
fn with_lines(text: String, lines: impl Iterator<Item = String>) -> String {
    let lines = String::from_iter(lines.map(|line| format!("\n{}", escaped(&line))));
    match lines.is_empty() {
        true => text,
        false => format!("{}\n{lines}", text.trim_end()),
    }
}

/// The notes on the policy; for one service, without those on other policy files.
fn notes(controller: &Status, service: Option<&str>) -> Vec<Problem> {
    let mut notes = controller.notes.clone();
    if let Some(policy) = &controller.policy
        && let Some(service) = policy.services.iter().find(|it| Some(&*it.name) == service)
    {
        notes.retain(|note| note.file == service.file || !policy.files.contains(&note.file));
    }
    notes
}

/// A service with its release, if it has one, and the Envoys that do not follow.
fn of_service(
    name: &str,
    verbose: bool,
    controller: &Status,
    client: &ControllerClient,
) -> anyhow::Result<(Value, String)> {
    let mut services = controller.policy.iter().flat_map(|it| &it.services);
    let service = services.find(|service| service.name == name);
    let release = match client.release(name) {
        Ok(release) => Some(release),
        // It has no release, and its traffic is known.
        Err(error) if service.is_some() && is_not_found(&error) => None,
        Err(error) => return Err(error),
    };
    let behind = controller
        .envoys
        .iter()
        .filter(|it| it.behind_since.is_some());
    let report = service::Report {
        release,
        service: name,
        versions: service.map(|it| &*it.versions),
        traffic: service.map(|it| &*it.traffic),
        overrides: service.map(|it| &*it.overrides),
        health: controller.health.iter().find(|it| it.service == name),
        audiences: service.map(|it| &*it.audiences),
        lanes: service.map(|it| &*it.lanes),
        slots: service.and_then(|service| service.slots.as_ref()),
        jobs: Vec::from_iter(controller.jobs.iter().filter(|it| it.service == name)),
        experiments: service.map(|it| &*it.experiments),
        silence: service.and_then(|it| it.silence.as_deref()),
        envoys_behind: behind.collect(),
        needs_person: needs_person(&controller.needs_person, name, service.map(|it| &*it.file)),
    };
    Ok((json!(report), service::text(&report, verbose, wall())))
}

/// What needs a person and concerns this service: its release, its overrides, the file that defines it, or the controller
/// itself. The Envoys that are behind have lines of their own.
fn needs_person(all: &[Attention], name: &str, file: Option<&str>) -> Vec<String> {
    let concerns = |about: &str| about == name || Some(about) == file;
    let needs = all
        .iter()
        .filter(|it| it.about.as_deref().is_none_or(concerns));
    let own = format!("{name}: ");
    let texts = needs.map(|it| it.text.strip_prefix(&own).unwrap_or(&it.text));
    texts.map(str::to_owned).collect()
}

/// The lines that need a person, under their heading.
fn urgent<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    let lines: String = lines.map(|it| format!("  {}\n", escaped(it))).collect();
    match lines.is_empty() {
        true => lines,
        false => format!("{URGENT}\n{lines}\n"),
    }
}

/// Where the users of a service go: `v1 80%, v2 20%`.
fn traffic(parts: &[Traffic]) -> String {
    let parts = parts.iter().map(|it| {
        match it
            .by
            .iter()
            .find(|by| *by == ombre_plan::switches::ROUTE_VERSION)
        {
            Some(switch) => format!("{} {} ({switch})", it.version, it.share),
            None => format!("{} {}", it.version, it.share),
        }
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// How many Envoys do not run the newest decision; empty when all do.
fn not_running(Running { serving, running }: Running) -> Option<String> {
    match serving.saturating_sub(running) {
        0 => None,
        1 => Some(format!("1 of {serving} Envoys is out of date")),
        lacking => Some(format!("{lacking} of {serving} Envoys are out of date")),
    }
}
