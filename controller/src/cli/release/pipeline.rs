//! The steps of a release. The controller says which slot needs the build, so a pipeline that runs again resumes.

use std::time::{Duration, Instant};
use std::{env, process};

use anyhow::{Context, anyhow, bail, ensure};
use ombre_api::builds::{BuildAction, BuildsStatus, SlotUsage};
use ombre_release::builds::{BuildState, HomeState};
use ombre_release::duration::Millis;
use ombre_release::machine::PhaseName;

use super::args::ReleaseArgs;
use super::deployment::{self, LEASE_VARIABLE};
use super::readiness;
use super::sender::{Sender, Task, TimedOut, is_overtaken};
use crate::cli::build_outcome;
use crate::cli::controller_client::ControllerClient;
use crate::cli::exit::Ended;
use crate::cli::output::OutputFormat;
use crate::cli::polling::{Polling, Progress, UNAPPLIED};
use crate::cli::propagation::Followers;
use crate::cli::wait::Standing;

/// The default of `--timeout`.
const TIMEOUT: Millis = Millis::from_secs(2 * 3600);
/// How long an undo waits for requests that prove it. The controller keeps watching after that.
const PROOF: Duration = Duration::from_secs(5);
const PROOF_WHILE_WAITING: Duration = Duration::from_secs(30);

pub(super) struct Pipeline<'a> {
    args: &'a ReleaseArgs,
    sender: Sender<'a>,
    polling: Polling,
    output: OutputFormat,
    has_deployed: bool,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(args: &'a ReleaseArgs, output: OutputFormat) -> anyhow::Result<Self> {
        let client = ControllerClient::new(&args.at)?;
        let request = args.request();
        Ok(Self {
            args,
            sender: Sender {
                client,
                args,
                request,
                task: Task::Deploy,
            },
            polling: Polling::new(args.timeout.unwrap_or(TIMEOUT), output).on_screen(),
            output,
            has_deployed: false,
        })
    }

    pub(super) fn run(mut self) -> anyhow::Result<Ended> {
        let step = &self.args.step;
        if let Ok(run) = env::var(LEASE_VARIABLE) {
            self.sender.request.run = Some(run.clone());
            process::exit(deployment::supervise(&self.sender, &run, self.output)?);
        }
        if !step.deploy.is_empty() {
            self.sender.request.run = Some(deployment::prepare(&self.args.service, self.output)?);
            let ended = if step.undo {
                self.deploy_previous()
            } else {
                self.ship()
            };
            let is_cut_short = self.polling.is_late() || deployment::is_interrupted();
            if step.stop.is_some()
                && !is_cut_short
                && (self.has_deployed || ended.is_ok())
                && let Err(error) = self.stop_canary()
            {
                self.output
                    .warn(format_args!("the canary was not stopped: {error:#}"));
            }
            return ended;
        }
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
            let status = self.send(BuildAction::Undo, step.stable.as_deref())?;
            return self.confirm_undo(&status);
        }
        // A script passes on what `--idle` has printed, which may be nothing.
        let status = self.send(
            BuildAction::Release,
            step.slot.as_deref().filter(|slot| !slot.is_empty()),
        )?;
        let (status, ended) = self.follow(status)?;
        self.report(&status, ended)
    }

    /// Deploys and releases the build on the canary, and then on home.
    fn ship(&mut self) -> anyhow::Result<Ended> {
        let status = self.deploy(BuildAction::Release)?;
        let (mut status, mut ended) = self.follow(status)?;
        if ended == Ended::Done
            && self.is_stable(&status)
            && status.home == Some(HomeState::Outdated)
        {
            self.sender.request.retry = false;
            status = self.deploy(BuildAction::Release)?;
            (status, ended) = self.follow(status)?;
        }
        if ended == Ended::Done && !self.is_stable(&status) {
            ended = Ended::Otherwise;
        }
        self.report(&status, ended)
    }

    /// Runs `--stop`, unless the canary has users or the next job has got it.
    fn stop_canary(&mut self) -> anyhow::Result<()> {
        self.sender.task = Task::Stop;
        self.sender.request.force = false;
        let build = self.sender.request.build.take();
        let Some(slot) = self.send(BuildAction::Reserve, None)?.view.idle else {
            return Ok(());
        };
        self.sender.request.build = build;
        self.output
            .remark(format_args!("{}: stopping {slot}", self.args.service));
        let stopped = deployment::run(&self.sender, &slot, &self.polling);
        stopped.and(self.sender.abandon().map(drop))
    }

    /// An undo that deploys the previous build, whose slot may have been overwritten or stopped.
    fn deploy_previous(&mut self) -> anyhow::Result<Ended> {
        let status = self.sender.client.builds(&self.args.service)?;
        let slots = &status.view.slots;
        let is_unfinished = status.home.is_some_and(|home| home != HomeState::Serving)
            && status
                .view
                .builds
                .first()
                .is_some_and(|it| it.state == BuildState::Undone);
        let previous = if is_unfinished {
            &slots.stable.build
        } else {
            &status.previous
        };
        let build = self.args.step.build.clone().or(previous.clone());
        self.sender.request.build.clone_from(&build);
        let state = status.view.build(self.build()).map(|it| it.state);
        self.sender.request.retry = state != Some(BuildState::Failed);
        ensure!(
            slots.usage != SlotUsage::Candidate
                || slots.spare.build == build
                || self.args.step.urgent,
            "{} is being released: end that with `ombre rollback {}` first",
            slots.spare,
            slots.service
        );
        let status = match state {
            _ if status.can_undo && build.is_none() => self.send(BuildAction::Undo, None)?,
            Some(BuildState::Promoted) if !self.is_stable(&status) => {
                self.deploy(BuildAction::Undo)?
            }
            // A build that was undone gets a canary again.
            Some(_) => return self.ship(),
            None if build.is_none() => bail!(
                "there is nothing to undo: {} is stable, and the controller knows no earlier stable build. Name it with `--undo --build BUILD -- DEPLOY`",
                slots.stable
            ),
            // The build from before the first release has no ID yet.
            None if status.previous.is_none() && slots.stable.build.is_some() => {
                self.deploy(BuildAction::Undo)?
            }
            None => bail!(
                "the controller does not know build {}: to release it, omit `--undo`",
                self.build()
            ),
        };
        self.sender.request.retry = false;
        self.confirm_undo(&status)
    }

    /// Waits until requests have shown whether the slot that got the users can serve them.
    fn confirm_undo(&mut self, switched: &BuildsStatus) -> anyhow::Result<Ended> {
        let ReleaseArgs { service, step, .. } = self.args;
        let client = &self.sender.client;
        let wanted = &switched.view.slots.stable;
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
        let (status, _) = self.polling.until(|_| {
            if !step.deploy.is_empty() {
                self.sender.beat();
            }
            let status = client.builds(service)?;
            if status.on_trial && Instant::now() < until {
                return Ok((
                    status,
                    Progress::waiting(format!("waiting for requests to {wanted}")),
                ));
            }
            Ok((status, Progress::Ended(Ended::Done)))
        })?;
        let is_reverted = status.view.slots.stable != *wanted;
        if !is_reverted && !step.deploy.is_empty() && wanted.build.is_some() {
            return self.ship();
        }
        status.warnings.iter().for_each(|it| self.output.warn(it));
        let text = format!(
            "{}; {}",
            status.view.slots.text,
            Followers::wait(client).text()
        );
        if is_reverted {
            self.output.print(
                &status,
                format!(
                    "{service}: the undo was reverted, because requests to {wanted} failed: deploy it again with `--undo --build {} -- DEPLOY`; {text}", wanted.build.as_deref().unwrap_or("BUILD")
                ),
            )?;
            return Ok(Ended::Otherwise);
        }
        self.output.print(&status, format!("{service}: {text}"))?;
        Ok(Ended::Done)
    }

    /// Deploys the build if a slot needs it, and then sends `command`.
    fn deploy(&mut self, command: BuildAction) -> anyhow::Result<BuildsStatus> {
        let status = self.reserve()?;
        let Some(slot) = &status.view.idle else {
            return Ok(status);
        };
        let task = format!("deploying build {} to {slot}", self.build());
        self.output
            .remark(format_args!("{}: {task}", self.args.service));
        self.has_deployed = true;
        let deployed = deployment::run(&self.sender, slot, &self.polling)
            .and_then(|()| readiness::wait(&self.sender, slot, &mut self.polling));
        deployed.and_then(|()| self.send(command, None)).map_err(|error| {
            let now = self.sender.abandon().or_else(|_| self.sender.client.builds(&self.args.service));
            let stable = &now.as_ref().unwrap_or(&status).view.slots.stable;
            if is_overtaken(&error) {
                return error;
            }
            if error.is::<TimedOut>() {
                return error.context(format!("{stable} serves all users, because {task} did not finish"));
            }
            anyhow!("{task} failed: {error:#}; {stable} serves all users: fix the cause, and run this command again")
        })
    }

    fn reserve(&mut self) -> anyhow::Result<BuildsStatus> {
        let status = self.send(BuildAction::Reserve, None)?;
        status.warnings.iter().for_each(|it| self.output.warn(it));
        Ok(status)
    }

    /// The build's outcome: now, or with `--wait` when it has one and its users have stopped moving.
    fn follow(&mut self, first: BuildsStatus) -> anyhow::Result<(BuildsStatus, Ended)> {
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
        let mut stalled_at = None;
        let (status, ended) = self.polling.until(|polling| {
            beats = beats && self.sender.beat();
            let status = first.take().map_or_else(|| client.builds(service), Ok)?;
            let progress = match (state(&status), Standing::of(client, service)) {
                (None | Some(BuildState::Failed | BuildState::Undone), _) => {
                    Progress::Ended(Ended::Otherwise)
                }
                (Some(BuildState::Promoted), _)
                    if step.waits() && status.home != Some(HomeState::Returning) =>
                {
                    polling.when_applied(client, status.view.envoys, Ended::Done)
                }
                (Some(BuildState::Running), Ok(release)) if release.phase == PhaseName::Aborted => {
                    Progress::Ended(Ended::Otherwise)
                }
                _ if !step.waits() => Progress::Ended(Ended::Done),
                (_, Ok(release)) if release.record().stalled && self.args.timeout.is_none() => {
                    stalled_at = Some(release.share);
                    Progress::Ended(Ended::TimeUp)
                }
                (_, Ok(release)) => Progress::Waiting(release.progress(client, service).into()),
                (_, Err(_)) => Progress::waiting("waiting for the controller"),
            };
            Ok((status, progress))
        })?;
        if let Some(share) = stalled_at {
            let slots = &status.view.slots;
            self.output.warn(format_args!(
                "the release has stalled: {} serves {share} of the users, and {} the rest. To keep waiting, pass `--timeout`",
                slots.spare, slots.stable
            ));
        }
        Ok((status, ended))
    }

    fn report(&self, status: &BuildsStatus, ended: Ended) -> anyhow::Result<Ended> {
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
        let is_outdated = home == Some(HomeState::Outdated) && ended == Ended::Done;
        ensure!(
            home != Some(HomeState::Failed) && (!is_outdated || step.deploy.is_empty()),
            "the users did not return to {}; {} serves all users: see `ombre history {service}`, fix the cause, and deploy there again",
            slots.spare.name,
            slots.stable
        );
        let next = if is_outdated {
            Some(format!(
                "deploy it to {0} with `ombre release {service} --idle --build {id}`, then repeat this command",
                slots.spare.name
            ))
        } else if build.state == BuildState::Running || home == Some(HomeState::Returning) {
            Standing::of(client, service)
                .ok()
                .map(|release| release.next)
        } else if build.state == BuildState::Failed
            && slots.spare.build.as_deref() == Some(id)
            && let Ok(release) = Standing::of(client, service)
            && !release.record().changes.is_empty()
        {
            let line = self.args.retry_line(&release.record().changes);
            line.map(|line| format!("fix the build, or declare the change: {line}"))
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

    fn send(&mut self, command: BuildAction, slot: Option<&str>) -> anyhow::Result<BuildsStatus> {
        self.sender.send(command, slot, &mut self.polling)
    }

    fn build(&self) -> &str {
        self.sender.request.build.as_deref().unwrap_or_default()
    }

    fn is_stable(&self, status: &BuildsStatus) -> bool {
        status.view.slots.stable.build == self.sender.request.build
    }
}
