//! Runs the deploy command under a supervisor: a second `ombre` process in a session of its own. The supervisor outlives a
//! killed pipeline, stops the command, and holds the lease on the slot until the command has exited. The session also keeps
//! a cancelled job from killing the servers that its earlier deployments have started.

use std::os::unix::process::ExitStatusExt;
use std::process::{self, Command};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use anyhow::{Context, ensure};
use rustix::process::{
    Pid, Signal, getppid, kill_current_process_group, kill_process, kill_process_group, setsid,
};
use tokio::signal::unix::{SignalKind, signal};

use super::sender::Sender;
use crate::cli::controller_client::runtime;
use crate::cli::output::OutputFormat;
use crate::cli::polling::Polling;

/// Set only for the supervisor: the run that owns the lease. It begins with the pipeline's process ID.
pub(super) const LEASE_VARIABLE: &str = "OMBRE_LEASE";
const HEARTBEAT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// Shells report a process that a signal has ended with this code plus the signal.
const SIGNALLED: i32 = 128;

/// The process ID of the running supervisor, or 0.
static SUPERVISOR: AtomicI32 = AtomicI32::new(0);
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Forwards signals to a running deployment from now on, and returns the name of this run.
pub(super) fn prepare() -> anyhow::Result<String> {
    on_signal(|signal| {
        let Some(supervisor) = Pid::from_raw(SUPERVISOR.load(Ordering::SeqCst)) else {
            process::exit(SIGNALLED + signal.as_raw());
        };
        IS_INTERRUPTED.store(true, Ordering::SeqCst);
        // It has no group until it has begun its session.
        let _ =
            kill_process_group(supervisor, signal).or_else(|_| kill_process(supervisor, signal));
    })?;
    Ok(format!("{}-{:08x}", process::id(), getrandom::u32()?))
}

/// Deploys the sender's build to a slot.
pub(super) fn run(sender: &Sender<'_>, slot: &str, output: OutputFormat) -> anyhow::Result<()> {
    let mut command = Command::new(env::current_exe()?);
    command.args(env::args_os().skip(1)).env("OMBRE_SLOT", slot);
    command.envs(
        sender
            .request
            .build
            .iter()
            .map(|build| ("OMBRE_BUILD", build)),
    );
    command.envs(sender.request.run.iter().map(|run| (LEASE_VARIABLE, run)));
    if !output.is_text() {
        command.stdout(io::stderr());
    }
    let mut supervisor = command.spawn()?;
    SUPERVISOR.store(supervisor.id().try_into()?, Ordering::SeqCst);
    let status = supervisor.wait()?;
    SUPERVISOR.store(0, Ordering::SeqCst);
    if status.signal().is_some() {
        // The command must not outlast the lease.
        let _ = kill_process_group(Pid::from_child(&supervisor), Signal::KILL);
    }
    ensure!(!IS_INTERRUPTED.load(Ordering::SeqCst), "it was interrupted");
    ensure!(status.success(), "the command ended with {status}");
    sender.renew()
}

/// The supervisor. Returns the command's exit code.
pub(super) fn supervise(sender: &Sender<'_>, run: &str, polling: &Polling) -> anyhow::Result<i32> {
    let (program, arguments) = sender
        .args
        .step
        .deploy
        .split_first()
        .context("no deploy command")?;
    let is_orphan = || !run.starts_with(&format!("{}-", Pid::as_raw(getppid())));
    setsid()?;
    on_signal(drop)?;
    let child = Command::new(program)
        .args(arguments)
        .env_remove(LEASE_VARIABLE)
        .spawn();
    let mut child = child.with_context(|| format!("cannot run `{}`", program.display()))?;
    let mut renewed = Instant::now();
    let mut is_stopped = false;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let mut is_lost = false;
        if renewed.elapsed() >= HEARTBEAT {
            is_lost = sender
                .renew()
                .inspect_err(|error| polling.output.warn(error))
                .is_err();
            renewed = Instant::now();
        }
        if !is_stopped && (is_lost || is_orphan() || polling.is_late()) {
            is_stopped = true;
            kill_current_process_group(Signal::TERM)?;
        }
        thread::sleep(PAUSE);
    };
    if is_orphan() {
        sender.abandon()?;
    }
    ensure!(!is_stopped, "`{}` was stopped", program.display());
    Ok(status
        .code()
        .unwrap_or(SIGNALLED + status.signal().unwrap_or_default()))
}

/// Handles SIGINT and SIGTERM on a thread of its own.
fn on_signal(handle: fn(Signal)) -> io::Result<()> {
    let runtime = runtime()?;
    for number in [Signal::INT, Signal::TERM] {
        let mut signals =
            runtime.block_on(async { signal(SignalKind::from_raw(number.as_raw())) })?;
        runtime.spawn(async move {
            while signals.recv().await.is_some() {
                handle(number);
            }
        });
    }
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    Ok(())
}
