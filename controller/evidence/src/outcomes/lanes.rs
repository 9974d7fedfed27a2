//! Collects the requests of a release that went on to a lane or were moved by a failover, and
//! passes on those that count for its builds.

use std::collections::BTreeMap;
use std::mem::take;

use ombre_plan::outcomes::TallyKind;
use ombre_release::caveats::Omissions;
use ombre_release::duration::Moment;
use ombre_release::fleet::Member;
use ombre_release::lane::{LaneFacts, LaneFilter};
use ombre_release::samples::{Details, Outcomes, Row};

use super::{ReleaseTallies, Reported};

/// Bounds the memory of a release that outlasts many pull requests.
const MAX_LANES: usize = 1024;

/// The lanes of one release.
#[derive(Clone, Debug, Default)]
pub(crate) struct LaneTallies {
    lanes: BTreeMap<LaneKey, Lane>,
    pub omissions: Omissions,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LaneKey {
    Color(String),
    MovedFrom(String),
}

/// What the lanes add to one tick.
#[derive(Default)]
pub(crate) struct LaneEvidence {
    pub totals: Outcomes,
    pub sample: Outcomes,
    details: Vec<Details>,
}

#[derive(Clone, Debug, Default)]
struct Lane {
    totals: ReleaseTallies,
    sample: ReleaseTallies,
    filter: LaneFilter,
}

impl LaneTallies {
    pub(crate) fn add(&mut self, service: &str, member: &Member, reported: &Reported) {
        let spec = &member.spec;
        if self.lanes.len() > MAX_LANES {
            self.lanes.clear();
        }
        let colors = reported
            .batch
            .lanes()
            .map(|(color, batch)| (LaneKey::Color(color.to_owned()), batch));
        let moved = reported
            .batch
            .moved()
            .map(|(version, batch)| (LaneKey::MovedFrom(version.to_owned()), batch));
        for (key, batch) in colors.chain(moved) {
            if batch.has_service(service) {
                let lane = self.lanes.entry(key).or_default();
                lane.totals
                    .add_batch(service, spec, batch, TallyKind::Requests);
                lane.sample
                    .add_batch(service, spec, batch, TallyKind::Sample);
            }
        }
    }

    /// Takes the requests since the last tick.
    pub(crate) fn take(
        &mut self,
        member: &Member,
        facts: impl Fn(&str) -> LaneFacts,
        now: Moment,
    ) -> LaneEvidence {
        let mut evidence = LaneEvidence::default();
        let share = member.release.phase.share();
        for (key, lane) in &mut self.lanes {
            let facts = match key {
                LaneKey::Color(color) => facts(color),
                LaneKey::MovedFrom(_) => LaneFacts::MOVED,
            };
            let mut details = lane.totals.details(&member.spec).unwrap_or_default();
            let mut totals = take(&mut lane.totals).into_outcomes(&member.spec);
            let mut sample = take(&mut lane.sample).into_outcomes(&member.spec);
            let of_candidate = requests(&totals.candidate);
            let has_symptoms = lane
                .filter
                .apply(&mut totals, &mut sample, facts, share, now);
            self.omissions.excused += of_candidate - requests(&totals.candidate);
            if !has_symptoms {
                details.exemplars.clear();
            }
            if totals != Outcomes::default() {
                evidence.details.push(details);
            }
            append(&mut evidence.totals, &totals);
            append(&mut evidence.sample, &sample);
        }
        evidence
    }
}

impl LaneEvidence {
    /// Adds the lanes' users and exemplars to those of the other requests.
    pub(crate) fn complete(&self, mut details: Option<Details>) -> Option<Details> {
        for lane in &self.details {
            let all = details.get_or_insert_default();
            all.candidate_users.merge(&lane.candidate_users);
            all.stable_users.merge(&lane.stable_users);
            all.exemplars.extend_from_slice(&lane.exemplars);
        }
        details
    }
}

pub(crate) fn append(outcomes: &mut Outcomes, more: &Outcomes) {
    outcomes.candidate.extend_from_slice(&more.candidate);
    outcomes.stable.extend_from_slice(&more.stable);
}

fn requests(rows: &[Row]) -> u64 {
    rows.iter().map(|row| row.count(|_| true)).sum()
}
