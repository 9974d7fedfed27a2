//! The newest revisions, and which policy was published under which.

use ombre_plan::document::Revision;
use serde::Deserialize;

use crate::sql::{Db, SqlResult, Transaction};

/// The newest revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// The largest revision that any document ever had.
    pub last: Revision,
    /// The policy that was published last.
    pub policy: Option<PublishedPolicy>,
    /// The revision of the decisions that were published last.
    pub decisions: Revision,
}

/// The revision of a published policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct PublishedPolicy {
    /// XXH64 of its encoded plan.
    pub fingerprint: u64,
    /// Its revision.
    pub revision: Revision,
}

/// The stored revisions; those of a new database are the oldest there are.
pub(crate) fn read(db: &Db<'_>) -> SqlResult<Revisions> {
    let sql = "SELECT last, policy_fingerprint, policy_revision, decisions FROM meta";
    let revision = |number: i64| Revision::new(number.cast_unsigned());
    let found = db.query_first(sql, &[], |row| {
        let fingerprint: Option<i64> = row.get(1)?;
        let published: Option<i64> = row.get(2)?;
        let policy = fingerprint
            .zip(published)
            .map(|(fingerprint, published)| PublishedPolicy {
                fingerprint: fingerprint.cast_unsigned(),
                revision: revision(published),
            });
        Ok(Revisions {
            last: revision(row.get(0)?),
            policy,
            decisions: revision(row.get(3)?),
        })
    })?;
    Ok(found.unwrap_or_default())
}

/// Filters ignore revisions that are older than theirs: the policy will be published above this one.
pub(crate) fn publish_above(change: &Transaction<'_>, known: Revision) -> SqlResult<()> {
    let mut revisions = read(change)?;
    if revisions.last >= known {
        return Ok(());
    }
    (revisions.last, revisions.policy) = (known, None);
    write(change, &revisions)
}

/// Stores revisions. All 64 bits count, so that a number is stored by its bits and not by its value.
pub(crate) fn write(change: &Transaction<'_>, revisions: &Revisions) -> SqlResult<()> {
    let number = |revision: Revision| revision.get().cast_signed();
    let fingerprint = revisions.policy.map(|it| it.fingerprint.cast_signed());
    let policy = revisions.policy.map(|it| number(it.revision));
    let (last, decisions) = (number(revisions.last), number(revisions.decisions));
    let sql = "INSERT INTO meta (id, last, policy_fingerprint, policy_revision, decisions) VALUES (1, ?1, ?2, ?3, ?4)
        ON CONFLICT (id) DO UPDATE SET last = excluded.last, policy_fingerprint = excluded.policy_fingerprint,
            policy_revision = excluded.policy_revision, decisions = excluded.decisions";
    let done = change.execute(sql, &[&last, &fingerprint, &policy, &decisions]);
    done.map(drop)
}
