//! What Kubernetes adds to an Envoy's resources: the pods behind each Service, and the order to drain once the Envoy's own
//! pod terminates. Neither is stored or has a revision.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ombre_kubernetes::client::Client;
use ombre_kubernetes::endpoints::{Directory, ServiceClusters};
use ombre_kubernetes::mesh::Subscribers;
use ombre_kubernetes::settings::Settings;
use ombre_language::policy::Policy;
use ombre_xds::node::Node;
use ombre_xds::resources::{self, NodeGroup};
use ombre_xds::snapshot::Snapshot;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::policies::publish::ActivePolicy;

/// How long a starting controller waits for the pods. Without the wait, each restart would take them from the Envoys.
/// An API server that refuses or cannot be reached ends it sooner.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// In a large cluster some pod always changes. Changes within this time share an update.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// An Envoy can miss two renewals of its pods.
const RENEWAL: Duration = Duration::from_millis(resources::POD_LIFETIME.get() / 3);

/// Follows the pods. Every controller has one, because followers serve Envoys too.
pub struct PodWatch {
    directory: watch::Receiver<Directory>,
    /// That of the controller and its gateway. Pods of other namespaces cannot drain an Envoy by taking its name.
    namespace: String,
    balances_over_pods: bool,
    clusters: ServiceClusters,
    next_update: Instant,
    next_renewal: Instant,
    renewals: u64,
    is_failing: bool,
    _mirror: AbortOnDropHandle<()>,
}

/// The pods at one moment.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Pods {
    by_cluster: BTreeMap<String, Vec<SocketAddr>>,
    renewals: u64,
    /// The chart's gateway has its Service as `node.cluster`, and its pod as `node.id`.
    terminating: BTreeSet<(String, String)>,
}

/// Adds pods to the snapshots of one policy.
#[derive(Default)]
pub(super) struct PodOverlay {
    pods: Pods,
    made: HashMap<NodeGroup, Arc<Snapshot>>,
}

impl PodWatch {
    pub fn start(client: &Client, settings: &Settings) -> Self {
        let (sender, directory) = watch::channel(Directory::default());
        let subscribers = Subscribers {
            directory: Some(sender),
            ..Subscribers::default()
        };
        Self {
            directory,
            namespace: client.namespace().to_owned(),
            balances_over_pods: settings.balances_over_pods(),
            clusters: ServiceClusters::default(),
            next_update: Instant::now(),
            next_renewal: Instant::now(),
            renewals: 0,
            is_failing: false,
            _mirror: AbortOnDropHandle::new(tokio::spawn(client.clone().mirror(subscribers))),
        }
    }

    pub(super) async fn first_list(&mut self) {
        let answered = self.directory.wait_for(Directory::is_answered);
        drop(timeout(FIRST_LIST_TIMEOUT, answered).await);
    }

    /// Returns when the pods may have changed, or are due for renewal. Cancellation loses no change.
    pub(super) async fn changed(&mut self) -> Option<()> {
        sleep_until(self.next_update).await;
        let changed = timeout_at(self.next_renewal, self.directory.changed()).await;
        changed.map_or(Some(()), Result::ok)
    }

    pub(super) fn follow_policy(&mut self, policy: &ActivePolicy) {
        if self.balances_over_pods {
            let files = policy.files.iter();
            self.clusters = ServiceClusters::of(files.map(|it| (&*it.path, &*it.text)));
        }
    }

    pub(super) fn pods(&mut self) -> Pods {
        self.next_update = Instant::now() + MIN_INTERVAL;
        let directory = self.directory.borrow_and_update();
        let failure = directory.failure();
        match (
            std::mem::replace(&mut self.is_failing, failure.is_some()),
            failure,
        ) {
            (false, Some(failure)) => warn!(
                failure,
                "the gateway gets no updates of pods, and does not drain: check the controller's ClusterRole and the API server"
            ),
            (true, None) => info!("the gateway's endpoints are up to date again"),
            (false, None) | (true, Some(_)) => {}
        }
        if Instant::now() >= self.next_renewal {
            self.next_renewal = Instant::now() + RENEWAL;
            // A list that may be outdated expires.
            self.renewals += u64::from(self.balances_over_pods && !self.is_failing);
        }
        Pods {
            by_cluster: directory.pods(&self.clusters),
            renewals: self.renewals,
            terminating: directory.terminating(&self.namespace),
        }
    }
}

impl PodOverlay {
    /// Replaces the pods, and returns whether they differ.
    pub(super) fn update(&mut self, pods: Pods) -> bool {
        let differs = self.pods != pods;
        if differs {
            *self = Self {
                pods,
                made: HashMap::new(),
            };
        }
        differs
    }

    /// `base` is the snapshot of the node's group under this policy.
    pub(super) fn apply(
        &mut self,
        base: Arc<Snapshot>,
        policy: &Policy,
        node: &Node,
    ) -> Arc<Snapshot> {
        let Pods {
            by_cluster,
            renewals,
            terminating,
        } = &self.pods;
        let snapshot = if by_cluster.is_empty() {
            base
        } else {
            let made = self.made.entry(NodeGroup::of(policy, node));
            Arc::clone(made.or_insert_with(|| {
                Arc::new(resources::with_pods(&base, policy, by_cluster, *renewals))
            }))
        };
        if terminating.contains(&(node.cluster().to_owned(), node.id().to_owned())) {
            Arc::new(resources::draining(&snapshot))
        } else {
            snapshot
        }
    }
}
