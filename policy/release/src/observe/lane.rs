//! Decides what the requests of one lane say about a build.
//!
//! A lane's requests go on to another version of a service behind this one, so their faults may be that version's. Their
//! successes always count. A symptom counts only against the candidate, and only if the stable build shows that the same
//! lane works without it. What remains joins the release's other evidence, so every check applies to it. The stable
//! build's symptoms never count, because they would excuse the candidate's faults outside the lane.

mod symptom;

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::SampleLabel;
use ombre_plan::share::Share;

use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::{Outcomes, Row};
use crate::tick::{Side, Sides};
use crate::wilson;
use symptom::LaneSymptom;

/// Chance reaches this log-likelihood ratio about once in a thousand comparisons.
const MIN_EVIDENCE: f64 = 7.0;
/// A comparison ends after this long without the symptom, so that it covers only the time of the fault.
const COMPARISON_TIMEOUT: Millis = Millis::from_secs(60);
/// A symptom of the stable build casts doubt on the lane for as long as the default deadline of a release.
const DOUBT_TIMEOUT: Millis = Millis::from_secs(300);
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
#[non_exhaustive]
pub struct LaneFacts {
    /// Whether the versions that it leads to are monitored, and have had no recent fault.
    pub is_healthy: bool,
    /// Whether lanes are most of the service's traffic, so that latencies cannot be compared without them.
    pub is_most_traffic: bool,
}

#[derive(Clone, Debug, Default)]
struct EndpointHistory {
    has_stable_requests: bool,
    comparisons: BTreeMap<LaneSymptom, Comparison>,
}

/// The requests of both builds since a symptom first appeared.
#[derive(Clone, Copy, Debug, Default)]
struct Comparison {
    counts: Sides<Count>,
    last_seen: Moment,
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
                }
            }
        }
        // In a second pass, so that a new comparison has all requests of its first tick.
        for (side, row) in rows() {
            let endpoint = self.endpoint_mut(row);
            endpoint.has_stable_requests |= side == Side::Stable;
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
                    && endpoint.has_stable_requests
                    && !self.stable_symptoms.contains_key(&symptom);
                is_lane_cleared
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
