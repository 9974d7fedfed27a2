//! A small policy that tests vary, a publisher, and what a filter does with the published documents.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ombre_api::envoys::{EnvoyId, EnvoyView, Presence, ReportedEnvoy};
use ombre_language::decisions::CandidateDecision;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::document::Kind;
use ombre_plan::headers::HeaderMap;
use ombre_plan::share::Share;
use ombre_plan::verdict::{HeaderEdit, Verdict};
use ombre_release::fleet::Attempt;
use ombre_release::machine::{MovedBy, ReleaseDecision};
use ombre_runtime::clock::wall;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::{PolicyFile, Stored};

use crate::envoys::Envoy;
use crate::policies::compiled::Compiled;
use crate::policies::hosts::{HostGauges, KnownHosts};
use crate::policies::publish::{PublishOutcome, Publisher};

/// How many users [`served`] asks for.
pub const USERS: usize = 500;

/// A policy with the service `shop`, whose candidate `v2` has this cluster.
pub fn text(cluster: &str) -> String {
    format!(
        "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: shop, path: /shop }}]
    versions:
      - {{ name: v1, cluster: stable }}
      - {{ name: v2, cluster: {cluster} }}
    default: v1
    unit: [{{ header: x-user-id }}]
    rollout: {{ candidate: v2, weight: 10 }}
"
    )
}

/// Any policy, compiled.
pub fn compiled_of(text: &str) -> Compiled {
    Compiled::new(load_text(text).unwrap(), &SlotTables::default())
}

/// Publishes a policy as the loader does.
pub fn publish(publisher: &Publisher, text: &str) -> PublishOutcome {
    let reloads = publisher.status().reloads;
    let compiled = Compiled::new(load_text(text).unwrap(), &publisher.slots());
    let file = PolicyFile {
        path: "policy.yaml".to_owned(),
        text: text.to_owned(),
        included: Vec::new(),
        accepted_at: wall(),
    };
    let published = publisher.publish_policy(compiled, vec![file], reloads);
    published.unwrap()
}

/// A store and a publisher, as a start of the controller in this directory has them.
pub fn start(dir: &Path) -> (Arc<StoreAccess>, Arc<Publisher>, Stored) {
    start_with(dir, &Arc::default())
}

/// [`start`] with metrics that the test reads.
pub fn start_with(
    dir: &Path,
    metrics: &Arc<Metrics>,
) -> (Arc<StoreAccess>, Arc<Publisher>, Stored) {
    let store = Arc::new(StoreAccess::new(dir, Arc::clone(metrics)));
    let publisher = Publisher::new(Arc::clone(&store), Arc::clone(metrics));
    let stored = publisher.open().unwrap();
    (store, Arc::new(publisher), stored)
}

/// The decision of a release of `shop`.
pub fn released(
    candidate: &str,
    share: f64,
    degraded: bool,
) -> BTreeMap<String, CandidateDecision> {
    let decision = CandidateDecision {
        is_on_probation: false,
        attempt: Attempt {
            candidate: candidate.to_owned(),
            build_id: None,
            stable: "v1".to_owned(),
        },
        decision: ReleaseDecision {
            decision_id: serde_json::from_value(1.into()).unwrap(),
            share: Share::percent(share).unwrap(),
            degraded,
            shadow: Share::ZERO,
            frozen: None,
        },
        retry_after: 30,
        lease_ms: 35_000,
        earlier: Vec::new(),
        holds_the_next: false,
        serial: None,
        has_ended: false,
        moved_by: MovedBy::Evidence,
    };
    [("shop".to_owned(), decision)].into()
}

/// How many of [`USERS`] users each cluster serves, when they write to `path` through a filter that starts
/// now.
pub fn served(publisher: &Publisher, path: &str) -> BTreeMap<String, usize> {
    served_by(&mut filter(publisher), path)
}

/// A filter that starts now.
pub fn filter(publisher: &Publisher) -> ActivePlan {
    let mut filter = ActivePlan::default();
    for kind in [Kind::Policy, Kind::Decisions] {
        let document = publisher.documents().subscribe(kind).borrow().clone();
        // Decisions that came with the policy are not applied twice.
        let _ = filter.apply(&document.unwrap().bytes);
    }
    filter
}

/// The cluster that each of [`USERS`] users gets.
pub fn clusters_of_users(publisher: &Publisher, path: &str) -> Vec<String> {
    clusters(&mut filter(publisher), path)
}

/// Where this filter sends the writes of [`USERS`] users.
pub fn served_by(filter: &mut ActivePlan, path: &str) -> BTreeMap<String, usize> {
    let mut served = BTreeMap::new();
    for cluster in clusters(filter, path) {
        *served.entry(cluster).or_default() += 1;
    }
    served
}

fn clusters(filter: &mut ActivePlan, path: &str) -> Vec<String> {
    let users = (0..USERS).map(|user| {
        let user = format!("user-{user}");
        let headers = [(":method", "POST"), (":path", path), ("x-user-id", &user)];
        let headers = HeaderMap::encode(&headers);
        let mut cluster = "none".to_owned();
        if let Verdict::Route(mut routed) = filter.decide(HeaderMap::new(&headers), || [0; 16]) {
            routed.write(|edit| {
                if let HeaderEdit::Set("x-ombre-cluster", value) = edit {
                    cluster = String::from_utf8_lossy(value).into_owned();
                }
            });
        }
        cluster
    });
    users.collect()
}

/// Envoys with gauges like `a=2/1 b=1`: all hosts of a cluster, and the healthy ones if they are reported.
pub fn reporting(envoys: &[&str]) -> KnownHosts {
    let envoys = envoys.iter().map(|envoy| {
        let mut gauges = HostGauges::default();
        for (cluster, counts) in envoy.split(' ').filter_map(|it| it.split_once('=')) {
            for (gauge, count) in ["total", "healthy"].iter().zip(counts.split('/')) {
                let name = format!("cluster.{cluster}.membership_{gauge}");
                gauges.take(&name, count.parse().ok());
            }
        }
        gauges.finish()
    });
    KnownHosts {
        envoys: (0..).zip(envoys).collect(),
        ..KnownHosts::default()
    }
}

/// An Envoy that has run the newest decisions since 2026 began.
pub fn envoy_view(name: &str, presence: Presence) -> EnvoyView {
    let envoy = Envoy::new(EnvoyId::named(name), std::time::Instant::now());
    EnvoyView {
        envoy: ReportedEnvoy {
            presence,
            last_seen: "2026-01-01T00:00:00.000Z".to_owned(),
            ..envoy.into()
        },
        runs: "what was decided last".to_owned(),
        behind_since: None,
        has_statistics: true,
    }
}
