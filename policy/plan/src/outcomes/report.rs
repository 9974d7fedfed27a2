//! The body of `POST /v1/delivery/outcomes`: `OMBO`, the format (u8), then in postcard the head, from format 2 on
//! the zone, from format 3 on the traffic of monitored services, from format 4 on the counts of call chains, in
//! format 5 the payloads of sampled responses, and each version.
//! A report has the earliest format that can hold it, so a follower forwards what it got.

use serde::{Deserialize, Serialize};

use super::batch::{ChainCounts, EntryReader, Format, take_bodies};
use super::{Batch, Traffic};

const MAGIC: &[u8] = b"OMBO";
const FORMAT: u8 = Format::Structured as u8;
const MOST_VERSIONS: usize = 10_000;
const LONGEST_NAME: usize = 1024;
/// Samples beyond this many bytes are thinned out, which leaves room for the releases.
const LARGEST_TRAFFIC: usize = Report::LARGEST / 4;

/// Lanes beyond this many bytes are left out, for the same reason.
const LARGEST_CHAINS: usize = Report::LARGEST / 4;

/// What one Envoy counted since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Who sends it.
    pub head: ReportHead,
    /// The requests. An empty report says that the Envoy counts, and had none.
    pub batch: Batch,
}

/// The sender of a report. A repeated report has the same head, and counts once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportHead {
    /// Envoy's `node.id`.
    pub node: String,
    /// Differs between processes with one `node.id`.
    pub instance: u64,
    /// Differs between the senders that a process has had.
    pub epoch: u64,
    /// The number of the report in its epoch.
    pub sequence: u64,
}

/// Why bytes are not a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// It does not begin like one.
    #[error("not a report of outcomes")]
    Magic,
    /// A later release wrote it.
    #[error(
        "format {0} is not one of the formats 1 to {FORMAT} that this build reads: upgrade the controller"
    )]
    Format(u8),
    /// It exceeds a limit.
    #[error(
        "a report has at most {} bytes and {MOST_VERSIONS} versions",
        Report::LARGEST
    )]
    TooLarge,
    /// What begins at this byte is cut off, out of order or out of range.
    #[error("the report is damaged from byte {0} on")]
    Damaged(usize),
}

impl Report {
    /// The path to which filters post it.
    pub const PATH: &str = "/v1/delivery/outcomes";
    /// Its `Content-Type`.
    pub const MEDIA_TYPE: &str = "application/vnd.ombre.outcomes";
    /// The most bytes of a report.
    pub const LARGEST: usize = 4 << 20;

    /// Its bytes. It forgets the details that a report has no room for.
    pub fn encode(mut self) -> Vec<u8> {
        self.batch
            .versions
            .iter_mut()
            .for_each(|version| version.tally.seal());
        let chains = self
            .batch
            .take_encoded_chains()
            .filter(|bytes| bytes.len() <= LARGEST_CHAINS);
        let bodies = self.batch.take_encoded_bodies();
        let chains = chains.or_else(|| bodies.is_some().then(|| ChainCounts::default().encode()));
        let format = match self.batch.traffic {
            Some(_) if bodies.is_some() => Format::Structured,
            Some(_) if chains.is_some() => Format::Chained,
            Some(_) => Format::Monitored,
            None if self.batch.is_plain() => Format::Plain,
            None => Format::Detailed,
        };
        let mut bytes = [MAGIC, &[format as u8]].concat();
        // Writing plain data to memory cannot fail.
        bytes.extend(postcard::to_vec(&self.head).unwrap_or_default());
        if format >= Format::Detailed {
            bytes.extend(postcard::to_vec(&self.batch.zone).unwrap_or_default());
        }
        if let Some(traffic) = &mut self.batch.traffic {
            let before = bytes.len();
            traffic.encode_into(&mut bytes);
            if bytes.len() > LARGEST_TRAFFIC {
                traffic.thin(bytes.len().div_ceil(LARGEST_TRAFFIC));
                bytes.truncate(before);
                traffic.encode_into(&mut bytes);
            }
            bytes.extend(chains.unwrap_or_default());
            bytes.extend(bodies.unwrap_or_default());
        }
        let head = bytes.len();
        self.batch.encode_as(format, &mut bytes);
        if bytes.len() > Self::LARGEST {
            self.batch.drop_samples();
            let versions = self.batch.versions.iter_mut();
            versions.for_each(|it| it.tally.coarsen());
            bytes.truncate(head);
            self.batch.encode_as(format, &mut bytes);
        }
        bytes
    }

    /// Reads a report whole or not at all.
    ///
    /// # Errors
    /// When no filter can have written these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, ReportError> {
        if bytes.len() > Self::LARGEST {
            return Err(ReportError::TooLarge);
        }
        let (format, body) = match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
            Some((1, body)) => (Format::Plain, body),
            Some((2, body)) => (Format::Detailed, body),
            Some((3, body)) => (Format::Monitored, body),
            Some((4, body)) => (Format::Chained, body),
            Some((5, body)) => (Format::Structured, body),
            Some((&format, _)) => return Err(ReportError::Format(format)),
            None => return Err(ReportError::Magic),
        };
        let damaged = |rest: &[u8]| ReportError::Damaged(bytes.len() - rest.len());
        let head = postcard::take_from_bytes::<ReportHead>(body).ok();
        let head = head.filter(|(head, _)| is_name(&head.node));
        let (head, mut rest) = head.ok_or(damaged(body))?;
        let mut zone = String::new();
        if format >= Format::Detailed {
            let read = postcard::take_from_bytes::<String>(rest).ok();
            (zone, rest) = read
                .filter(|(zone, _)| is_name(zone))
                .ok_or(damaged(rest))?;
        }
        let mut traffic = None;
        if format >= Format::Monitored {
            let read = postcard::take_from_bytes::<Traffic>(rest).ok();
            let read = read.filter(|(read, _)| read.is_valid(is_name));
            let (read, after) = read.ok_or(damaged(rest))?;
            (traffic, rest) = (Some(read), after);
        }
        let mut chains = ChainCounts::default();
        if format >= Format::Chained {
            (chains, rest) = ChainCounts::take(rest, is_name).ok_or(damaged(rest))?;
        }
        let mut bodies = Vec::new();
        if format >= Format::Structured {
            (bodies, rest) = take_bodies(rest, is_name).ok_or(damaged(rest))?;
        }
        let mut batch = Batch {
            zone,
            traffic,
            chains,
            bodies,
            ..Batch::default()
        };
        let mut reader = EntryReader::new(format, is_name);
        for _ in 0..MOST_VERSIONS {
            if rest.is_empty() {
                break;
            }
            rest = reader.read(rest, &mut batch).ok_or(damaged(rest))?;
        }
        match rest.is_empty() {
            true => Ok(Self { head, batch }),
            false => Err(ReportError::TooLarge),
        }
    }
}

/// Names reach logs and terminals.
fn is_name(text: &str) -> bool {
    text.len() <= LONGEST_NAME && !text.chars().any(char::is_control)
}

#[cfg(all(test, not(target_arch = "wasm32")))]
mod tests;
