//! What decided about a request at a past time: the builds, shares and overrides that the history has, under today's policy.

use std::sync::Arc;

use ombre_api::history::HistoryEvent;
use ombre_api::timestamp::short;
use ombre_delivery::policies::compiled::{Compiled, Deciders};
use ombre_engine::state_after;
use ombre_language::decisions::{CandidateDecision, Overrides, OverridesPatch};
use ombre_language::policy::SlotTables;
use ombre_plan::share::Share;
use ombre_release::builds::{BuildCommand, BuildRequest, Slots};
use ombre_release::duration::Moment;
use ombre_release::fleet::Attempt;
use ombre_release::machine::Release;
use ombre_store::{EntryKind, HistoryEntry, HistoryQuery, Store, StoreError};
use serde_json::json;

/// Entries that are read at once.
const PAGE: u32 = 1000;

/// Who decided then, and what that is based on.
pub(super) struct Past {
    /// Today's policy with the builds of that time.
    pub(super) compiled: Arc<Compiled>,
    pub(super) deciders: Deciders,
    pub(super) note: String,
    /// Why the answer may be wrong.
    pub(super) doubts: Vec<String>,
}

impl Past {
    /// What the history has of a service at this time.
    pub(super) fn of(
        store: &Store,
        service: &str,
        mut compiled: Arc<Compiled>,
        at: Moment,
    ) -> Result<Self, StoreError> {
        let (mut before, mut edited) = (Vec::new(), None);
        let mut query = HistoryQuery {
            kind: None,
            service: Some(service.to_owned()),
            before: None,
            limit: PAGE,
        };
        loop {
            let page = store.history(&query)?;
            let is_last = page.len() < PAGE as usize;
            query.before = page.last().map(|entry| entry.id);
            for entry in page {
                if entry.at <= at {
                    before.push(entry);
                } else if entry.kind == EntryKind::Policy.name() {
                    edited = Some(entry.at);
                }
            }
            if is_last {
                break;
            }
        }
        let mut doubts = Vec::new();
        if before.is_empty() {
            doubts.push(format!(
                "the history has no record of `{service}` at that time"
            ));
        }
        let mut release = before.iter().find_map(release_of);
        if let Some(slots) = slots_after(&before, &compiled, service) {
            release = release.zip(slots.serial()).map(|(mut release, serial)| {
                // A decision applies only to the slots that have its serial.
                release.serial = Some(serial);
                release
            });
            let mut tables = compiled.slots.clone();
            tables.builds.insert(service.to_owned(), slots);
            compiled = Arc::new(compiled.replanned(&tables));
        }
        let attempt = compiled.policy.release_of(service).map(|it| it.attempt);
        let released = before.iter().find_map(attempt_of);
        let decision = match (release, attempt) {
            (Some(release), Some(attempt)) => {
                let (decision, doubt) = decision(&release, released, attempt);
                doubts.extend(doubt);
                Some((service.to_owned(), decision))
            }
            (None, Some(attempt)) if !before.is_empty() => {
                let candidate = attempt.candidate;
                doubts.push(format!("the release of `{candidate}` had not started"));
                None
            }
            (Some(release), None) => {
                let share = release.phase.share();
                let candidate =
                    released.map_or_else(String::new, |it| format!(" `{}`", it.candidate));
                doubts.push(format!("a candidate{candidate} had {share} of the users, and the current policy releases none"));
                None
            }
            (None, _) => None,
        };
        let mut overrides = Overrides::default();
        for entry in before.iter().rev() {
            if let Some(patch) = override_of(entry) {
                overrides = overrides.with(patch);
            }
        }
        doubts.extend(edited.map(|edited| {
            let edited = short(edited);
            format!("the policy was edited at {edited} or later, and this is the current version")
        }));
        Ok(Self {
            compiled,
            deciders: Deciders {
                releases: decision.into_iter().collect(),
                overrides,
                ..Deciders::default()
            },
            note: format!("the shares and overrides of {}", short(at)),
            doubts,
        })
    }
}

/// The slots of a service after these entries, which are the newest first. `None` if it has no slots.
fn slots_after(entries: &[HistoryEntry], compiled: &Compiled, service: &str) -> Option<Slots> {
    let mut stable = compiled.policy.slots_of(service, &SlotTables::default())?;
    let mut candidate = None;
    for entry in entries.iter().rev() {
        match entry.event() {
            Some(HistoryEvent::Begun { attempt, .. }) => candidate = attempt.read(),
            Some(HistoryEvent::Build {
                command,
                slot,
                build,
            }) if command == "stable" => {
                stable = stable
                    .with_stable(&slot, build.as_deref(), entry.at)
                    .unwrap_or(stable);
                candidate = None;
            }
            // The entry names the slot that users have left.
            Some(HistoryEvent::Build { command, slot, .. })
                if command == "undo" && slot == stable.stable.name =>
            {
                stable = stable.with_stable(&stable.spare.name, stable.previous(), entry.at)?;
                candidate = None;
            }
            _ => {}
        }
    }
    let Some(Attempt {
        candidate,
        build_id: Some(build),
        ..
    }) = candidate
    else {
        return Some(stable);
    };
    let request = BuildRequest {
        command: BuildCommand::Release {
            build,
            slot: Some(candidate),
        },
        owner: String::new(),
        retry: true,
        force: true,
    };
    stable.after(&request, None, entries.first()?.at).ok()?
}

/// What a release of that time decides about the candidate of today's policy, and why that is not certain. `released` is what
/// was released then, if the history still has its beginning.
fn decision(
    release: &Release,
    released: Option<Attempt>,
    attempt: Attempt,
) -> (CandidateDecision, Option<String>) {
    let Some(released) = released else {
        let doubt = "the history no longer records which candidate was being released then";
        return (
            CandidateDecision::of(&attempt, release),
            Some(doubt.to_owned()),
        );
    };
    if released.is_same_candidate(&attempt) {
        return (CandidateDecision::of(&released, release), None);
    }
    let name = |attempt: &Attempt| {
        let build = attempt
            .build_id
            .iter()
            .map(|build| format!(" (build {build})"));
        format!("`{}`{}", attempt.candidate, build.collect::<String>())
    };
    let doubt = format!(
        "{} had {} of the users, and the current policy releases {}, which had none",
        name(&released),
        release.phase.share(),
        name(&attempt)
    );
    let mut none = CandidateDecision::of(&attempt, release);
    (none.decision.share, none.decision.degraded) = (Share::ZERO, false);
    none.decision.frozen = None;
    (none, Some(doubt))
}

/// What is released from this entry on.
fn attempt_of(entry: &HistoryEntry) -> Option<Attempt> {
    match entry.event()? {
        HistoryEvent::Begun { attempt, .. } => attempt.read(),
        _ => None,
    }
}

/// The state that a release had after this entry.
fn release_of(entry: &HistoryEntry) -> Option<Release> {
    let moves = [EntryKind::Begun, EntryKind::Transition].map(EntryKind::name);
    let is_move = moves.contains(&entry.kind.as_str());
    is_move.then(|| state_after(entry))?
}

/// The change that an entry is about.
fn override_of(entry: &HistoryEntry) -> Option<OverridesPatch> {
    let HistoryEvent::Override {
        field, name, value, ..
    } = entry.event()?
    else {
        return None;
    };
    let patch = json!({ "services": { entry.service.as_str(): { field: { name: value } } } });
    serde_json::from_value(patch).ok()
}
