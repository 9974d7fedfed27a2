//! Waits until the Envoys reach a slot that has just been deployed to.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use ombre_api::builds::BuildsStatus;
use ombre_release::builds::Readiness;
use ombre_release::duration::Millis;
use ombre_runtime::terminal::escaped;

use super::sender::{Sender, TimedOut};
use crate::cli::exit::Ended;
use crate::cli::polling::{Polling, Progress};

const TIMEOUT: Millis = Millis::from_secs(300);
/// The default probe waits only this long for a slot that shows no sign of starting.
const PATIENCE: Millis = Millis::from_secs(30);
/// Connected filters that report no result for this long do not probe.
const FIRST_RESULT: Duration = Duration::from_secs(8);
/// By default, a hotfix waits this long for the rest of a slot that is partly ready, which may still be starting.
const HOTFIX_GRACE: Duration = Duration::from_secs(30);
const MAX_NAMED_ENVOYS: usize = 5;
const HOTFIX_ADVICE: &str =
    "If a machine is down, pass `--urgent` or `--force` to continue without it";

/// What keeps a slot from being ready.
#[derive(Default)]
struct Obstacle {
    last_status: Option<u16>,
    envoys: Vec<String>,
    /// Since when the slot has passed its probe wherever it answers.
    partly_ready: Option<Instant>,
    /// Whether its response shows another build.
    is_stale: bool,
    /// When it last seemed to be starting.
    starting: Option<Instant>,
}

/// The default probe lacks the route's host and rewrites, so its failure leaves the decision to real requests.
pub(super) fn wait(sender: &Sender<'_>, slot: &str, polling: &mut Polling) -> anyhow::Result<()> {
    let step = &sender.args.step;
    let mut timeout = step.ready_timeout.unwrap_or(TIMEOUT);
    let is_impatient = step.ready.is_none() && step.ready_timeout.is_none();
    let mut started = Instant::now();
    let (mut known, mut obstacle) = (started, Obstacle::default());
    let is_hotfix = step.urgent || step.force;
    let grace = (is_hotfix && step.ready_timeout.is_none()).then_some(HOTFIX_GRACE);
    let (readiness, ended) = polling.until(|_| {
        let Some(status) = sender.probe()? else {
            // The slot gets its whole time once the controller is back.
            (started, known) = (Instant::now(), Instant::now());
            return Ok((
                Readiness::Unready,
                Progress::waiting("waiting for the controller"),
            ));
        };
        obstacle.follow(&status);
        if is_impatient {
            timeout = obstacle.patience(started);
        }
        let readiness = match (status.view.envoys.serving, status.readiness) {
            (1.., Readiness::Unknown) if known.elapsed() < FIRST_RESULT => Readiness::Unready,
            (serving, readiness) => {
                known = Instant::now();
                if serving > 0 {
                    readiness
                } else {
                    Readiness::Unready
                }
            }
        };
        let partly_ready = obstacle.partly_ready.zip(grace);
        let has_time = started.elapsed() < Duration::from_millis(timeout.get())
            && partly_ready.is_none_or(|(since, grace)| since.elapsed() < grace);
        if readiness != Readiness::Unready || !has_time {
            return Ok((readiness, Progress::Ended(Ended::Done)));
        }
        let text = format!("waiting up to {timeout} for {slot} to become ready");
        Ok((
            readiness,
            Progress::brief(text + &obstacle.details(), started),
        ))
    })?;
    ensure!(ended == Ended::Done, TimedOut);
    let last = obstacle.details();
    let is_partly_ready = obstacle.partly_ready.is_some();
    match (readiness, &step.ready) {
        (Readiness::Unready, _) if obstacle.is_stale && step.force => polling.output.warn(format_args!(
            "{slot} still seems to run another build, and the job continues because of `--force`"
        )),
        (Readiness::Unready, _) if obstacle.is_stale => bail!(
            "{slot} still runs another build {timeout} after the deploy command has succeeded: its response names an earlier build, or lacks the ID that this build has shown before. Does the old process still hold the port? If the deployment takes longer, raise `--ready-timeout`; to continue anyway, pass `--force`"
        ),
        (Readiness::Unready, _) if is_partly_ready && is_hotfix => polling.output.warn(format_args!(
            "{slot} is only partly ready{last}, and the hotfix continues"
        )),
        (Readiness::Unready, Some(_)) if is_partly_ready => bail!(
            "{slot} did not answer the `--ready` URL with a 2xx within {timeout}{last}. {HOTFIX_ADVICE}"
        ),
        (Readiness::Unready, Some(_)) if step.verify_build => bail!(
            "{slot} did not answer the `--ready` URL with a 2xx and the build's ID within {timeout}{last} (does the command deploy `$OMBRE_BUILD` to every host of `$OMBRE_SLOT`?)"
        ),
        (Readiness::Unready, Some(_)) => bail!("{slot} did not answer the `--ready` URL with a 2xx within {timeout}{last}"),
        (Readiness::Unknown, Some(_)) => bail!(
            "no Envoy probes {slot} (`--ready` needs its cluster, and a controller and a filter of this version)"
        ),
        (Readiness::Unready, None) if is_partly_ready => polling.output.warn(format_args!(
            "{slot} is only partly ready after {timeout}{last}, so its first requests decide"
        )),
        (Readiness::Unready, None) => polling.output.warn(format_args!(
            "{slot} has not answered within {timeout}{last}, so its first requests decide. To wait longer, pass `--ready URL`"
        )),
        _ => {}
    }
    Ok(())
}

impl Obstacle {
    fn follow(&mut self, status: &BuildsStatus) {
        self.last_status = status.probe_status.or(self.last_status);
        self.is_stale = status.stale_build;
        self.starting = status.starting.then(Instant::now).or(self.starting);
        self.envoys.clone_from(&status.unready_envoys);
        self.partly_ready = status
            .partly_ready
            .then(|| self.partly_ready.unwrap_or_else(Instant::now));
    }

    /// How long the default probe waits, counted from `started`.
    fn patience(&self, started: Instant) -> Millis {
        let patience = Duration::from_millis(PATIENCE.get());
        match self.starting {
            Some(at) if at.elapsed() < patience => TIMEOUT,
            Some(at) => {
                Millis::from_secs((at.saturating_duration_since(started) + patience).as_secs())
            }
            None => PATIENCE,
        }
    }

    /// Such as ` at Envoy edge-2 (last status: 503)`.
    fn details(&self) -> String {
        let named = self.envoys.iter().take(MAX_NAMED_ENVOYS);
        let named = Vec::from_iter(named.map(|node| format!("`{}`", escaped(node)))).join(", ");
        let place = match self.envoys.len() {
            0 if self.partly_ready.is_some() => " at some of its hosts".to_owned(),
            0 => String::new(),
            1 => format!(" at Envoy {named}"),
            2..=MAX_NAMED_ENVOYS => format!(" at Envoys {named}"),
            all => format!(" at Envoys {named} and {} more", all - MAX_NAMED_ENVOYS),
        };
        match self.last_status {
            Some(status) => format!("{place} (last status: {status})"),
            None => place,
        }
    }
}
