//! The tallies and signals of a batch in a report. Both are entries with the name of a version, in the order of those
//! names. A [`TallyKind`] is a suffix of that name, and a signal is an empty tally whose name starts with a space. No
//! version has such a name, so a controller skips what it does not know.

use serde::{Deserialize, Serialize};

use super::{Batch, Format};
use crate::outcomes::{Signal, SmokeAnswer, Tally, TallyKind};

/// The service, the name and the number of an entry.
type Key = (String, String, u32);

#[derive(Serialize, Deserialize)]
struct Entry<T = Tally> {
    key: Key,
    tally: T,
}

/// Reads the entries of one report, if a filter can have written them.
pub(in crate::outcomes) struct EntryReader {
    format: Format,
    is_name: fn(&str) -> bool,
    last: Option<Key>,
}

impl TallyKind {
    const SUFFIXED: [Self; 4] = [
        Self::Sample,
        Self::Statuses,
        Self::Diverted,
        Self::Elsewhere,
    ];

    /// The name of a version's tally of this kind in a report.
    pub fn name(self, version: &str) -> String {
        [version, self.suffix()].concat()
    }

    /// The kind and the version that such a name stands for.
    pub fn split(name: &str) -> (Self, &str) {
        let mut kinds = Self::SUFFIXED.into_iter();
        let found = kinds.find_map(|kind| Some((kind, name.strip_suffix(kind.suffix())?)));
        found.unwrap_or((Self::Requests, name))
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::Requests => "",
            Self::Sample => " sampled",
            Self::Statuses => " client errors",
            Self::Diverted => " diverted",
            Self::Elsewhere => " elsewhere",
        }
    }
}

impl Signal {
    fn key(self, service: &str) -> Key {
        let status;
        let (name, number) = match self {
            Self::Ready(id) => (" ready", id),
            Self::Unready(id) => (" unready", id),
            Self::PartlyReady(id) => (" partly ready", id),
            Self::Busy(tag) => (" busy", tag),
            Self::Streaming(tag) => (" streaming", tag),
            Self::Deployed(id) => (" deployed", id),
            Self::Stale(id) => (" stale", id),
            Self::Starting(id) => (" starting", id),
            Self::Pinned => (" pinned", 0),
            Self::ProbeStatus(id, code) => {
                status = format!(" status {code}");
                (status.as_str(), id)
            }
            Self::Smoke(id, SmokeAnswer::Answered) => (" smoke answered", id),
            Self::Smoke(id, SmokeAnswer::Served) => (" smoke served", id),
            Self::Smoke(id, SmokeAnswer::Failed) => (" smoke failed", id),
        };
        (service.to_owned(), name.to_owned(), number)
    }

    fn named(name: &str, id: u32) -> Option<Self> {
        Some(match name {
            " ready" => Self::Ready(id),
            " unready" => Self::Unready(id),
            " partly ready" => Self::PartlyReady(id),
            " busy" => Self::Busy(id),
            " streaming" => Self::Streaming(id),
            " deployed" => Self::Deployed(id),
            " stale" => Self::Stale(id),
            " starting" => Self::Starting(id),
            " pinned" => Self::Pinned,
            " smoke answered" => Self::Smoke(id, SmokeAnswer::Answered),
            " smoke served" => Self::Smoke(id, SmokeAnswer::Served),
            " smoke failed" => Self::Smoke(id, SmokeAnswer::Failed),
            _ => Self::ProbeStatus(id, name.strip_prefix(" status ")?.parse().ok()?),
        })
    }
}

impl Entry {
    /// Reads one from the start of the bytes.
    fn take(format: Format, bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mut entry, mut rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        if format >= Format::Detailed {
            (entry.tally.details, rest) = postcard::take_from_bytes(rest).ok()?;
        }
        Some((entry, rest))
    }

    /// Adds a signal to the batch. For a tally, it returns that and the batch's own one.
    fn place(self, batch: &mut Batch) -> Option<(&mut Tally, Tally)> {
        let Self {
            key: (service, name, number),
            mut tally,
        } = self;
        if let Some(signal) = Signal::named(&name, number) {
            batch.signal(&service, signal);
            return None;
        }
        let (kind, version) = TallyKind::split(&name);
        tally.is_sample = kind == TallyKind::Sample;
        Some((batch.tally(kind, (&service, version, number))?, tally))
    }
}

impl EntryReader {
    pub(in crate::outcomes) const fn new(format: Format, is_name: fn(&str) -> bool) -> Self {
        Self {
            format,
            is_name,
            last: None,
        }
    }

    /// Adds the entry at the start of the bytes to the batch, and returns the rest.
    pub(in crate::outcomes) fn read<'b>(
        &mut self,
        bytes: &'b [u8],
        batch: &mut Batch,
    ) -> Option<&'b [u8]> {
        let (entry, rest) = Entry::take(self.format, bytes)?;
        let (is_name, (service, name, _)) = (self.is_name, &entry.key);
        let is_next = self.last.as_ref().is_none_or(|last| *last < entry.key);
        if !(is_next && is_name(service) && is_name(name) && entry.tally.is_valid(is_name)) {
            return None;
        }
        self.last = Some(entry.key.clone());
        if let Some((own, read)) = entry.place(batch) {
            *own = read;
        }
        Some(rest)
    }
}

impl Batch {
    /// Appends its bytes, without its traffic. The bytes of several batches in a row are those of their sum.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        self.encode_as(Format::Detailed, bytes);
    }

    /// Adds what [`Batch::encode_into`] wrote, up to any damage.
    pub fn merge_encoded(&mut self, mut bytes: &[u8]) {
        while let Some((entry, rest)) = Entry::take(Format::Detailed, bytes) {
            if let Some((own, read)) = entry.place(self) {
                own.merge(&read);
            }
            bytes = rest;
        }
    }

    pub(in crate::outcomes) fn encode_as(&self, format: Format, bytes: &mut Vec<u8>) {
        let empty = Tally::default();
        let signals = self
            .signals
            .iter()
            .map(|(service, signal)| (signal.key(service), &empty));
        let tallies = self.versions.iter().map(|it| {
            (
                (it.service.clone(), it.kind.name(&it.version), it.build),
                &it.tally,
            )
        });
        let mut entries = Vec::<Entry<&Tally>>::new();
        // They are nearly in order, and a sort would add its code to the wasm.
        for (key, tally) in tallies.chain(signals) {
            let at = entries.partition_point(|it| it.key < key);
            entries.insert(at, Entry { key, tally });
        }
        for entry in &entries {
            // Writing plain data to memory cannot fail.
            bytes.extend(postcard::to_vec(entry).unwrap_or_default());
            if format >= Format::Detailed {
                bytes.extend(postcard::to_vec(&entry.tally.details).unwrap_or_default());
            }
        }
    }
}
