//! What Envoys remember of the slots. A store that was lost or has gone back in time learns the stable slot from them.

use std::fmt;

use ombre_plan::document::Revision;

use super::{BuildState, ChangeKind, Slots};
use crate::duration::Moment;

/// The stable slot of a service, written as `SERVICE SLOT SWAP CHANGE BUILD;`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotNote {
    /// The last swap of the slots. Notes are ordered by it, and then by their number of changes.
    pub swapped: Revision,
    changes: u64,
    /// The service.
    pub service: String,
    slot: String,
    build: Option<String>,
}

impl SlotNote {
    /// Reads the complete notes of a text.
    pub fn parse_all(text: &str) -> impl Iterator<Item = Self> {
        text.split_inclusive(';').filter_map(|note| {
            let mut words = note.strip_suffix(';')?.split(' ');
            Some(Self {
                service: words.next()?.to_owned(),
                slot: words.next()?.to_owned(),
                swapped: Revision::new(words.next()?.parse().ok()?),
                changes: words.next()?.parse().ok()?,
                build: words
                    .next()
                    .filter(|id| Slots::is_build_id(id))
                    .map(str::to_owned),
            })
        })
    }
}

impl fmt::Display for SlotNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let build = self.build.as_deref().unwrap_or_default();
        write!(
            f,
            "{} {} {} {} {build};",
            self.service, self.slot, self.swapped, self.changes
        )
    }
}

impl Slots {
    /// A build's ID goes into headers, guardrail queries and commands that operators copy. An image reference fits.
    #[must_use]
    pub fn is_build_id(id: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.+:/@=%".contains(&byte);
        (1..=200).contains(&id.len()) && id.bytes().all(is_allowed)
    }

    /// What Envoys are to remember.
    #[must_use]
    pub fn note(&self, service: &str) -> SlotNote {
        SlotNote {
            swapped: self.swapped.unwrap_or_default(),
            changes: self.last.number,
            service: service.to_owned(),
            slot: self.stable.name.clone(),
            build: self.stable.build.clone(),
        }
    }

    /// The slots as an Envoy knows them. `None` unless it knows of a later change.
    #[must_use]
    pub fn recovered(&self, note: &SlotNote, now: Moment) -> Option<Self> {
        if (note.swapped, note.changes) <= self.position() {
            return None;
        }
        let mut next = self.with_stable(&note.slot, note.build.as_deref(), now)?;
        next.stable.build.clone_from(&note.build);
        next.previous = None;
        // Not newer than the note, so that the lost store is accepted if it is found again.
        next.swapped = Some(note.swapped);
        next.last.number = note.changes;
        next.last.kind = ChangeKind::Recovered;
        Some(next)
    }

    /// Whether they were recovered, and no operator has confirmed that.
    #[must_use]
    pub fn is_recovered(&self) -> bool {
        self.last.kind == ChangeKind::Recovered
    }

    /// These slots with a stable one that is given, and nothing known of the other. `None` if there is no such slot.
    #[must_use]
    pub fn with_stable(&self, slot: &str, build: Option<&str>, now: Moment) -> Option<Self> {
        let mut next = self.next(ChangeKind::Other, now);
        next.clear_spare();
        next.roll = None;
        if slot == self.spare.name {
            next.spare.clone_from(&self.stable);
            next.spare.build = None;
            next.stable.clone_from(&self.spare);
        }
        next.stable.build = build.map(str::to_owned).or(next.stable.build);
        if next.stable.build != self.stable.build {
            next.previous.clone_from(&self.stable.build);
        }
        next.end(&next.stable.clone(), BuildState::Promoted, now);
        (slot == next.stable.name).then_some(next)
    }

    /// These slots are restored over others. A restore brings back no deployment, so the newer slots stay.
    pub fn restore_over(&mut self, current: &Self) {
        if current.position() > self.position()
            || current.position() == self.position() && !current.is_recovered()
        {
            let is_unchanged = self == current;
            self.clone_from(current);
            // The restored release may not know of the failure.
            if self.last.kind == ChangeKind::Failed && !is_unchanged {
                self.clear_spare();
            }
        }
    }

    fn position(&self) -> (Revision, u64) {
        (self.swapped.unwrap_or_default(), self.last.number)
    }
}
