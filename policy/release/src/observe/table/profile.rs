//! The fading counts of one version in one part of the traffic.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::Millis;
use crate::finding::Count;
use crate::samples::{Ending, Row, Shape};

/// Latencies are counted above this many edges, which double from a sixteenth of the limit for slow requests.
pub(crate) const EDGES: usize = 8;
/// A unit that is redirected this often in one tick, and gets little else, is in a loop.
const LOOP: u64 = 5;
const MOST_LOOPING: usize = 64;

#[derive(Debug, Clone, Default)]
pub(crate) struct Counters {
    pub(crate) requests: f64,
    pub(crate) failed: f64,
    pub(crate) timed: f64,
    pub(crate) above: [f64; EDGES],
    /// The ticks that had a latency above each edge. One stall of a host delays many requests at once.
    pub(crate) ticks_above: [f64; EDGES],
    /// These two count heavy users in full: a user in a loop is one.
    pub(crate) redirects: (f64, f64),
    pub(crate) looping: BTreeSet<u32>,
}

/// What one version did in one part of the traffic. A baseline stores its latencies and shapes.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(from = "StoredProfile", into = "StoredProfile")]
#[schemars(with = "StoredProfile")]
pub(crate) struct Profile {
    pub(crate) counts: Counters,
    pub(crate) shapes: BTreeMap<Shape, f64>,
}

/// The latencies and shapes of one version.
#[derive(PartialEq, Serialize, Deserialize, JsonSchema)]
struct StoredProfile {
    timed: u64,
    above: [u64; EDGES],
    #[schemars(with = "Vec<(crate::schema::Shape, u64)>")]
    shapes: Vec<(Shape, u64)>,
}

/// The latency of an edge.
pub(crate) const fn edge(limit: Millis, index: usize) -> Millis {
    Millis::new(limit.get().saturating_mul(1 << index) / 16)
}

pub(crate) fn count(hits: f64, trials: f64) -> Count {
    Count::from((hits.min(trials).round() as u64, trials.round() as u64))
}

impl Profile {
    /// Adds the rows of one tick, each with the weight of its requests. `limit` is `None` while latencies do not count.
    pub(crate) fn add<'r>(
        &mut self,
        rows: impl Iterator<Item = (&'r Row, f64)>,
        limit: Option<Millis>,
    ) {
        let counts = &mut self.counts;
        let before = counts.above;
        for (row, weight) in rows {
            let requests = row.count(|ending| ending != Ending::Misrouted);
            let redirects = row.count(|ending| ending == Ending::Redirect);
            counts.requests += weight * requests as f64;
            counts.failed += weight * row.count(Ending::is_failure) as f64;
            counts.redirects.0 += redirects as f64;
            counts.redirects.1 += requests as f64;
            if redirects >= LOOP.max(requests / 2) && counts.looping.len() < MOST_LOOPING {
                counts.looping.extend(row.unit);
            }
            for (shape, count) in &row.shapes {
                *self.shapes.entry(*shape).or_default() += weight * *count as f64;
            }
            let Some(limit) = limit else { continue };
            counts.timed += weight * row.latency.total() as f64;
            for (index, above) in counts.above.iter_mut().enumerate() {
                match row
                    .latency
                    .at_or_above(edge(limit, index).get().saturating_mul(1000))
                {
                    0 => break,
                    count => *above += weight * count as f64,
                }
            }
        }
        for ((ticks, above), before) in counts.ticks_above.iter_mut().zip(counts.above).zip(before)
        {
            *ticks += f64::from(above > before);
        }
    }

    pub(crate) fn fade(&mut self, left: f64) {
        let counts = &mut self.counts;
        let (redirects, of) = &mut counts.redirects;
        let single = [
            &mut counts.requests,
            &mut counts.failed,
            &mut counts.timed,
            redirects,
            of,
        ];
        let edges = counts.above.iter_mut().chain(&mut counts.ticks_above);
        for count in single
            .into_iter()
            .chain(edges)
            .chain(self.shapes.values_mut())
        {
            *count *= left;
        }
        self.shapes.retain(|_, count| *count > 0.01);
        if counts.redirects.0 < (LOOP as f64) * counts.looping.len() as f64 / 2.0 {
            counts.looping.clear();
        }
    }

    pub(crate) fn failed(&self) -> Count {
        count(self.counts.failed, self.counts.requests)
    }

    pub(crate) fn above(&self, edge: usize) -> Count {
        let above = self.counts.above.get(edge).copied();
        count(above.unwrap_or_default(), self.counts.timed)
    }

    /// The responses of some shapes.
    pub(crate) fn shaped(&self, is_counted: impl Fn(&Shape) -> bool) -> f64 {
        let shapes = self.shapes.iter().filter(|(shape, _)| is_counted(shape));
        shapes.map(|(_, count)| count).sum()
    }
}

impl From<Profile> for StoredProfile {
    fn from(profile: Profile) -> Self {
        let shapes = profile.shapes.into_iter();
        let shapes = shapes.map(|(shape, count)| (shape, count.round() as u64));
        Self {
            timed: profile.counts.timed.round() as u64,
            above: profile.counts.above.map(|count| count.round() as u64),
            shapes: shapes.filter(|(_, count)| *count > 0).collect(),
        }
    }
}

impl From<StoredProfile> for Profile {
    fn from(stored: StoredProfile) -> Self {
        let shapes = stored.shapes.into_iter();
        Self {
            counts: Counters {
                timed: stored.timed as f64,
                above: stored.above.map(|count| count as f64),
                ..Counters::default()
            },
            shapes: shapes.map(|(shape, count)| (shape, count as f64)).collect(),
        }
    }
}

/// Profiles are equal if they are stored alike.
impl PartialEq for Profile {
    fn eq(&self, other: &Self) -> bool {
        StoredProfile::from(self.clone()) == StoredProfile::from(other.clone())
    }
}

impl Eq for Profile {}
