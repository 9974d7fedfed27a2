//! The ended requests whose compressed bodies are still to be decoded. A worker decodes one at a time, a little at each
//! tick. Services share the memory and the time equally, so that one with large bodies cannot hide another's.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// In decoded bytes. That is 5 MB a second, and a few percent of a core.
const WORK_PER_TICK: usize = 256 << 10;
/// What the services share for copies of bodies.
const MEMORY: usize = 8 << 20;
/// A service keeps what it has when its share shrinks, so the sum needs a limit too.
const MOST_MEMORY: usize = 12 << 20;
/// The readers of a waiting request take up to this much.
const BASE_BYTES: usize = 32 << 10;
/// Larger bodies leave a quarter of their service's share to the others.
const SMALL_BYTES: usize = 2 * BASE_BYTES;
/// A request counts with its body unread after this time.
const LONGEST_WAIT_US: u64 = 2_000_000;

/// A request with a body to decode.
pub(super) trait Job {
    /// Decodes a little, and returns that work. `None` once nothing is left.
    fn step(&mut self) -> Option<usize>;
}

#[derive(Debug)]
pub(super) struct Backlog<J> {
    pub(super) accounts: Accounts,
    waiting: Vec<Waiting<J>>,
    current: Option<Waiting<J>>,
    /// The work that the current job's service had had at the job's start. An idle service saves up nothing beyond it.
    clock: u64,
}

#[derive(Debug)]
struct Waiting<J> {
    job: J,
    service: u64,
    bytes: usize,
    since_us: u64,
}

/// What each service has used, by a hash of its name.
#[derive(Debug, Default)]
pub(super) struct Accounts(BTreeMap<u64, Account>);

#[derive(Debug, Default)]
struct Account {
    /// Each of its reservations has a clone.
    bytes: Arc<AtomicUsize>,
    work: u64,
}

/// The memory of one body, until it is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    service: u64,
    bytes: usize,
    account: Arc<AtomicUsize>,
}

impl<J: Job> Backlog<J> {
    /// Takes a job whose body has this reservation.
    pub(super) fn push(&mut self, job: J, (service, bytes): (u64, usize), now_us: u64) {
        self.waiting.push(Waiting {
            job,
            service,
            bytes,
            since_us: now_us,
        });
    }

    /// Does the work of one tick. Returns the jobs that are done, and those that have waited too long.
    pub(super) fn work(&mut self, now_us: u64) -> Vec<J> {
        let (mut done, mut left) = (Vec::new(), WORK_PER_TICK);
        while left > 0
            && let Some(mut current) = self.current.take().or_else(|| self.next())
        {
            let Some(work) = current.job.step() else {
                done.push(current.job);
                continue;
            };
            left = left.saturating_sub(work);
            self.accounts.0.entry(current.service).or_default().work += work as u64;
            self.current = Some(current);
        }
        let is_late = |it: &mut Waiting<J>| now_us.abs_diff(it.since_us) >= LONGEST_WAIT_US;
        done.extend(self.waiting.extract_if(.., is_late).map(|it| it.job));
        done
    }

    /// Returns all jobs as they are.
    pub(super) fn drain(&mut self) -> Vec<J> {
        let all = self.waiting.drain(..).chain(self.current.take());
        all.map(|it| it.job).collect()
    }

    /// The smallest body of the service that has had the least work.
    fn next(&mut self) -> Option<Waiting<J>> {
        let work = |service| self.accounts.0.get(&service).map_or(0, |it| it.work);
        let ranks = self.waiting.iter().zip(0..);
        let ranks = ranks.map(|(it, at)| (work(it.service).max(self.clock), it.bytes, at));
        let (start, _, at) = ranks.min()?;
        let next = self.waiting.remove(at);
        self.clock = start;
        self.accounts.0.entry(next.service).or_default().work = start;
        let is_needed = |it: &Account| it.used() > 0 || it.work > start;
        self.accounts.0.retain(|_, it| is_needed(it));
        Some(next)
    }
}

impl<J> Default for Backlog<J> {
    fn default() -> Self {
        Self {
            accounts: Accounts::default(),
            waiting: Vec::new(),
            current: None,
            clock: 0,
        }
    }
}

impl Accounts {
    /// Room for a body that is still empty. `None` if its service has used its share.
    pub(super) fn reserve(&mut self, service: u64) -> Option<Reservation> {
        let mut reservation = Reservation {
            service,
            bytes: 0,
            account: Arc::clone(&self.0.entry(service).or_default().bytes),
        };
        self.grow(&mut reservation, BASE_BYTES)
            .then_some(reservation)
    }

    /// Adds so many bytes to a reservation, if there is room.
    pub(super) fn grow(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        let others = self.0.iter().filter(|(it, _)| **it != reservation.service);
        let others = others.map(|(_, it)| it.used()).filter(|it| *it > 0);
        let share = MEMORY / (others.clone().count() + 1);
        let limit = match reservation.bytes + bytes {
            ..=SMALL_BYTES => share,
            _ => share / 4 * 3,
        };
        let own = reservation.account.load(Ordering::Relaxed) + bytes;
        let has_room = own <= limit && own + others.sum::<usize>() <= MOST_MEMORY;
        if has_room {
            reservation.bytes += bytes;
            reservation.account.store(own, Ordering::Relaxed);
        }
        has_room
    }
}

impl Account {
    fn used(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Reservation {
    /// Its service and its size.
    pub(super) const fn extent(&self) -> (u64, usize) {
        (self.service, self.bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.account.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK_US: u64 = 50_000;
    const STEP: usize = 32 << 10;

    /// A body that decodes to ten times its size.
    struct Body {
        reservation: Reservation,
        left: usize,
    }

    impl Job for Body {
        fn step(&mut self) -> Option<usize> {
            let work = self.left.min(STEP);
            self.left -= work;
            (work > 0).then_some(work)
        }
    }

    fn offer(backlog: &mut Backlog<Body>, service: u64, bytes: usize, now_us: u64) {
        if let Some(mut reservation) = backlog.accounts.reserve(service)
            && backlog.accounts.grow(&mut reservation, bytes)
        {
            let (extent, left) = (reservation.extent(), 10 * bytes);
            backlog.push(Body { reservation, left }, extent, now_us);
        }
    }

    /// How many bodies of each service are decoded in a minute, if each sends one of its size at every tick.
    fn decoded<const N: usize>(sizes: [usize; N]) -> [usize; N] {
        let (mut backlog, mut decoded) = (Backlog::default(), [0; N]);
        for now_us in (0..1200).map(|tick| tick * TICK_US) {
            for (service, bytes) in (0..).zip(sizes) {
                offer(&mut backlog, service, bytes, now_us);
            }
            let used: usize = backlog.accounts.0.values().map(Account::used).sum();
            assert!(used <= MOST_MEMORY);
            for body in backlog.work(now_us).iter().filter(|it| it.left == 0) {
                decoded[body.reservation.service as usize] += 1;
            }
        }
        decoded
    }

    #[test]
    fn service_with_large_bodies_takes_none_from_a_modest_one() {
        let [large, modest] = decoded([200_000, 2000]);
        assert!(modest >= 1190 && large >= 140, "{large} and {modest}");
    }

    #[test]
    fn busy_services_get_the_same_work() {
        let [large, small] = decoded([200_000, 50_000]);
        assert!(
            small.abs_diff(4 * large) <= 8 && large >= 75,
            "{large} and {small}"
        );
    }

    #[test]
    fn late_jobs_end_undecoded_and_free_their_memory() {
        let mut backlog = Backlog::default();
        (0..100).for_each(|_| offer(&mut backlog, 1, 1 << 20, 0));
        assert_eq!(backlog.waiting.len(), 5);
        assert!(backlog.accounts.reserve(1).is_some(), "a small body fits");
        assert_eq!(backlog.work(LONGEST_WAIT_US).len(), 4);
        assert_eq!(backlog.drain().len(), 1);
        assert!(backlog.accounts.0.values().all(|it| it.used() == 0));
    }
}
