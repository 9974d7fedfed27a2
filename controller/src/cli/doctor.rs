//! `ombre doctor`: checks an installation from end to end, and says what to mend. The controller answers for itself and its
//! Envoys, and each Envoy shows its configuration, statistics and certificates at its admin address.

use std::collections::BTreeMap;
use std::time::Duration;

use ombre_api::envoys::Presence;
use ombre_api::messages::Service;
use ombre_api::services::ReleaseList;
use ombre_delivery::envoy_files::inspection::Inspection;
use ombre_envoy::check::{self, Evidence, Known, Notes};
use ombre_envoy::target::Target;
use ombre_language::policy::ServiceApis;
use ombre_release::builds::HomeState;
use ombre_runtime::http_clients::address::shown;
use ombre_runtime::terminal::escaped;
use reqwest::Url;
use serde::Serialize;

use super::controller_client::{ControllerArgs, ControllerClient, runtime};
use super::exit::Ended;
use super::output::OutputFormat;
use super::values::address;
use crate::client::{checkup, clocks};

/// How long an Envoy has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);
const NO_ENVOY: &str = "no Envoy is connected to the controller";

/// `ombre doctor`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The admin address of an Envoy to check. May be repeated.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        env = "OMBRE_ENVOY_ADMIN",
        hide_env_values = true,
        value_delimiter = ',',
        value_parser = address
    )]
    pub envoy_admins: Vec<Url>,
}

/// What was checked, and what is wrong with it.
#[derive(Debug, Default, Serialize)]
struct Checkup {
    /// What was found in order.
    fine: Vec<String>,
    /// What to mend, the most important first.
    mend: Vec<String>,
    /// What was not checked.
    skipped: Vec<String>,
    /// What may be intended, and has consequences.
    notes: Vec<String>,
}

/// Checks everything that answers.
pub(crate) fn run(args: &DoctorArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let mut checkup = Checkup::default();
    let (known, apis, connected) = controller(args, &mut checkup);
    if args.envoy_admins.is_empty() {
        checkup.skipped.push(
            "Envoy's configuration (pass `--envoy-admin http://127.0.0.1:9901` to check it)"
                .to_owned(),
        );
    }
    let client = args.at.trust.clients()?.direct(TIME_LIMIT)?;
    let runtime = runtime()?;
    let mut files = Inspection::default();
    let mut notes = Notes::default();
    let needless = notes_on_homes(args, &known);
    for admin in &args.envoy_admins {
        let found = runtime.block_on(checkup::check(
            &client,
            admin,
            (&known, &apis),
            &connected,
            &mut files,
        ));
        let admin = shown(admin);
        if found.faults.is_empty() {
            checkup
                .fine
                .push(format!("the Envoy at {admin} is configured correctly"));
        }
        let located = |text: &String| format!("the Envoy at {admin}: {}", escaped(text));
        for note in found.notes.iter().filter(|note| !needless.contains(note)) {
            notes.add(format!("the Envoy at {admin}"), escaped(note).into_owned());
        }
        for text in found.faults.iter().map(located) {
            // The controller may have said it.
            if !checkup.mend.contains(&text) {
                checkup.mend.push(text);
            }
        }
    }
    if let Some(text) = checkup.mend.iter_mut().find(|text| *text == NO_ENVOY) {
        *text = format!("{NO_ENVOY}: {}", escaped(&files.connection_advice()));
    }
    checkup.mend.extend(files.outdated());
    if let Ok(current) = super::embedded::filter() {
        checkup.mend.extend(files.old_filters(current));
    }
    checkup.notes.extend(notes.lines());
    checkup.notes.extend(files.edited());
    let ended = match checkup.mend.is_empty() {
        true => Ended::Done,
        false => Ended::Otherwise,
    };
    output.print(&checkup, text(&checkup))?;
    Ok(ended)
}

/// A fallback to a slot is harmless if that slot is home, which Envoy's configuration does not show.
fn notes_on_homes(args: &DoctorArgs, known: &Known) -> Vec<String> {
    let client = ControllerClient::new(&args.at).ok();
    let note = |target: &Target| {
        let spare = target.spare.as_ref()?;
        // The slots may be those of a member.
        let services = known.services.iter().map(|it| &it.target);
        let mut owners = services.filter(|it| it.stable == target.stable);
        let builds = owners.find_map(|it| client.as_ref()?.builds(&it.name).ok())?;
        match builds.home? {
            HomeState::Serving => target.slot_fallback(&target.stable),
            _ => target.slot_fallback(spare),
        }
    };
    known
        .services
        .iter()
        .filter_map(|it| note(&it.target))
        .collect()
}

fn text(checkup: &Checkup) -> String {
    let fine = checkup.fine.iter().map(|text| format!("OK: {text}"));
    let mend = checkup.mend.iter().map(|text| format!("Fix: {text}"));
    let skipped = checkup
        .skipped
        .iter()
        .map(|text| format!("Skipped: {text}"));
    let notes = checkup.notes.iter().map(|text| format!("Note: {text}"));
    fine.chain(skipped)
        .chain(notes)
        .chain(mend)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Asks the controller what is wrong, what it knows, and which Envoys it serves.
fn controller(args: &DoctorArgs, checkup: &mut Checkup) -> (Known, Vec<ServiceApis>, Vec<String>) {
    let asked = ControllerClient::new(&args.at);
    let asked = asked.and_then(|client| Ok((client.status()?, client.services()?)));
    let (status, services) = match asked {
        Ok(answers) => answers,
        Err(error) => {
            checkup.mend.push(format!("the controller: {error:#}"));
            return Default::default();
        }
    };
    let before = checkup.mend.len();
    let needs = status
        .needs_person
        .iter()
        .map(|it| escaped(&it.text).into_owned());
    checkup.mend.extend(needs);
    if status.policy.is_none() {
        checkup.mend.push(
            "the controller has no policy yet: check the files with `ombre validate FILE`"
                .to_owned(),
        );
    }
    let serving = status
        .envoys
        .iter()
        .filter(|it| it.envoy.presence == Presence::Serving);
    let connected = Vec::from_iter(serving.map(|it| it.envoy.id.name.clone()));
    if connected.is_empty() {
        checkup.mend.push(NO_ENVOY.to_owned());
    }
    checkup.notes.extend(shared_ids(&connected));
    checkup.mend.extend(clocks::of_controller(&status));
    if checkup.mend.len() == before {
        let version = escaped(&status.version);
        checkup.fine.push(format!(
            "the controller {version} is reachable, and all Envoys are up to date"
        ));
        checkup.fine.extend(super::status::controllers(&status));
    }
    let read = status.envoys.iter().filter(|envoy| envoy.has_statistics);
    let read = read.map(|it| it.envoy.id.name.clone()).collect();
    let policy = status.view.policy.map(|policy| policy.services);
    (
        known(policy.unwrap_or_default(), &services, read),
        status.view.apis,
        connected,
    )
}

fn known(services: Vec<Service>, releases: &ReleaseList, read: Vec<String>) -> Known {
    let is_judged = releases.services.iter().any(|it| it.guarded);
    let evidence = if services.iter().any(|it| it.reads_statistics) {
        Evidence::Statistics
    } else if is_judged {
        Evidence::Reports
    } else {
        Evidence::Nothing
    };
    // A front whose default version is a member falls back to that one's slots.
    let slots = services.iter().filter_map(|it| it.slots.as_ref());
    let spares = slots.map(|it| (it.stable.cluster.clone(), it.spare.cluster.clone()));
    let spares = BTreeMap::from_iter(spares);
    let checked = |service: Service| {
        let release = releases
            .services
            .iter()
            .find(|release| release.service == service.name);
        let mut versions = service.versions.iter().zip(&service.clusters);
        let candidate =
            release.and_then(|release| versions.find(|(name, _)| **name == release.candidate));
        // A version that differs only in its metadata may share the stable cluster.
        let candidate = candidate
            .map(|(_, cluster)| cluster.clone())
            .filter(|cluster| *cluster != service.default_cluster);
        check::Service {
            candidate,
            target: Target {
                name: service.name,
                versions: service.clusters,
                bind: service.bind,
                rescues: service.rescues,
                spare: match service.slots {
                    Some(slots) => Some(slots.spare.cluster),
                    None => spares.get(&service.default_cluster).cloned(),
                },
                stable: service.default_cluster,
                ..Target::default()
            },
            reads_tag: service.reads_tag,
            reads_address: service.reads_address,
            reads_claims: service.reads_claims,
            claims: service.claims,
        }
    };
    let mut states = releases.services.iter().map(|release| &release.state);
    let serving = releases
        .clusters
        .iter()
        .map(|it| it.breaker.cluster_name.clone());
    Known {
        services: services.into_iter().map(checked).collect(),
        serving: serving.collect(),
        evidence,
        has_shadow: states.any(|state| state.phase.shadow > 0.0),
        read,
    }
}

/// The old process of a hot restart has the same ID too, but only while it drains.
fn shared_ids(connected: &[String]) -> impl Iterator<Item = String> {
    let shared = connected.chunk_by(|one, other| one == other);
    shared.filter_map(|names| {
        let id = escaped(names.get(1)?);
        Some(format!(
            "{} Envoys have the `node.id` `{id}`: unless this is a hot restart, give each its own with Envoy's `--service-node`, so that messages can tell them apart, and no deployment waits for one that has restarted",
            names.len()
        ))
    })
}
