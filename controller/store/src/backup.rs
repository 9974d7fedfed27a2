//! `ombre backup`: a whole copy of the database as it was at one time, also while a controller writes to it.

use std::fs::{self, File};
use std::path::Path;

use rusqlite::Connection;
use strum::VariantArray;

use crate::directory::{beside, create_private};
use crate::sqlite::Sqlite;
use crate::sqlite::schema;
use crate::{
    ExperimentStore, PostgresServer, RestoreTarget, Store, StoreError, StoreKind, postgres,
};

const FIX: &str = "name a new file where there is space";

impl Store {
    /// Copies every store into a new file. If one fails, it is named, and those before it remain in `to` with the suffix
    /// `.partial`.
    pub fn backup_all(from: RestoreTarget<'_>, to: &Path) -> Result<(), (StoreKind, StoreError)> {
        let of_file = |error| (StoreKind::Releases, StoreError::of_file(to, FIX)(error));
        create_private(to).map_err(of_file)?;
        let unfinished = beside(to, ".unfinished");
        // A backup that was killed may have left it.
        let _ = fs::remove_file(&unfinished);
        let copied = StoreKind::VARIANTS.iter().try_for_each(|store| {
            copy_store(from, *store, &unfinished).map_err(|error| (*store, error))
        });
        let named = copied.and_then(|()| fs::rename(&unfinished, to).map_err(of_file));
        named.inspect_err(|_| {
            let _ = fs::remove_file(to);
            let _ = fs::rename(&unfinished, beside(to, ".partial"));
        })
    }

    /// Copies the database of a state directory into a new file.
    /// When that fails, there is none.
    pub fn backup(dir: &Path, to: &Path) -> Result<(), StoreError> {
        Sqlite::open_read_only(dir)?.copy(to)
    }

    /// Copies a PostgreSQL database into a new file of SQLite, as [`Store::backup`] writes it.
    pub fn backup_postgres(server: &PostgresServer, to: &Path) -> Result<(), StoreError> {
        in_new_file(to, || copy_postgres(server, to))
    }
}

fn copy_store(from: RestoreTarget<'_>, store: StoreKind, to: &Path) -> Result<(), StoreError> {
    match (store, from) {
        (StoreKind::Releases, RestoreTarget::Directory(dir)) => Store::backup(dir, to),
        (StoreKind::Releases, RestoreTarget::Postgres(server)) => {
            Store::backup_postgres(server, to)
        }
        (StoreKind::Experiments, _) => {
            let (server, dir) = from.experiments();
            ExperimentStore::open_for_backup(server, dir)?
                .map_or(Ok(()), |store| store.add_to_backup(to))
        }
    }
}

fn copy_postgres(server: &PostgresServer, to: &Path) -> Result<(), StoreError> {
    let failed = |error| StoreError::of_database(to, error);
    let mut file = Connection::open(to).map_err(failed)?;
    schema::upgrade(&mut file, to, Path::new(""))?;
    let change = file.unchecked_transaction().map_err(failed)?;
    postgres::copy_to(server, &change)?;
    change.commit().map_err(failed)
}

/// Creates a private file for `copy` to fill.
fn in_new_file(to: &Path, copy: impl FnOnce() -> Result<(), StoreError>) -> Result<(), StoreError> {
    create_private(to).map_err(StoreError::of_file(to, FIX))?;
    // An incomplete copy must not be taken for a backup.
    copy().inspect_err(|_| drop(fs::remove_file(to)))
}

impl Sqlite {
    /// Copies the database into a new file.
    pub(crate) fn copy(&self, to: &Path) -> Result<(), StoreError> {
        in_new_file(to, || {
            let copied = self.db().execute("VACUUM INTO ?1", [to.to_string_lossy()]);
            copied.map_err(|error| match self.failed(error) {
                StoreError::Database { source, .. } => StoreError::Database {
                    path: to.to_owned(),
                    source,
                },
                damaged => damaged,
            })?;
            // SQLite does not wait for the disk here.
            let synced = File::open(to).and_then(|file| file.sync_all());
            synced.map_err(StoreError::of_file(to, FIX))
        })
    }
}
