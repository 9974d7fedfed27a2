//! The steps of a release that talk to the controller: a job takes all of them, and a separate command one.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use ombre_api::builds::{BuildAction, BuildsStatus};
use ombre_api::runner::ends_job;
use ombre_api::services::ReleaseView;
use ombre_plan::share::Share;
use ombre_release::builds::{BuildState, HomeState, RollState, Slot};
use ombre_release::duration::Millis;
use ombre_release::machine::PhaseName;
use ombre_status::jobs::untested_streams;

use super::args::ReleaseArgs;
use super::sender::Sender;
use crate::cli::build_outcome;
use crate::cli::exit::Ended;
use crate::cli::interrupts::{Interrupted, Interrupts};
use crate::cli::output::OutputFormat;
use crate::cli::polling::{Polling, Progress, UNAPPLIED};
use crate::cli::propagation::Followers;
use crate::cli::wait::waiting_for;

/// How long an undo waits for requests that prove it. The controller keeps watching after that.
const PROOF: Duration = Duration::from_secs(5);
const PROOF_WHILE_WAITING: Duration = Duration::from_secs(30);
/// How long a signal waits for the rollback. After SIGTERM, home first has to show that it can serve the users.
const STOPPING: Millis = Millis::from_secs(60);

pub(super) struct Pipeline<'a> {
    pub(super) args: &'a ReleaseArgs,
    pub(super) sender: Sender<'a>,
    pub(super) polling: Polling,
    pub(super) output: OutputFormat,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(args: &'a ReleaseArgs, output: OutputFormat) -> anyhow::Result<Self> {
        Ok(Self {
            args,
            sender: Sender::new(args)?,
            polling: Polling::new(args.timeout(), output).on_screen(),
            output,
        })
    }

    /// Runs a command that has no deploy command.
    pub(super) fn run_step(mut self) -> anyhow::Result<Ended> {
        let step = &self.args.step;
        if step.idle {
            let status = self.reserve()?;
            if step.build.is_none() {
                self.output.warn("without `--build`, two pipelines can get the same slot: pass the ID of the build");
            }
            if status.view.idle.is_none() {
                self.output
                    .remark("this build was released before, and needs no deployment");
            }
            self.output
                .print(&status, status.view.idle.as_deref().unwrap_or_default())?;
            return Ok(Ended::Done);
        }
        if step.undo || step.stable.is_some() {
            let switched = self.send(BuildAction::Undo, step.stable.as_deref())?;
            let wanted = switched.view.slots.stable.clone();
            let status = self.confirm_switch(switched)?;
            return self.report_switch(&status, &wanted);
        }
        if step.waits() {
            self.polling.end_on(Interrupts::listen()?);
        }
        // A script passes on what `--idle` has printed, which may be nothing.
        let slot = step.slot.as_deref().filter(|slot| !slot.is_empty());
        let followed = self
            .send(BuildAction::Release, slot)
            .and_then(|status| self.follow(status));
        match followed {
            Ok((status, ended)) => self.report(&status, ended),
            Err(error) => self.stop_release(error),
        }
    }

    /// Takes an unpromoted build along if the error is a signal, and reports its rollback.
    pub(super) fn stop_release(&mut self, error: anyhow::Error) -> anyhow::Result<Ended> {
        let Some(&Interrupted(signal)) = error.downcast_ref() else {
            return Err(error);
        };
        self.polling.restart(STOPPING);
        let status = match self.sender.interrupt(signal, &mut self.polling) {
            Ok(status) => status,
            Err(cause) => {
                let text = format_args!("the release may still be running: {cause:#}");
                self.output.warn(text);
                return Err(error);
            }
        };
        let build = status.view.build(self.build());
        if build.is_none_or(|it| it.state != BuildState::Failed) {
            return Err(error);
        }
        let (status, ended) = self.follow(status)?;
        self.report(&status, ended)
    }

    /// Waits until requests have shown whether the slot that got the users can serve them.
    pub(super) fn confirm_switch(
        &mut self,
        switched: BuildsStatus,
    ) -> anyhow::Result<BuildsStatus> {
        let ReleaseArgs { service, step, .. } = self.args;
        let client = &self.sender.client;
        let wanted = switched.view.slots.stable.clone();
        if !step.deploy.is_empty() {
            let envoys = Followers::wait(client).text();
            self.output.remark(format_args!(
                "{service}: switched all users back to {wanted}; {envoys}"
            ));
        }
        for peer in &switched.peers {
            self.output.remark(format_args!(
                "{peer}: went back too, because it is in the same release group"
            ));
        }
        let until = Instant::now()
            + if step.waits() {
                PROOF_WHILE_WAITING
            } else {
                PROOF
            };
        let mut first = Some(client.builds(service).unwrap_or(switched));
        let (status, _) = self.polling.until(|polling| {
            if !step.deploy.is_empty() {
                self.sender.beat(polling)?;
            }
            let status = first.take().map_or_else(|| client.builds(service), Ok)?;
            if status.on_trial && Instant::now() < until {
                return Ok((
                    status,
                    Progress::waiting(format!("waiting for requests to {wanted}")),
                ));
            }
            Ok((status, Progress::Ended(Ended::Done)))
        })?;
        Ok(status)
    }

    pub(super) fn report_switch(
        &self,
        status: &BuildsStatus,
        wanted: &Slot,
    ) -> anyhow::Result<Ended> {
        let (service, client) = (&self.args.service, &self.sender.client);
        status.warnings.iter().for_each(|it| self.output.warn(it));
        let text = format!(
            "{}; {}",
            status.view.slots.text,
            Followers::wait(client).text()
        );
        if status.view.slots.stable != *wanted {
            self.output.print(
                status,
                format!(
                    "{service}: the undo was reverted, because requests to {wanted} failed: deploy it again with `--undo --build {} -- DEPLOY`; {text}", wanted.build.as_deref().unwrap_or("BUILD")
                ),
            )?;
            return Ok(Ended::Otherwise);
        }
        self.output.print(status, format!("{service}: {text}"))?;
        Ok(Ended::Done)
    }

    pub(super) fn reserve(&mut self) -> anyhow::Result<BuildsStatus> {
        let status = self.send(BuildAction::Reserve, None)?;
        status.warnings.iter().for_each(|it| self.output.warn(it));
        Ok(status)
    }

    /// The build's outcome: now, or with `--wait` when it has one and its users have stopped moving.
    pub(super) fn follow(&mut self, first: BuildsStatus) -> anyhow::Result<(BuildsStatus, Ended)> {
        let ReleaseArgs { service, step, .. } = self.args;
        let id = self.build().to_owned();
        let state = |status: &BuildsStatus| Some(status.view.build(&id)?.state);
        if state(&first) == Some(BuildState::Running) {
            for peer in &first.view.failed_peers {
                self.output.remark(format_args!("warning: the build of {peer} has failed, so users get this build with the old {peer}: if they belong together, release {peer} too"));
            }
        }
        let client = &self.sender.client;
        let mut first = Some(first);
        let mut beats = !step.deploy.is_empty();
        let (mut stalled_at, mut has_warned) = (None, false);
        let (status, ended) = self.polling.until(|polling| {
            let beat = beats.then(|| self.sender.beat(polling));
            beats = beats && !matches!(beat, Some(Ok(false)));
            let status = first.take().map_or_else(|| client.builds(service), Ok)?;
            let detail = client.release(service).ok();
            let release = detail.as_ref().map(|it| &it.release);
            // A cancelled job stays for its rollback, so that it reports where the users are.
            let is_rolling_back = state(&status) == Some(BuildState::Failed)
                || release.is_some_and(|it| is_rollback(it.phase));
            if let (Some(Err(cancelled)), false) = (beat, is_rolling_back) {
                return Err(cancelled);
            }
            if !has_warned && release.is_some_and(|it| it.state.record.lacks_streams) {
                has_warned = true;
                self.output.warn(untested_streams(&format!("build {id}")));
            }
            let roll = status.roll_of(Some(&id));
            let progress = match (state(&status), release) {
                (Some(BuildState::Failed), _) if step.waits() && status.closing_streams => {
                    Progress::waiting(format!("closing the streams of build {id}"))
                }
                (None | Some(BuildState::Failed | BuildState::Undone), _) => {
                    Progress::Ended(Ended::Otherwise)
                }
                _ if let Some(roll) = roll => match step.waits() && roll.is_running(&id) {
                    true => Progress::waiting(roll.text.clone()),
                    false => Progress::Ended(Ended::Done),
                },
                (Some(BuildState::Promoted), _)
                    if step.waits() && status.home != Some(HomeState::Returning) =>
                {
                    polling.when_applied(client, status.view.envoys, Ended::Done)
                }
                (Some(BuildState::Running), Some(release))
                    if release.phase == PhaseName::Aborted =>
                {
                    Progress::Ended(Ended::Otherwise)
                }
                _ if !step.waits() => Progress::Ended(Ended::Done),
                (_, Some(release))
                    if ends_job(&release.state.record, step.urgent)
                        && self.args.timeout.is_none() =>
                {
                    stalled_at = Some(release.share);
                    Progress::Ended(Ended::TimeUp)
                }
                _ if let Some(detail) = &detail => {
                    Progress::Waiting(waiting_for(client, detail).into())
                }
                _ => Progress::waiting("waiting for the controller"),
            };
            Ok((status, progress))
        })?;
        if let Some(share) = stalled_at {
            let slots = &status.view.slots;
            let rest = match share {
                Share::FULL => String::new(),
                _ => format!(", and {} the rest", slots.stable),
            };
            self.output.warn(format_args!(
                "the release has stalled: {} serves {share} of the users{rest}. To keep waiting, pass `--timeout`",
                slots.spare
            ));
        }
        Ok((status, ended))
    }

    pub(super) fn report(&self, status: &BuildsStatus, ended: Ended) -> anyhow::Result<Ended> {
        let ReleaseArgs { service, step, .. } = self.args;
        let client = &self.sender.client;
        let slots = &status.view.slots;
        let id = self.build();
        let build = status.view.build(id).with_context(|| {
            format!("the controller no longer knows build {id}: see `ombre status {service}`")
        })?;
        let home = if self.is_stable(status) {
            status.home
        } else {
            None
        };
        if build.state == BuildState::Failed
            && status.home == Some(HomeState::Outdated)
            && slots.spare.build.as_deref() == Some(id)
        {
            self.output.warn(format_args!("{} has failed, and Envoy's fallback now runs it: release another fix with `--urgent`, or rerun the pipeline of {}", slots.spare, slots.stable));
        }
        let is_outdated = home == Some(HomeState::Outdated) && ended == Ended::Done;
        ensure!(
            home != Some(HomeState::Failed) && (!is_outdated || step.deploy.is_empty()),
            "the users did not return to {}; {} serves all users: see `ombre history {service}`, fix the cause, and deploy there again",
            slots.spare.name,
            slots.stable
        );
        if let Some(text) = status.roll_failure(id) {
            bail!("{text}");
        }
        let due_at = match status.roll_of(Some(id)) {
            Some(roll) if roll.state == RollState::Due => Some(&slots.stable.name),
            _ => is_outdated.then_some(&slots.spare.name),
        };
        let next = if let Some(home) = due_at {
            Some(format!(
                "deploy it to {home} with `ombre release {service} --idle --build {id}`, then repeat this command"
            ))
        } else if build.state == BuildState::Running || home == Some(HomeState::Returning) {
            let release = client.release(service).ok();
            release.map(|it| self.next_step(it.view.release, ended))
        } else if build.state == BuildState::Failed
            && slots.spare.build.as_deref() == Some(id)
            && let Ok(detail) = client.release(service)
        {
            self.way_out(detail.view.release)
        } else {
            (ended == Ended::TimeUp).then(|| UNAPPLIED.to_owned())
        };
        build_outcome::print(
            client,
            (&status.view, build),
            (ended, next.as_deref()),
            self.output,
        )
    }

    /// How a build that was refused may still be released.
    fn way_out(&self, release: ReleaseView) -> Option<String> {
        let record = &release.state.record;
        if record.is_queueing {
            return Some(release.next);
        }
        let line = self.args.retry_line(&record.changes);
        line.filter(|_| !record.changes.is_empty())
            .map(|line| format!("fix the build, or declare the change: {line}"))
    }

    /// What a running release waits for. Once the job has ended, `ombre promote` alone would deploy nothing.
    fn next_step(&self, release: ReleaseView, ended: Ended) -> String {
        let is_held =
            release.state.record.is_home_held && release.group.is_none() && ended == Ended::TimeUp;
        match self.args.urgent_line().filter(|_| is_held) {
            Some(line) => format!(
                "home began to fail with this release, and the canary's process may be the cause: if so, stop it, and run `ombre rollback {} --reason WHY`. To deploy home anyway: {line}",
                self.args.service
            ),
            None => release.next,
        }
    }

    pub(super) fn send(
        &mut self,
        command: BuildAction,
        slot: Option<&str>,
    ) -> anyhow::Result<BuildsStatus> {
        self.sender.send(command, slot, &mut self.polling)
    }

    pub(super) fn remark(&self, text: impl Display) {
        self.output
            .remark(format_args!("{}: {text}", self.args.service));
    }

    pub(super) fn build(&self) -> &str {
        self.sender.request.build.as_deref().unwrap_or_default()
    }

    fn is_stable(&self, status: &BuildsStatus) -> bool {
        status.view.slots.stable.build == self.sender.request.build
    }
}

const fn is_rollback(phase: PhaseName) -> bool {
    !matches!(
        phase,
        PhaseName::Ramping | PhaseName::Suspect | PhaseName::Stable
    )
}
