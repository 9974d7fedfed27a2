//! Ends a test's life of the controller at a chosen write, before or after it reached the disk, or kills a process at
//! a chosen step of an upgrade.

use std::sync::mpsc::{Receiver, Sender, channel};

use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;

/// Names the step at which a process ends, counted from 0.
#[cfg(test)]
pub(crate) const KILL_AT: &str = "OMBRE_TEST_KILL_AT";

/// Which side of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Nothing of the write is on the disk.
    Before,
    /// It is on the disk, and the caller does not know it yet.
    After,
}

/// A step of an upgrade or a restore: the process is killed here if the environment says so.
#[cfg(test)]
pub(crate) fn step() {
    use rustix::process::{Signal, getpid, kill_process};
    use std::env;
    use std::sync::atomic::{AtomicUsize, Ordering};

    static REACHED: AtomicUsize = AtomicUsize::new(0);
    let reached = REACHED.fetch_add(1, Ordering::Relaxed);
    if env::var(KILL_AT).is_ok_and(|at| at == reached.to_string()) {
        kill_process(getpid(), Signal::KILL).unwrap();
    }
}

/// What is to happen at which write.
#[derive(Debug, Default)]
pub struct Faults(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    planned: Option<Planned>,
    written: usize,
    dead: bool,
}

#[derive(Debug)]
struct Planned {
    at: usize,
    side: Side,
    reached: UnboundedSender<()>,
    release: Receiver<()>,
}

impl Faults {
    /// Crashes at write number `at`, counted from 0: sends a message on `reached` and blocks the writing
    /// thread until the returned sender is used or dropped. Later writes fail.
    pub fn plan(&self, at: usize, side: Side, reached: UnboundedSender<()>) -> Sender<()> {
        let (sender, release) = channel();
        self.0.lock().planned = Some(Planned {
            at,
            side,
            reached,
            release,
        });
        sender
    }

    /// The number of writes.
    pub fn written(&self) -> usize {
        self.0.lock().written
    }

    /// Whether the write may go on.
    pub(crate) fn reach(&self, side: Side) -> bool {
        let due = {
            let mut state = self.0.lock();
            let written = state.written;
            if side == Side::After {
                state.written += 1;
            }
            let due = |planned: &mut Planned| planned.side == side && planned.at == written;
            let due = state.planned.take_if(due);
            state.dead |= due.is_some();
            due
        };
        if let Some(planned) = due {
            let _ = planned.reached.send(());
            let _ = planned.release.recv();
        }
        !self.0.lock().dead
    }
}
