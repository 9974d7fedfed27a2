//! The health of all versions, in the release loop. Reports go to the monitors at every tick. What the guards and alerts
//! decide is stored with the slots, and reaches the filters as part of the next plan.

mod callers;
mod guards;
mod monitors;
mod reach;
mod view;

use std::sync::Arc;

use ombre_delivery::policies::publish::ActivePolicy;
use tracing::debug;

use super::Engine;
use guards::Guards;
pub(super) use monitors::Monitors;
pub use view::Detail;

impl Engine {
    /// Runs the guards and the alerts.
    pub(super) async fn guard_versions(&mut self) {
        let active = self.publisher.status().active;
        let followed = self.compiled();
        let is_followed =
            |it: &ActivePolicy| followed.is_some_and(|own| Arc::ptr_eq(&own, &it.compiled));
        let Some(active) = active.filter(is_followed) else {
            return;
        };
        let guards = Guards {
            fleet: &self.fleet,
            active: &active,
            now: self.now(),
        };
        let changes = guards.next_records(&mut self.handle.monitors.write());
        if changes.is_empty() {
            return;
        }
        let (alerts, events) = guards.notices(&self.handle.monitors.read(), &changes);
        let mut records = active.compiled.slots.health.clone();
        for change in changes {
            let own = records.entry(change.service).or_default();
            own.insert(change.version, change.record);
        }
        let published = self
            .publisher
            .run(move |it| it.publish_health(&active.compiled, records, alerts));
        match published.await {
            Some(Ok(alerts)) => {
                self.send_events(alerts);
                events
                    .into_iter()
                    .for_each(|it| self.handle.events.send(it));
                self.reconcile().await;
            }
            // The next tick proposes the same.
            Some(Err(error)) => debug!(%error, "cannot store the health of versions yet; retrying"),
            None => {}
        }
    }
}
