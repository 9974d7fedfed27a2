//! Why something could not be stored or read: what happened, where, and what to do.

use std::io;
use std::path::{Path, PathBuf};

use rusqlite::{Error, ErrorCode};

use crate::sql::SqlError;

/// Why something could not be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The database cannot be used now: no space, no permission, or another process writes for long.
    #[error("`{}`: {source}; free space there, and let the user that runs ombre write to it", .path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: Error,
    },
    /// A file beside the database cannot be used.
    #[error("`{}`: {source}; {fix}", .path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// Why not.
        source: io::Error,
        /// What to do.
        fix: &'static str,
    },
    /// A file does not hold what was written to it.
    #[error("`{}` is damaged: {found}; stop ombre and restore a backup with `ombre restore`, or move the file away: users may then change groups, and releases start over", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What was found.
        found: String,
    },
    /// A later release of ombre has written it.
    #[error("`{}` has schema {found}, this ombre reads up to {known}; run the ombre version that wrote it", .path.display())]
    Later {
        /// The file.
        path: PathBuf,
        /// Its schema.
        found: i64,
        /// The newest one that this release reads.
        known: i64,
    },
    /// An earlier release of ombre has written it, and it may only be read here.
    #[error("`{}` has schema {found}, this ombre reads {known}; start `ombre serve` on it once to migrate it", .path.display())]
    Earlier {
        /// The file.
        path: PathBuf,
        /// Its schema.
        found: i64,
        /// The one that this release reads.
        known: i64,
    },
    /// Another controller runs with this directory.
    #[error("`{}` is in use by another ombre; give each its own --state-dir", .0.display())]
    InUse(PathBuf),
    /// Something else than what was loaded is there, such as a backup.
    #[error("the contents of `{}` were replaced and are being loaded; try again in a few seconds", .0.display())]
    ChangedElsewhere(PathBuf),
    /// PostgreSQL cannot be used now, or refuses something.
    #[error("`{address}`: {source}")]
    Postgres {
        /// The database.
        address: String,
        /// Why not.
        source: SqlError,
    },
    /// Its tables are missing or of an earlier release.
    #[error("`{0}` lacks the tables of this ombre version; run `ombre migrate --store {0}`")]
    NotMigrated(String),
    /// Envoys run newer decisions than it has.
    #[error(
        "`{0}` went back in time: Envoys run newer decisions, and releases are on hold until `ombre accept-store --store {0}` confirms the state of each release"
    )]
    Behind(String),
    /// Another controller writes to the same database.
    #[error("`{0}` leads; this controller is on standby")]
    Standby(String),
    /// Another controller has taken over while this one was believed to be gone.
    #[error(
        "this controller lost its lease: another controller leads, or the database was restored; try again"
    )]
    Replaced,
    /// The file to restore is none that ombre wrote.
    #[error("`{}` is not a backup: {found}; nothing was changed, name a file that `ombre backup` has written", .path.display())]
    NotABackup {
        /// The file.
        path: PathBuf,
        /// What was found.
        found: String,
    },
    /// The disk is full, and what is left is kept for releases, overrides and policies.
    #[error("the disk of `{}` is full: sync logs accept no writes, and rollbacks, commands, overrides and policies are stored in a small reserve while it lasts; free space there", .0.display())]
    NoSpace(PathBuf),
    /// Too many changes of a candidate wait to be applied to the stable version.
    #[error(
        "{log} would have more than {most_entries} entries or {most_bytes} bytes; fix the store that does not apply it, roll back the release, end it, or raise --sync-log-entries or --sync-log-bytes"
    )]
    SyncLogFull {
        /// The log.
        log: String,
        /// The most entries.
        most_entries: u64,
        /// The most bytes.
        most_bytes: u64,
    },
    /// More bytes than are stored of one thing.
    #[error("{what} take {size} bytes, and {most} at most are stored")]
    TooLarge {
        /// The thing, in the plural.
        what: &'static str,
        /// Its size.
        size: usize,
        /// The most that is stored.
        most: usize,
    },
}

impl StoreError {
    /// Whether other things cannot be stored either.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::NoSpace(_) | Self::SyncLogFull { .. } | Self::TooLarge { .. } => false,
            // Those of class 22 are about one value, such as a key with a NUL.
            Self::Postgres {
                source: SqlError::Postgres(error),
                ..
            } => !error.code().is_some_and(|it| it.code().starts_with("22")),
            _ => true,
        }
    }

    /// Whether free space on the disk may help.
    pub(crate) fn is_out_of_space(&self) -> bool {
        match self {
            // SQLite reports some files that cannot grow or be created as errors of input and output.
            Self::Database { source, .. } => matches!(
                source.sqlite_error_code(),
                Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure | ErrorCode::CannotOpen)
            ),
            Self::File { source, .. } => source.kind() == io::ErrorKind::StorageFull,
            _ => false,
        }
    }

    /// For a file that cannot be used, with what to do.
    pub(crate) fn of_file(path: &Path, fix: &'static str) -> impl Fn(io::Error) -> Self {
        move |source| Self::File {
            path: path.to_owned(),
            source,
            fix,
        }
    }

    /// What an error of SQLite means.
    pub(crate) fn of_database(path: &Path, source: impl Into<SqlError>) -> Self {
        let path = path.to_owned();
        let source = match source.into() {
            SqlError::Sqlite(source) => source,
            unreadable => {
                let found = unreadable.to_string();
                return Self::Damaged { path, found };
            }
        };
        let is_damage = match &source {
            Error::FromSqlConversionFailure(..) | Error::InvalidColumnType(..) => true,
            source => matches!(
                source.sqlite_error_code(),
                Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt)
            ),
        };
        if is_damage {
            let found = source.to_string();
            return Self::Damaged { path, found };
        }
        Self::Database { path, source }
    }
}
