//! `ombre restore`: a backup replaces the contents of the database in one transaction, also while a controller runs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, TransactionBehavior};
use strum::VariantArray;

use ombre_language::policy::SlotTables;
use ombre_release::builds::Slots;

use crate::catalog::Treatment;
use crate::directory::{beside, create, put_aside};
use crate::sql::{Db, SqlError, SqlResult, Transaction};
use crate::sqlite::{FILE, Sqlite};
use crate::sqlite::{connection, schema};
use crate::tables::{audit, history, policies, published, revisions};
use crate::{
    ExperimentStore, Inventory, NewAudit, NewEntry, PostgresServer, Store, StoreError, StoreKind,
    StoreSettings, Stored, postgres, take_over,
};

/// How long a controller may be writing.
const PATIENCE: Duration = Duration::from_secs(30);

/// The database that a backup replaces.
#[derive(Clone, Copy, Debug)]
pub enum RestoreTarget<'a> {
    /// The one in this state directory. If it is damaged, it is put aside and begun anew.
    Directory(&'a Path),
    /// A PostgreSQL database. Its controllers go on from the backup.
    Postgres(&'a PostgresServer),
}

/// A restore whose backup is checked, and which has changed nothing yet.
pub struct Restore<'a> {
    target: RestoreTarget<'a>,
    backup: Checked,
    /// The stores that are replaced, in this order.
    stores: Vec<StoreKind>,
    /// Holds the backup for PostgreSQL, which needs no state directory.
    _scratch: Option<Scratch>,
}

/// What the restored database says about the restore itself.
#[derive(Debug, Default)]
pub struct RestoreRecord {
    /// The entry for the audit log.
    pub audit: Option<NewAudit>,
    /// An entry for the history of each of these services.
    pub history: BTreeMap<String, NewEntry>,
}

/// A backup that was checked and brought up to date, in a file that is deleted with this.
struct Checked(PathBuf);

/// A directory that is deleted with this.
struct Scratch(PathBuf);

impl Store {
    /// Replaces the contents of the database in a state directory by those of a backup.
    /// When that fails, nothing changes.
    pub fn restore(dir: &Path, from: &Path) -> Result<(), StoreError> {
        Restore::prepare(RestoreTarget::Directory(dir), from)?.commit(&RestoreRecord::default())
    }

    /// The same for a PostgreSQL database.
    #[cfg(test)]
    pub(crate) fn restore_postgres(server: &PostgresServer, from: &Path) -> Result<(), StoreError> {
        Restore::prepare(RestoreTarget::Postgres(server), from)?.commit(&RestoreRecord::default())
    }
}

impl<'a> RestoreTarget<'a> {
    /// Where the experiment store is. With a server, the directory does not matter.
    pub(crate) fn experiments(self) -> (Option<&'a PostgresServer>, &'a Path) {
        match self {
            Self::Directory(dir) => (None, dir),
            Self::Postgres(server) => (Some(server), Path::new("")),
        }
    }
}

impl<'a> Restore<'a> {
    /// Checks the backup, to restore only its releases.
    pub fn prepare(target: RestoreTarget<'a>, from: &Path) -> Result<Self, StoreError> {
        let (dir, scratch) = match target {
            RestoreTarget::Directory(dir) => (dir.to_owned(), None),
            RestoreTarget::Postgres(_) => {
                let dir = std::env::temp_dir().join(format!("ombre-{}", std::process::id()));
                (dir.clone(), Some(Scratch(dir)))
            }
        };
        Ok(Self {
            target,
            backup: Checked::new(from, &dir)?,
            stores: vec![StoreKind::Releases],
            _scratch: scratch,
        })
    }

    /// Checks the backup, to restore every store that it has.
    pub fn prepare_all(target: RestoreTarget<'a>, from: &Path) -> Result<Self, StoreError> {
        let mut restore = Self::prepare(target, from)?;
        restore.stores.clear();
        for store in StoreKind::VARIANTS {
            let is_included = match store {
                StoreKind::Releases => true,
                StoreKind::Experiments => ExperimentStore::is_in_backup(from)?,
            };
            restore.stores.extend(is_included.then_some(*store));
        }
        Ok(restore)
    }

    /// The records of the replaced stores: now, and in the backup. A store that is unreadable has none.
    pub fn inventories(&self) -> Result<[Inventory; 2], StoreError> {
        let backup = Sqlite::new(self.backup.0.clone(), self.backup.open()?);
        let [mut current, mut restored] = <[Inventory; 2]>::default();
        for store in &self.stores {
            match self.inventory(*store) {
                // A server that does not answer still has its records.
                Err(
                    error @ StoreError::Postgres {
                        source: SqlError::NoAnswer(_),
                        ..
                    },
                ) => return Err(error),
                found => current.extend(found.unwrap_or_default()),
            }
            restored.extend(backup.read(match store {
                StoreKind::Releases => Inventory::of_releases,
                StoreKind::Experiments => Inventory::of_experiments,
            })?);
        }
        Ok([current, restored])
    }

    fn inventory(&self, store: StoreKind) -> Result<Inventory, StoreError> {
        match (store, self.target) {
            (StoreKind::Releases, RestoreTarget::Directory(dir)) => {
                Sqlite::open_read_only(dir)?.read(Inventory::of_releases)
            }
            (StoreKind::Releases, RestoreTarget::Postgres(server)) => {
                postgres::read(server, Inventory::of_releases)
            }
            (StoreKind::Experiments, target) => {
                let (server, dir) = target.experiments();
                ExperimentStore::open_for_backup(server, dir)?
                    .map_or_else(|| Ok(Inventory::default()), |store| store.inventory())
            }
        }
    }

    /// What the database has now. `None` for a file that is missing or damaged, which is the usual reason for a restore.
    pub fn current(&self) -> Result<Option<Stored>, StoreError> {
        match self.target {
            RestoreTarget::Directory(dir) => Ok(Sqlite::open_read_only(dir)
                .and_then(|it| it.read(published::read))
                .ok()),
            RestoreTarget::Postgres(server) => {
                postgres::read(server, |db| Ok(published::read(db).ok()))
            }
        }
    }

    /// What the backup has.
    pub fn restored(&self) -> Result<Stored, StoreError> {
        Sqlite::new(self.backup.0.clone(), self.backup.open()?).read(published::read)
    }

    /// Replaces the contents and adds the record, in one transaction for each store.
    pub fn commit(self, record: &RestoreRecord) -> Result<(), StoreError> {
        self.commit_each(record).map_err(|(_, error)| error)
    }

    /// The same, and names the store that failed. Releases come first, so they depend on no other store.
    pub fn commit_each(self, record: &RestoreRecord) -> Result<(), (StoreKind, StoreError)> {
        self.stores.iter().try_for_each(|store| {
            let replaced = match store {
                StoreKind::Releases => self.replace_releases(record),
                StoreKind::Experiments => self.replace_experiments(),
            };
            replaced.map_err(|error| (*store, error))
        })
    }

    fn replace_experiments(&self) -> Result<(), StoreError> {
        let (server, dir) = self.target.experiments();
        ExperimentStore::open_to_replace(server, dir)?.restore(&self.backup.0)
    }

    fn replace_releases(&self, record: &RestoreRecord) -> Result<(), StoreError> {
        let (server, dir) = self.target.experiments();
        let restored = self.restored()?.slots;
        // A backup from before the first experiment must not orphan its results.
        let secret = restored
            .secret
            .or_else(|| ExperimentStore::assignment(server, dir)?.secret);
        let finish = |change: &Transaction<'_>, replaced: Stored| {
            let mut slots = carry_over(restored.clone(), &replaced);
            slots.secret = slots.secret.or(replaced.slots.secret).or(secret);
            slots.json_secret = slots.json_secret.or(replaced.slots.json_secret);
            if slots != restored {
                policies::replace_slots(change, &slots)?;
            }
            record.add(change)
        };
        match self.target {
            RestoreTarget::Directory(dir) => {
                let target = Sqlite::open_to_replace(dir)?;
                let replaced = replace(&mut target.db(), &self.backup.0, finish);
                replaced.map_err(|error| target.failed(error))
            }
            RestoreTarget::Postgres(server) => {
                postgres::restore(server, &self.backup.open()?, finish)
            }
        }
    }
}

impl RestoreRecord {
    fn add(&self, change: &Transaction<'_>) -> SqlResult<()> {
        for (service, entry) in &self.history {
            history::add(change, service, std::slice::from_ref(entry))?;
        }
        self.audit.iter().try_for_each(|it| audit::add(change, it))
    }
}

impl Sqlite {
    fn open_to_replace(dir: &Path) -> Result<Self, StoreError> {
        let (path, settings) = (dir.join(FILE), StoreSettings::default());
        match Self::open(dir, &settings) {
            Err(StoreError::InUse(_)) => Self::open_beside(&path),
            Err(StoreError::Damaged { path: damaged, .. }) if damaged == path => {
                put_aside(&path)?;
                Self::open(dir, &settings)
            }
            opened => opened,
        }
    }

    /// Opens the database for writing while a controller runs.
    fn open_beside(path: &Path) -> Result<Self, StoreError> {
        let db = connection::open(path)?;
        schema::require_current(&db, path)?;
        Ok(Self::new(path.to_owned(), db))
    }
}

impl Checked {
    /// Makes sure that `from` is a backup. It is copied into `dir`, so that it is only ever read.
    fn new(from: &Path, dir: &Path) -> Result<Self, StoreError> {
        let refused = |found: String| StoreError::NotABackup {
            path: from.to_owned(),
            found,
        };
        let as_refusal = |error| match error {
            StoreError::Damaged { found, .. } => refused(found),
            error => error,
        };
        let db = connection::open_read_only(from, "name a file that `ombre backup` has written")?;
        let backup = Sqlite::new(from.to_owned(), db);
        let schema = check(&backup).map_err(as_refusal)?;
        let beside_it = from.parent().unwrap_or(Path::new(""));
        if schema < take_over::SINCE && !take_over::is_whole(beside_it) {
            let found =
                "its release kept the groups of users in `state.json`, which is not beside it";
            return Err(refused(found.to_owned()));
        }
        create(dir)?;
        let copy = Self(beside(&dir.join(FILE), ".restoring"));
        // One that was killed may have left it.
        let _ = fs::remove_file(&copy.0);
        backup.copy(&copy.0)?;
        let mut db = Connection::open(&copy.0).map_err(|error| backup.failed(error))?;
        schema::upgrade(&mut db, &copy.0, beside_it).map_err(as_refusal)?;
        // What the controller could not load would be lost with what it has now.
        let loaded = Sqlite::new(copy.0.clone(), db).read(published::read);
        loaded.map_err(as_refusal)?;
        Ok(copy)
    }

    fn open(&self) -> Result<Connection, StoreError> {
        connection::open_read_only(&self.0, "free space there")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Drop for Checked {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// The schema of an undamaged database of ombre.
fn check(backup: &Sqlite) -> Result<i64, StoreError> {
    let db = backup.db();
    let ask = |sql| db.query_row(sql, [], |row| row.get::<_, String>(0));
    let tables = "SELECT count(*) || '' FROM sqlite_schema WHERE name = 'sync_state'";
    let tables = ask(tables).map_err(|error| backup.failed(error))?;
    let damaged = |found| StoreError::Damaged {
        path: backup.path().to_owned(),
        found,
    };
    if tables != "1" {
        return Err(damaged("another program has written it".to_owned()));
    }
    let found = ask("PRAGMA integrity_check(1)").map_err(|error| backup.failed(error))?;
    if found != "ok" {
        return Err(damaged(found));
    }
    schema::version(&db, backup.path())
}

/// Keeps the newer builds of the replaced contents, because a restore brings back no deployment.
fn carry_over(mut slots: SlotTables, replaced: &Stored) -> SlotTables {
    for (service, newer) in &replaced.slots.builds {
        // The slots record a rollback up to one tick later than the release does.
        let rolled_back = replaced
            .releases
            .get(service)
            .filter(|record| record.release.is_out())
            .and_then(|record| newer.following(&record.release, record.release.failed?));
        let first = Slots::new(newer.stable.clone(), newer.spare.clone());
        slots
            .builds
            .entry(service.clone())
            .or_insert(first)
            .restore_over(rolled_back.as_ref().unwrap_or(newer));
    }
    slots
}

/// Replaces the contents by the backup's. `finish` runs in the same transaction, and gets the replaced contents if they
/// were readable.
fn replace(
    db: &mut Connection,
    backup: &Path,
    finish: impl FnOnce(&Transaction<'_>, Stored) -> SqlResult<()>,
) -> SqlResult<()> {
    db.busy_timeout(PATIENCE)?;
    db.execute("ATTACH ?1 AS backup", [backup.to_string_lossy()])?;
    let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let shared = Transaction::new(Db::Sqlite(&change));
    let before = revisions::read(&shared)?;
    let replaced = published::read(&shared).unwrap_or_default();
    for (table, treatment) in StoreKind::Releases.restored() {
        let insert = format!("INSERT INTO main.{table} SELECT * FROM backup.{table}");
        change.execute_batch(&match treatment {
            Treatment::Merged => format!("{insert} WHERE id NOT IN (SELECT id FROM main.{table})"),
            _ => format!("DELETE FROM main.{table}; {insert}"),
        })?;
    }
    revisions::publish_above(&shared, before.last)?;
    finish(&shared, replaced)?;
    #[cfg(test)]
    crate::fault::step();
    change.commit()?;
    #[cfg(test)]
    crate::fault::step();
    Ok(())
}
