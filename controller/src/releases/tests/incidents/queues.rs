//! The workers of one slot, and the queue in front of each host. Times are milliseconds.

use super::scenario::{Overload, Pool};

const LONGEST_QUEUE: u64 = 10_000;
const SHORT_BACKLOG: u64 = 600;

pub(super) struct Queues {
    overload: Overload,
    /// By host and worker, when it has finished all that it has accepted.
    busy_until: Vec<Vec<u64>>,
    requests: usize,
}

impl Queues {
    pub(super) fn new(pool: Pool) -> Self {
        Self {
            overload: pool.overload,
            busy_until: vec![vec![0; pool.workers]; pool.hosts],
            requests: 0,
        }
    }

    /// Gives a request to the next host. Returns how long it waits for a worker, or the status with which it is shed.
    pub(super) fn admit(&mut self, work: u64, now: u64) -> Result<u64, u16> {
        self.requests += 1;
        let host = self.requests % self.busy_until.len();
        let worker = self.busy_until[host].iter_mut().min().unwrap();
        let wait = worker.saturating_sub(now);
        match self.overload {
            Overload::Queue if wait > LONGEST_QUEUE => Err(503),
            Overload::Shed(status) if wait > SHORT_BACKLOG => Err(status),
            Overload::Queue | Overload::Shed(_) => {
                *worker = now + wait + work;
                Ok(wait)
            }
        }
    }
}
