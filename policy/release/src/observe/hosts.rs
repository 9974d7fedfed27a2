//! Tells the failures of a candidate that reached no host from those of the version itself.

use std::collections::VecDeque;

use super::Tick;
use crate::duration::{Millis, Moment};
use crate::machine::{Blame, HostEvidence, HostStatus};
use crate::samples::{Ending, Sample};
use crate::settings::Settings;
use crate::triggers::Trigger;

/// So many of the failures are nearly all.
const NEARLY_ALL: f64 = 0.9;

/// The requests of a candidate in its last ticks, by whether they reached a host.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostWatch {
    ticks: VecDeque<(Moment, HostCounts)>,
    is_reached: bool,
    /// Whether the newest tick found no host in a cluster that Envoy has, and no tick has reached one.
    pub(crate) is_unready: bool,
    blame: Blame,
}

#[derive(Debug, Clone, Copy, Default)]
struct HostCounts {
    requests: u64,
    failed: u64,
    unreachable: u64,
    reached: u64,
    /// Failures that the stable version covered. They are taken to be like the others.
    covered: u64,
}

impl HostWatch {
    /// Takes a tick. `fired` is the trigger that fired, with the span of its evidence.
    pub(super) fn observe(
        &mut self,
        (service, samples): (&str, &Tick),
        settings: &Settings,
        fired: Option<(Trigger, Millis)>,
        now: Moment,
    ) {
        let tick = HostCounts::of(service, samples);
        self.is_reached |= tick.reached > 0;
        let elsewhere = samples
            .elsewhere
            .get(service)
            .into_iter()
            .flat_map(|it| &it.candidate);
        let has_cluster = elsewhere
            .map(|row| row.count(|it| it == Ending::Unreachable))
            .all(|count| count == 0);
        self.is_unready = tick.unreachable > 0 && has_cluster && !self.is_reached;
        self.blame = fired.map_or(Blame::Version, |(trigger, span)| {
            let ticks = self.ticks.iter().filter(|(at, _)| now.since(*at) < span);
            let sum = ticks.fold(tick, |sum, (_, tick)| sum.plus(tick));
            sum.blame(trigger, settings.limits.errors)
        });
        if !samples.early && tick.requests > 0 {
            self.ticks.push_back((now, tick));
            let is_old = |(at, _): &mut (Moment, _)| now.since(*at) >= settings.evidence.longest;
            while self.ticks.pop_front_if(is_old).is_some() {}
        }
    }

    pub(crate) const fn evidence(&self, status: Option<HostStatus>) -> HostEvidence {
        HostEvidence {
            status,
            is_reached: self.is_reached,
            blame: self.blame,
        }
    }
}

impl HostCounts {
    fn of(service: &str, samples: &Tick) -> Self {
        let candidate = samples.releases.get(service).map(|both| &both.candidate);
        let Some(Sample::Counted(counts)) = candidate else {
            return Self::default();
        };
        let rows = samples.outcomes.get(service).map(|it| &it.candidate);
        let count = |is_counted: fn(Ending) -> bool| {
            let counts = rows.into_iter().flatten().map(|row| row.count(is_counted));
            counts.fold(0, u64::saturating_add)
        };
        let unreachable = count(|ending| ending == Ending::Unreachable);
        // Statistics do not say how a request failed, but they say when there was no host.
        let unexplained = counts.errors.saturating_sub(count(Ending::is_failure));
        let has_none = samples.hosts.get(service).is_some_and(|it| it.is_missing());
        let covered = count(Ending::is_covered);
        let unanswered = [
            covered,
            unreachable,
            unexplained,
            count(|it| it == Ending::Abandoned),
        ];
        Self {
            requests: counts.requests,
            failed: counts.errors,
            unreachable: unreachable.saturating_add(if has_none {
                unexplained.saturating_add(covered)
            } else {
                0
            }),
            covered: if has_none { 0 } else { covered },
            reached: unanswered
                .into_iter()
                .fold(counts.requests, u64::saturating_sub),
        }
    }

    const fn plus(self, other: &Self) -> Self {
        Self {
            requests: self.requests.saturating_add(other.requests),
            failed: self.failed.saturating_add(other.failed),
            unreachable: self.unreachable.saturating_add(other.unreachable),
            reached: self.reached.saturating_add(other.reached),
            covered: self.covered.saturating_add(other.covered),
        }
    }

    /// Unreachable hosts are to blame if failures fired the trigger, and those of other kinds are few or within it.
    fn blame(self, trigger: Trigger, limit: f64) -> Blame {
        let (failed, known) = (
            self.failed as f64,
            self.failed.saturating_sub(self.covered).max(1) as f64,
        );
        let unreachable = self.unreachable as f64 * (1.0 + self.covered as f64 / known);
        let (others, allowed) = (failed - unreachable, limit * self.requests as f64);
        let is_most =
            unreachable >= NEARLY_ALL * failed || unreachable > others && others <= allowed;
        let is_reason = match trigger {
            Trigger::Outage => self.failed > 0,
            Trigger::Sustained | Trigger::Score => failed > allowed,
            Trigger::Misrouted => return Blame::Routing,
            Trigger::Drift | Trigger::Guardrail | Trigger::Test => false,
        };
        match is_reason && is_most {
            true => Blame::Unreachable,
            false => Blame::Version,
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn hosts_are_blamed_only_for_what_they_explain() {
        for (name, failed, unreachable, expected) in [
            ("no failure", 0, 0, Blame::Version),
            ("all failures", 200, 200, Blame::Unreachable),
            ("nearly all", 5000, 4600, Blame::Unreachable),
            ("beside the usual errors", 200, 160, Blame::Unreachable),
            ("beside too many errors", 400, 300, Blame::Version),
            ("the smaller part", 60, 20, Blame::Version),
            ("too few to be the reason", 3, 3, Blame::Version),
        ] {
            let counts = HostCounts {
                covered: 0,
                requests: 10_000,
                failed,
                unreachable,
                reached: 0,
            };
            assert_eq!(counts.blame(Trigger::Sustained, 0.005), expected, "{name}");
            assert_eq!(
                counts.blame(Trigger::Drift, 0.005),
                Blame::Version,
                "{name}"
            );
        }
    }

    #[test]
    fn covered_failures_are_like_the_others() {
        for (unreachable, expected) in [(10, Blame::Unreachable), (1, Blame::Version)] {
            let counts = HostCounts {
                requests: 100,
                failed: 100,
                unreachable,
                reached: 0,
                covered: 90,
            };
            assert_eq!(counts.blame(Trigger::Outage, 0.01), expected);
        }
    }
}
