//! Keeps what Envoys report of their hosts where both the releases and the next policy find it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_evidence::statistics::{Reading, Scrapes};
use ombre_release::duration::Moment;
use ombre_release::machine::HostStatus;
use tracing::info;

use super::Engine;

impl Engine {
    /// Takes the gauges of a tick, and returns what is known of each service's candidate.
    pub(super) fn follow_hosts(&self, scrapes: &Scrapes) -> BTreeMap<String, HostStatus> {
        let before = self.publisher.hosts();
        let envoys = scrapes.iter().filter_map(|(id, reading)| {
            let hosts = match reading {
                Reading::Read(scrape) => &scrape.hosts,
                // A late answer does not give an Envoy the host that it lacked.
                Reading::Missing => before.envoys.get(&id.0)?,
                Reading::Left => return None,
            };
            Some((id.0, Arc::clone(hosts)))
        });
        let (envoys, now) = (envoys.collect(), self.now());
        self.publisher.know_hosts(|hosts| hosts.follow(envoys, now));
        let known = self.publisher.hosts();
        let specs = self.fleet.members();
        let specs = specs.map(|(service, member)| (service, &member.spec));
        let policy = self.followed.as_ref().map(|it| &it.compiled.policy);
        let hosts = policy.map(|policy| known.of(policy, specs));
        hosts.unwrap_or_default()
    }

    /// Lets lanes fall back or return, after [`Self::follow_hosts`].
    pub(super) async fn follow_lanes(&mut self, scrapes: &Scrapes, now: Moment) {
        let Some(followed) = &self.followed else {
            return;
        };
        let (policy, hosts) = (&followed.compiled.policy, self.publisher.hosts());
        let before = self.publisher.hostless();
        let hostless = self.lanes.tick(policy, (scrapes, &hosts), &before, now);
        if hostless != before {
            info!(clusters = ?hostless, "the set of clusters without hosts changed");
            // After a failure the next tick finds the same difference.
            let _ = self.publisher.run(|it| it.publish_hostless(hostless)).await;
        }
    }
}
