//! `state.json`, in which releases before schema 3 kept revisions, slots, and what people and releases had decided.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use ombre_language::policy::SlotTables;
use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Attempt;
use ombre_release::machine::{Cause, MovePolicy, MovedBy, Pause, Phase, Ramp, Release};
use ombre_release::settings::Settings;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::StoreError;
use crate::tables::overrides::OverrideEntry;
use crate::tables::published::Stored;
use crate::tables::releases::StoredRelease;
use crate::tables::revisions::{PublishedPolicy, Revisions};

/// The only format there was.
const FORMAT: i64 = 1;
/// What is left in its place: earlier releases refuse another format than theirs.
pub(super) const MOVED: &str = r#"{"format":2,"moved_to":"ombre.db"}"#;
/// A freeze lasted until a person ended it. It still does: this is 2100-01-01.
const FAR_AWAY: Moment = Moment::from_unix_millis(4_102_444_800_000);
const ACTOR: &str = "ombre";
/// The reason of imported overrides. Stores contain it, so it cannot change.
pub(crate) const REASON: &str = "taken over from state.json";

#[derive(Deserialize)]
struct Head {
    format: i64,
}

// The file has no checksum. Unknown names, and revisions that contradict each other, are the damage that shows.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StateFile {
    #[serde(rename = "format")]
    _format: i64,
    last: Revision,
    policy: Option<PublishedPolicy>,
    decisions_revision: Revision,
    slots: SlotTables,
    /// What people decided.
    decisions: Services<Decided>,
    /// What releases decided last.
    released: Option<Services<Released>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Services<T> {
    services: BTreeMap<String, T>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Released {
    made_for: MadeFor,
    decided: Decided,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MadeFor {
    candidate: String,
    stable: String,
    #[serde(rename = "default")]
    _default: String,
    /// The policy's weight, in percent.
    weight: f64,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Decided {
    /// The candidate's share, in percent.
    weight: Option<f64>,
    candidate: Option<String>,
    degraded: BTreeMap<String, String>,
    frozen: BTreeMap<String, Frozen>,
    disabled_routes: BTreeSet<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Frozen {
    retry_after: u32,
}

/// What the file says, as it is stored now; nothing without a file. Its releases count only for services whose
/// release is not in the database.
pub(super) fn read(path: &Path) -> Result<Stored, StoreError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Stored::default()),
        read => {
            let fix = "let the user that runs ombre read it";
            read.map_err(StoreError::of_file(path, fix))?
        }
    };
    if bytes == MOVED.as_bytes() {
        // The database that it was moved to was deleted.
        return Ok(Stored::default());
    }
    let damaged = |found: &dyn ToString| StoreError::Damaged {
        path: path.to_owned(),
        found: found.to_string(),
    };
    let head: Head = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
    if head.format != FORMAT {
        return Err(StoreError::Later {
            path: path.to_owned(),
            found: head.format,
            known: FORMAT,
        });
    }
    let file: StateFile = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
    let policy = file.policy.map(|policy| policy.revision);
    if Some(file.last) != policy.max(Some(file.decisions_revision)) {
        return Err(damaged(&"`last` is not the newest of its revisions"));
    }
    file.stored().map_err(|error| damaged(&error))
}

impl StateFile {
    fn stored(self) -> Result<Stored, ombre_plan::share::ShareError> {
        // A revision is the time at which its document was published.
        let since = Moment::from_unix_millis(self.decisions_revision.get());
        let mut stored = Stored {
            revisions: Revisions {
                last: self.last,
                policy: self.policy,
                decisions: self.decisions_revision,
            },
            slots: self.slots,
            ..Stored::default()
        };
        for (service, decided) in self.decisions.services {
            if let Some((candidate, weight)) = decided.candidate.clone().zip(decided.weight) {
                let share = Share::percent(weight)?;
                let attempt = Attempt {
                    candidate,
                    build_id: None,
                    // The policy knows it, and tells it when the release goes on.
                    stable: String::new(),
                };
                let record = release(&service, attempt, share, share);
                stored.releases.insert(service.clone(), record);
            }
            stored.overrides.extend(decided.overrides(&service, since));
        }
        let released = self.released.into_iter().flat_map(|it| it.services);
        for (service, Released { made_for, decided }) in released {
            let weight = Share::percent(made_for.weight)?;
            let share = decided.weight.map_or(Ok(weight), Share::percent)?;
            let attempt = Attempt {
                candidate: made_for.candidate,
                build_id: None,
                stable: made_for.stable,
            };
            let mut record = release(&service, attempt, share, weight);
            if !decided.degraded.is_empty() {
                fail_back(&mut record.release, since);
            }
            stored.releases.insert(service, record);
        }
        Ok(stored)
    }
}

impl Decided {
    fn overrides(self, service: &str, since: Moment) -> Vec<OverrideEntry> {
        let entry = |field: &str, name: String, value: Value| OverrideEntry {
            service: service.to_owned(),
            field: field.to_owned(),
            name,
            value,
            actor: ACTOR.to_owned(),
            reason: REASON.to_owned(),
            since,
        };
        let degraded = self.degraded.into_iter();
        let degraded = degraded.map(|(name, to)| entry("degraded", name, json!(to)));
        let frozen = self.frozen.into_iter();
        let frozen = frozen.map(|(name, Frozen { retry_after })| {
            let value = json!({ "until": FAR_AWAY, "retry_after": retry_after });
            entry("frozen", name, value)
        });
        let routes = self.disabled_routes.into_iter();
        let routes = routes.map(|name| entry("disabled_routes", name, json!(true)));
        degraded.chain(frozen).chain(routes).collect()
    }
}

/// A release that keeps the share which was decided last.
fn release(service: &str, attempt: Attempt, share: Share, weight: Share) -> StoredRelease {
    let policy = MovePolicy {
        weight,
        ramp: Ramp::Unguarded,
        ..MovePolicy::new(&Settings::default(), Vec::new(), Millis::ZERO)
    };
    let begun = Release::begin(&policy, Moment::default());
    StoredRelease {
        service: service.to_owned(),
        attempt,
        awaited: Vec::new(),
        release: Release {
            phase: Phase::Stable { share },
            target: share,
            moved_by: MovedBy::Command,
            ..begun
        },
    }
}

/// The candidate had no traffic: that stays so until a person resumes the release, as after a rollback.
fn fail_back(release: &mut Release, since: Moment) {
    release.target = Share::FULL;
    release.phase = Phase::FailedBack {
        origin: None,
        tried: None,
        since,
        until: since,
        cause: Cause::Command,
    };
    release.paused = Some(Pause {
        actor: ACTOR.to_owned(),
        reason: REASON.to_owned(),
        since,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_that_is_only_in_the_file_goes_on() {
        let released = |decided: Value| {
            let made_for =
                json!({ "candidate": "v2", "stable": "v1", "default": "v1", "weight": 5.0 });
            json!({ "made_for": made_for, "decided": decided })
        };
        let file = json!({
            "format": 1, "last": 9, "policy": null, "decisions_revision": 8,
            "slots": { "tables": {} },
            "decisions": { "services": { "kept": { "weight": 70.0, "candidate": "v2" } } },
            "released": { "services": {
                "kept": released(json!({ "weight": 100.0 })),
                "failed": released(json!({ "weight": 0.0, "degraded": { "v2": "v1" } })),
            } },
        });
        let file: StateFile = serde_json::from_value(file).unwrap();
        let stored = file.stored().unwrap();
        let kept = &stored.releases["kept"];
        assert_eq!(kept.release.phase, Phase::Stable { share: Share::FULL });
        assert_eq!(kept.release.weight, Share::whole_percent(5));
        assert_eq!(kept.attempt.stable, "v1");
        let failed = &stored.releases["failed"].release;
        assert!(
            matches!(failed.phase, Phase::FailedBack { .. }),
            "{failed:?}"
        );
        assert!(failed.paused.is_some(), "it stays failed back");
        assert_eq!(failed.moved_by, MovedBy::Command);
    }
}
