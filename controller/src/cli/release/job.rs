//! A job: carries out the steps that the [`Runner`] names, and leaves nothing behind however it ends.

use std::process;
use std::time::Duration;

use anyhow::anyhow;
use ombre_api::builds::{BuildAction, BuildsStatus};
use ombre_api::runner::{Runner, Step};
use ombre_release::builds::{BuildState, HomeState};
use ombre_release::duration::Millis;

use super::args::Task;
use super::command::{CommandInterrupted, Invocation};
use super::pipeline::Pipeline;
use super::sender::{TimedOut, is_dismissed};
use super::{readiness, smoke};
use crate::cli::exit::Ended;
use crate::cli::interrupts::{Interrupted, Interrupts};

/// A shorter build ID is likely to occur in the response of another build too.
const DISTINCT_ID: usize = 6;
/// The time for `--stop` after a timeout or a signal. It covers the minute for which a canary is kept.
const LAST_STOP: Millis = Millis::from_secs(90);

struct Job<'a> {
    pipeline: Pipeline<'a>,
    runner: Runner,
    /// The controller's last answer.
    status: BuildsStatus,
    has_deployed: bool,
}

pub(super) fn run(mut pipeline: Pipeline<'_>) -> anyhow::Result<Ended> {
    let step = &pipeline.args.step;
    pipeline.polling.end_on(Interrupts::listen()?);
    pipeline.sender.request.run = Some(format!("{}-{:08x}", process::id(), getrandom::u32()?));
    let status = pipeline.sender.read(&mut pipeline.polling)?;
    check_options(&pipeline, &status);
    let runner = match step.undo {
        true => Runner::undo(step.build.clone(), step.urgent, &status)?,
        false => Runner::release(step.build.clone(), step.retry),
    };
    let mut job = Job {
        runner: runner.with_smoke_test(step.smoke.is_some()),
        pipeline,
        status,
        has_deployed: false,
    };
    let result = loop {
        match job.take_step() {
            Ok(None) => job.runner.advance(&job.status),
            Ok(Some(ended)) => break Ok(ended),
            Err(error) => break Err(error),
        }
    };
    job.finish(result)
}

/// Says before the deployment what is not going to work.
fn check_options(pipeline: &Pipeline<'_>, status: &BuildsStatus) {
    let (args, output) = (pipeline.args, pipeline.output);
    let step = &args.step;
    if let Some(build) = step.build.as_ref().filter(|it| it.len() < DISTINCT_ID)
        && step.verify_build
    {
        output.warn(format_args!(
            "`--verify-build` passes for any response that contains `{build}`, also one of another build: use an ID of at least {DISTINCT_ID} characters, such as the commit"
        ));
    }
    if step.urgent
        && let Some(reason) = why_not_urgent(pipeline, status)
    {
        output.warn(format_args!("`--urgent` has no effect, because {reason}"));
    }
    status.bypasses.iter().for_each(|it| output.warn(it));
    let needed = Millis::from_secs(status.release_seconds.unwrap_or_default());
    let ramps = !step.urgent && !step.undo && step.build != status.view.slots.stable.build;
    if ramps && needed > args.timeout() {
        output.warn(format_args!(
            "this release may take {needed}, but the job times out after {}. Nothing then deploys the build further, and the next job may roll it back: raise `--timeout`, or see \"Long releases\" in docs/releasing/ci.md",
            args.timeout()
        ));
    }
}

fn why_not_urgent(pipeline: &Pipeline<'_>, status: &BuildsStatus) -> Option<String> {
    let (client, service) = (&pipeline.sender.client, &pipeline.args.service);
    let build = status
        .view
        .build(pipeline.args.step.build.as_ref()?)
        .filter(|it| it.state == BuildState::Running)?;
    let group = client.release(service).ok()?.view.release.group?;
    Some(format!(
        "build {} is already being released with the group `{group}`: advance the group with `ombre promote {service}`",
        build.id
    ))
}

impl Job<'_> {
    /// Carries out the runner's step. Returns how the job has ended, if that was its last.
    fn take_step(&mut self) -> anyhow::Result<Option<Ended>> {
        let pipeline = &mut self.pipeline;
        pipeline.polling.sleep(Duration::ZERO)?;
        pipeline.sender.request.build.clone_from(&self.runner.build);
        pipeline.sender.request.retry = self.runner.retry;
        match self.runner.step() {
            Step::Reserve => {
                self.status = pipeline.reserve()?;
            }
            Step::Deploy(slot) => {
                pipeline.remark(deployment(pipeline.build(), slot));
                self.has_deployed = true;
                Invocation::new(Task::Deploy, slot).run(&pipeline.sender, &pipeline.polling)?;
            }
            Step::AwaitReady(slot) => {
                readiness::wait(&pipeline.sender, slot, &mut pipeline.polling)?
            }
            Step::Test(slot) => {
                pipeline.remark(test(pipeline.build(), slot));
                smoke::run(&pipeline.sender, slot, &mut pipeline.polling)?;
            }
            Step::Release => self.status = pipeline.send(BuildAction::Release, None)?,
            Step::Follow => {
                let ended;
                (self.status, ended) = pipeline.follow(self.status.clone())?;
                if ended != Ended::Done {
                    return pipeline.report(&self.status, ended).map(Some);
                }
            }
            Step::Switch => self.status = pipeline.send(BuildAction::Undo, None)?,
            Step::ConfirmSwitch(_) => self.status = pipeline.confirm_switch(self.status.clone())?,
            Step::Report => {
                let ended = match self.runner.is_stable(&self.status) {
                    true => Ended::Done,
                    false => Ended::Otherwise,
                };
                return pipeline.report(&self.status, ended).map(Some);
            }
            Step::ReportSwitch(wanted) => {
                return pipeline.report_switch(&self.status, wanted).map(Some);
            }
        }
        Ok(None)
    }

    /// Gives up what the job still holds, and runs `--stop`.
    fn finish(mut self, mut result: anyhow::Result<Ended>) -> anyhow::Result<Ended> {
        let is_interrupted =
            |it: &anyhow::Error| it.is::<Interrupted>() || it.is::<CommandInterrupted>();
        let is_cut_short =
            self.pipeline.polling.is_late() || result.as_ref().is_err_and(is_interrupted);
        let may_ramp = matches!(
            self.runner.step(),
            Step::Release | Step::Follow | Step::Reserve
        );
        if may_ramp && !self.pipeline.args.step.undo {
            result = result.or_else(|error| self.pipeline.stop_release(error));
        }
        let task = self.leased_task();
        if task.is_some() || is_cut_short || matches!(result, Ok(Ended::TimeUp)) {
            let Pipeline { sender, args, .. } = &self.pipeline;
            let left = sender
                .leave()
                .or_else(|_| sender.client.builds(&args.service));
            self.status = left.unwrap_or(self.status);
        }
        if let Some(task) = task {
            result = result.map_err(|error| self.explain(&task, error));
        } else if result.is_err() && *self.runner.step() == Step::Reserve {
            self.warn_if_away();
        }
        if self.pipeline.args.step.stop.is_some()
            && (self.has_deployed || result.is_ok() && !is_cut_short)
        {
            if is_cut_short {
                self.pipeline.polling.restart(LAST_STOP);
            }
            if let Err(error) = self.stop_canary() {
                let output = self.pipeline.output;
                output.warn(format_args!("the canary was not stopped: {error:#}"));
            }
        }
        result
    }

    /// What the job was doing, if it has ended with a lease.
    fn leased_task(&self) -> Option<String> {
        let build = self.pipeline.build();
        match self.runner.step() {
            Step::Deploy(slot) | Step::AwaitReady(slot) => Some(deployment(build, slot)),
            Step::Test(slot) => Some(test(build, slot)),
            Step::Release | Step::Switch => {
                Some(deployment(build, self.status.view.idle.as_ref()?))
            }
            _ => None,
        }
    }

    fn explain(&self, task: &str, error: anyhow::Error) -> anyhow::Error {
        let stable = &self.status.view.slots.stable;
        let roll = self.status.roll_of(None);
        if error.is::<Interrupted>() || is_dismissed(&error) {
            roll.iter()
                .for_each(|it| self.pipeline.output.warn(&it.text));
            error
        } else if let Some(roll) = roll {
            match error.is::<TimedOut>() {
                true => error.context(roll.text.clone()),
                false => anyhow!("{task} failed: {error:#}; {}", roll.text),
            }
        } else if error.is::<TimedOut>() {
            error.context(format!(
                "{stable} serves all users, because {task} did not finish"
            ))
        } else {
            anyhow!(
                "{task} failed: {error:#}; {stable} serves all users: fix the cause, and run this command again"
            )
        }
    }

    /// Says where the users are if the job has ended between the promotion and the deployment to home.
    fn warn_if_away(&self) {
        let slots = &self.status.view.slots;
        if self.runner.is_stable(&self.status) && self.status.home == Some(HomeState::Outdated) {
            self.pipeline.output.warn(format_args!(
                "{} has all users, but has not been deployed to {}: run this command again",
                slots.stable, slots.spare.name
            ));
        }
    }

    /// Runs `--stop`, unless the canary has users or the next job has got it.
    fn stop_canary(&mut self) -> anyhow::Result<()> {
        let pipeline = &mut self.pipeline;
        let Some(slot) = pipeline.sender.reserve_to_stop(&mut pipeline.polling)? else {
            return Ok(());
        };
        pipeline.remark(format!("stopping {slot}"));
        let stopped = Invocation::new(Task::Stop, &slot).run(&pipeline.sender, &pipeline.polling);
        stopped.and(pipeline.sender.leave().map(drop))
    }
}

fn deployment(build: &str, slot: &str) -> String {
    format!("deploying build {build} to {slot}")
}

fn test(build: &str, slot: &str) -> String {
    format!("testing build {build} on {slot}")
}
