//! `ombre release`: reserves the idle slot, releases a build there, or returns to the previous one.

use std::env;
use std::time::{Duration, Instant};

use anyhow::Context;
use ombre_api::builds::{BuildAction, BuildCommandRequest, BuildsView};
use ombre_api::error::ErrorCode;
use ombre_release::builds::BuildState;
use ombre_release::duration::Millis;
use ombre_release::machine::PhaseName;

use super::actor::ActorArgs;
use super::build_outcome;
use super::controller_client::{ControllerArgs, ControllerClient, Refused, service_path, typed};
use super::exit::Ended;
use super::output::OutputFormat;
use super::polling::{Polling, is_transient};
use super::propagation::Followers;
use super::values::duration;

/// How long a health check may take to notice a deployment, or a controller to restart: without `--wait`, and with it.
const GRACE: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(30)];

/// The variables in which CI systems identify a run.
const RUN_VARIABLES: [&str; 5] = [
    "GITHUB_RUN_ID",
    "CI_PIPELINE_ID",
    "BUILDKITE_BUILD_ID",
    "CIRCLE_WORKFLOW_ID",
    "BUILD_NUMBER",
];

/// `ombre release`.
#[derive(Clone, Debug, clap::Args)]
pub struct ReleaseArgs {
    #[command(flatten)]
    at: ControllerArgs,
    /// The name of the service. Its policy needs `rollout.slots`.
    service: String,
    /// The build's ID, such as a commit or an image tag.
    #[arg(long, visible_alias = "build-id", required_unless_present_any = ["idle", "undo"])]
    build: Option<String>,
    /// Reserve the idle slot for 30 minutes, and print its name. Fails while a release runs or another pipeline has the
    /// slot. With `--build`, prints nothing if that build needs no deployment because it was released before.
    #[arg(long)]
    idle: bool,
    /// Return all users to the previous stable build. Works until its slot is reserved again.
    #[arg(long, conflicts_with_all = ["idle", "build", "retry", "wait"])]
    undo: bool,
    /// Wait for the build's outcome. With `--idle`, wait until the slot is free.
    #[arg(long)]
    wait: bool,
    /// The maximum time to wait. The release continues after a timeout.
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = duration)]
    timeout: Millis,
    /// Release the build again even if it has failed, or was undone or replaced.
    #[arg(long, requires = "build")]
    retry: bool,
    /// An intended change of this build, whose responses are not compared: `[METHOD] PATH [STATUS]`, like
    /// `GET /legacy/** 404`. Repeatable.
    #[arg(long, value_name = "CHANGE", conflicts_with_all = ["idle", "undo"])]
    expect: Vec<String>,
    /// The slot that the build was deployed to. The command fails unless that is the idle slot.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["idle", "undo"])]
    slot: Option<String>,
    /// Identifies this pipeline run as the owner of a reservation without `--build`. Defaults to the run ID of common CI
    /// systems, then to the actor.
    #[arg(long, value_name = "ID", env = "OMBRE_RUN")]
    run: Option<String>,
    /// Override another pipeline's reservation, Envoys that are behind, and the release group.
    #[arg(long)]
    force: bool,
    /// The reason to record in the history.
    #[arg(long, value_name = "WHY", default_value = "ombre release")]
    reason: String,
    /// The operator on whose behalf the command runs. Defaults to the current user.
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
}

pub(super) fn run(args: &ReleaseArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let (client, mut polling) = (
        ControllerClient::new(&args.at)?,
        Polling::new(args.timeout, output),
    );
    let view = match send(&client, args, &mut polling) {
        Err(error) if args.queues_after(&error) => {
            OutputFormat::Text.remark(output.error(&error.context("timed out")));
            return Ok(Ended::TimeUp);
        }
        answer => answer?,
    };
    match (args.action(), &args.build) {
        (BuildAction::Release, Some(build)) => {
            if view
                .build(build)
                .is_some_and(|build| build.state == BuildState::Running)
            {
                for peer in &view.failed_peers {
                    output.remark(format_args!("warning: the build of {peer} has failed, so users get this build with the old {peer}: if they belong together, release {peer} too"));
                }
            }
            return follow(&client, args, (view, build), &mut polling);
        }
        (BuildAction::Reserve, _) => {
            if view.idle.is_none() {
                output.remark("this build was released before, and needs no deployment");
            }
            output.print(&view, view.idle.as_deref().unwrap_or_default())?;
        }
        _ => {
            let envoys = Followers::wait(&client).text();
            output.print(
                &view,
                format!("{}: {}; {envoys}", args.service, view.slots.text),
            )?;
        }
    }
    Ok(Ended::Done)
}

/// Sends the command until it is carried out. Repeating it does no harm.
fn send(
    client: &ControllerClient,
    args: &ReleaseArgs,
    polling: &mut Polling,
) -> anyhow::Result<BuildsView> {
    let mut path = service_path(&args.service, "/builds")?;
    for (number, change) in args.expect.iter().enumerate() {
        path.push_str(if number == 0 { "?expect=" } else { "&expect=" });
        path.extend(form_urlencoded::byte_serialize(change.as_bytes()));
    }
    let request = args.request();
    let [short, long] = GRACE;
    let (grace, mut since) = (if args.wait { long } else { short }, Instant::now());
    loop {
        let error = match client.post(&path, &request) {
            Err(error) => error,
            answer => return typed(answer),
        };
        if args.queues_after(&error) {
            since = Instant::now();
        } else if !is_transient(&error) && code(&error) != Some(ErrorCode::SlotNotReady) {
            return Err(error);
        }
        if polling.is_late() || since.elapsed() >= grace {
            return Err(error);
        }
        polling.retry(&error);
    }
}

/// Prints the build's outcome: now, or with `--wait` when it has one.
fn follow(
    client: &ControllerClient,
    args: &ReleaseArgs,
    (mut view, id): (BuildsView, &str),
    polling: &mut Polling,
) -> anyhow::Result<Ended> {
    let service = &args.service;
    loop {
        let build = view.build(id).with_context(|| {
            format!("the controller no longer knows build {id}: see `ombre history {service}`")
        })?;
        let release = (build.state == BuildState::Running)
            .then(|| client.release(service).ok())
            .flatten();
        let ended = match build.state {
            BuildState::Failed | BuildState::Undone => Some(Ended::Otherwise),
            BuildState::Running
                if release
                    .as_ref()
                    .is_some_and(|release| release.phase == PhaseName::Aborted) =>
            {
                Some(Ended::Otherwise)
            }
            _ if !args.wait => Some(Ended::Done),
            BuildState::Promoted if polling.is_applied(client, view.envoys) => Some(Ended::Done),
            _ => polling.is_late().then_some(Ended::TimeUp),
        };
        let is_unapplied = build.state == BuildState::Promoted && ended != Some(Ended::Done);
        let next = release.as_ref().map(|release| &*release.next);
        let next = next.or(is_unapplied.then_some("waiting for all Envoys to update"));
        if let Some(ended) = ended {
            return build_outcome::print(client, (&view, build), (ended, next), polling.output);
        }
        let why = release
            .as_ref()
            .map_or(&view.slots.text, |release| &release.why);
        polling.pause(
            why,
            format_args!(
                "{service}: {why}; next: {}",
                next.unwrap_or("waiting for the controller")
            ),
        );
        view = refreshed(client, service, polling)?.unwrap_or(view);
    }
}

/// `None` if the controller does not answer before the timeout.
fn refreshed(
    client: &ControllerClient,
    service: &str,
    polling: &mut Polling,
) -> anyhow::Result<Option<BuildsView>> {
    loop {
        match client.builds(service) {
            Err(error) if is_transient(&error) && polling.is_late() => return Ok(None),
            Err(error) if is_transient(&error) => polling.retry(&error),
            answer => return answer.map(Some),
        }
    }
}

fn code(error: &anyhow::Error) -> Option<ErrorCode> {
    error.downcast_ref::<Refused>()?.code
}

impl ReleaseArgs {
    const fn action(&self) -> BuildAction {
        match (self.idle, self.undo) {
            (true, _) => BuildAction::Reserve,
            (_, true) => BuildAction::Undo,
            _ => BuildAction::Release,
        }
    }

    /// A build that is deployed already cannot wait for its turn: the idle slot will be the other one then.
    fn queues_after(&self, error: &anyhow::Error) -> bool {
        self.idle
            && self.wait
            && matches!(
                code(error),
                Some(ErrorCode::SlotBusy | ErrorCode::SlotNotReady)
            )
    }

    fn request(&self) -> BuildCommandRequest {
        let by = ActorArgs {
            reason: self.reason.clone(),
            actor: self.actor.clone(),
        };
        let of_ci = || {
            RUN_VARIABLES
                .into_iter()
                .find_map(|name| env::var(name).ok().filter(|id| !id.is_empty()))
        };
        BuildCommandRequest {
            command: self.action(),
            build: self.build.clone(),
            // A script passes on what `--idle` has printed, which may be nothing.
            slot: self.slot.clone().filter(|slot| !slot.is_empty()),
            run: self.run.clone().or_else(of_ci),
            retry: self.retry,
            force: self.force,
            actor: Some(by.actor()),
            reason: by.reason,
        }
    }
}
