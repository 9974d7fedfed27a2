//! What one version did on a critical route since the last tick.

use ombre_delivery::envoys::stat_name;
use ombre_release::samples::{CoverageMerge, Gap, Sample};
use ombre_release::settings::Settings;

use super::CounterDeltas;
use crate::statistics::scrape::{Reading, Scrapes};

impl CounterDeltas {
    /// The difference since the last tick on the route with this name in statistics. `cluster` serves the version. An
    /// Envoy that has the cluster and does not count the route hides as many requests as all others show: that is
    /// enough to fail back by what is seen, and too little for a step.
    pub(crate) fn tick_route(
        &mut self,
        (statistic, cluster): (&str, &str),
        scrapes: &Scrapes,
        settings: &Settings,
    ) -> Sample {
        let cluster = stat_name(cluster);
        let (mut merge, mut gap) = (CoverageMerge::default(), Gap::Missing);
        let (mut seen, mut is_hidden) = (0_u64, false);
        self.doubts.begin_tick(settings);
        self.targets.retain(|id, _| scrapes.contains_key(id));
        for (id, reading) in scrapes {
            let sample = match reading {
                Reading::Read(scrape) => match scrape.routes.get(statistic) {
                    Some(totals) if totals.flaw().is_none() => {
                        self.since_last(*id, scrape, totals, settings)
                    }
                    _ => {
                        is_hidden |= scrape.clusters.contains_key(&cluster);
                        continue;
                    }
                },
                Reading::Missing => Sample::Unknown(Gap::Missing),
                Reading::Left => continue,
            };
            if let Sample::Unknown(why) = sample {
                gap = why;
            }
            let requests = self.last_requests(*id, &sample);
            seen = seen.saturating_add(requests.max(1));
            merge.add(&sample, requests);
        }
        if is_hidden {
            merge.add(&Sample::Unknown(Gap::Missing), seen);
        }
        match merge.close(settings.evidence.coverage) {
            Sample::Unknown(Gap::Missing) => Sample::Unknown(gap),
            sample => sample,
        }
    }
}
