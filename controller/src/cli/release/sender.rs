//! Sends commands for a service's slots, and repeats them while the slot or the controller is not ready.

use std::cell::Cell;
use std::time::{Duration, Instant};

use ombre_api::builds::{BuildAction, BuildCommandRequest, BuildsStatus};
use ombre_api::error::ErrorCode;
use ombre_plan::token::TokenHash;
use ombre_release::duration::Millis;
use reqwest::StatusCode;
use rustix::process::Signal;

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
    /// Once the controller has answered, its address is right, and a command that waits outlasts its outages.
    has_answered: Cell<bool>,
}

/// Whether the controller has ended the job, because it was overtaken or cancelled.
pub(super) fn is_dismissed(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<Refused>();
    refused.is_some_and(|it| it.status == StatusCode::GONE)
}

impl<'a> Sender<'a> {
    pub(super) fn new(args: &'a ReleaseArgs) -> anyhow::Result<Self> {
        Ok(Self {
            client: ControllerClient::new(&args.at)?,
            args,
            request: args.request(),
            has_answered: Cell::new(false),
        })
    }

    /// The slots, as soon as the controller answers.
    pub(super) fn read(&self, polling: &mut Polling) -> anyhow::Result<BuildsStatus> {
        self.repeat(polling, Repeat::Safe, |_| {
            self.client.builds(&self.args.service)
        })
    }

    /// Sends a command until it is carried out.
    pub(super) fn send(
        &self,
        command: BuildAction,
        slot: Option<&str>,
        polling: &mut Polling,
    ) -> anyhow::Result<BuildsStatus> {
        let request = BuildCommandRequest {
            command,
            slot: slot.map(str::to_owned),
            ..self.request.clone()
        };
        self.send_with_lease("take", &request, polling)
    }

    /// Gets the canary for the stop command. `None` if it is in use.
    pub(super) fn reserve_to_stop(&self, polling: &mut Polling) -> anyhow::Result<Option<String>> {
        let request = BuildCommandRequest {
            build: None,
            force: false,
            ..self.request.clone()
        };
        Ok(self.send_with_lease("stop", &request, polling)?.view.idle)
    }

    /// Renews the lease on the slot. Fails only if the controller says that it is lost. `None` while that is away.
    pub(super) fn renew(&self) -> anyhow::Result<Option<BuildsStatus>> {
        match self.post(&self.request, "lease=renew") {
            Err(error) if may_pass(&error) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Renews the lease, and asks whether the Envoys reach the slot. `None` while the controller is away.
    pub(super) fn probe(&self) -> anyhow::Result<Option<BuildsStatus>> {
        let step = &self.args.step;
        let query = form_urlencoded::Serializer::new("lease=renew".to_owned())
            .append_pair("ready", step.ready.as_deref().unwrap_or_default())
            .extend_pairs(step.verify_build.then_some(("verify_build", "true")))
            .finish();
        match self.post(&self.request, &query) {
            Err(error) if may_pass(&error) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Renews the lease until every Envoy has the token of a smoke test.
    pub(super) fn start_test(
        &self,
        token: TokenHash,
        timeout: Millis,
        polling: &mut Polling,
    ) -> anyhow::Result<()> {
        let query = format!("lease=renew&smoke_hash={token}&smoke_timeout={timeout}");
        self.repeat(polling, Repeat::Safe, |_| self.post(&self.request, &query))
            .map(drop)
    }

    /// Says that the job still waits for its verdict. Returns `false` if the controller takes no heartbeats, and fails if
    /// the job was cancelled.
    pub(super) fn beat(&self, polling: &Polling) -> anyhow::Result<bool> {
        let query = format!(
            "lease=renew&heartbeat=true&urgent={}&timeout={}",
            self.args.step.urgent,
            polling.time_left()
        );
        let Err(error) = self.post(&self.request, &query) else {
            return Ok(true);
        };
        match error.downcast_ref::<Refused>().map(|it| it.status) {
            Some(status) if status == StatusCode::GONE => Err(error),
            status => Ok(status.is_none_or(|it| it != StatusCode::CONFLICT)),
        }
    }

    /// Gives up the slot, the place in the queue, or the release.
    pub(super) fn leave(&self) -> anyhow::Result<BuildsStatus> {
        self.post(&self.request, "lease=end")
    }

    /// The same after a signal. Waits until the build is rolled back, or known to stay.
    pub(super) fn interrupt(
        &self,
        signal: Signal,
        polling: &mut Polling,
    ) -> anyhow::Result<BuildsStatus> {
        let name = if signal == Signal::INT { "int" } else { "term" };
        let request = BuildCommandRequest {
            command: BuildAction::Reserve,
            ..self.request.clone()
        };
        self.repeat(polling, Repeat::WhileBusy, |_| {
            self.post(&request, &format!("lease=end&signal={name}"))
        })
    }

    fn send_with_lease(
        &self,
        lease: &str,
        request: &BuildCommandRequest,
        polling: &mut Polling,
    ) -> anyhow::Result<BuildsStatus> {
        let step = &self.args.step;
        let repeat = match request.command {
            // A build that is deployed already cannot wait for its turn: the idle slot will be the other one then.
            BuildAction::Reserve if step.waits() => Repeat::UntilFree,
            // Without a build, a repetition might undo a release that has come in between.
            BuildAction::Undo if request.build.is_none() && request.slot.is_none() => {
                Repeat::Refused
            }
            BuildAction::Undo if !step.deploy.is_empty() => Repeat::WhileBusy,
            _ => Repeat::Safe,
        };
        self.repeat(polling, repeat, |polling| {
            self.post(request, &self.query(lease, polling))
        })
    }

    fn repeat(
        &self,
        polling: &mut Polling,
        repeat: Repeat,
        ask: impl Fn(&Polling) -> anyhow::Result<BuildsStatus>,
    ) -> anyhow::Result<BuildsStatus> {
        let waits = self.args.step.waits();
        let grace = if waits { GRACE_WHILE_WAITING } else { GRACE };
        let started = Instant::now();
        let (mut since, mut last_answer) = (started, started);
        let (answer, _) = polling.until(|polling| {
            let answer = ask(polling);
            let is_away = answer.as_ref().is_err_and(is_transient);
            self.has_answered.update(|it| it || !is_away);
            let error = match answer {
                Err(error) if is_away && repeat == Repeat::Refused => {
                    return Ok((Err(error), Progress::Ended(Ended::Failed)));
                }
                Err(error) => error,
                answer => return Ok((answer, Progress::Ended(Ended::Done))),
            };
            let refused = error.downcast_ref::<Refused>();
            if !is_away {
                last_answer = Instant::now();
            }
            let status = format!("{error}; retrying");
            let retrying = match refused {
                // Its message says when the wait ends.
                Some(it) if it.status == StatusCode::LOCKED => Progress::waiting(error.to_string()),
                Some(it) if it.code == Some(ErrorCode::SlotNotReady) => {
                    Progress::brief(status, started)
                }
                // The controller asks for a retry after each edit of the policy.
                Some(_) if is_away => Progress::brief(status, last_answer),
                _ => Progress::waiting(status),
            };
            let outlasts = is_away && waits && self.has_answered.get();
            if outlasts || refused.is_some_and(|it| repeat.waits_for(it)) {
                since = Instant::now();
                return Ok((Err(error.context(TimedOut)), retrying));
            }
            if may_pass(&error) && since.elapsed() < grace {
                return Ok((Err(error), retrying));
            }
            Ok((Err(error), Progress::Ended(Ended::Failed)))
        })?;
        answer
    }

    fn query(&self, lease: &str, polling: &Polling) -> String {
        let step = &self.args.step;
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(step.expect.iter().map(|change| ("expect", change)));
        let mut drain = step.drain;
        if !step.deploy.is_empty() {
            query.extend_pairs([("lease", lease), ("heartbeat", "true")]);
            query.append_pair("timeout", &polling.time_left().to_string());
            drain.get_or_insert(DRAIN);
        }
        query.extend_pairs(drain.map(|drain| ("drain", drain.to_string())));
        for (flag, is_set) in [
            ("roll", true),
            ("undo", step.undo),
            ("urgent", step.urgent),
            ("stop", step.stop.is_some()),
            // In a policy without a watch, keeping the slot must not fail a command that used to succeed.
            ("wait", !polling.is_last_look()),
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

/// When a command is sent again. Every command waits for a slot that is kept until a known time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeat {
    /// Only after a refusal, because it may have been carried out without an answer.
    Refused,
    /// Also after no answer.
    Safe,
    /// Also while another job has the slot.
    WhileBusy,
    /// Also while the Envoys are not ready.
    UntilFree,
}

impl Repeat {
    /// Whether the command waits until its timeout for this refusal to pass.
    fn waits_for(self, refused: &Refused) -> bool {
        match refused.code {
            _ if refused.status == StatusCode::LOCKED => true,
            Some(ErrorCode::SlotBusy) => matches!(self, Self::WhileBusy | Self::UntilFree),
            Some(ErrorCode::SlotNotReady) => self == Self::UntilFree,
            _ => false,
        }
    }
}

/// Whether the controller or its Envoys may only be starting.
fn may_pass(error: &anyhow::Error) -> bool {
    is_transient(error)
        || error
            .downcast_ref::<Refused>()
            .is_some_and(|it| it.code == Some(ErrorCode::SlotNotReady))
}
