//! Services whose requests do not arrive: no route of the policy matches them, or nobody sends any.

use std::collections::BTreeMap;

use ombre_api::services::BreakerView;
use ombre_api::timestamp;
use ombre_engine::ReleaseSnapshot;
use ombre_language::decisions::VersionTraffic;
use ombre_language::policy::Policy;

use super::Attention;

/// So many requests should have reached a version that got none.
const ENOUGH: f64 = 50.0;

/// The versions of each service, with the requests of their clusters.
pub(in crate::api) struct ServiceRequests<'s>(BTreeMap<&'s str, Vec<(&'s str, &'s BreakerView)>>);

impl<'s> ServiceRequests<'s> {
    pub(in crate::api) fn new(policy: &'s Policy, snapshot: &'s ReleaseSnapshot) -> Self {
        let clusters = snapshot.clusters.iter();
        let clusters = clusters.map(|cluster| (cluster.breaker.cluster_name.as_str(), cluster));
        let clusters: BTreeMap<&str, &BreakerView> = clusters.collect();
        let mut services: BTreeMap<&str, Vec<(&str, &BreakerView)>> = BTreeMap::new();
        for (service, version, cluster) in policy.serving() {
            if let Some(cluster) = clusters.get(cluster) {
                services
                    .entry(service)
                    .or_default()
                    .push((version, cluster));
            }
        }
        Self(services)
    }

    /// Since when a service has had no request at all, in words.
    pub(in crate::api) fn none_since(&self, service: &str) -> Option<String> {
        let clusters = self.of(service);
        let is_idle = !clusters.is_empty()
            && clusters
                .iter()
                .all(|(_, cluster)| cluster.requests == Some(0));
        let since = clusters.iter().filter_map(|(_, it)| it.idle_since).max();
        let since = since.filter(|_| is_idle)?;
        Some(format!("no request since {}", timestamp::short(since)))
    }

    /// A version that should get requests and gets none, although others do.
    pub(super) fn skipped(&self, service: &str, traffic: &[VersionTraffic]) -> Option<Attention> {
        let clusters = self.of(service);
        let requests: Option<u64> = clusters.iter().map(|(_, cluster)| cluster.requests).sum();
        let requests = requests?;
        let skipped = traffic.iter().find(|part| {
            let mut clusters = clusters.iter();
            let own = clusters.find(|(version, _)| *version == part.version);
            let is_idle = own.is_some_and(|(_, cluster)| cluster.requests == Some(0));
            is_idle && part.share.fraction() * requests as f64 >= ENOUGH
        });
        let VersionTraffic { version, share, .. } = skipped?;
        let text = format!(
            "{service}: {version} has {share} of the users and got none of {requests} requests in the last minute: perhaps Envoy does not route to it (run `ombre init` again, and reload Envoy), or no route of the policy matches them (`ombre explain URL` shows where a request goes)"
        );
        Some(Attention::new(service, text))
    }

    fn of(&self, service: &str) -> &[(&'s str, &'s BreakerView)] {
        self.0.get(service).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use ombre_delivery::testing::{compiled_of, text};
    use ombre_plan::share::Share;
    use serde_json::json;

    use super::*;

    /// The requests of the last minute at `stable` and `canary`, which serve v1 and v2.
    fn snapshot(requests: [Option<u64>; 2]) -> ReleaseSnapshot {
        let clusters = ["stable", "canary"].into_iter().zip(requests);
        let clusters = clusters.map(|(name, requests)| BreakerView {
            breaker: ombre_release::breaker::Breaker::default().state(name),
            state: Default::default(),
            revision: serde_json::from_value(json!(1)).unwrap(),
            requests,
            idle_since: Some(Default::default()),
        });
        ReleaseSnapshot {
            clusters: clusters.collect(),
            ..ReleaseSnapshot::default()
        }
    }

    #[test]
    fn version_without_its_requests_is_named() {
        let compiled = compiled_of(&text("canary"));
        let part = |version: &str, percent| VersionTraffic {
            version: version.to_owned(),
            share: Share::whole_percent(percent),
            by: Vec::new(),
        };
        let traffic = [part("v1", 60), part("v2", 40)];
        for (name, requests, skipped, silent) in [
            ("all is well", [Some(600), Some(400)], None, false),
            (
                "no route matches",
                [Some(900), Some(0)],
                Some("v2 has 40%"),
                false,
            ),
            ("too few to tell", [Some(90), Some(0)], None, false),
            ("nothing comes", [Some(0), Some(0)], None, true),
            ("not known", [Some(900), None], None, false),
        ] {
            let snapshot = snapshot(requests);
            let requests = ServiceRequests::new(&compiled.policy, &snapshot);
            let found = requests.skipped("shop", &traffic).map(|found| found.text);
            let found = found.unwrap_or_default();
            assert_eq!(found.is_empty(), skipped.is_none(), "{name}: {found}");
            assert!(
                found.contains(skipped.unwrap_or_default()),
                "{name}: {found}"
            );
            assert_eq!(requests.none_since("shop").is_some(), silent, "{name}");
        }
    }
}
