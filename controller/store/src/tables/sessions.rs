//! Sessions of the console and one-time sign-in links, by the hashes of their secrets. Every controller may write them,
//! so that people can sign in at any of them.

use ombre_release::duration::Moment;
use strum::IntoStaticStr;

use crate::sql::{Row, SqlResult};
use crate::tables::columns::{moment, signed};
use crate::{Store, StoreError};

/// The newest sessions of a principal are kept, and as many links.
const KEPT: i64 = 100;

/// What a secret is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum SessionKind {
    /// For requests of a browser.
    Browser,
    /// For one sign-in.
    Link,
}

/// A session or a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSession {
    /// The name of the principal at the sign-in.
    pub principal: String,
    /// What was proven, as JSON.
    pub identity: String,
    /// When it ends.
    pub expires: Moment,
}

impl Store {
    /// Stores a session, and forgets those that have ended.
    pub fn save_session(
        &self,
        kind: SessionKind,
        hash: &str,
        session: &StoredSession,
        now: Moment,
    ) -> Result<(), StoreError> {
        let kind: &str = kind.into();
        let StoredSession {
            principal,
            identity,
            expires,
        } = session;
        let (now, expires) = (signed(now.unix_millis()), signed(expires.unix_millis()));
        self.write_beside(|change| {
            change.execute("DELETE FROM sessions WHERE expires <= ?1", &[&now])?;
            let sql = "DELETE FROM sessions WHERE principal = ?1 AND kind = ?2 AND hash NOT IN (
                SELECT hash FROM sessions WHERE principal = ?1 AND kind = ?2 ORDER BY expires DESC LIMIT ?3)";
            change.execute(sql, &[principal, &kind, &(KEPT - 1)])?;
            let sql = "INSERT INTO sessions (hash, kind, principal, identity, expires) VALUES (?1, ?2, ?3, ?4, ?5)";
            change.execute(sql, &[&hash, &kind, principal, identity, &expires])?;
            Ok(())
        })
    }

    /// The session with this hash. It may have ended.
    pub fn session(
        &self,
        kind: SessionKind,
        hash: &str,
    ) -> Result<Option<StoredSession>, StoreError> {
        let kind: &str = kind.into();
        let sql = "SELECT principal, identity, expires FROM sessions WHERE hash = ?1 AND kind = ?2";
        self.read(|db| db.query_first(sql, &[&hash, &kind], session))
    }

    /// Removes a session and returns it. Of two callers only one gets it.
    pub fn take_session(
        &self,
        kind: SessionKind,
        hash: &str,
    ) -> Result<Option<StoredSession>, StoreError> {
        // Anybody can send a guess, which must not cost a write.
        if self.session(kind, hash)?.is_none() {
            return Ok(None);
        }
        let sql = "DELETE FROM sessions WHERE hash = ?1 RETURNING principal, identity, expires";
        self.write_beside(|change| change.query_first(sql, &[&hash], session))
    }
}

fn session(row: &Row<'_>) -> SqlResult<StoredSession> {
    Ok(StoredSession {
        principal: row.get(0)?,
        identity: row.get(1)?,
        expires: moment(row, 2)?,
    })
}
