//! Runs `--smoke`. Its token is made here and goes only to the command: the controller and the Envoys get its hash.

use std::time::{Duration, Instant};

use ombre_plan::token::{STAGE_HEADER, TokenHash};
use ombre_release::duration::Millis;

use super::args::Task;
use super::command::Invocation;
use super::sender::Sender;
use crate::cli::polling::Polling;

/// The default of `--smoke-timeout`.
const TIMEOUT: Millis = Millis::from_secs(600);

pub(super) fn run(sender: &Sender<'_>, slot: &str, polling: &mut Polling) -> anyhow::Result<()> {
    let timeout = sender.args.step.smoke_timeout.unwrap_or(TIMEOUT);
    let token = format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?);
    // The command must end before its token expires, or its requests would reach the stable build.
    let deadline = Instant::now().checked_add(Duration::from_millis(timeout.get()));
    sender.start_test(TokenHash::of(token.as_bytes()), timeout, polling)?;
    Invocation::new(Task::Smoke, slot)
        .with_variable("OMBRE_SMOKE_HEADER", &format!("{STAGE_HEADER}: {token}"))
        .until(deadline)
        .run(sender, polling)
}
