//! One run of `ombre release --build BUILD -- DEPLOY`: the real [`Runner`], with the waits of the command line on the
//! virtual clock.

use ombre_api::builds::BuildsStatus;
use ombre_api::runner::{Runner, Step, ends_job};
use ombre_engine::testing::fixture::{Fixture, release_of, signed};
use ombre_engine::{AuthorizedCancel, BuildError, Intent};
use ombre_plan::probe::ReadyCheck;
use ombre_release::builds::{BuildCommand, BuildState, HomeState, Readiness};
use ombre_release::duration::Millis;

use super::scenario::{Abort, Declaration, Job, JobKind, Slot};
use super::trace::JobTrace;
use super::upstreams::{ROLLED_HOSTS, Upstreams};

/// The defaults of `--drain` and `--ready-timeout`, and the longest wait for the proof of an undo, in seconds.
const PATIENCE: u64 = 30;
/// What a shell reports for SIGKILL.
pub const KILLED: u8 = 137;

pub struct Pipeline {
    service: String,
    job: Job,
    /// Whether it deploys to home host by host.
    is_rolling: bool,
    runner: Option<Runner>,
    /// Its `--expect`s. It does not start before it has them.
    declared: Option<Vec<String>>,
    /// When its step began.
    since: u64,
    pub trace: JobTrace,
    pub log: Vec<(u64, String)>,
}

/// An exit code, and the message that goes with it.
struct Exit(u8, String);

impl Pipeline {
    pub fn new(service: &str, job: Job, is_rolling: bool) -> Self {
        Self {
            service: service.to_owned(),
            job,
            is_rolling,
            runner: None,
            declared: match job.declares {
                Declaration::Nothing => Some(Vec::new()),
                Declaration::Change(change) => Some(vec![change.to_owned()]),
                Declaration::Suggested => None,
            },
            since: job.start,
            trace: JobTrace::default(),
            log: Vec::new(),
        }
    }

    /// Lets the first job that has not ended take its declarations from the first one of all, if it waits for them.
    pub fn pass_suggestions(pipelines: &mut [Self]) {
        if let [first, others @ ..] = pipelines
            && first.trace.exit.is_some()
            && let Some(next) = others.iter_mut().find(|it| it.trace.exit.is_none())
        {
            next.declared
                .get_or_insert_with(|| first.trace.suggested.clone());
        }
    }

    /// Runs for one second. There is no controller while it is away.
    pub async fn run(
        &mut self,
        controller: Option<&mut Fixture>,
        upstreams: &mut Upstreams,
        now: u64,
    ) {
        if now < self.job.start || self.declared.is_none() || self.trace.exit.is_some() {
            return;
        }
        if self.job.abort == Some((Abort::Kill, now)) {
            return self.exit(Exit(KILLED, "killed".to_owned()), now);
        }
        if let Some(Step::Deploy(slot)) = self.runner.as_ref().map(Runner::step) {
            self.deploy(Slot::named(slot), upstreams, now);
        }
        let Some(controller) = controller else { return };
        if self.job.abort == Some((Abort::Cancel, now)) {
            self.cancel(controller).await;
        }
        match self.take_step(controller, now).await {
            Ok(None) => {}
            Ok(Some(status)) => self.advance(&status, upstreams, now),
            Err(exit) => {
                drop(self.send(controller, None, Intent::Abandon).await);
                self.exit(exit, now);
            }
        }
        if let Some((_, 2)) = self.trace.exit
            && let Some(release) = controller.engine.release(&self.service)
        {
            self.trace.suggested.clone_from(&release.record.changes);
        }
    }

    /// What its deploy command does in this second.
    fn deploy(&self, slot: Slot, upstreams: &mut Upstreams, now: u64) {
        let (lasted, fails) = (now - self.since, self.job.fails_at == Some(slot));
        if lasted > self.job.pull {
            return;
        }
        if self.is_rolling && slot == Slot::Home {
            let last = if fails {
                ROLLED_HOSTS / 2
            } else {
                ROLLED_HOSTS
            };
            let hosts = last * lasted as usize / self.job.pull as usize;
            upstreams.roll(self.job.build, hosts, now * 1000);
        } else if lasted == self.job.pull && fails {
            upstreams.stop(slot);
        } else if lasted == self.job.pull {
            upstreams.restart(slot, self.job.build, now * 1000);
        }
    }

    /// Whether it waits for its turn or for its verdict.
    pub fn is_waiting(&self) -> bool {
        self.trace.exit.is_none()
            && self
                .runner
                .as_ref()
                .is_some_and(|it| matches!(it.step(), Step::Reserve | Step::Follow))
    }

    /// What the controller says that the jobs are doing.
    pub fn activity(&self, controller: &Fixture) -> String {
        controller
            .builds_status(&self.service)
            .jobs
            .into_iter()
            .map(|job| job.text)
            .collect()
    }

    /// Sends the request of its step once. Returns the controller's answer if the step is over.
    async fn take_step(
        &mut self,
        controller: &mut Fixture,
        now: u64,
    ) -> Result<Option<BuildsStatus>, Exit> {
        if self.runner.is_none() {
            self.runner = Some(self.start(controller)?);
        }
        let (step, build) = (self.runner().step().clone(), self.job.build);
        let (command, intent) = match step {
            Step::Reserve if self.job.kind == JobKind::Undo => (None, Intent::UndoLease),
            Step::Reserve => (None, Intent::Lease),
            Step::Deploy(_) => (None, Intent::Renew),
            Step::AwaitReady(_) => (None, Intent::Probe(ReadyCheck::any_answer())),
            Step::Release => (Some(release_of(build)), Intent::Attended),
            Step::Switch => (Some(BuildCommand::Undo), Intent::UndoTo(build.to_owned())),
            _ => (None, Intent::Heartbeat),
        };
        let idle = match self.send(controller, command, intent).await {
            Ok(idle) => idle,
            Err(error) if error.wait().is_some() => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let mut status = controller.builds_status(&self.service);
        status.view.idle = idle;
        let lasted = now - self.since;
        let is_over = match step {
            Step::Deploy(slot)
                if lasted >= self.job.pull && self.job.fails_at == Some(Slot::named(&slot)) =>
            {
                return Err(Exit(1, "the deploy command has failed".to_owned()));
            }
            Step::Deploy(_) => lasted >= self.job.pull,
            Step::AwaitReady(_) => status.readiness == Readiness::Ready || lasted >= PATIENCE,
            Step::ConfirmSwitch(_) => !status.on_trial || lasted >= PATIENCE,
            Step::Follow => self.has_verdict(controller, &status)?,
            _ => true,
        };
        Ok(is_over.then_some(status))
    }

    fn start(&self, controller: &Fixture) -> Result<Runner, Exit> {
        let build = Some(self.job.build.to_owned());
        match self.job.kind {
            JobKind::Normal | JobKind::Urgent => Ok(Runner::release(build, false)),
            JobKind::Undo => Runner::undo(build, false, &controller.builds_status(&self.service))
                .map_err(|error| Exit(1, error.to_string())),
        }
    }

    fn has_verdict(&self, controller: &Fixture, status: &BuildsStatus) -> Result<bool, Exit> {
        let is_stalled = controller
            .engine
            .release(&self.service)
            .is_some_and(|it| ends_job(&it.record, self.job.kind == JobKind::Urgent));
        match status.view.build(self.job.build).map(|it| it.state) {
            None | Some(BuildState::Failed | BuildState::Undone) => Ok(true),
            _ if let Some(roll) = status.roll_of(Some(self.job.build)) => {
                Ok(!roll.is_running(self.job.build))
            }
            Some(BuildState::Promoted) if status.home != Some(HomeState::Returning) => Ok(true),
            _ if is_stalled => Err(Exit(3, "the release has stalled".to_owned())),
            _ => Ok(false),
        }
    }

    fn advance(&mut self, status: &BuildsStatus, upstreams: &mut Upstreams, now: u64) {
        if *self.runner().step() == Step::Release {
            self.trace.released.get_or_insert(now);
        }
        self.runner.as_mut().unwrap().advance(status);
        self.since = now;
        let code = match self.runner().step() {
            Step::Deploy(slot) => {
                let slot = Slot::named(slot);
                self.trace.deployments.push((now, slot));
                return upstreams.begin_deployment(slot, now * 1000);
            }
            Step::Report if let Some(text) = status.roll_failure(self.job.build) => {
                return self.exit(Exit(1, text.to_owned()), now);
            }
            Step::Report if !self.runner().is_stable(status) => 2,
            Step::Report => u8::from(status.home != Some(HomeState::Serving)),
            Step::ReportSwitch(wanted) if *wanted == status.view.slots.stable => 0,
            Step::ReportSwitch(_) => 2,
            _ => return,
        };
        self.exit(Exit(code, status.view.slots.text.clone()), now);
    }

    fn exit(&mut self, Exit(code, message): Exit, now: u64) {
        let (service, build) = (&self.service, self.job.build);
        self.trace.exit = Some((now, code));
        self.log.push((
            now,
            format!("{service}: job {build} exits with {code}: {message}"),
        ));
    }

    async fn cancel(&self, controller: &mut Fixture) {
        let request = AuthorizedCancel {
            service: self.service.clone(),
            build: Some(self.job.build.to_owned()),
            actor: "operator".to_owned(),
            reason: "unwanted".to_owned(),
        };
        drop(controller.engine.cancel(&request).await);
    }

    async fn send(
        &self,
        controller: &mut Fixture,
        command: Option<BuildCommand>,
        intent: Intent,
    ) -> Result<Option<String>, BuildError> {
        let build = Some(self.job.build.to_owned());
        let command = command.unwrap_or(BuildCommand::Reserve { build });
        let owner = format!("run {}", self.job.start);
        let mut request = signed(&self.service, &owner, command, intent);
        request.request.retry = self.runner.as_ref().is_some_and(|it| it.retry);
        request.options.is_urgent = self.job.kind == JobKind::Urgent;
        request.options.can_roll = true;
        request.options.drain = Millis::from_secs(PATIENCE);
        let declared = self.declared.iter().flatten();
        request.declare(declared.map(|it| it.parse().unwrap()).collect());
        controller.engine.build(&request).await
    }

    const fn runner(&self) -> &Runner {
        self.runner.as_ref().unwrap()
    }
}

impl From<BuildError> for Exit {
    fn from(error: BuildError) -> Self {
        Self(if error.is_dismissal() { 2 } else { 1 }, error.to_string())
    }
}
