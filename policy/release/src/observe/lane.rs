//! Decides what the requests of one lane say about a build.
//!
//! A lane's requests go on to another version of a service behind this one, so their faults may be that version's. Their
//! successes always count. A symptom counts only against the candidate, and only if the stable build shows that the same
//! lane works without it. What remains joins the release's other evidence, so every check applies to it. The stable
//! build's symptoms never count, because they would excuse the candidate's faults outside the lane.
//!
//! The requests that a failover has moved from one version are a lane too: they were meant for another API.

mod symptom;

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::SampleLabel;
use ombre_plan::share::Share;

use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::health::is_far_above;
use crate::samples::{Ending, Outcomes, Row};
use crate::tick::{Side, Sides};
use crate::verdict::COMPARABLE;
use crate::wilson;
use symptom::LaneSymptom;

/// Chance reaches this log-likelihood ratio about once in a thousand comparisons.
const MIN_EVIDENCE: f64 = 7.0;
/// A comparison ends after this long without the symptom, so that it covers only the time of the fault.
const COMPARISON_TIMEOUT: Millis = Millis::from_secs(60);
/// A symptom of the stable build casts doubt on the lane for as long as the default deadline of a release.
const DOUBT_TIMEOUT: Millis = Millis::from_secs(300);
/// Where the stable build has had no moved request, it is assumed to fail no more than this ratio of them.
const UNKNOWN_BACKGROUND: f64 = 0.2;
/// Bounds the memory. Further endpoints are compared as one.
const MAX_ENDPOINTS: usize = 256;

/// What is remembered of one lane during one release.
#[derive(Clone, Debug, Default)]
pub struct LaneFilter {
    share: Share,
    endpoints: BTreeMap<String, EndpointHistory>,
    /// When the stable build last had each symptom, at any endpoint.
    stable_symptoms: BTreeMap<LaneSymptom, Moment>,
}

/// What is known of a lane from outside the release.
#[derive(Clone, Copy, Debug, Default)]
pub struct LaneFacts {
    /// Whether the versions that it leads to are monitored, and have had no recent fault.
    pub is_healthy: bool,
    /// Whether lanes are most of the service's traffic, so that latencies cannot be compared without them.
    pub is_most_traffic: bool,
    /// Whether a failover has moved its requests. Only the build stands between them and a success, so their symptoms
    /// count even while the stable build has none of them.
    is_moved: bool,
}

#[derive(Clone, Debug, Default)]
struct EndpointHistory {
    /// The stable build's requests during the whole release, and those with each symptom.
    stable_requests: u64,
    stable_hits: BTreeMap<LaneSymptom, u64>,
    comparisons: BTreeMap<LaneSymptom, Comparison>,
}

/// The requests of both builds since a symptom first appeared.
#[derive(Clone, Copy, Debug, Default)]
struct Comparison {
    counts: Sides<Count>,
    last_seen: Moment,
}

impl LaneFacts {
    /// Those of the requests that a failover has moved.
    pub const MOVED: Self = Self {
        is_healthy: false,
        is_most_traffic: false,
        is_moved: true,
    };
}

impl LaneFilter {
    /// Removes what does not count from one tick of the lane. `sample` has the same requests as `totals`, by endpoint.
    /// Returns whether any symptom counts.
    pub fn apply(
        &mut self,
        totals: &mut Outcomes,
        sample: &mut Outcomes,
        facts: LaneFacts,
        share: Share,
        now: Moment,
    ) -> bool {
        self.expire(share, now);
        self.observe(Sides::from(&*sample), now);

        let mut counted = BTreeSet::new();
        for row in &mut sample.candidate {
            let symptoms = symptom::of(row).map(|(symptom, _)| symptom);
            let own = BTreeSet::from_iter(
                symptoms.filter(|symptom| self.is_candidates_own(row, *symptom, facts)),
            );
            symptom::retain(row, &own, facts.is_most_traffic);
            counted.extend(own);
        }
        for row in &mut totals.candidate {
            // Requests that chose the candidate have no counterpart on the stable build.
            if row.decided || !facts.is_healthy {
                symptom::retain(row, &counted, facts.is_most_traffic);
            }
        }
        for outcomes in [totals, sample] {
            for row in &mut outcomes.stable {
                symptom::retain(row, &BTreeSet::new(), facts.is_most_traffic);
            }
            outcomes.candidate.retain(|row| !row.endings.is_empty());
            outcomes.stable.retain(|row| !row.endings.is_empty());
        }
        !counted.is_empty()
    }

    /// Counts of different shares are not comparable: the lane may have broken in between.
    fn expire(&mut self, share: Share, now: Moment) {
        let is_same_step = std::mem::replace(&mut self.share, share) == share;
        for endpoint in self.endpoints.values_mut() {
            endpoint
                .comparisons
                .retain(|_, it| is_same_step && now.since(it.last_seen) < COMPARISON_TIMEOUT);
        }
        self.stable_symptoms
            .retain(|_, seen| now.since(*seen) < DOUBT_TIMEOUT);
    }

    fn observe(&mut self, sample: Sides<&[Row]>, now: Moment) {
        let rows = || {
            Side::BOTH
                .into_iter()
                .flat_map(|side| sample[side].iter().map(move |row| (side, row)))
        };
        for (side, row) in rows() {
            for (symptom, hits) in symptom::of(row) {
                let comparison = self
                    .endpoint_mut(row)
                    .comparisons
                    .entry(symptom)
                    .or_default();
                comparison.counts[side] = comparison.counts[side] + (hits, 0).into();
                comparison.last_seen = now;
                if side == Side::Stable {
                    self.stable_symptoms.insert(symptom, now);
                    *self
                        .endpoint_mut(row)
                        .stable_hits
                        .entry(symptom)
                        .or_default() += hits;
                }
            }
        }
        // In a second pass, so that a new comparison has all requests of its first tick.
        for (side, row) in rows() {
            let endpoint = self.endpoint_mut(row);
            if side == Side::Stable {
                endpoint.stable_requests += row.count(|_| true);
            }
            for comparison in endpoint.comparisons.values_mut() {
                comparison.counts[side] = comparison.counts[side] + (0, row.count(|_| true)).into();
            }
        }
    }

    fn is_candidates_own(&self, row: &Row, symptom: LaneSymptom, facts: LaneFacts) -> bool {
        self.endpoints
            .get(self.endpoint_name(row))
            .is_some_and(|endpoint| {
                let is_lane_cleared = facts.is_healthy
                    && endpoint.stable_requests > 0
                    && !self.stable_symptoms.contains_key(&symptom);
                is_lane_cleared
                    || facts.is_moved
                        && self.share >= COMPARABLE
                        && endpoint.is_new_without_stable(symptom)
                    || endpoint
                        .comparisons
                        .get(&symptom)
                        .is_some_and(Comparison::is_candidate_worse)
            })
    }

    fn endpoint_mut(&mut self, row: &Row) -> &mut EndpointHistory {
        self.endpoints
            .entry(self.endpoint_name(row).to_owned())
            .or_default()
    }

    /// Endpoints that are too rare to compare share the empty name.
    fn endpoint_name<'r>(&self, row: &'r Row) -> &'r str {
        let label = SampleLabel::parse(&row.route).filter(|label| label.is_established);
        let name = label.map_or("", |label| label.endpoint.name());
        let has_room = self.endpoints.len() < MAX_ENDPOINTS || self.endpoints.contains_key(name);
        if has_room { name } else { "" }
    }
}

impl EndpointHistory {
    /// Whether the candidate has a symptom far more often than the stable build had, which has not shown it since.
    fn is_new_without_stable(&self, symptom: LaneSymptom) -> bool {
        let earlier = Count::from((
            self.stable_hits.get(&symptom).copied().unwrap_or(0),
            self.stable_requests,
        ));
        let usual = match symptom {
            _ if earlier.trials > 0 => 2.0 * earlier.ratio(),
            LaneSymptom::Failed | LaneSymptom::Ended(Ending::NotFound) => UNKNOWN_BACKGROUND,
            _ => return false,
        };
        self.comparisons.get(&symptom).is_some_and(|it| {
            it.counts.stable.hits == 0 && is_far_above(it.counts.candidate, usual)
        })
    }
}

impl Comparison {
    /// With much traffic, any difference between testers is significant. So the candidate must also double the symptom,
    /// or halve the requests without it.
    fn is_candidate_worse(&self) -> bool {
        let Sides { candidate, stable } = self.counts;
        let is_large =
            candidate.ratio() >= (2.0 * stable.ratio()).min(stable.ratio().midpoint(1.0));
        is_large
            && wilson::contrast(
                (candidate.hits, candidate.trials),
                (stable.hits, stable.trials),
            ) >= MIN_EVIDENCE
    }
}

#[cfg(test)]
mod tests;
