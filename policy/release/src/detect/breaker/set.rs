//! The breakers of all clusters. When a cluster's configuration changes, its breaker starts again; the others
//! stay as they are.

use std::collections::BTreeMap;

use ombre_plan::document::Revision;
use serde::Serialize;

use super::{Breaker, Circuit, WINDOW};
use crate::duration::{Millis, Moment};
use crate::history::{Bucket, History};
use crate::jitter::Jitter;
use crate::samples::Sample;
use crate::timing::EXPIRY;

/// What a policy or discovery did to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterChange {
    /// It is new, or its configuration changed. Its past does not count any more.
    Set,
    /// It was removed.
    Removed,
}

/// The effect of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum Refreshed {
    /// The cluster has a new breaker.
    Begun,
    /// The cluster's breaker was removed.
    Removed,
    /// Nothing: the update is not newer than the last one for this cluster.
    Dropped,
}

/// A breaker that opened or closed. Half open is not reported: without requests a breaker alternates between
/// open and half open for ever.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BreakerChange {
    /// The Envoy cluster.
    pub cluster_name: String,
    /// Its new state.
    pub circuit: Circuit,
}

/// The breakers of all clusters.
#[derive(Debug, Clone, Default)]
pub struct BreakerSet {
    /// A removed cluster keeps its revision, so that an older update cannot bring it back.
    clusters: BTreeMap<String, (Revision, Option<Watched>)>,
}

/// A cluster's breaker and its requests.
#[derive(Debug, Clone, Default)]
struct Watched {
    breaker: Breaker,
    history: History,
    /// The time since the last request.
    idle: Millis,
}

impl BreakerSet {
    /// Applies the change of a cluster that came with `revision`.
    pub fn update(
        &mut self,
        cluster: &str,
        revision: Revision,
        change: ClusterChange,
    ) -> Refreshed {
        let known = self.clusters.get(cluster);
        if known.is_some_and(|(newest, _)| revision <= *newest) {
            return Refreshed::Dropped;
        }
        let (watched, refreshed) = match change {
            ClusterChange::Set => (Some(Watched::default()), Refreshed::Begun),
            ClusterChange::Removed => (None, Refreshed::Removed),
        };
        self.clusters
            .insert(cluster.to_owned(), (revision, watched));
        refreshed
    }

    /// The changes between the clusters of two policies. A cluster with another value counts as changed.
    pub fn changes<'c, P: PartialEq>(
        before: &'c BTreeMap<String, P>,
        after: &'c BTreeMap<String, P>,
    ) -> impl Iterator<Item = (&'c str, ClusterChange)> {
        let gone = before.keys().filter(|name| !after.contains_key(*name));
        let gone = gone.map(|name| (name.as_str(), ClusterChange::Removed));
        let set = after
            .iter()
            .filter(|(name, serves)| before.get(*name) != Some(*serves));
        gone.chain(set.map(|(name, _)| (name.as_str(), ClusterChange::Set)))
    }

    /// Takes one tick of samples, each `interval` long, and returns the breakers that opened or closed.
    pub fn tick(
        &mut self,
        samples: &BTreeMap<String, Sample>,
        interval: Millis,
        now: Moment,
        jitter: Jitter,
    ) -> Vec<BreakerChange> {
        let mut changes = Vec::new();
        for (name, (_, watched)) in &mut self.clusters {
            let Some(watched) = watched else {
                continue;
            };
            let was_closed = watched.breaker.circuit() == Circuit::Closed;
            if let Some(sample) = samples.get(name) {
                watched.tick(sample, interval, now, jitter);
            } else {
                watched.idle = watched.idle.saturating_add(interval);
                watched.breaker.tick(now, jitter);
            }
            let circuit = watched.breaker.circuit();
            if was_closed != (circuit == Circuit::Closed) {
                changes.push(BreakerChange {
                    cluster_name: name.clone(),
                    circuit,
                });
            }
        }
        changes
    }

    /// The breaker of a cluster, if it has one.
    #[must_use]
    pub fn breaker(&self, cluster: &str) -> Option<&Breaker> {
        let (_, watched) = self.clusters.get(cluster)?;
        watched.as_ref().map(|watched| &watched.breaker)
    }

    /// All breakers by cluster name, each with the revision of its last update.
    pub fn all(&self) -> impl Iterator<Item = (&str, Revision, &Breaker)> {
        let all = self.clusters.iter();
        all.filter_map(|(name, (revision, watched))| {
            let watched = watched.as_ref()?;
            Some((name.as_str(), *revision, &watched.breaker))
        })
    }

    /// The circuit of a cluster. Without a breaker it is closed. A cluster whose failures have expired may be tried,
    /// whatever its backoff.
    #[must_use]
    pub fn circuit(&self, cluster_name: &str) -> Circuit {
        let Some((_, Some(watched))) = self.clusters.get(cluster_name) else {
            return Circuit::Closed;
        };
        match watched.breaker.circuit() {
            Circuit::Open if watched.idle >= EXPIRY => Circuit::HalfOpen,
            circuit => circuit,
        }
    }
}

impl Watched {
    fn tick(&mut self, sample: &Sample, interval: Millis, now: Moment, jitter: Jitter) {
        let bucket = Bucket::new(now, interval, sample.clone());
        if !matches!(sample, Sample::Unknown(_)) {
            self.idle = match bucket.sum().requests {
                0 => self.idle.saturating_add(interval),
                _ => Millis::ZERO,
            };
        }
        self.history.push(bucket, WINDOW);
        self.breaker.follow(&self.history, now, jitter);
    }
}

#[cfg(test)]
mod tests;
