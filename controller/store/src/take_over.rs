//! Takes over what releases before schema 3 kept: releases with other words in the database, and beside it the files
//! `state.json` and `xds-clusters`. All of it is part of the upgrade's one transaction. The files are put aside
//! afterwards; a start goes on with that after a crash.

mod release;
pub(crate) mod state_file;

use std::path::Path;
use std::{fs, io};

use ombre_language::policy::ImportedRollouts;
use tracing::warn;

use crate::StoreError;
use crate::sql::{SqlResult, Transaction};
use crate::tables::published::Stored;
use crate::tables::{overrides, policies, releases, revisions, xds_clusters};

/// The first schema with everything in the database.
pub(crate) const SINCE: i64 = 3;

const STATE: &str = "state.json";
const XDS_CLUSTERS: &str = "xds-clusters";
/// What the files are called afterwards.
const ENDING: &str = "imported";

/// Names in the JSON of releases and history, and what they are called now. JSON escapes the quotes within a text, so
/// that nothing but names and whole values can match.
const RENAMED: [(&str, &str); 9] = [
    (r#""turn":"#, r#""decision_id":"#),
    (r#""course":"settled""#, r#""resume_to":"stable""#),
    (r#""course":"climbing""#, r#""resume_to":"ramping""#),
    (r#""cause":"operator""#, r#""cause":"command""#),
    (r#""operator":{"#, r#""command":{"#),
    (r#""unknown_told":"#, r#""unknown_alerted":"#),
    (r#""told":"#, r#""alerted":"#),
    (r#""verdict":"#, r#""assessment":"#),
    (r#""standing":"#, r#""confidence":"#),
];

/// Whether the file is there that belongs to every database before schema 3.
pub(crate) fn is_whole(dir: &Path) -> bool {
    dir.join(STATE).exists()
}

/// What an earlier release kept, as it is stored now.
pub(crate) struct Earlier {
    stored: Stored,
    xds_clusters: Vec<u8>,
}

/// Reads what an earlier release kept, and renames what the history says. `schema` is that of the database.
pub(crate) fn read(
    change: &Transaction<'_>,
    schema: i64,
    path: &Path,
    dir: &Path,
) -> Result<Earlier, StoreError> {
    let mut stored = state_file::read(&dir.join(STATE))?;
    if schema > 0 {
        let read = || {
            rename_history(change)?;
            release::read(change)
        };
        let releases = read().map_err(|error| StoreError::of_database(path, error))?;
        // A release decided, whatever the file says of the same service.
        let named = releases.into_iter().map(|it| (it.service.clone(), it));
        stored.releases.extend(named);
    }
    if stored.revisions.policy.is_some() {
        let releases = stored.releases.values();
        let candidates = releases.map(|it| (it.service.clone(), it.attempt.candidate.clone()));
        stored.slots.imported = ImportedRollouts::new(candidates);
    }
    // Without it an Envoy that comes back may miss a removed cluster for a moment, which is no reason not to start.
    let clusters = match fs::read(dir.join(XDS_CLUSTERS)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            warn!(%error, "cannot import the stored xDS clusters");
            Vec::new()
        }
        read => read.unwrap_or_default(),
    };
    Ok(Earlier {
        stored,
        xds_clusters: clusters,
    })
}

impl Earlier {
    /// Stores it in the current tables.
    pub(crate) fn write(&self, change: &Transaction<'_>) -> SqlResult<()> {
        revisions::write(change, &self.stored.revisions)?;
        policies::replace_slots(change, &self.stored.slots)?;
        overrides::replace(change, &self.stored.overrides)?;
        for record in self.stored.releases.values() {
            releases::write(change, record)?;
        }
        match self.xds_clusters.len() {
            1..=xds_clusters::MOST => xds_clusters::write(change, &self.xds_clusters),
            _ => Ok(()),
        }
    }
}

/// Puts aside the files that were taken over, and leaves a `state.json` that earlier releases refuse: without one
/// they would begin anew, and give a failed candidate its traffic back.
pub(crate) fn put_aside(dir: &Path) {
    let aside = |name| dir.join(format!("{name}.{ENDING}"));
    let done = || {
        for name in [STATE, XDS_CLUSTERS] {
            if dir.join(name).exists() && !aside(name).exists() {
                #[cfg(test)]
                crate::fault::step();
                fs::rename(dir.join(name), aside(name))?;
            }
        }
        if aside(STATE).exists() && !dir.join(STATE).exists() {
            #[cfg(test)]
            crate::fault::step();
            fs::write(dir.join(STATE), state_file::MOVED)?;
        }
        Ok::<_, io::Error>(())
    };
    if let Err(error) = done() {
        warn!(dir = %dir.display(), %error, "cannot rename the imported files");
    }
}

fn rename_history(change: &Transaction<'_>) -> SqlResult<()> {
    let detail = RENAMED
        .iter()
        .fold("detail".to_owned(), |detail, (before, after)| {
            format!("replace({detail}, '{before}', '{after}')")
        });
    for sql in [
        format!("UPDATE history SET detail = {detail}").as_str(),
        "UPDATE history SET kind = 'command' WHERE kind = 'order'",
        "UPDATE history SET detail = json_object(
            'attempt', json_object(
                'candidate', detail ->> 'candidate', 'build_id', NULL, 'stable', detail ->> 'stable'),
            'state', detail -> 'state'
         ) WHERE kind = 'begun'",
    ] {
        change.execute(sql, &[])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
