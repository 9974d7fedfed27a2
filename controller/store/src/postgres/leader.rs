//! Which controller leads. The table `leader` has one row. Its `epoch` is raised by each controller that takes over, and
//! its `heartbeat` by each change of the leader. A change that finds another epoch changes nothing, so that there are never
//! two that write. Clocks only decide when a controller tries to take over: after the heartbeat has stood still for
//! [`STILL`] on its own clock.

use std::hash::{BuildHasher, RandomState};
use std::process;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::system::uname;

use super::{BEGIN, Postgres, transaction};
use crate::StoreError;
use crate::freshness::{Freshness, Lease};
use crate::sql::{Parameter, Row, SqlResult, Transaction};

/// A leader whose heartbeat stands still for so long is gone.
const STILL: Duration = Duration::from_secs(3);
/// A database that needs longer to answer also kept the leader from writing.
const SLOW: Duration = Duration::from_secs(1);

/// What a controller that does not lead has seen of the one that does.
#[derive(Debug, Default)]
pub(super) struct Rival {
    /// Epoch, heartbeat, and since when they are the same.
    seen: Option<(i64, i64, Instant)>,
    /// The last epoch in which this controller led.
    own: i64,
    /// The epoch that it tried to begin last. The answer may have been lost.
    tried: i64,
    /// The name of the leader.
    name: String,
    /// When this controller tried last to take over.
    looked: Option<Instant>,
    /// When its row was read last, and what that said of its changes.
    news: Option<(Instant, News)>,
}

/// Equal as long as the leader has stored nothing that others have to read.
pub(crate) type News = (i64, i64);

impl Postgres {
    /// The epoch in which this controller leads; 0 while it does not.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Makes this controller the leader if there is no other one.
    pub(crate) fn lead(&self) -> Result<(), StoreError> {
        if self.epoch() != 0 {
            return Ok(());
        }
        let mut rival = self.rival.lock();
        let done = self.try_to_lead(&mut rival);
        rival.looked = Some(Instant::now());
        done
    }

    fn try_to_lead(&self, rival: &mut Rival) -> Result<(), StoreError> {
        let asked = Instant::now();
        // A leader may have lived and the database been away since.
        if rival.looked.is_some_and(|last| last.elapsed() > SLOW) {
            rival.seen = None;
        }
        let sql = "SELECT epoch, heartbeat, name, changes, newest,
            (SELECT COALESCE(MAX(last), 0) FROM meta) FROM leader";
        let row = |row: &Row<'_>| {
            let leader = (row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?);
            Ok((leader, (row.get(4)?, row.get(5)?)))
        };
        let found = self.coordinate(|db| db.query_first(sql, &[], row));
        // While the database is away, a leader that lives cannot show it.
        if found.is_err() || asked.elapsed() > SLOW {
            rival.seen = None;
        }
        let (leader, (newest, last)): ((i64, i64, String, i64), (i64, i64)) =
            found?.unwrap_or_default();
        let (epoch, heartbeat, name, changes) = leader;
        rival.news = Some((asked, (epoch, changes)));
        let own = own_name();
        if rival.own != 0 && rival.tried == epoch && name == own {
            rival.own = epoch;
        }
        let published = self.published.load(Ordering::Relaxed);
        let known = [published, newest].map(i64::cast_unsigned);
        if known.iter().any(|known| last.cast_unsigned() < *known) {
            self.stop_all(published)?;
            if published.cast_unsigned() < newest.cast_unsigned() {
                // Another controller has what Envoys run. This one must not serve what the database has.
                rival.news = None;
            }
            return Err(StoreError::Behind(self.server.address().to_owned()));
        }
        if rival.own != 0 && rival.own != epoch {
            return Err(StoreError::Replaced);
        }
        let now = Instant::now();
        rival.name.clone_from(&name);
        let seen = rival.seen.filter(|it| (it.0, it.1) == (epoch, heartbeat));
        let (.., since) = *rival.seen.insert(seen.unwrap_or((epoch, heartbeat, now)));
        // One that ends in order leaves 0.
        let is_free = heartbeat == 0 || epoch == rival.own || now.duration_since(since) >= STILL;
        if !is_free {
            return Err(StoreError::Standby(name));
        }
        let sql = "UPDATE leader SET epoch = epoch + 1, heartbeat = 1, name = ?3
            WHERE epoch = ?1 AND heartbeat = ?2 RETURNING epoch";
        rival.tried = epoch + 1;
        let begun = Instant::now();
        // It waits for a change of the last leader that has begun, and then finds another heartbeat.
        let Some(raised) = self.update(sql, &[&epoch, &heartbeat, &own])? else {
            return Err(StoreError::Standby(name));
        };
        rival.own = raised;
        self.beat.store(1, Ordering::Relaxed);
        self.has_led.store(true, Ordering::Relaxed);
        *self.lease.lock() = Some(Lease::of_leader(begun));
        self.epoch.store(raised, Ordering::Release);
        Ok(())
    }

    /// Lets another controller take over at once.
    pub(crate) fn resign(&self) {
        let epoch = self.epoch.swap(0, Ordering::AcqRel);
        *self.lease.lock() = None;
        // From now on it is one of those that follow.
        self.has_led.store(false, Ordering::Relaxed);
        self.rival.lock().own = 0;
        let sql = "UPDATE leader SET heartbeat = 0 WHERE epoch = ?1 RETURNING epoch";
        if epoch != 0 {
            // Without it the others wait a little.
            let _ = self.update(sql, &[&epoch]);
        }
    }

    /// Whether this controller led last, also if it cannot write now.
    pub(crate) fn has_led(&self) -> bool {
        self.has_led.load(Ordering::Relaxed)
    }

    /// Whether what this controller knows is the newest.
    pub(crate) fn freshness(&self) -> Freshness {
        Freshness::of(*self.lease.lock(), Instant::now())
    }

    /// After a change that began at this time: others have seen a new heartbeat since then.
    pub(super) fn prolong(&self, begun: Instant) {
        if let Some(lease) = &mut *self.lease.lock() {
            *lease = lease.or_later(Lease::of_leader(begun));
        }
    }

    /// This controller has published this revision, or read it.
    pub(crate) fn note_published(&self, revision: i64) {
        self.published.fetch_max(revision, Ordering::Relaxed);
    }

    /// What was read of the leader when this controller tried last to take over, and when it asked.
    pub(crate) fn news(&self) -> Option<(Instant, News)> {
        self.rival.lock().news
    }

    /// This controller has read everything that was stored by this time, and does not lead.
    pub(crate) fn follows_since(&self, read: Instant) {
        *self.lease.lock() = Some(Lease::of_follower(read));
    }

    /// Changes the row of the leader, and returns the epoch that is there now. The server ends it when the row stays locked.
    fn update(&self, sql: &str, values: &[&dyn Parameter]) -> Result<Option<i64>, StoreError> {
        let update = |change: &Transaction<'_>| change.query_first(sql, values, |row| row.get(0));
        self.with_session(|session| transaction(session, BEGIN, update))
    }

    /// Refuses what was decided in another epoch than this one.
    pub(super) fn require_epoch(&self, epoch: i64) -> Result<(), StoreError> {
        match self.epoch() {
            known if known == epoch && epoch != 0 => Ok(()),
            _ => Err(self.refused(epoch)),
        }
    }

    /// Why a change in this epoch is refused.
    pub(super) fn refused(&self, epoch: i64) -> StoreError {
        match epoch {
            0 if self.rival.lock().own == 0 => StoreError::Standby(self.rival.lock().name.clone()),
            epoch if epoch != 0 && epoch == self.epoch() => StoreError::Replaced,
            _ => StoreError::ChangedElsewhere(self.server.address().into()),
        }
    }

    /// After a change whose outcome is unknown: this controller leads again in a new epoch, and reads everything anew.
    pub(super) fn forget_epoch(&self, epoch: i64) {
        let _ = self
            .epoch
            .compare_exchange(epoch, 0, Ordering::AcqRel, Ordering::Acquire);
    }
}

/// Makes sure that this controller leads in this epoch, and keeps others from taking over until the change has ended. Returns
/// the id of the transaction and its heartbeat, or `None` if another controller leads.
pub(super) fn prove(change: &Transaction<'_>, epoch: i64) -> SqlResult<Option<(String, i64)>> {
    let sql = "UPDATE leader SET heartbeat = heartbeat + 1 WHERE epoch = ?1
        RETURNING CAST(pg_current_xact_id() AS TEXT), heartbeat";
    change.query_first(sql, &[&epoch], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// The name by which people find this controller. No two that run have the same.
pub(crate) fn own_name() -> String {
    static NAME: LazyLock<String> = LazyLock::new(|| {
        let host = uname();
        // In containers all hosts and processes may have the same names and numbers.
        let own = RandomState::new().hash_one(0_u8) & 0xffff;
        let host = host.nodename().to_string_lossy();
        format!("{host}:{}-{own:04x}", process::id())
    });
    NAME.clone()
}
