//! Finds the newest scrape of an Envoy that the store has in full. Remote write delivers a scrape in batches, and a series
//! that is late must not count as zero.

use std::collections::BTreeMap;

use super::series::{Counted, Counter, Kind, Value};
use crate::statistics::envoy_stats::Statistic;

/// A cluster that is missing in this many scrapes, which are otherwise complete, was removed.
const REMOVED_AFTER: usize = 3;

/// A scrape in which every cluster and route has either all of its series or none.
pub(super) struct CompleteScrape<'c> {
    /// Its time in seconds, which all of its samples have.
    pub(super) at: f64,
    /// Those that have none, and may still get them.
    pub(super) late: Vec<&'c Counted>,
}

/// Drops the samples of an earlier process. Envoy creates many counters on first use, so a restart ends their series.
pub(super) fn forget_before_restart(counters: &mut [Counter]) {
    let uptimes = counters.iter().filter(|it| it.kind == Kind::Uptime);
    let pairs = uptimes.flat_map(|uptime| uptime.values.windows(2));
    let restarts = pairs.filter_map(|pair| match pair {
        [Value(_, Some(before)), Value(at, Some(after))] if after < before => Some(*at),
        _ => None,
    });
    if let Some(restart) = restarts.max_by(f64::total_cmp) {
        for counter in counters {
            counter.values.retain(|Value(at, _)| *at >= restart);
        }
    }
}

/// The times of an Envoy's scrapes, newest first. An Envoy without any of the clusters has answered too.
pub(super) fn scrape_times(counters: &[Counter]) -> Vec<f64> {
    let always = [Kind::Count(Statistic::Requests), Kind::Uptime];
    let timed = counters.iter().filter(|it| always.contains(&it.kind));
    let mut times: Vec<f64> = timed.flat_map(|it| &it.values).map(|it| it.0).collect();
    times.sort_by(|one, other| other.total_cmp(one));
    times.dedup();
    times
}

/// The newest complete one of the scrapes at these times.
pub(super) fn newest<'c>(counters: &'c [Counter], times: &[f64]) -> Option<CompleteScrape<'c>> {
    times.iter().find_map(|&at| complete(counters, times, at))
}

fn complete<'c>(counters: &'c [Counter], times: &[f64], at: f64) -> Option<CompleteScrape<'c>> {
    // Whether each has its samples, and the time of its last one.
    let mut groups: BTreeMap<&Counted, (bool, f64)> = BTreeMap::new();
    for counter in counters {
        let mut samples = counter.values.iter().rev();
        // A series that begins later was zero.
        let Some(&Value(last, _)) = samples.find(|Value(time, _)| *time <= at) else {
            continue;
        };
        let is_there = last == at;
        if counter.kind == Kind::Uptime {
            is_there.then_some(())?;
            continue;
        }
        let group = groups.entry(&counter.of).or_insert((is_there, last));
        (group.0 == is_there).then_some(())?;
        group.1 = group.1.max(last);
    }
    // The uptime alone is no sign that the batches of this scrape have arrived.
    if !groups.is_empty() && groups.values().all(|(is_there, _)| !is_there) {
        return None;
    }
    let late = groups.into_iter().filter(|&(_, (is_there, last))| {
        let missed = times.iter().filter(|time| last < **time && **time <= at);
        !is_there && missed.count() < REMOVED_AFTER
    });
    let late = late.map(|(counted, _)| counted).collect();
    Some(CompleteScrape { at, late })
}
