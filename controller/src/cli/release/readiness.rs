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
    let started = Instant::now();
    let mut known = started;
    let (readiness, ended) = polling.until(|_| {
        let readiness = match sender.probe()? {
            Some(Readiness::Unknown) if known.elapsed() < FIRST_RESULT => Readiness::Unready,
            readiness => {
                known = Instant::now();
                readiness.unwrap_or(Readiness::Unready)
            }
        };
        if readiness == Readiness::Unready
            && started.elapsed() < Duration::from_millis(timeout.get())
        {
            return Ok((
                readiness,
                Progress::brief(
                    format!("waiting up to {timeout} for {slot} to become ready"),
                    started,
                ),
            ));
        }
        Ok((readiness, Progress::Ended(Ended::Done)))
    })?;
    ensure!(ended == Ended::Done, TimedOut);
    match (readiness, &step.ready) {
        (Readiness::Unready, Some(_)) if step.verify_build => bail!(
            "{slot} did not answer the `--ready` URL with a 2xx and the build's ID within {timeout} (does the command deploy `$OMBRE_BUILD` to `$OMBRE_SLOT`?)"
        ),
        (Readiness::Unready, Some(_)) => bail!("{slot} did not answer the `--ready` URL with a 2xx within {timeout}"),
        (Readiness::Unknown, Some(_)) => bail!(
            "no Envoy probes {slot} (`--ready` needs its cluster, and a controller and a filter of this version)"
        ),
        (Readiness::Unready, None) => polling.output.warn(format_args!(
            "{slot} has not answered within {timeout}, so its first requests decide. To wait longer, pass `--ready URL`"
        )),
        _ => {}
    }
    Ok(())
}
