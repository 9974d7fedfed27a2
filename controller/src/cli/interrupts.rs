//! SIGINT and SIGTERM as messages, for a command that has to clean up before it exits.

use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use super::controller_client::runtime;

/// Shells report a process that a signal has ended with this code plus the signal.
const SIGNALLED: i32 = 128;

/// The signals that have arrived. Each is received once.
pub(super) struct Interrupts(Receiver<Signal>);

/// A signal has ended a wait.
#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub(super) struct Interrupted(pub(super) Signal);

impl Interrupts {
    /// From now on, these signals no longer end the process.
    pub(super) fn listen() -> io::Result<Self> {
        let (runtime, (sender, receiver)) = (runtime()?, channel());
        for number in [Signal::INT, Signal::TERM] {
            let kind = SignalKind::from_raw(number.as_raw());
            let (mut signals, sender) = (runtime.block_on(async { signal(kind) })?, sender.clone());
            runtime.spawn(async move {
                while signals.recv().await.is_some() && sender.send(number).is_ok() {}
            });
        }
        thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        Ok(Self(receiver))
    }

    /// Sleeps, unless a signal has arrived or does so meanwhile.
    pub(super) fn sleep(&self, span: Duration) -> Result<(), Interrupted> {
        self.0
            .recv_timeout(span)
            .map_or(Ok(()), |signal| Err(Interrupted(signal)))
    }
}

/// The exit code of a process that this signal has ended.
pub(super) const fn exit_code(signal: i32) -> i32 {
    SIGNALLED + signal
}
