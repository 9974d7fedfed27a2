//! The documents in shared memory. Only the poller writes them: first the document, then the
//! revisions, so that a worker without anything new to read reads only a few bytes.

use ombre_plan::document::{Kind, Revision};

use crate::documents::{Inbox, LatestRevisions};
use crate::host::SharedMemory;

const LATEST: &str = "ombre/latest";

impl<M: SharedMemory> Inbox for M {
    fn latest(&self) -> LatestRevisions {
        let (value, _) = self.read(LATEST);
        let mut numbers = decode_numbers(value.as_deref().unwrap_or_default());
        LatestRevisions {
            policy: Revision::new(numbers.next().unwrap_or_default()),
            decisions: Revision::new(numbers.next().unwrap_or_default()),
        }
    }

    fn sealed(&self, kind: Kind) -> Option<Vec<u8>> {
        self.read(key(kind)).0
    }
}

/// Writes a sealed document, then its revision.
pub fn write(memory: &impl SharedMemory, kind: Kind, revision: Revision, sealed: &[u8]) {
    let latest = memory.latest().with(kind, revision);
    memory.write(key(kind), sealed, None);
    let revisions = encode_numbers(&[latest.policy.get(), latest.decisions.get()]);
    memory.write(LATEST, &revisions, None);
}

/// Numbers as shared memory holds them: little endian, one after the other.
pub(crate) fn encode_numbers(numbers: &[u64]) -> Vec<u8> {
    numbers
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect()
}

/// Reads what [`encode_numbers`] wrote.
pub(crate) fn decode_numbers(bytes: &[u8]) -> impl Iterator<Item = u64> {
    let (chunks, _) = bytes.as_chunks::<8>();
    chunks.iter().map(|chunk| u64::from_le_bytes(*chunk))
}

const fn key(kind: Kind) -> &'static str {
    match kind {
        Kind::Policy => "ombre/policy",
        Kind::Decisions => "ombre/decisions",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[test]
    fn written_document_is_read_with_its_revision() {
        let fake = FakeHost::default();
        assert_eq!(fake.latest(), LatestRevisions::default());
        write(&fake, Kind::Policy, Revision::new(5), b"p");
        write(&fake, Kind::Decisions, Revision::new(6), b"d");
        let latest = fake.latest();
        assert_eq!(latest.of(Kind::Policy), Revision::new(5));
        assert_eq!(latest.of(Kind::Decisions), Revision::new(6));
        assert_eq!(fake.sealed(Kind::Policy).as_deref(), Some(&b"p"[..]));
    }

    #[test]
    fn damaged_revisions_read_as_zero() {
        let fake = FakeHost::default();
        fake.write(LATEST, b"short", None);
        assert_eq!(fake.latest(), LatestRevisions::default());
    }
}
