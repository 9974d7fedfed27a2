//! What a restore undoes. A backup from before a rollback gives a broken candidate its users again.

mod decisions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ombre_api::history::{CommandEvent, HistoryEvent};
use ombre_plan::share::Share;
use ombre_release::builds::{Slot, Slots};
use ombre_release::duration::Moment;
use ombre_release::machine::Phase;
use ombre_runtime::terminal::escaped;
use ombre_store::{
    AuditEntry, AuditOutcome, Inventory, NewAudit, NewEntry, RecordKind, RecordScope,
    RestoreRecord, Stored, StoredRelease,
};
use serde::Serialize;
use serde_json::json;

use crate::policies::overrides;
use decisions::Decision;

/// What differs between the database and the backup.
#[derive(Serialize)]
pub struct Changes(Vec<Change>);

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Change {
    /// The backup's candidate gets another share.
    Share {
        service: String,
        candidate: String,
        /// `None` if the database is unreadable, or has no release of this candidate and build.
        before: Option<Share>,
        after: Share,
    },
    /// The backup does not know that this candidate failed, so it can get users again.
    LostFailBack { service: String, candidate: String },
    /// Another slot or build becomes the stable one.
    Stable {
        service: String,
        /// `None` if the database is unreadable, or has no slots of this service.
        before: Option<Slot>,
        /// `None` if the backup is older than the first release, so that the policy's `default` serves.
        after: Option<Slot>,
    },
    /// The backup does not know what was deployed to the idle slot.
    Spare {
        service: String,
        before: Slot,
        after: Slot,
    },
    /// The backup lacks this override.
    LostOverride { service: String, text: String },
    /// The backup lacks another decision.
    LostDecision {
        service: String,
        text: String,
        /// The command that makes it again.
        repeat: Option<String>,
    },
    /// Only the backup has this decision.
    RestoredDecision { service: String, text: String },
    /// The backup has other records.
    Records {
        service: String,
        experiment: Option<String>,
        records: RecordKind,
        before: u64,
        after: u64,
    },
}

impl Changes {
    pub fn between(current: &Stored, restored: &Stored, now: Moment) -> Self {
        let same = |record: &StoredRelease, other: &Stored| {
            let found = other.releases.get(&record.service);
            found
                .filter(|it| it.attempt == record.attempt)
                .map(|it| it.release.phase.clone())
        };
        let shares = running(restored).filter_map(|it| {
            let (before, after) = (
                same(it, current).map(|phase| phase.share()),
                it.release.phase.share(),
            );
            (before != Some(after)).then(|| Change::Share {
                service: it.service.clone(),
                candidate: it.attempt.candidate.clone(),
                before,
                after,
            })
        });
        let has_failed = |phase: &Phase| matches!(phase, Phase::FailedBack { .. });
        let fail_backs = running(current).filter(|it| {
            has_failed(&it.release.phase) && !same(it, restored).as_ref().is_some_and(has_failed)
        });
        let fail_backs = fail_backs.map(|it| Change::LostFailBack {
            service: it.service.clone(),
            candidate: it.attempt.candidate.clone(),
        });
        let lost = current
            .overrides
            .iter()
            .filter(|it| overrides::holds(it, now) && !restored.overrides.contains(it));
        let lost = lost.map(|it| Change::LostOverride {
            service: it.service.clone(),
            text: overrides::sentence_of(&it.field, &it.name, &it.value),
        });
        Self(
            slots(current, restored)
                .into_iter()
                .chain(shares)
                .chain(fail_backs)
                .chain(lost)
                .chain(other_decisions(current, restored, now))
                .collect(),
        )
    }

    /// Adds the records that differ. Both arguments have the current side first.
    pub fn add_records(&mut self, sides: [&Stored; 2], [current, restored]: &[Inventory; 2]) {
        let policies = decisions::policies(sides);
        let specs = policies
            .iter()
            .flat_map(|policy| sides.map(|side| policy.experiments(&side.slots)));
        let runs = specs
            .flatten()
            .filter_map(|spec| Some((spec.measured?.stratum.run, (spec.service, spec.name))));
        let runs = BTreeMap::from_iter(runs);
        for (scope, records, [before, after]) in current.differences(restored) {
            let (service, experiment) = match scope {
                RecordScope::Service(service) => (service.clone(), None),
                RecordScope::Run(run) => {
                    let unnamed = (
                        overrides::FLEET.to_owned(),
                        "(not in the policy)".to_owned(),
                    );
                    let (service, name) = runs.get(run).cloned().unwrap_or(unnamed);
                    (service, Some(name))
                }
            };
            self.0.push(Change::Records {
                service,
                experiment,
                records,
                before,
                after,
            });
        }
    }

    /// The entries for the audit log and for the history of each service.
    pub fn record(&self, file: &str, (actor, reason): (&str, &str), at: Moment) -> RestoreRecord {
        let history = self.by_service().into_iter().map(|(service, changes)| {
            let text = format!("{actor} restored a backup: {}", changes.join("; "));
            let command = "restore".to_owned();
            let event = HistoryEvent::Command(CommandEvent::Store { command });
            let entry = NewEntry::new(at, Some((actor, reason)), &text, &event);
            (service.to_owned(), entry)
        });
        let entry = AuditEntry {
            principal: Some(actor.to_owned()),
            action: "restore".to_owned(),
            service: None,
            detail: json!({ "file": file, "reason": reason }),
            outcome: AuditOutcome::Done,
        };
        RestoreRecord {
            audit: Some(NewAudit {
                at,
                times: 1,
                entry,
            }),
            history: history.collect(),
        }
    }

    fn by_service(&self) -> BTreeMap<&str, Vec<String>> {
        let mut texts = BTreeMap::<_, Vec<_>>::new();
        for change in &self.0 {
            let (Change::Share { service, .. }
            | Change::Stable { service, .. }
            | Change::Spare { service, .. }
            | Change::LostFailBack { service, .. }
            | Change::LostDecision { service, .. }
            | Change::RestoredDecision { service, .. }
            | Change::Records { service, .. }
            | Change::LostOverride { service, .. }) = change;
            texts
                .entry(service.as_str())
                .or_default()
                .push(change.to_string());
        }
        texts
    }
}

/// The stored releases, without those of builds that are no candidates any more.
fn running(stored: &Stored) -> impl Iterator<Item = &StoredRelease> {
    stored.releases.values().filter(|record| {
        record.release.serial
            == stored
                .slots
                .builds
                .get(&record.service)
                .and_then(Slots::serial)
    })
}

fn other_decisions(current: &Stored, restored: &Stored, now: Moment) -> Vec<Change> {
    let policies = decisions::policies([current, restored]);
    let [before, after] = [current, restored].map(|side| decisions::of(side, &policies, now));
    let lost = before.difference(&after).cloned().map(
        |Decision {
             service,
             text,
             repeat,
         }| Change::LostDecision {
            service,
            text,
            repeat,
        },
    );
    let back = after
        .difference(&before)
        .cloned()
        .chain(decisions::replaced(current, restored, now));
    lost.chain(
        back.map(|Decision { service, text, .. }| Change::RestoredDecision { service, text }),
    )
    .collect()
}

fn slots(current: &Stored, restored: &Stored) -> Vec<Change> {
    let sides = [&current.slots.builds, &restored.slots.builds];
    let services = BTreeSet::from_iter(sides.into_iter().flat_map(BTreeMap::keys));
    let changes = services.into_iter().filter_map(|service| {
        let ([before, after], service) = (sides.map(|side| side.get(service)), service.clone());
        let [was, will_be] = [before, after].map(|slots| Some(slots?.stable.clone()));
        if was != will_be {
            return Some(Change::Stable {
                service,
                before: was,
                after: will_be,
            });
        }
        let (before, after) = (before?, after?);
        ((&before.spare, &before.usage) != (&after.spare, &after.usage)).then(|| Change::Spare {
            service,
            before: before.spare.clone(),
            after: after.spare.clone(),
        })
    });
    changes.collect()
}

/// A line for each change, below the line of the command.
impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (service, changes) in self.by_service() {
            let service = if service == overrides::FLEET {
                "all services"
            } else {
                service
            };
            for change in changes {
                write!(f, "\n  {service}: {}", escaped(&change))?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share {
                candidate,
                before: None,
                after,
                ..
            } => write!(f, "{candidate} gets {after}"),
            Self::Share {
                candidate,
                before: Some(before),
                after,
                ..
            } => {
                let verb = if before < after { "rises" } else { "falls" };
                write!(f, "{candidate} {verb} from {before} to {after}")
            }
            Self::LostFailBack { service, candidate } => write!(
                f,
                "the rollback of {candidate} is undone, and `ombre rollback {service} --reason WHY` repeats it"
            ),
            Self::Stable { before, after, .. } => {
                let after = after
                    .as_ref()
                    .map_or_else(|| "the policy's `default`".to_owned(), Slot::to_string);
                let before = before
                    .as_ref()
                    .map(|before| format!(" in place of {before}"));
                write!(
                    f,
                    "{after} becomes stable{}, with whatever is deployed there now",
                    before.unwrap_or_default()
                )
            }
            Self::Spare { before, after, .. } => write!(
                f,
                "the spare slot is recorded as {after} in place of {before}, and its present release or reservation is forgotten"
            ),
            Self::LostOverride { text, .. } => write!(f, "the override \"{text}\" ends"),
            Self::LostDecision { text, repeat, .. } => {
                write!(f, "{text} is undone")?;
                repeat
                    .iter()
                    .try_for_each(|command| write!(f, ", and `{command}` repeats it"))
            }
            Self::RestoredDecision { text, .. } => write!(f, "{text} is restored"),
            Self::Records {
                experiment,
                records,
                before,
                after,
                ..
            } => {
                write!(f, "{records}")?;
                experiment
                    .iter()
                    .try_for_each(|name| write!(f, " of experiment {name}"))?;
                write!(f, ": {before} -> {after}")?;
                match before.checked_sub(*after) {
                    Some(0) => f.write_str(" (later changes are lost)"),
                    Some(lost) => write!(f, " ({lost} lost)"),
                    None => Ok(()),
                }
            }
        }
    }
}
