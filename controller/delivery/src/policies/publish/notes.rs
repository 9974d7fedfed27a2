//! What Envoys say of the stable slots. While one knows more than the store, no Envoy gets a document, until the release
//! loop has recovered those slots.

use ombre_plan::document::Kind;
use ombre_plan::plan::slot_note;
use ombre_release::builds::SlotNote;
use ombre_release::duration::Moment;

use super::Publisher;

/// Bounds the notes on services that the policy does not have yet.
const MOST: usize = 10_000;

impl Publisher {
    /// Takes an Envoy's notes on the services that `is_allowed` accepts.
    pub fn hear_notes(&self, text: &str, is_allowed: impl Fn(&str) -> bool) {
        if text.is_empty() || self.has_note(text) {
            return;
        }
        let latest = self.most_ahead(Kind::Decisions);
        let mut notes = self.notes.lock();
        for note in SlotNote::parse_all(text) {
            let is_new = notes.len() < MOST && notes.get(&note.service) < Some(&note);
            if is_new && note.swapped <= latest && is_allowed(&note.service) {
                notes.insert(note.service.clone(), note);
            }
        }
    }

    /// The note of the policy that Envoys get now. Their pending polls and open streams do not repeat it.
    pub(super) fn served_note(&self) -> String {
        let served = self.documents.subscribe(Kind::Policy).borrow().clone();
        served
            .map(|it| slot_note(&it.bytes).to_owned())
            .unwrap_or_default()
    }

    /// Whether the active policy's note begins with this text.
    fn has_note(&self, text: &str) -> bool {
        let status = self.status.read();
        let active = status.active.as_ref();
        active.is_some_and(|it| it.compiled.plan.slot_note().starts_with(text))
    }

    /// The notes that are newer than the active policy's slots.
    pub fn newer_notes(&self) -> Vec<SlotNote> {
        let mut newer = Vec::new();
        self.notes.lock().retain(|service, note| {
            let Some(active) = self.status().active else {
                return true;
            };
            let policy = &active.compiled.policy;
            let slots = policy.slots_of(service, &active.compiled.slots);
            if slots.is_some_and(|slots| slots.recovered(note, Moment::default()).is_some()) {
                newer.push(note.clone());
                return true;
            }
            // Its file may become valid later.
            policy.services().all(|(name, _)| name != service)
        });
        newer
    }

    /// Whether the published documents could send users to a slot that is no longer stable.
    pub fn knows_less(&self) -> bool {
        !self.newer_notes().is_empty()
    }
}
