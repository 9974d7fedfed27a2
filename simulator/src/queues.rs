//! The workers of one slot, and the queue in front of each host. Times are milliseconds.

use std::collections::VecDeque;

use super::scenario::{Database, Overload, Pool};

const LONGEST_QUEUE: u64 = 10_000;
const SHORT_BACKLOG: u64 = 600;
const RECENT_QUERIES: usize = 20;

pub struct Queues {
    overload: Overload,
    /// By host and worker, when it has finished all that it has accepted.
    busy_until: Vec<Vec<u64>>,
    requests: usize,
}

pub struct ConnectionPool {
    timeout: u64,
    busy_until: Vec<u64>,
    /// Whether each recent query got no connection, the newest first.
    timed_out: VecDeque<bool>,
}

impl Queues {
    pub fn new(pool: Pool) -> Self {
        Self {
            overload: pool.overload,
            busy_until: vec![vec![0; pool.workers]; pool.hosts],
            requests: 0,
        }
    }

    pub fn scale_to(&mut self, pool: Pool) {
        self.busy_until.resize(pool.hosts, vec![0; pool.workers]);
    }

    /// Gives a request to the next host. Returns how long it waits for a worker, or the status with which it is shed.
    pub fn admit(&mut self, work: u64, now: u64) -> Result<u64, u16> {
        self.requests += 1;
        let host = self.requests % self.busy_until.len();
        let worker = self.busy_until[host].iter_mut().min().unwrap();
        let wait = worker.saturating_sub(now);
        match self.overload {
            Overload::Queue if wait > LONGEST_QUEUE => Err(503),
            Overload::Shed(status) if wait > SHORT_BACKLOG => Err(status),
            Overload::Refuse if wait > 0 => Err(503),
            Overload::Queue | Overload::Shed(_) | Overload::Refuse => {
                *worker = now + wait + work;
                Ok(wait)
            }
        }
    }
}

impl ConnectionPool {
    pub fn new(database: Database) -> Self {
        Self {
            timeout: database.timeout_ms,
            busy_until: vec![0; database.connections],
            timed_out: VecDeque::new(),
        }
    }

    /// Holds a connection for a time, even if the client leaves. Returns the wait for it, or the wait in vain.
    pub fn hold(&mut self, time: u64, now: u64) -> Result<u64, u64> {
        let connection = self.busy_until.iter_mut().min().unwrap();
        let wait = connection.saturating_sub(now);
        self.timed_out.truncate(RECENT_QUERIES - 1);
        self.timed_out.push_front(wait > self.timeout);
        if wait > self.timeout {
            return Err(self.timeout);
        }
        *connection = now + wait + time;
        Ok(wait)
    }

    /// The fraction of the recent queries that got no connection.
    pub fn loss(&self) -> f64 {
        self.timed_out.iter().filter(|it| **it).count() as f64 / RECENT_QUERIES as f64
    }
}
