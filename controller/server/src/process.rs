//! Signals and resource limits of the controller's process.

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::signal::unix::{self, SignalKind, signal};
use tracing::warn;

/// The signals that end the controller.
pub struct StopSignals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
}

impl StopSignals {
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for one of them, and returns its name.
    pub async fn received(mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Makes the limit of a file's size an error like a full disk. Without a handler the signal SIGXFSZ would end the
/// program.
pub fn survive_file_size_limit() -> std::io::Result<()> {
    signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).map(drop)
}

/// Every pending poll holds a file descriptor, and the usual soft limit of 1024 exists only for programs that use
/// `select`.
pub fn raise_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        warn!(?current, %error, "cannot raise the open file limit: fewer Envoys can connect");
    }
}

/// Makes glibc return large blocks to the system when they are freed. By default it raises this threshold up to 32 MiB, and
/// then each thread's heap keeps the space of the largest policies that it ever loaded.
pub fn release_large_blocks() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "`mallopt` has no safe binding")]
    // SAFETY: it takes two integers, and is called before the runtime starts its threads.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 << 20);
    }
}
