//! `ombre backup`: a whole copy of the database as it was at one time, also while a controller writes to it.

use std::fs::{self, File};
use std::path::Path;

use rusqlite::Connection;

use crate::directory::create_private;
use crate::sqlite::Sqlite;
use crate::sqlite::schema;
use crate::{PostgresServer, Store, StoreError, postgres};

impl Store {
    /// Copies the database of a state directory into a new file.
    /// When that fails, there is none.
    pub fn backup(dir: &Path, to: &Path) -> Result<(), StoreError> {
        Sqlite::open_read_only(dir)?.copy(to)
    }
}

impl Store {
    /// Copies a PostgreSQL database into a new file of SQLite, as [`Store::backup`] writes it.
    pub fn backup_postgres(server: &PostgresServer, to: &Path) -> Result<(), StoreError> {
        let failed = StoreError::of_file(to, "name a new file where there is space");
        create_private(to).map_err(failed)?;
        let copied = copy_postgres(server, to);
        if copied.is_err() {
            // An incomplete copy must not be taken for a backup.
            let _ = fs::remove_file(to);
        }
        copied
    }
}

fn copy_postgres(server: &PostgresServer, to: &Path) -> Result<(), StoreError> {
    let mut file = Connection::open(to).map_err(|error| StoreError::of_database(to, error))?;
    schema::upgrade(&mut file, to, Path::new(""))?;
    let change = file.unchecked_transaction();
    let change = change.map_err(|error| StoreError::of_database(to, error))?;
    postgres::copy_to(server, &change)?;
    change
        .commit()
        .map_err(|error| StoreError::of_database(to, error))
}

impl Sqlite {
    /// Copies the database into a new file.
    pub(crate) fn copy(&self, to: &Path) -> Result<(), StoreError> {
        let failed = StoreError::of_file(to, "name a new file where there is space");
        create_private(to).map_err(&failed)?;
        let copied = self.db().execute("VACUUM INTO ?1", [to.to_string_lossy()]);
        let copied = copied.map_err(|error| match self.failed(error) {
            StoreError::Database { source, .. } => StoreError::Database {
                path: to.to_owned(),
                source,
            },
            damaged => damaged,
        });
        // SQLite does not wait for the disk here.
        let sync = || File::open(to)?.sync_all();
        let copied = copied.and_then(|_| sync().map_err(failed));
        if copied.is_err() {
            // An incomplete copy must not be taken for a backup.
            let _ = fs::remove_file(to);
        }
        copied
    }
}
