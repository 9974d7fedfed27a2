//! Counts Envoys, and those that do not run the newest documents.

use std::time::{Duration, Instant};

use ombre_api::envoys::Readable;
use ombre_plan::document::{Kind, Revision};

use super::{Envoy, Presence, XdsStatus};

/// The number of Envoys by what is wrong with them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EnvoyCounts {
    /// May serve traffic: connected now or recently.
    pub live: usize,
    /// Disappeared a minute to an hour ago without closing their connections.
    pub silent: usize,
    /// Refuse the configuration that they got over xDS.
    pub refusing: usize,
    /// Have a filter of another release, which gets nothing.
    pub reading_nothing: usize,
    /// Run an older policy, or none.
    pub policy: Behind,
    /// Run older decisions, or none.
    pub decisions: Behind,
}

/// The Envoys that do not run the newest document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// Their number.
    pub envoys: usize,
    /// The longest time for which one of them has been behind.
    pub longest: Duration,
}

impl EnvoyCounts {
    /// `newer_since` returns since when there has been a newer document than a revision.
    pub fn of(
        envoys: &[Envoy],
        now: Instant,
        newer_since: impl Fn(Kind, Option<Revision>) -> Option<Instant>,
    ) -> Self {
        let mut counts = Self::default();
        for envoy in envoys {
            match envoy.presence {
                Presence::Serving => counts.live += 1,
                Presence::Unconfirmed if envoy.is_connected(now) => {}
                // Its machine died, or it is cut off and serves what it had.
                Presence::Silent => {
                    counts.silent += 1;
                    continue;
                }
                Presence::Unconfirmed | Presence::Left => continue,
            }
            let refuses = envoy.xds.as_ref().is_some_and(XdsStatus::refuses);
            counts.refusing += usize::from(refuses);
            counts.reading_nothing += usize::from(envoy.reads == Readable::Nothing);
            for (behind, kind, run) in [
                (&mut counts.policy, Kind::Policy, envoy.applied.policy),
                (
                    &mut counts.decisions,
                    Kind::Decisions,
                    envoy.applied.decisions,
                ),
            ] {
                if let Some(since) = newer_since(kind, run) {
                    // An Envoy that has just connected cannot have been behind before.
                    let since = since.max(envoy.applied_since);
                    let time = now.saturating_duration_since(since);
                    behind.envoys += 1;
                    behind.longest = behind.longest.max(time);
                }
            }
        }
        counts
    }
}

/// The decisions that each Envoy runs which serves, the oldest first.
pub struct AppliedDecisions(Vec<Option<Revision>>);

impl AppliedDecisions {
    /// Those of these Envoys. One that is ahead runs decisions of another controller, and so none.
    pub fn of(envoys: &[Envoy]) -> Self {
        let serving = envoys
            .iter()
            .filter(|envoy| envoy.presence == Presence::Serving);
        let applied = serving.map(|envoy| envoy.applied.decisions.filter(|_| !envoy.ahead));
        let mut applied: Vec<Option<Revision>> = applied.collect();
        applied.sort_unstable();
        Self(applied)
    }

    /// The number of all, and of those that run this revision or a newer one.
    pub fn count(&self, published: Option<Revision>) -> (usize, usize) {
        let Self(applied) = self;
        let older = match published {
            Some(_) => applied.partition_point(|revision| *revision < published),
            None => applied.len(),
        };
        (applied.len(), applied.len().saturating_sub(older))
    }
}
