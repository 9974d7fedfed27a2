//! How far each version has applied a two-way log. A cursor is a row of `sync_state` named `SERVICE/VERSION`, which no
//! service can be. The service's own row says how far both have.

use super::state;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::signed;
use crate::{Store, StoreError};

const OF_SERVICE: &str = "FROM sync_state WHERE substr(service, 1, length(?1)) = ?1";

impl Store {
    /// The sequence number up to which a version has its changes. Without a version, all have.
    pub fn cursor(&self, service: &str, version: Option<&str>) -> Result<u64, StoreError> {
        let name = format!("{service}/{}", version.unwrap_or_default());
        self.read(|db| Ok(state(db, service)?.applied.max(state(db, &name)?.applied)))
    }

    /// Moves a [`Self::cursor`] forward.
    pub fn advance(
        &self,
        service: &str,
        version: Option<&str>,
        seq: u64,
    ) -> Result<(), StoreError> {
        match version {
            Some(version) => self.write(|change| advance(change, service, version, seq)),
            None => self.applied(service, seq),
        }
    }
}

pub(super) fn advance(
    change: &Transaction<'_>,
    service: &str,
    version: &str,
    seq: u64,
) -> SqlResult<()> {
    let sql = "INSERT INTO sync_state (service, top, applied) VALUES (?1, 0, ?2)
        ON CONFLICT (service) DO UPDATE SET applied = ?2 WHERE sync_state.applied < ?2";
    change
        .execute(sql, &[&format!("{service}/{version}"), &signed(seq)])
        .map(drop)
}

/// Whether a service's log is a two-way one.
pub(super) fn any(db: &Db<'_>, service: &str) -> SqlResult<bool> {
    let sql = format!("SELECT applied {OF_SERVICE} LIMIT 1");
    let found = db.query_first(&sql, &[&format!("{service}/")], |_| Ok(()))?;
    Ok(found.is_some())
}

pub(crate) fn remove_all(change: &Transaction<'_>, service: &str) -> SqlResult<()> {
    change
        .execute(&format!("DELETE {OF_SERVICE}"), &[&format!("{service}/")])
        .map(drop)
}
