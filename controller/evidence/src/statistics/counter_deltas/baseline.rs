//! The difference between two readings of one cluster or route at one Envoy.

use ombre_release::duration::Moment;
use ombre_release::samples::{Counts, Gap, Sample, Statuses};
use ombre_release::settings::Settings;

use super::doubt::Doubts;
use crate::statistics::scrape::{ClusterTotals, Scrape, Signs};

/// The reading that the next one is compared with.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    at: Moment,
    uptime: Option<u64>,
    totals: Counts,
    signs: Option<Signs>,
    abandoned: Settled,
    unclassified: Settled,
    unfinished: Settled,
}

/// A difference of counters. One reading may show too much of it, two in a row do not.
#[derive(Clone, Copy, Debug)]
struct Settled {
    last: u64,
    sure: u64,
}

impl Baseline {
    pub(super) fn new(scrape: &Scrape, found: &ClusterTotals, settings: &Settings) -> Self {
        let limit = settings.limits.latency.get().saturating_mul(1000);
        let signs = found.signs.unwrap_or_default();
        Self {
            at: scrape.at,
            uptime: scrape.uptime,
            totals: Counts {
                requests: found.requests,
                errors: found.errors,
                client_errors: found.client_errors,
                statuses: found.statuses,
                timed: found.latency.total(),
                slow: found.latency.at_or_above(limit),
                latency: found.latency.clone(),
                ..Counts::default()
            },
            signs: found.signs,
            abandoned: Settled::at(found.abandoned),
            unclassified: Settled::at(signs.unclassified),
            unfinished: Settled::at(signs.unfinished),
        }
    }

    /// What happened until `now`, which becomes the baseline unless it lacks a counter.
    pub(super) fn advance(
        &mut self,
        mut now: Self,
        settings: &Settings,
        doubts: &mut Doubts,
    ) -> Sample {
        // The same scrape again is neither new evidence nor a tick without traffic.
        if now.at <= self.at {
            return Sample::Unknown(Gap::Missing);
        }
        let (age, evidence) = (now.at.since(self.at), &settings.evidence);
        // The counters of a new process may be higher than those of the old one.
        let is_restarted = now.uptime < self.uptime;
        // When the counter is back, its whole value would look new.
        if !is_restarted && age <= evidence.stale && now.lacks_a_counter_of(self) {
            return Sample::Unknown(Gap::Partial);
        }
        let sample = if is_restarted {
            Sample::Unknown(Gap::Reset)
        } else if age.get() > evidence.interval.saturating_mul(5).get() / 2 {
            // The counts of more than two intervals would look like a burst in one tick.
            Sample::Unknown(Gap::Stale)
        } else if now.has_regained_a_class_since(self) {
            Sample::Unknown(Gap::Partial)
        } else {
            now.since(self, settings, doubts)
        };
        *self = now;
        sample
    }

    /// A restart lowers the requests too.
    fn lacks_a_counter_of(&self, last: &Self) -> bool {
        let (now, last) = (&self.totals, &last.totals);
        let mut counters = parts(now).into_iter().zip(parts(last));
        now.requests >= last.requests && counters.any(|(now, last)| now < last)
    }

    /// Whether the baseline lacked the counter of a class, whose old answers now have one.
    fn has_regained_a_class_since(&self, last: &Self) -> bool {
        let requests = self.totals.requests.checked_sub(last.totals.requests);
        let regained = last
            .unclassified
            .last
            .saturating_sub(self.unclassified.last);
        requests.is_some_and(|requests| regained > 4 + requests / 10)
    }

    fn since(&mut self, last: &Self, settings: &Settings, doubts: &mut Doubts) -> Sample {
        // Envoy raises two counters one after the other, and a scrape may come in between: an error whose
        // request is not counted yet is left to the next tick.
        if let Some(requests) = self.totals.requests.checked_sub(last.totals.requests) {
            let most = last.totals.errors.saturating_add(requests);
            self.totals.errors = self.totals.errors.min(most);
        }
        let mut counts = match self.totals.since(&last.totals) {
            Sample::Idle => Counts::default(),
            Sample::Counted(counts) => counts,
            unknown @ Sample::Unknown(_) => return unknown,
        };
        let (mut unclassified, mut unfinished) = (0, 0);
        if let (Some(signs), Some(before)) = (&mut self.signs, &last.signs) {
            add_failures(&mut counts, signs, before);
            unclassified = self.unclassified.since(last.unclassified);
            unfinished = self.unfinished.since(last.unfinished);
        }
        // Clients give up now and then. If most do, the version hangs, and these requests have failed.
        let given_up = self.abandoned.since(last.abandoned);
        if given_up > counts.requests {
            counts.requests = counts.requests.saturating_add(given_up);
            counts.errors = counts.errors.saturating_add(given_up);
        }
        let limit = settings.limits.latency;
        doubts.add(&mut counts, unclassified, unfinished, limit);
        Sample::fresh(counts)
    }
}

impl Settled {
    const fn at(value: u64) -> Self {
        Self {
            last: value,
            sure: value,
        }
    }

    /// By how much it has surely risen.
    fn since(&mut self, before: Self) -> u64 {
        self.sure = before.sure.max(before.last.min(self.last));
        self.sure - before.sure
    }
}

/// One failure may raise several counters, so the largest rise counts. The largest total would not do: old errors of one
/// kind would hide new ones of another.
fn add_failures(counts: &mut Counts, now: &mut Signs, before: &Signs) {
    let rise = |now: &mut u64, before: u64| {
        // A counter that is missing in one reading keeps its value.
        *now = before.max(*now);
        *now - before
    };
    let answered = rise(&mut now.server_errors, before.server_errors)
        .max(rise(&mut now.failed_calls, before.failed_calls))
        .min(counts.requests);
    let broken = rise(&mut now.broken, before.broken);
    counts.errors = counts.errors.max(answered).max(broken);
    // An answer may break long after the tick that counted its head.
    counts.requests = counts.requests.max(counts.errors);
}

/// The counters that a reading may lack while it has the requests.
const fn parts(counts: &Counts) -> [u64; 9] {
    let Statuses {
        redirects,
        not_modified,
        unauthorized,
        forbidden,
        not_found,
        too_many,
    } = counts.statuses;
    [
        counts.errors,
        counts.client_errors,
        counts.timed,
        redirects,
        not_modified,
        unauthorized,
        forbidden,
        not_found,
        too_many,
    ]
}
