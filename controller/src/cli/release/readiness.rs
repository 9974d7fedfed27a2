//! Waits until the Envoys reach a slot that has just been deployed to.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use ombre_release::builds::Readiness;
use ombre_release::duration::Millis;

use super::sender::{Sender, TimedOut};
use crate::cli::exit::Ended;
use crate::cli::polling::{Polling, Progress};

const TIMEOUT: Millis = Millis::from_secs(30);
const TIMEOUT_WITH_URL: Millis = Millis::from_secs(300);
/// Connected filters that report no result for this long do not probe.
const FIRST_RESULT: Duration = Duration::from_secs(8);

/// The default probe lacks the route's host and rewrites, so its failure leaves the decision to real requests.
pub(super) fn wait(sender: &Sender<'_>, slot: &str, polling: &mut Polling) -> anyhow::Result<()> {
    let step = &sender.args.step;
    let timeout = step.ready_timeout.unwrap_or(if step.ready.is_some() {
        TIMEOUT_WITH_URL
    } else {
        TIMEOUT
    });
    let mut started = Instant::now();
    let (mut known, mut last_status) = (started, None);
    let (readiness, ended) = polling.until(|_| {
        let Some(status) = sender.probe()? else {
            // The slot gets its whole time once the controller is back.
            (started, known) = (Instant::now(), Instant::now());
            return Ok((
                Readiness::Unready,
                Progress::waiting("waiting for the controller"),
            ));
        };
        last_status = status.probe_status.or(last_status);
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
        let has_time = started.elapsed() < Duration::from_millis(timeout.get());
        if readiness != Readiness::Unready || !has_time {
            return Ok((readiness, Progress::Ended(Ended::Done)));
        }
        let text = format!("waiting up to {timeout} for {slot} to become ready");
        Ok((
            readiness,
            Progress::brief(text + &last_answer(last_status), started),
        ))
    })?;
    ensure!(ended == Ended::Done, TimedOut);
    let last = last_answer(last_status);
    match (readiness, &step.ready) {
        (Readiness::Unready, Some(_)) if step.verify_build => bail!(
            "{slot} did not answer the `--ready` URL with a 2xx and the build's ID within {timeout}{last} (does the command deploy `$OMBRE_BUILD` to every host of `$OMBRE_SLOT`?)"
        ),
        (Readiness::Unready, Some(_)) => bail!("{slot} did not answer the `--ready` URL with a 2xx within {timeout}{last}"),
        (Readiness::Unknown, Some(_)) => bail!(
            "no Envoy probes {slot} (`--ready` needs its cluster, and a controller and a filter of this version)"
        ),
        (Readiness::Unready, None) => polling.output.warn(format_args!(
            "{slot} has not answered within {timeout}{last}, so its first requests decide. To wait longer, pass `--ready URL`"
        )),
        _ => {}
    }
    Ok(())
}

fn last_answer(status: Option<u16>) -> String {
    status.map_or_else(String::new, |status| format!(" (last status: {status})"))
}
