//! Runs the deploy command under a supervisor: a second `ombre` process in a session of its own. The supervisor outlives a
//! killed pipeline, stops the command, and holds the lease on the slot until its processes have exited. The session also keeps
//! a cancelled job from killing the servers that its earlier deployments have started.

use std::os::unix::process::ExitStatusExt;
use std::process::{self, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use anyhow::{Context, ensure};
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, kill_current_process_group, kill_process,
    kill_process_group, set_child_subreaper, setsid, wait, waitpgid,
};
use tokio::signal::unix::{SignalKind, signal};

use super::sender::{Sender, Task, TimedOut};
use crate::cli::controller_client::runtime;
use crate::cli::output::OutputFormat;
use crate::cli::polling::Polling;
use crate::client::credentials::INHERITED_TOKEN;

/// Set only for the supervisor: the run that owns the lease. It begins with the pipeline's process ID.
pub(super) const LEASE_VARIABLE: &str = "OMBRE_LEASE";
/// Set for the supervisor of the stop command.
const STOP_VARIABLE: &str = "OMBRE_LEASE_STOPS";
const HEARTBEAT: Duration = Duration::from_secs(2);
/// An interrupted command has this long to clean up, before it is killed.
const GRACE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);
/// Shells report a process that a signal has ended with this code plus the signal.
const SIGNALLED: i32 = 128;

/// The process ID of the running supervisor, or 0.
static SUPERVISOR: AtomicI32 = AtomicI32::new(0);
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Forwards signals to a running deployment from now on, and returns the name of this run.
pub(super) fn prepare(service: &str, output: OutputFormat) -> anyhow::Result<String> {
    let remains = format!(
        "interrupted: a release that has started continues, but nothing deploys it further. See `ombre status {service}`, and run this command again to finish it"
    );
    on_signal(move |signal| {
        let Some(supervisor) = Pid::from_raw(SUPERVISOR.load(Ordering::SeqCst)) else {
            output.warn(&remains);
            process::exit(SIGNALLED + signal.as_raw());
        };
        interrupt(supervisor, signal);
    })?;
    Ok(format!("{}-{:08x}", process::id(), getrandom::u32()?))
}

pub(super) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::SeqCst)
}

/// Runs the command of the sender's task for a slot.
pub(super) fn run(sender: &Sender<'_>, slot: &str, polling: &Polling) -> anyhow::Result<()> {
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
    command.envs(
        sender
            .client
            .fixed_token()
            .map(|token| (INHERITED_TOKEN, token)),
    );
    command.envs((sender.task == Task::Stop).then_some((STOP_VARIABLE, "1")));
    // At the end of a job, GitHub's runner kills every process that has this variable.
    command.env_remove("RUNNER_TRACKING_ID");
    if !polling.output.is_text() || sender.task == Task::Stop {
        command.stdout(io::stderr());
    }
    let mut supervisor = command.spawn()?;
    SUPERVISOR.store(supervisor.id().try_into()?, Ordering::SeqCst);
    while supervisor.try_wait()?.is_none() && !polling.is_late() {
        thread::sleep(PAUSE);
    }
    let is_late = supervisor.try_wait()?.is_none();
    if is_late {
        interrupt(Pid::from_child(&supervisor), Signal::TERM);
    }
    let status = supervisor.wait()?;
    SUPERVISOR.store(0, Ordering::SeqCst);
    if status.signal().is_some() || is_interrupted() {
        // The command must not outlast the lease.
        let _ = kill_process_group(Pid::from_child(&supervisor), Signal::KILL);
    }
    ensure!(!is_late, TimedOut);
    ensure!(!is_interrupted(), "it was interrupted");
    ensure!(status.success(), "the command ended with {status}");
    sender.renew()
}

/// The supervisor. Returns the command's exit code.
pub(super) fn supervise(
    sender: &Sender<'_>,
    run: &str,
    output: OutputFormat,
) -> anyhow::Result<i32> {
    let step = &sender.args.step;
    let words = match &step.stop {
        Some(script) if env::var_os(STOP_VARIABLE).is_some() => {
            ["sh", "-c", script].map(Into::into).into()
        }
        _ => step.deploy.clone(),
    };
    let (program, arguments) = words.split_first().context("no deploy command")?;
    let is_orphan = || !run.starts_with(&format!("{}-", Pid::as_raw(getppid())));
    setsid()?;
    // The command's orphans become children of this process, so that it can wait for them.
    set_child_subreaper(Some(getpid()))?;
    on_signal(|_| IS_INTERRUPTED.store(true, Ordering::SeqCst))?;
    let child = Command::new(program)
        .args(arguments)
        .env_remove(LEASE_VARIABLE)
        .env_remove(STOP_VARIABLE)
        .env_remove(INHERITED_TOKEN)
        .spawn();
    let child = child.with_context(|| format!("cannot run `{}`", program.display()))?;
    let mut renewed = Instant::now();
    let mut is_stopped = false;
    let mut interrupted = None;
    let mut status = None;
    let status = loop {
        // Orphans are reaped too, or a script that waits for one to disappear would never end.
        while let Ok(Some((pid, ended))) = wait(WaitOptions::NOHANG) {
            if pid == Pid::from_child(&child) {
                status = Some(ExitStatus::from_raw(ended.as_raw()));
            }
        }
        // A signal may end the command before the handler here has seen it.
        thread::sleep(PAUSE);
        if let Some(status) = status
            && (!is_interrupted() || is_group_empty())
        {
            break status;
        }
        let mut is_lost = false;
        if renewed.elapsed() >= HEARTBEAT {
            is_lost = sender
                .renew()
                .inspect_err(|error| output.warn(error))
                .is_err();
            renewed = Instant::now();
        }
        if !is_stopped && (is_lost || is_orphan()) {
            is_stopped = true;
            IS_INTERRUPTED.store(true, Ordering::SeqCst);
            kill_current_process_group(Signal::TERM)?;
        }
        if is_interrupted() && interrupted.get_or_insert_with(Instant::now).elapsed() >= GRACE {
            kill_current_process_group(Signal::KILL)?;
        }
    };
    if is_orphan() {
        sender.abandon()?;
    }
    ensure!(!is_stopped, "`{}` was stopped", program.display());
    Ok(status
        .code()
        .unwrap_or(SIGNALLED + status.signal().unwrap_or_default()))
}

/// Whether the supervisor has no child left in its process group.
fn is_group_empty() -> bool {
    waitpgid(getpid(), WaitOptions::NOHANG).is_err()
}

fn interrupt(supervisor: Pid, signal: Signal) {
    IS_INTERRUPTED.store(true, Ordering::SeqCst);
    // It has no group until it has begun its session.
    let _ = kill_process_group(supervisor, signal).or_else(|_| kill_process(supervisor, signal));
}

/// Handles SIGINT and SIGTERM on a thread of its own.
fn on_signal(handle: impl Fn(Signal) + Clone + Send + 'static) -> io::Result<()> {
    let runtime = runtime()?;
    for number in [Signal::INT, Signal::TERM] {
        let mut signals =
            runtime.block_on(async { signal(SignalKind::from_raw(number.as_raw())) })?;
        let handle = handle.clone();
        runtime.spawn(async move {
            while signals.recv().await.is_some() {
                handle(number);
            }
        });
    }
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    Ok(())
}
