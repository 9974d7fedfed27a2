//! The Envoys whose filter reports: counts each report once, and takes these Envoys out of the statistics.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ombre_plan::outcomes::{Batch, NamedUnits, Report};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::{Counts, CoverageMerge, Gap, Sample};

use super::OutcomeInbox;
use super::envoys::ByEnvoy;
use crate::evidence::statistics::{Reading, Scrapes, TargetId};
use crate::evidence::unseen::SeenEnvoys;

/// Filters report twice a second. One that is silent for this long is missing.
const FRESH: Millis = Millis::from_secs(2);
/// A filter drops counts of this age. From then on the statistics of its Envoy can count without overlap.
const REMEMBERED: Millis = Millis::from_secs(10);
/// A filter repeats only its newest report, but a follower may deliver that after later ones.
const RECENT_REPORTS: usize = 64;
const MOST_ENVOYS: usize = 16_384;

/// The reporting Envoys, by `node.id` and instance.
#[derive(Debug)]
pub(in crate::evidence) struct Reporters {
    inbox: Arc<OutcomeInbox>,
    known: BTreeMap<(String, u64), Reporter>,
}

#[derive(Debug, Default)]
struct Reporter {
    heard: Moment,
    /// The epoch and the sequence number of its last reports.
    recent: VecDeque<(u64, u64)>,
}

/// What filters have reported since the last look.
#[derive(Debug)]
pub(crate) struct Reported {
    /// The requests of all of them.
    pub(super) batch: Batch,
    /// The totals and the zone of each, if several report.
    pub(super) envoys: ByEnvoy<Batch>,
    /// The Envoys that report.
    pub(crate) fresh: SeenEnvoys,
    /// The number of those that serve, and have stopped reporting a moment ago.
    silent: usize,
    /// The counters of the Envoys that do not report. The others have left.
    pub(in crate::evidence) statistics: Scrapes,
}

impl Reporters {
    pub(in crate::evidence) const fn new(inbox: Arc<OutcomeInbox>) -> Self {
        Self {
            inbox,
            known: BTreeMap::new(),
        }
    }

    /// Empties the inbox. `nodes` has the `node.id`s of `scrapes`, and `serving` those of the Envoys that are served.
    /// `None` when statistics alone count: no filter reports, or the statistics have no names and are needed for some
    /// Envoy, so that they cannot be divided.
    pub(in crate::evidence) fn take(
        &mut self,
        scrapes: &Scrapes,
        nodes: &BTreeMap<TargetId, &str>,
        serving: impl FnOnce() -> BTreeSet<String>,
        now: Moment,
    ) -> Option<Reported> {
        let (batch, envoys) = self.read_inbox(now);
        self.known.retain(|_, it| now.since(it.heard) < REMEMBERED);
        if self.known.is_empty() {
            return None;
        }
        let mut fresh = SeenEnvoys::default();
        let mut is_fresh: BTreeMap<&str, bool> = BTreeMap::new();
        for ((node, _), reporter) in &self.known {
            let reports = now.since(reporter.heard) < FRESH;
            *is_fresh.entry(node).or_default() |= reports;
            if reports {
                fresh.add(Some(node));
            }
        }
        let serving = serving();
        let serving = serving.iter().map(|node| is_fresh.get(node.as_str()));
        let all_report = serving.clone().all(|it| it.is_some());
        let statistics = scrapes.iter().map(|(id, reading)| {
            let reading = match nodes.get(id) {
                Some(node) if !is_fresh.contains_key(node) => reading.clone(),
                None if !all_report && *reading != Reading::Left => return None,
                _ => Reading::Left,
            };
            Some((*id, reading))
        });
        Some(Reported {
            batch,
            envoys: if is_fresh.len() > 1 {
                envoys
            } else {
                ByEnvoy::default()
            },
            fresh,
            silent: serving.filter(|it| *it == Some(&false)).count(),
            statistics: statistics.collect::<Option<_>>()?,
        })
    }

    fn read_inbox(&mut self, now: Moment) -> (Batch, ByEnvoy<Batch>) {
        let (mut sum, mut envoys) = (Batch::default(), ByEnvoy::<Batch>::default());
        for Report { head, batch } in self.inbox.take() {
            let (envoy, id) = (
                (head.node.clone(), head.instance),
                (head.epoch, head.sequence),
            );
            if self.known.len() >= MOST_ENVOYS && !self.known.contains_key(&envoy) {
                continue;
            }
            let reporter = self.known.entry(envoy).or_default();
            reporter.heard = now;
            if !reporter.recent.contains(&id) {
                reporter.recent.truncate(RECENT_REPORTS - 1);
                reporter.recent.push_front(id);
                sum.merge(&batch);
                if !batch.is_empty()
                    && let Some(own) = envoys.entry(&head.node)
                {
                    own.merge_totals(&batch, NamedUnits::REPORTED);
                    if !batch.zone().is_empty() {
                        own.set_zone(batch.zone());
                    }
                }
            }
        }
        (sum, envoys)
    }
}

impl Reported {
    /// The sample of all Envoys: what filters have `counted`, and the sample that the statistics of so many other
    /// Envoys give. An Envoy that is missing is taken to be as busy as one that reports.
    pub(in crate::evidence) fn total(
        &self,
        counted: Counts,
        (statistics, others): (&Sample, usize),
        coverage: Share,
    ) -> Sample {
        let (fresh, requests) = (self.fresh.len() as u64, counted.requests);
        let each = requests.checked_div(fresh).unwrap_or(0).max(1);
        let missing = Sample::Unknown(Gap::Missing);
        let of_others = match statistics {
            Sample::Counted(counts) => counts.requests,
            Sample::Idle | Sample::Unknown(_) => each.saturating_mul(others as u64),
        };
        let mut merge = CoverageMerge::default();
        for (sample, envoys, weight) in [
            (
                &Sample::fresh(counted),
                self.fresh.len(),
                requests.max(fresh),
            ),
            (
                &missing,
                self.silent,
                each.saturating_mul(self.silent as u64),
            ),
            (statistics, others, of_others),
        ] {
            if envoys > 0 {
                merge.add(sample, weight);
            }
        }
        merge.close(coverage)
    }
}
