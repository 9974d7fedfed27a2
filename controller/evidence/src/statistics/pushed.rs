//! The statistics that Envoys push. Each sends everything since its start, once in each of its flush intervals. Only the
//! newest ones are kept, and of them only the clusters of the policy.

mod export;
mod forward;
mod message;
mod parts;
mod receiver;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ombre_release::duration::Millis;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::scrape::{EnvoyScrape, Scrape, ScrapeRequest};
use message::{MessageError, PushedScrape};
use parts::Parts;
pub use receiver::Receiver;

/// More Envoys than one controller is meant for.
const MOST_ENVOYS: usize = 16_384;
/// As long as an Envoy that sends nothing any more is remembered, beside the time between two of its messages.
const REMEMBERED: Duration = Duration::from_secs(60);
/// A message may be late by this part of the time between two of them.
const LATE: u32 = 4;
/// So many messages in a row must be far apart before the Envoy is blamed. After a change of the leader some are missing.
const RARE_IN_A_ROW: u8 = 3;

/// The newest statistics of each Envoy.
#[derive(Debug, Default)]
pub struct PushedStatistics {
    table: Mutex<Table>,
    /// Is notified of each message.
    arrived: Notify,
}

// Released with a lock of the standard library, which implies it.
impl std::panic::RefUnwindSafe for PushedStatistics {}

#[derive(Debug, Default)]
struct Table {
    /// What is kept of each message.
    wanted: ScrapeRequest,
    /// By `node.id`.
    envoys: BTreeMap<String, PushingEnvoy>,
}

#[derive(Debug)]
struct PushingEnvoy {
    started: Option<u64>,
    scrape: Arc<Scrape>,
    problem: Option<String>,
    /// Whether its last message was refused, and `scrape` is empty.
    is_refused: bool,
    parts: Parts,
    arrived: Instant,
    /// The time between its last two messages.
    every: Option<Duration>,
    /// How many messages in a row the release loop has found too far apart.
    rare: u8,
    /// Whether the release loop has read this message.
    is_read: bool,
    /// Whether this is the first message of a new process that the loop can read.
    is_restarted: bool,
    /// When a message of another Envoy with this name was refused last.
    rival: Option<Instant>,
}

/// What the loop gets.
#[derive(Debug, Default)]
pub(super) struct Pushes {
    pub(super) envoys: Vec<EnvoyScrape>,
    /// What is wrong with some of them.
    pub(super) problem: Option<String>,
    /// When the last of them came.
    pub(super) last: Option<Instant>,
}

/// Why statistics are not kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum PushRefusal {
    #[error("this controller's limit of {MOST_ENVOYS} pushing Envoys is reached")]
    Full,
    #[error("another Envoy pushes under this name: give each its own `{node}`", node = message::NODE)]
    SameName,
}

impl PushedStatistics {
    /// Keeps the statistics of an Envoy in place of its last ones.
    fn keep(&self, node: &str, pushed: PushedScrape, now: Instant) -> Result<(), PushRefusal> {
        let mut table = self.table.lock();
        let mut parts = table
            .envoys
            .get(node)
            .map(|it| it.parts)
            .unwrap_or_default();
        let pushed = match parts.is_split(&pushed, now) {
            true => PushedScrape::refused(&MessageError::Split, pushed.scrape.at),
            false => pushed,
        };
        let is_refused = pushed.is_refused();
        let PushedScrape {
            mut scrape,
            started,
            problem,
        } = pushed;
        let known = table.envoys.get_mut(node);
        // The older process of one name has ended, or is another Envoy.
        if let Some(known) = known
            && started.is_some_and(|started| Some(started) < known.started)
        {
            known.rival = Some(now);
            return Err(PushRefusal::SameName);
        }
        let known = table.envoys.get(node);
        // It came by another controller, and later than the next one.
        if let Some(known) =
            known.filter(|known| known.started.is_some() && known.started == started)
            && scrape.uptime < known.scrape.uptime
        {
            return Ok(());
        }
        if known.is_none() && table.envoys.len() >= MOST_ENVOYS {
            return Err(PushRefusal::Full);
        }
        let is_restarted = known.is_some_and(|known| known.is_before_restart(started, &scrape));
        let every = known
            .filter(|_| !is_restarted)
            .map(|known| now.saturating_duration_since(known.arrived));
        if let Some(known) = known.filter(|known| scrape.at <= known.scrape.at) {
            scrape.at = known.scrape.at.after(Millis::new(1));
        }
        let is_restarted =
            is_restarted || known.is_some_and(|known| known.is_restarted && !known.is_read);
        if is_restarted {
            // The old process may have run for a shorter time. Its counters are not compared with these.
            scrape.uptime = Some(0);
        }
        let envoy = PushingEnvoy {
            started,
            scrape: Arc::new(scrape),
            problem,
            is_refused,
            parts,
            arrived: now,
            every,
            rare: known.map_or(0, |known| known.rare),
            is_read: false,
            is_restarted,
            rival: known.and_then(|known| known.rival),
        };
        table.envoys.insert(node.to_owned(), envoy);
        drop(table);
        self.arrived.notify_waiters();
        Ok(())
    }

    /// What is kept of each message.
    fn wanted(&self) -> ScrapeRequest {
        self.table.lock().wanted.clone()
    }

    /// The newest statistics of all Envoys. Waits until `deadline` at most for those that are due.
    pub(super) async fn read(&self, request: &ScrapeRequest, deadline: Instant) -> Pushes {
        self.table.lock().wanted = request.clone();
        loop {
            let arrived = self.arrived.notified();
            let Some(due) = self.table.lock().due(Instant::now(), deadline) else {
                break;
            };
            // When it ends in time, there is one message more, and perhaps another one to wait for.
            let _ = timeout_at(due, arrived).await;
        }
        self.table.lock().take(request.interval, Instant::now())
    }
}

impl Table {
    /// Until when to wait for an Envoy whose next message should come before the deadline.
    fn due(&self, now: Instant, deadline: Instant) -> Option<Instant> {
        let envoys = self.envoys.values().filter(|envoy| envoy.is_read);
        let late = envoys.filter_map(|envoy| {
            let every = envoy.every?;
            let next = envoy.arrived + every;
            (next <= deadline).then_some(next + every / LATE)
        });
        late.map(|late| late.min(deadline))
            .filter(|late| *late > now)
            .max()
    }

    fn forget_silent(&mut self, now: Instant) {
        self.envoys.retain(|_, envoy| {
            now.duration_since(envoy.arrived) < REMEMBERED + envoy.every.unwrap_or_default()
        });
    }

    fn take(&mut self, interval: Millis, now: Instant) -> Pushes {
        self.forget_silent(now);
        let mut pushes = Pushes::default();
        for (node, envoy) in &mut self.envoys {
            envoy.mark_read(interval);
            pushes.last = pushes.last.max(Some(envoy.arrived));
            if let Some(problem) = envoy.problem(interval, now) {
                pushes.problem = Some(format!("{node}: {problem}"));
            }
            pushes.envoys.push(EnvoyScrape {
                name: node.clone(),
                node: Some(node.clone()),
                scrape: envoy.newest(interval, now),
            });
        }
        pushes
    }
}

impl PushingEnvoy {
    fn mark_read(&mut self, interval: Millis) {
        let most = Duration::from_millis(interval.get());
        match self.every {
            Some(every) if every > most + most / 2 => {
                self.rare = self.rare.saturating_add(u8::from(!self.is_read));
            }
            _ => self.rare = 0,
        }
        self.is_read = true;
    }

    /// Whether newer statistics are those of another process.
    fn is_before_restart(&self, started: Option<u64>, newer: &Scrape) -> bool {
        match (self.started, started) {
            (Some(old), Some(new)) => old != new,
            _ => newer.uptime < self.scrape.uptime,
        }
    }

    /// Its newest statistics. `None` when the next ones are missing.
    fn newest(&self, interval: Millis, now: Instant) -> Option<Arc<Scrape>> {
        // The first message of an Envoy says nothing about the next.
        let interval = Duration::from_millis(interval.get());
        // Two that came close together do not make the next one late.
        let every = self.every.unwrap_or(interval).max(interval);
        let is_late = now.duration_since(self.arrived) > every + every / 2;
        (!is_late && !self.is_refused).then(|| Arc::clone(&self.scrape))
    }

    fn problem(&self, interval: Millis, now: Instant) -> Option<String> {
        let rival = self
            .rival
            .filter(|rival| now.duration_since(*rival) < REMEMBERED);
        let rival = rival.map(|_| PushRefusal::SameName.to_string());
        rival
            .or_else(|| self.problem.clone())
            .or_else(|| self.too_rare(interval))
    }

    /// Why most ticks find nothing new, if so.
    fn too_rare(&self, interval: Millis) -> Option<String> {
        let every = self.every?;
        (self.rare >= RARE_IN_A_ROW).then(|| {
            let every = Millis::new(every.as_millis().try_into().unwrap_or(u64::MAX));
            format!(
                "it pushes its statistics every {every} and `evidence.interval` is {interval}: set Envoy's `stats_flush_interval` to {interval}"
            )
        })
    }
}

#[cfg(test)]
mod tests;
