//! The clusters that Envoys got by xDS, as the xDS server encodes them: an Envoy that comes back after a restart is
//! known by them.

use crate::sql::{SqlResult, Transaction};
use crate::{Store, StoreError};

/// What is stored of them at most: 32 states of 2,000 clusters with 1 KiB each.
pub(crate) const MOST: usize = 64 << 20;

impl Store {
    /// The clusters that were stored last; nothing in a new database.
    pub fn xds_clusters(&self) -> Result<Vec<u8>, StoreError> {
        let sql = "SELECT bytes FROM xds_clusters";
        let found = self.read(|db| db.query_first(sql, &[], |row| row.get(0)))?;
        Ok(found.unwrap_or_default())
    }

    /// Stores the clusters in place of those before.
    pub fn save_xds_clusters(&self, bytes: &[u8]) -> Result<(), StoreError> {
        if bytes.len() > MOST {
            return Err(StoreError::TooLarge {
                what: "the clusters for xDS",
                size: bytes.len(),
                most: MOST,
            });
        }
        self.write_with_space(|change| write(change, bytes))
    }
}

/// Stores clusters, which are no more than [`MOST`], in place of those before.
pub(crate) fn write(change: &Transaction<'_>, bytes: &[u8]) -> SqlResult<()> {
    let sql = "INSERT INTO xds_clusters (id, bytes) VALUES (1, ?1)
        ON CONFLICT (id) DO UPDATE SET bytes = excluded.bytes";
    change.execute(sql, &[&bytes]).map(drop)
}
