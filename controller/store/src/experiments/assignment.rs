//! A copy of what results depend on in the release store: the secret that hashes units, the slots of groups, and which
//! groups are stopped. With it, experiments continue unchanged when `ombre.db` is lost.

use std::path::Path;

use ombre_language::policy::SlotTables;
use tracing::warn;

use super::ExperimentStore;
use crate::tables::columns::{json, to_json};
use crate::tables::policies;
use crate::{PostgresServer, Store, StoreError};

impl ExperimentStore {
    /// Replaces the copy.
    pub fn save_assignment(&self, slots: &SlotTables) -> Result<(), StoreError> {
        let mut slots = slots.clone();
        // Without its release, a failed candidate would start over.
        slots.builds.clear();
        let sql = "INSERT INTO experiment_assignment AS known VALUES (1, ?1)
            ON CONFLICT (id) DO UPDATE SET slots = excluded.slots WHERE known.slots <> excluded.slots";
        self.database
            .write(|change| change.execute(sql, &[&to_json(&slots)?]).map(drop))
    }

    /// The copy, if there is a readable one.
    pub(crate) fn assignment(server: Option<&PostgresServer>, dir: &Path) -> Option<SlotTables> {
        let store = Self::open_for_backup(server, dir).ok()??;
        let sql = "SELECT slots FROM experiment_assignment";
        store
            .database
            .read(|db| db.query_first(sql, &[], |row| json(row, 0)))
            .ok()?
    }
}

impl Store {
    /// Starts a new database from the copy in the state directory.
    pub(crate) fn recover_assignment(&self, dir: &Path) -> Result<(), StoreError> {
        let sql = "SELECT 1 FROM policies UNION ALL SELECT 1 FROM slots LIMIT 1";
        let is_new = self
            .read(|db| db.query_first(sql, &[], |_| Ok(())))?
            .is_none();
        if !is_new || !ExperimentStore::is_in(dir) {
            return Ok(());
        }
        let Some(slots) = ExperimentStore::assignment(None, dir) else {
            warn!(
                "the database is new, and `experiments.db` lacks the key to its results: restore a backup, or experiments start over"
            );
            return Ok(());
        };
        warn!(
            "the database is new: recovering experiment groups and results from `experiments.db`"
        );
        self.write(|change| policies::replace_slots(change, &slots))
    }
}
