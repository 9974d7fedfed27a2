//! Evidence over time, for charts: a point a minute in the store, and finer ones of the last minutes in memory. The loop
//! only adds samples here. Another task writes, and drops what the store refuses.

mod point;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Attempt, Fleet, Member, Tick};
use ombre_runtime::store::access::StoreAccess;
use ombre_store::SeriesRow;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Notify;
use tracing::warn;
use utoipa::ToSchema;

use point::OpenPoint;
pub use point::Point;

/// For how long there are fine points. A fail-back takes seconds, and a point a minute would hide its cause.
pub const RECENT: Millis = Millis::from_secs(900);
const FINE: Millis = Millis::from_secs(5);
const MINUTE: Millis = Millis::from_secs(60);

/// Turns the samples of all releases into points.
#[derive(Default)]
pub struct SeriesRecorder {
    recorded: Mutex<Recorded>,
    has_unwritten: Notify,
}

// Released with a lock of the standard library, which implies it.
impl std::panic::RefUnwindSafe for SeriesRecorder {}

/// The lines that the policy draws into the charts of a release. A trigger that is off has none.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct SeriesLimits {
    /// The steps of the ramp, in percent.
    steps: Vec<f64>,
    /// The highest fraction of failed requests.
    errors: Option<f64>,
    /// The latency above which a request is slow.
    latency_ms: Option<u64>,
    /// The difference at which `drift` fires, as a fraction of the answers.
    drift: Option<f64>,
}

#[derive(Default)]
struct Recorded {
    releases: BTreeMap<String, ReleaseSeries>,
    unwritten: Vec<SeriesRow>,
}

#[derive(Default)]
struct ReleaseSeries {
    attempt: Option<Attempt>,
    minute: OpenPoint,
    fine: OpenPoint,
    recent: VecDeque<Point>,
    limits: SeriesLimits,
}

impl SeriesRecorder {
    /// The fine points of a service, oldest first, and its limits.
    pub fn recent(&self, service: &str) -> (Vec<Point>, SeriesLimits) {
        let recorded = self.recorded.lock();
        let found = recorded.releases.get(service);
        found.map_or_else(Default::default, |it| {
            (it.recent.clone().into(), it.limits.clone())
        })
    }

    /// Stores each minute that ends, for as long as the controller runs.
    pub async fn write(self: Arc<Self>, store: Arc<StoreAccess>) {
        loop {
            self.has_unwritten.notified().await;
            let rows = std::mem::take(&mut self.recorded.lock().unwritten);
            let Some(now) = rows.last().map(|row| row.at) else {
                continue;
            };
            let written = store.write_async(move |store| store.save_series(&rows, now));
            if let Err(error) = written.await {
                warn!(%error, "cannot store a minute of chart data");
            }
        }
    }

    /// Adds the samples of a whole tick.
    pub(super) fn add(&self, fleet: &Fleet, samples: &Tick, now: Moment) {
        let Recorded {
            releases,
            unwritten,
        } = &mut *self.recorded.lock();
        let oldest = now.before(RECENT).unix_millis();
        // A release in a slot may end before it has stored a minute.
        releases.retain(|service, series| {
            fleet.member(service).is_some()
                || series.recent.back().is_some_and(|it| it.at >= oldest)
        });
        for (service, samples) in &samples.releases {
            let Some(member) = fleet.member(service) else {
                continue;
            };
            let series = releases.entry(service.clone()).or_default();
            series.follow(member);
            series
                .recent
                .extend(series.fine.add(FINE, member, samples, now));
            while series.recent.pop_front_if(|it| it.at < oldest).is_some() {}
            let minute = series.minute.add(MINUTE, member, samples, now);
            unwritten.extend(minute.and_then(|point| {
                Some(SeriesRow {
                    service: service.clone(),
                    at: Moment::from_unix_millis(point.at),
                    point: point.encode()?,
                })
            }));
        }
        if !unwritten.is_empty() {
            self.has_unwritten.notify_one();
        }
    }
}

impl ReleaseSeries {
    /// Follows the policy. A new candidate does not get the samples of the one before.
    fn follow(&mut self, member: &Member) {
        if self.attempt.as_ref() != Some(&member.attempt) {
            self.attempt = Some(member.attempt.clone());
            (self.minute, self.fine) = Default::default();
        }
        let (settings, steps) = (&member.spec.settings, &member.spec.rules.steps);
        let is_judged = member.is_judged();
        let limits = (is_judged && settings.sustained.is_some()).then_some(&settings.limits);
        // The stable version's own errors raise the threshold in force.
        let breach = member.judgement.as_ref().and_then(|it| it.breach);
        self.limits = SeriesLimits {
            steps: steps.iter().map(|step| step.as_percent()).collect(),
            errors: limits.map(|it| breach.map_or(it.errors, |breach| breach.errors.limit)),
            latency_ms: limits.map(|it| it.latency.get()),
            drift: settings
                .drift
                .as_ref()
                .filter(|_| is_judged)
                .map(|it| it.difference),
        };
    }
}

#[cfg(test)]
mod tests;
