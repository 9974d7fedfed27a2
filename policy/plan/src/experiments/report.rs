//! The body of `POST /v1/delivery/observations`: `OMBX`, the format (u8), then the report in postcard.

use serde::{Deserialize, Serialize};

use super::{MAX_GROUPS, Observations, Sighted};
use crate::outcomes::{Latency, ReportHead};

const MAGIC: &[u8] = b"OMBX";
const FORMAT: u8 = 1;
const LONGEST_NAME: usize = 64;

/// What one sender observed since its last report. It repeats a report until the controller has stored it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservationReport {
    /// Who sends it.
    pub head: ReportHead,
    /// By stratum. One may come several times.
    pub observed: Vec<Observations>,
}

/// Why bytes are not a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObservationError {
    /// No filter can have written them.
    #[error("not a report of observations, or a damaged one")]
    Damaged,
    /// A later release wrote them.
    #[error("format {0} is not the format {FORMAT} that this build reads: upgrade the controller")]
    Format(u8),
}

impl ObservationReport {
    /// The path to which filters post it.
    pub const PATH: &str = "/v1/delivery/observations";
    /// The [size](Observations::size) at which a report is full.
    pub const ROOM: usize = 1 << 14;
    /// The most bytes of a report.
    pub const LARGEST: usize = 1 << 20;

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        // Writing plain data to memory cannot fail.
        let body = postcard::to_vec(self).unwrap_or_default();
        [MAGIC, &[FORMAT], &body].concat()
    }

    /// Reads a report whole or not at all.
    ///
    /// # Errors
    /// When no filter of this release can have written these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, ObservationError> {
        let body = match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
            Some((&FORMAT, body)) => body,
            Some((&format, _)) => return Err(ObservationError::Format(format)),
            None => return Err(ObservationError::Damaged),
        };
        let report = postcard::from_bytes::<Self>(body).ok();
        let report = report.filter(|it| it.observed.iter().all(is_valid));
        report.ok_or(ObservationError::Damaged)
    }
}

fn is_valid(observed: &Observations) -> bool {
    let groups = &observed.stratum.groups;
    let is_name =
        |name: &str| name.len() <= LONGEST_NAME && name.bytes().all(|it| it.is_ascii_graphic());
    let mut sightings = observed.sightings.iter();
    groups.len() <= MAX_GROUPS
        && groups.iter().all(|(name, _)| is_name(name))
        && observed.groups.len() <= groups.len()
        && observed
            .groups
            .iter()
            .all(|it| it.latencies.len() <= Latency::BINS)
        && sightings.all(|it| match it.what {
            _ if it.unit >> 63 != 0 => false,
            Sighted::Exposure(group) => usize::from(group) < groups.len(),
            Sighted::Conversion(source) | Sighted::Hit(source) | Sighted::TimedHit(source) => {
                source != 0
            }
            Sighted::SignedIn(user) => user >> 63 == 0 && user != it.unit,
            Sighted::Withheld | Sighted::Minted | Sighted::Returned => true,
        })
}
