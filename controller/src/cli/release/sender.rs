//! Sends commands for a service's slots, and repeats them while the slot or the controller is not ready.

use std::time::{Duration, Instant};

use ombre_api::builds::{BuildAction, BuildCommandRequest, BuildsStatus};
use ombre_api::error::ErrorCode;
use ombre_release::builds::Readiness;
use ombre_release::duration::Millis;
use reqwest::StatusCode;

use super::args::ReleaseArgs;
use crate::cli::controller_client::{ControllerClient, Refused, service_path, typed};
use crate::cli::exit::Ended;
use crate::cli::polling::{Polling, Progress, is_transient};

/// How long a health check may take to notice a deployment, or a controller to restart.
const GRACE: Duration = Duration::from_secs(5);
const GRACE_WHILE_WAITING: Duration = Duration::from_secs(30);

/// The default of `--drain`.
const DRAIN: Millis = Millis::from_secs(30);

/// The slot did not become free in time, or its deployment did not finish.
#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub(super) struct TimedOut;

pub(super) struct Sender<'a> {
    pub(super) client: ControllerClient,
    pub(super) args: &'a ReleaseArgs,
    /// The fields that all commands share.
    pub(super) request: BuildCommandRequest,
    pub(super) task: Task,
}

/// What a job does under its lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    Deploy,
    Stop,
}

/// Whether the controller has refused a job because a later one went first.
pub(super) fn is_overtaken(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Refused>()
        .is_some_and(|it| it.status == StatusCode::GONE)
}

impl Sender<'_> {
    /// Sends a command until it is carried out.
    pub(super) fn send(
        &self,
        command: BuildAction,
        slot: Option<&str>,
        polling: &mut Polling,
    ) -> anyhow::Result<BuildsStatus> {
        let step = &self.args.step;
        let request = BuildCommandRequest {
            command,
            slot: slot.map(str::to_owned),
            ..self.request.clone()
        };
        let query = self.query();
        // A build that is deployed already cannot wait for its turn: the idle slot will be the other one then.
        let queues = |refused: &Refused| match (command, refused.code) {
            _ if refused.status == StatusCode::LOCKED => true,
            (BuildAction::Reserve, Some(ErrorCode::SlotBusy | ErrorCode::SlotNotReady)) => {
                step.waits()
            }
            (BuildAction::Undo, Some(ErrorCode::SlotBusy)) => !step.deploy.is_empty(),
            _ => false,
        };
        // A second undo that names no build would undo the first.
        let is_repeatable =
            command != BuildAction::Undo || request.build.is_some() || slot.is_some();
        let grace = if step.waits() {
            GRACE_WHILE_WAITING
        } else {
            GRACE
        };
        let started = Instant::now();
        let mut since = started;
        let (answer, _) = polling.until(|polling| {
            // In a policy without a watch, keeping the slot must not fail a command that used to succeed.
            let query = format!("{query}&wait={}", !polling.is_last_look());
            let error = match self.post(&request, &query) {
                Err(error) => error,
                answer => return Ok((answer, Progress::Ended(Ended::Done))),
            };
            let refused = error.downcast_ref::<Refused>();
            let status = format!("{error}; retrying");
            let retrying = match refused.and_then(|it| it.code) {
                Some(ErrorCode::SlotNotReady) => Progress::brief(status, started),
                _ => Progress::waiting(status),
            };
            if refused.is_some_and(queues) {
                since = Instant::now();
                return Ok((Err(error.context(TimedOut)), retrying));
            }
            if may_pass(&error)
                && (is_repeatable || !is_transient(&error))
                && since.elapsed() < grace
            {
                return Ok((Err(error), retrying));
            }
            Ok((Err(error), Progress::Ended(Ended::Failed)))
        })?;
        answer
    }

    /// Renews the lease on the slot. Fails only if the controller says that it is lost.
    pub(super) fn renew(&self) -> anyhow::Result<()> {
        match self.post(&self.request, "lease=renew") {
            Err(error) if !may_pass(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Renews the lease, and asks whether the Envoys reach the slot. `None` while none is connected.
    pub(super) fn probe(&self) -> anyhow::Result<Option<Readiness>> {
        let step = &self.args.step;
        let query = form_urlencoded::Serializer::new("lease=renew".to_owned())
            .append_pair("ready", step.ready.as_deref().unwrap_or_default())
            .extend_pairs(step.verify_build.then_some(("verify_build", "true")))
            .finish();
        match self.post(&self.request, &query) {
            Ok(status) => Ok((status.view.envoys.serving > 0).then_some(status.readiness)),
            Err(error) if may_pass(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Says that the job still waits for its verdict. Returns `false` if the controller takes no heartbeats.
    pub(super) fn beat(&self) -> bool {
        let query = format!(
            "lease=renew&heartbeat=true&urgent={}",
            self.args.step.urgent
        );
        let answer = self.post(&self.request, &query);
        let refused = answer
            .err()
            .and_then(|error| error.downcast::<Refused>().ok());
        refused.is_none_or(|it| it.status != StatusCode::CONFLICT)
    }

    /// Frees the slot without a release.
    pub(super) fn abandon(&self) -> anyhow::Result<BuildsStatus> {
        self.post(&self.request, "lease=end")
    }

    fn query(&self) -> String {
        let step = &self.args.step;
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(step.expect.iter().map(|change| ("expect", change)));
        let mut drain = step.drain;
        if !step.deploy.is_empty() {
            let lease = match self.task {
                Task::Deploy => "take",
                Task::Stop => "stop",
            };
            query.extend_pairs([("lease", lease), ("heartbeat", "true")]);
            drain.get_or_insert(DRAIN);
        }
        query.extend_pairs(drain.map(|drain| ("drain", drain.to_string())));
        for (flag, is_set) in [
            ("undo", step.undo),
            ("urgent", step.urgent),
            ("stop", step.stop.is_some()),
        ] {
            query.extend_pairs(is_set.then_some((flag, "true")));
        }
        query.finish()
    }

    fn post(&self, request: &BuildCommandRequest, query: &str) -> anyhow::Result<BuildsStatus> {
        let path = service_path(&self.args.service, "/builds")?;
        typed(self.client.post(&format!("{path}?{query}"), request))
    }
}

/// Whether the controller or its Envoys may only be starting.
fn may_pass(error: &anyhow::Error) -> bool {
    is_transient(error)
        || error
            .downcast_ref::<Refused>()
            .is_some_and(|it| it.code == Some(ErrorCode::SlotNotReady))
}
