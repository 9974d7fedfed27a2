//! From reports and counters to samples: what both versions of each release did since the last tick.

use std::collections::BTreeMap;

use ombre_plan::outcomes::TallyKind;
use ombre_plan::share::Share;
use ombre_release::caveats::Omissions;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Member, ReleaseSamples, ReleaseSpec, Tick};
use ombre_release::samples::{CoverageMerge, Outcomes, Sample};
use ombre_release::settings::EvidenceSource;

use super::chains::ChainMonitor;
use super::collector::Collected;
use super::outcomes::{LaneEvidence, LaneTallies, ReleaseTallies, append};
use super::statistics::{ReleaseStatistics, envoys_serving};
use super::totals::Coverage;

/// Ticks may come early by this part of the interval: they follow the Envoys that push.
const EARLY: u64 = 6;

#[derive(Clone, Default)]
pub struct ReleaseCounters {
    statistics: ReleaseStatistics,
    /// What filters have reported since the last tick.
    tallies: ReleaseTallies,
    elsewhere: ReleaseTallies,
    diverted: ReleaseTallies,
    sampled: ReleaseTallies,
    statuses: ReleaseTallies,
    lanes: LaneTallies,
    due: Moment,
}

impl ReleaseCounters {
    /// Adds the samples of a release to a tick, unless it is judged less often. An early look leaves the counters as they
    /// are, so that the next tick has its requests too.
    pub fn tick(
        &mut self,
        (service, member): (&str, &Member),
        collected: &Collected,
        chains: &ChainMonitor,
        all: &mut Tick,
        now: Moment,
    ) {
        let spec = &member.spec;
        // Copies of requests never pass the filter.
        let shadow = member.release.decision().shadow;
        let reported = collected.reported.as_ref();
        let reported = reported.filter(|_| member.is_judged() && shadow == Share::ZERO);
        if let Some(reported) = reported {
            self.tallies.add(service, spec, reported);
            self.elsewhere
                .add_kind(service, spec, reported, TallyKind::Elsewhere);
            self.diverted
                .add_kind(service, spec, reported, TallyKind::Diverted);
            self.sampled
                .add_kind(service, spec, reported, TallyKind::Sample);
            self.statuses
                .add_kind(service, spec, reported, TallyKind::Statuses);
        } else {
            (self.tallies, self.elsewhere, self.diverted, self.sampled) = Default::default();
            self.statuses = ReleaseTallies::default();
        }
        let evidence = &spec.settings.evidence;
        let judged = reported.filter(|_| evidence.source == EvidenceSource::Filter);
        let is_due = now.after(Millis::new(evidence.interval.get() / EARLY)) >= self.due;
        if let Some(reported) = judged {
            self.lanes.add(service, member, reported);
        }
        let lanes = if is_due && !all.early {
            self.lanes
                .take(member, |color| chains.lane_facts(service, color), now)
        } else {
            LaneEvidence::default()
        };
        let details = judged
            .filter(|_| all.early || is_due)
            .and_then(|_| lanes.complete(self.tallies.details(spec)));
        all.details
            .extend(details.map(|details| (service.to_owned(), details)));
        let mut take = |counters: &mut Self| {
            let taken = counters.since_last(spec, collected, judged.is_some(), &lanes.totals);
            if reported.is_some() && judged.is_none() {
                let unjudged = std::mem::take(&mut counters.tallies).into_outcomes(spec);
                all.unjudged.insert(service.to_owned(), unjudged);
            }
            let elsewhere = std::mem::take(&mut counters.elsewhere).into_outcomes(spec);
            if elsewhere != Outcomes::default() {
                all.elsewhere.insert(service.to_owned(), elsewhere);
            }
            taken
        };
        let (mut samples, outcomes) = if all.early && member.is_judged() {
            take(&mut self.clone())
        } else if !all.early && is_due {
            self.due = now.after(evidence.interval);
            let (samples, outcomes) = take(self);
            self.statistics
                .count_copies(shadow, &samples, &collected.scrapes);
            let diverted = std::mem::take(&mut self.diverted).into_outcomes(spec);
            if !diverted.stable.is_empty() {
                all.diverted.insert(service.to_owned(), diverted.stable);
            }
            let mut sampled = std::mem::take(&mut self.sampled).into_outcomes(spec);
            append(&mut sampled, &lanes.sample);
            if judged.is_some() && sampled != Outcomes::default() {
                all.sampled.insert(service.to_owned(), sampled);
            }
            let statuses = std::mem::take(&mut self.statuses).into_outcomes(spec);
            if judged.is_some() && statuses != Outcomes::default() {
                all.statuses.insert(service.to_owned(), statuses);
            }
            (samples, outcomes)
        } else {
            return;
        };
        if shadow != Share::ZERO {
            // Envoy counts a copy for its cluster, but for no route.
            samples.critical.clear();
        }
        all.releases.insert(service.to_owned(), samples);
        all.outcomes
            .extend(outcomes.map(|outcomes| (service.to_owned(), outcomes)));
    }

    /// What the stable version has done since the last call, for a service without a running release whose
    /// filters report no sample.
    pub fn of_stable(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        collected: &Collected,
    ) -> Sample {
        if let Some(reported) = &collected.reported {
            self.tallies
                .add_kind(service, spec, reported, TallyKind::Requests);
        }
        self.since_last(spec, collected, true, &Outcomes::default())
            .0
            .stable
    }

    pub const fn omissions(&self) -> Omissions {
        self.lanes.omissions
    }

    /// What Envoy's statistics cannot show of the release, and how to change that.
    pub fn blind_spot(&self, member: &Member) -> Option<String> {
        let sentence = || self.statistics.blind_spot(member);
        member.is_judged().then(sentence)?
    }

    fn since_last(
        &mut self,
        spec: &ReleaseSpec,
        collected: &Collected,
        uses_reports: bool,
        of_lanes: &Outcomes,
    ) -> (ReleaseSamples, Option<Outcomes>) {
        let (Some(reported), true) = (&collected.reported, uses_reports) else {
            return (self.statistics.tick(spec, &collected.scrapes), None);
        };
        let coverage = Coverage {
            reporting: reported.fresh.len(),
            silent: reported.silent,
            by_statistics: envoys_serving(spec, &collected.unreported),
            needed: spec.settings.evidence.coverage,
        };
        let mut outcomes = std::mem::take(&mut self.tallies).into_outcomes(spec);
        append(&mut outcomes, of_lanes);
        let mut totals = self.statistics.tick(spec, &collected.unreported);
        coverage.add(&mut totals, &outcomes);
        (totals, Some(outcomes))
    }
}

/// The samples of the clusters of these releases, for a controller that has no statistics.
pub fn by_cluster<'r>(
    releases: impl Iterator<Item = (&'r ReleaseSpec, &'r ReleaseSamples)>,
) -> impl Iterator<Item = (String, Sample)> {
    let mut clusters: BTreeMap<&String, CoverageMerge> = BTreeMap::new();
    for (spec, samples) in releases {
        let mut add = |cluster, sample| clusters.entry(cluster).or_default().add(sample, 1);
        add(&spec.candidate_cluster, &samples.candidate);
        add(&spec.stable_cluster, &samples.stable);
    }
    let clusters = clusters.into_iter();
    clusters.map(|(name, merge)| (name.clone(), merge.close(Share::FULL)))
}
