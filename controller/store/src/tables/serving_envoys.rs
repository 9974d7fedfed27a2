//! The Envoys that serve. After a restart the controller waits for those that have not come back: they may be cut off,
//! and serve what they had.

use crate::tables::columns::{json, to_json};
use crate::{Store, StoreError};

/// The `node.id` of an Envoy, and the number that its process has drawn.
pub type EnvoyName = (String, Option<String>);

impl Store {
    /// The Envoys that served last.
    pub fn serving_envoys(&self) -> Result<Vec<EnvoyName>, StoreError> {
        let sql = "SELECT envoys FROM serving_envoys";
        let found = self.read(|db| db.query_first(sql, &[], |row| json(row, 0)))?;
        Ok(found.unwrap_or_default())
    }

    /// Stores them in place of those before.
    pub fn save_serving_envoys(&self, envoys: &[EnvoyName]) -> Result<(), StoreError> {
        let sql = "INSERT INTO serving_envoys (id, envoys) VALUES (1, ?1)
            ON CONFLICT (id) DO UPDATE SET envoys = excluded.envoys";
        self.write(|change| change.execute(sql, &[&to_json(&envoys)?]).map(drop))
    }
}
