//! Every kind of stored state. Backup, restore, a restore's list of changes and health all start from these two lists, and
//! a test fails for a table that is missing here.

use strum::{Display, IntoStaticStr, VariantArray};

use Treatment::{Auxiliary, Compared, Counted, Local, Merged};

/// A store that can fail, be backed up and be restored independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum StoreKind {
    /// Policies, decisions, history and logs.
    Releases,
    /// The results of experiments.
    Experiments,
}

/// What a restore does to a table, and how it reports that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
    /// Replaced. It is part of [`crate::Stored`], whose decisions a restore compares.
    Compared,
    /// Replaced. Its rows are part of the [`crate::Inventory`].
    Counted,
    /// Replaced. It only keeps the books of another table.
    Auxiliary,
    /// It keeps its rows, and gets back those that it lacks.
    Merged,
    /// Left alone: triggers maintain it, or it describes running processes. An ended session must not come back.
    Local,
}

impl StoreKind {
    pub(crate) const fn tables(self) -> &'static [(&'static str, Treatment)] {
        match self {
            Self::Releases => &[
                ("audit", Merged),
                ("audit_exported", Local),
                ("audit_retention", Local),
                ("audit_size", Local),
                ("documents", Compared),
                ("history", Counted),
                ("meta", Compared),
                ("overrides", Compared),
                ("policies", Compared),
                ("policy_versions", Auxiliary),
                ("releases", Compared),
                ("series", Local),
                ("serving_envoys", Local),
                ("sessions", Local),
                ("slots", Compared),
                ("sync_log", Counted),
                ("sync_size", Local),
                ("sync_state", Auxiliary),
                ("xds_clusters", Merged),
            ],
            Self::Experiments => &[
                ("experiment_archive", Auxiliary),
                ("experiment_assignment", Local),
                ("experiment_changes", Local),
                ("experiment_counters", Counted),
                ("experiment_definitions", Auxiliary),
                ("experiment_facts", Counted),
                ("experiment_runs", Auxiliary),
                ("experiment_schema", Local),
                ("experiment_senders", Local),
                ("experiment_strata", Counted),
            ],
        }
    }

    /// The tables that a backup brings back.
    pub(crate) fn restored(self) -> impl Iterator<Item = (&'static str, Treatment)> {
        self.tables()
            .iter()
            .copied()
            .filter(|(_, treatment)| *treatment != Local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::Db;
    use crate::{ExperimentStore, Store};

    #[test]
    fn every_table_of_every_file_is_listed() {
        let dir = tempfile::tempdir().unwrap();
        let _open = (
            Store::open(dir.path()).unwrap(),
            ExperimentStore::open(dir.path()).unwrap(),
        );
        for kind in StoreKind::VARIANTS {
            let file = match kind {
                StoreKind::Releases => "ombre.db",
                StoreKind::Experiments => "experiments.db",
            };
            let db = rusqlite::Connection::open(dir.path().join(file)).unwrap();
            let sql = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%' ORDER BY name";
            let found: Vec<String> = Db::Sqlite(&db).query(sql, &[], |row| row.get(0)).unwrap();
            assert_eq!(
                found,
                Vec::from_iter(kind.tables().iter().map(|(name, _)| *name))
            );
        }
    }
}
