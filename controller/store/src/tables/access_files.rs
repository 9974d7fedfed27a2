//! The access file that holds for all controllers with one PostgreSQL. Each of them may write it, whoever leads.

use std::path::{Path, PathBuf};
use std::{fs, io};

use ombre_release::duration::Moment;

use crate::sealed::replace;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::{moment, signed};
use crate::{Store, StoreError};

const COPY: &str = "access-in-force.yaml";
const COPY_SINCE: &str = "access-in-force.since";
const PROPOSED: &str = "access-proposed.yaml";
/// The hash of the first parameter.
const HASH: &str = "encode(sha256(convert_to(?1, 'UTF8')), 'hex')";

/// A version of the access file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessVersion {
    /// When it came into force. A later version has a later time, whatever the clocks say.
    pub since: Moment,
    /// Its text.
    pub text: String,
}

impl AccessVersion {
    /// Where a state directory has the text of the version in force.
    pub fn copy_path(dir: &Path) -> PathBuf {
        dir.join(COPY)
    }

    /// The copy in a state directory.
    pub fn read_copy(dir: &Path) -> Option<Self> {
        let since = fs::read_to_string(dir.join(COPY_SINCE))
            .ok()?
            .parse()
            .ok()?;
        let text = fs::read_to_string(dir.join(COPY)).ok()?;
        Some(Self {
            since: Moment::from_unix_millis(since),
            text,
        })
    }

    /// What the access file of this machine had when the database saw it last.
    pub fn read_proposed(dir: &Path) -> Option<String> {
        fs::read_to_string(dir.join(PROPOSED)).ok()
    }

    /// Keeps that for the next start.
    pub fn write_proposed(dir: &Path, text: &str) -> io::Result<()> {
        replace(&dir.join(PROPOSED), text.as_bytes())
    }

    /// Replaces the copy. The time comes last: an old text with a new time would never be replaced.
    pub fn write_copy(&self, dir: &Path) -> io::Result<()> {
        replace(&dir.join(COPY), self.text.as_bytes())?;
        replace(
            &dir.join(COPY_SINCE),
            self.since.unix_millis().to_string().as_bytes(),
        )
    }
}

impl Store {
    /// The version in force, if it is later than `known`. A database that went back in time gets `known` again.
    pub fn newer_access(
        &self,
        known: Option<&AccessVersion>,
    ) -> Result<Option<AccessVersion>, StoreError> {
        let sql = "SELECT since FROM access_files WHERE since > 0 ORDER BY since DESC LIMIT 1";
        let since = self.read(|db| db.query_first(sql, &[], |row| moment(row, 0)))?;
        match known {
            Some(known) if Some(known.since) > since => {
                self.write_beside(|change| save(change, known).map(|()| None))
            }
            _ if since == known.map(|known| known.since) => Ok(None),
            _ => self.read(in_force),
        }
    }

    /// Puts a text into force if it was made from the version in force. `base` is what the file had before. On a new
    /// machine that is unknown, and a text that the database has never seen counts as new.
    pub fn propose_access(
        &self,
        text: &str,
        base: Option<&str>,
        now: Moment,
    ) -> Result<(), StoreError> {
        self.write_beside(|change| {
            let sql = format!("SELECT 1 FROM access_files WHERE hash = {HASH}");
            let is_new = change.query_first(&sql, &[&text], |_| Ok(()))?.is_none();
            let since = match in_force(change)? {
                None => now,
                Some(active) if active.text == text => return Ok(()),
                Some(active) if base.map_or(is_new, |base| base == active.text) => {
                    now.max(Moment::from_unix_millis(active.since.unix_millis() + 1))
                }
                // Remembered, so that a restart does not take it for new.
                Some(_) => Moment::default(),
            };
            let text = text.to_owned();
            save(change, &AccessVersion { since, text })
        })
    }
}

fn in_force(db: &Db<'_>) -> SqlResult<Option<AccessVersion>> {
    let sql = "SELECT since, text FROM access_files WHERE since > 0 ORDER BY since DESC LIMIT 1";
    db.query_first(sql, &[], |row| {
        Ok(AccessVersion {
            since: moment(row, 0)?,
            text: row.get(1)?,
        })
    })
}

fn save(change: &Transaction<'_>, version: &AccessVersion) -> SqlResult<()> {
    let sql = format!(
        "INSERT INTO access_files (hash, text, since) VALUES ({HASH}, ?1, ?2) ON CONFLICT (hash)
        DO UPDATE SET since = GREATEST(access_files.since, excluded.since), text = excluded.text"
    );
    change.execute(&sql, &[&version.text, &signed(version.since.unix_millis())])?;
    let sql = "UPDATE access_files SET text = ''
        WHERE text <> '' AND since < (SELECT MAX(since) FROM access_files)";
    change.execute(sql, &[]).map(drop)
}
