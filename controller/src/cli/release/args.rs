//! The arguments of `ombre release`.

use std::ffi::OsString;
use std::str::FromStr;
use std::{env, fmt};

use ombre_api::builds::{BuildAction, BuildCommandRequest};
use ombre_engine::release_log::USUAL_REASON;
use ombre_plan::probe::{ProbeRequest, ProbeUrlError};
use ombre_release::duration::Millis;

use crate::cli::actor::ActorArgs;
use crate::cli::controller_client::ControllerArgs;
use crate::cli::values::duration;

/// The default of `--timeout`.
const TIMEOUT: Millis = Millis::from_secs(2 * 3600);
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
pub(crate) struct ReleaseArgs {
    #[command(flatten)]
    pub(super) at: ControllerArgs,
    /// The name of the service. Its policy needs `rollout.slots`.
    pub(super) service: String,
    #[command(flatten)]
    pub(super) step: StepArgs,
    /// The maximum time to wait. The release continues after a timeout. Without this flag, a stalled release also ends
    /// the wait [default: 2h].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) timeout: Option<Millis>,
    /// The reason to record in the history.
    #[arg(long, value_name = "WHY", default_value = USUAL_REASON)]
    pub(super) reason: String,
    /// The operator on whose behalf the command runs. Defaults to the current user.
    #[arg(long, value_name = "NAME")]
    pub(super) actor: Option<String>,
    #[arg(long, hide = true, requires = "deploy")]
    pub(super) supervise: Option<Supervision>,
}

/// What a job tells the supervisor of one of its commands, which otherwise has the job's arguments.
#[derive(Clone, Debug)]
pub(super) struct Supervision {
    pub(super) task: Task,
    /// The job's process ID.
    pub(super) parent: i32,
    /// The run that has the lease.
    pub(super) run: String,
}

/// The commands that a job runs under its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Task {
    Deploy,
    Smoke,
    Stop,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct StepArgs {
    /// The build's ID, such as a commit or an image tag.
    #[arg(long, visible_alias = "build-id", required_unless_present_any = ["idle", "undo", "stable", "cancel"])]
    pub(super) build: Option<String>,
    /// Reserve the idle slot for 30 minutes, and print its name. Fails while a release runs or another pipeline has the
    /// slot. With `--build`, prints nothing if that build needs no deployment because it was released before.
    #[arg(long)]
    pub(super) idle: bool,
    /// Return all users to the previous stable build, or to the earlier one that `--build` names. Needs the deploy command
    /// unless the idle slot still has that build.
    #[arg(long, conflicts_with_all = ["idle", "retry"])]
    pub(super) undo: bool,
    /// Give this slot all users without any check, or confirm it after the controller has lost its state. `--build` names
    /// the build that it has.
    #[arg(long, value_name = "SLOT", conflicts_with_all = ["idle", "undo", "retry", "slot", "expect"])]
    pub(super) stable: Option<String>,
    /// End the running job, or those of `--build`, in any stage. The job exits with 2, and its build is rolled back unless
    /// it is promoted.
    #[arg(long, conflicts_with_all = ["idle", "undo", "stable", "retry", "slot", "expect", "urgent", "force", "wait", "deploy"])]
    pub(super) cancel: bool,
    /// Wait for the build's outcome. With `--idle`, wait until the slot is free.
    #[arg(long)]
    pub(super) wait: bool,

    /// Release the build again even if it has failed, was undone or replaced, or has an ID such as `latest`.
    #[arg(long, requires = "build")]
    pub(super) retry: bool,
    /// An intended change of this build, whose responses are not compared: `[METHOD] PATH [[only] STATUS]`, like
    /// `GET /legacy/** 404`, or `PATH opened`, `field NAME`, `empty [PATH] NAME` or `slower`. Repeatable.
    /// `OMBRE_EXPECT` adds more, one a line.
    #[arg(long, value_name = "CHANGE", conflicts_with_all = ["idle", "undo"])]
    pub(super) expect: Vec<String>,
    /// The slot that the build was deployed to. The command fails unless that is the idle slot.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["idle", "undo"])]
    pub(super) slot: Option<String>,
    /// Identifies this pipeline run as the owner of a reservation without `--build`. Defaults to the run ID of common CI
    /// systems, then to the actor.
    #[arg(long, value_name = "ID", env = "OMBRE_RUN")]
    pub(super) run: Option<String>,
    /// Override a reservation by `--idle`, Envoys that are behind, the wait for the rollback target, and the release group.
    /// Continue with a slot that is only partly ready. If home is the idle slot, ramp the build there. Only `--cancel` takes the slot from a running job.
    #[arg(long)]
    pub(super) force: bool,
    /// Ship a hotfix: overtake queued jobs, preempt the running one, and skip the schedule, windows and blackouts.
    /// Approvals, gates and pauses still apply.
    #[arg(long, conflicts_with_all = ["stable", "idle"])]
    pub(super) urgent: bool,
    /// After a deployment, wait until Envoy gets a run of 32 2xx responses from the slot for this URL. By default, the first
    /// answer other than 502 to 504 counts.
    #[arg(long, value_name = "URL", requires = "deploy", value_parser = probe_url)]
    pub(super) ready: Option<String>,
    /// Also wait until the body of that response contains the build's ID.
    #[arg(long, requires = "ready")]
    pub(super) verify_build: bool,
    /// How long a slot may take to become ready [default: 30s, or 5m with `--ready`].
    #[arg(long, value_name = "DURATION", requires = "deploy", value_parser = duration)]
    pub(super) ready_timeout: Option<Millis>,
    /// A shell command that tests the canary before it gets users. Its requests to Envoy need the header in
    /// `$OMBRE_SMOKE_HEADER`.
    #[arg(long, value_name = "CMD", requires = "deploy")]
    pub(super) smoke: Option<String>,
    /// How long the smoke test may take, and its token is valid [default: 10m].
    #[arg(long, value_name = "DURATION", requires = "smoke", value_parser = duration)]
    pub(super) smoke_timeout: Option<Millis>,
    /// How long a slot's open requests may take before it is deployed to or stopped [default: 30s with a deploy command].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) drain: Option<Millis>,
    /// A shell command that stops `$OMBRE_SLOT`. It runs for the canary once that is no longer needed, also after a failure
    /// or a signal.
    #[arg(long, value_name = "CMD", requires = "deploy")]
    pub(super) stop: Option<String>,
    /// The deploy command. It runs without a shell, with `OMBRE_SLOT` and `OMBRE_BUILD`, for the idle slot and then for
    /// home. Implies `--wait`.
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = ["idle", "slot", "stable"])]
    pub(super) deploy: Vec<OsString>,
}

impl ReleaseArgs {
    /// `ombre release SERVICE --undo`.
    pub(in crate::cli) fn undo(at: &ControllerArgs, service: &str, by: &ActorArgs) -> Self {
        Self {
            at: at.clone(),
            service: service.to_owned(),
            step: StepArgs {
                undo: true,
                ..StepArgs::default()
            },
            timeout: Some(Millis::from_secs(60)),
            reason: by.reason.clone(),
            actor: by.actor.clone(),
            supervise: None,
        }
    }

    pub(super) fn timeout(&self) -> Millis {
        self.timeout.unwrap_or(TIMEOUT)
    }

    /// The fields that all of its requests share.
    pub(super) fn request(&self) -> BuildCommandRequest {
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
            command: BuildAction::Reserve,
            build: self.step.build.clone(),
            slot: None,
            run: self.step.run.clone().or_else(of_ci),
            retry: self.step.retry,
            force: self.step.force,
            actor: Some(by.actor()),
            reason: by.reason,
        }
    }
}

impl StepArgs {
    pub(super) const fn waits(&self) -> bool {
        self.wait || !self.deploy.is_empty()
    }

    /// The program and the arguments of a task.
    pub(super) fn command(&self, task: Task) -> Vec<OsString> {
        let script = match task {
            Task::Deploy => return self.deploy.clone(),
            Task::Smoke => &self.smoke,
            Task::Stop => &self.stop,
        };
        let words = script.iter().flat_map(|script| ["sh", "-c", script]);
        words.map(OsString::from).collect()
    }
}

impl fmt::Display for Supervision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.task, self.parent, self.run)
    }
}

impl FromStr for Supervision {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.splitn(3, ',');
        let mut parse = || {
            Some(Self {
                task: parts.next()?.parse().ok()?,
                parent: parts.next()?.parse().ok()?,
                run: parts.next()?.to_owned(),
            })
        };
        parse().ok_or("only `ombre release` itself passes this flag")
    }
}

fn probe_url(text: &str) -> Result<String, ProbeUrlError> {
    text.parse::<ProbeRequest>().map(|_| text.to_owned())
}
