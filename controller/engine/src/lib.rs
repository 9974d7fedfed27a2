//! The release loop: samples come in, the fleet proposes, the store keeps, the publisher publishes. One task owns
//! all releases. Everything that concerns them reaches it as a message, and it waits for no Envoy. After a
//! restart it goes on from the store.
#![expect(missing_docs, reason = "only the crates of one program use it")]

mod builds;
mod carry_out;
mod commands;
mod confirmations;
mod envoys;
mod fail_back;
pub mod gates;
mod handle;
mod health;
mod hosts;
mod imported;
mod lag;
mod lanes;
mod preview;
mod reconcile;
pub mod recording;
pub mod release_log;
mod release_metrics;
mod runtime;
mod sampler;
pub mod series;
pub mod simulation;
mod snapshot;
mod start;
mod sync_log_applier;
mod sync_logs;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tick;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ombre_access::ServicePatterns;
use ombre_api::sources::SourceStatus;
use ombre_delivery::envoys::Envoys;
use ombre_delivery::policies::publish::Publisher;
use ombre_evidence::cluster_traffic::ClusterTraffic;
use ombre_evidence::collector::{self, Collected};
use ombre_evidence::guardrails::{GuardrailStore, Guardrails};
use ombre_evidence::serving_clusters;
use ombre_evidence::statistics::ClusterSamples;
use ombre_release::duration::Moment;
use ombre_release::evidence::EndpointTable;
use ombre_release::fleet::Fleet;
use ombre_release::machine::{CommandRequest, DecisionId};
use ombre_runtime::clock::Clock;
use ombre_runtime::event_bus::BusEvent;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::Role;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::EnvoyName;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

pub use builds::{
    AuthorizedCancel, AuthorizedRequest, BuildError, Intent, Interruption, JobOptions, Wait,
    behind, moved_with,
};
pub use commands::CommandError;
pub(crate) use commands::ForeignPeer;
use gates::{GateAnswered, GateClient, Gates};
pub use handle::{Handle, Inbox};
pub use health::Detail;
pub use imported::{add_sentences, state_after};
pub use preview::trial_request;
pub use release_metrics::{ALERTS, ReleaseMetrics};
use runtime::Runtime;
use sampler::Sampler;
pub use snapshot::{HOLDS, ReleaseSnapshot, ServiceView};

/// The time between two checks whether every Envoy is prepared for a switch.
const SWITCH_CHECK: Duration = Duration::from_millis(50);

/// Where the result of a command goes.
type Reply<T> = oneshot::Sender<Result<T, CommandError>>;

/// What the loop receives.
pub enum Message {
    /// A command for a service, and the services that its sender may operate.
    Command(
        String,
        CommandRequest,
        ServicePatterns,
        Reply<Result<Vec<String>, ForeignPeer>>,
    ),
    /// A command that is only tried.
    Preview(String, CommandRequest, Reply<ServiceView>),
    /// Which commands apply to a release.
    Applicable(String, Reply<Vec<&'static str>>),
    /// The table of a running release.
    Endpoints(String, Reply<Option<EndpointTable>>),
    /// A pipeline's command for the slots of a service.
    Build(AuthorizedRequest, Reply<Result<Option<String>, BuildError>>),
    /// An operator ends jobs.
    Cancel(AuthorizedCancel, Reply<Result<String, BuildError>>),
    /// The counters of all Envoys.
    Sampled(Collected),
    /// A rollback has applied the sync log up to this entry, or cannot.
    Drained(String, DecisionId, Option<u64>),
    /// A gate was asked.
    Gate(GateAnswered),
    /// An Envoy runs a new configuration of a cluster.
    Cluster(String),
}

impl Message {
    /// Whether a client waits for its result. Such a message changes nothing, or publishes its change before the reply.
    const fn has_reply(&self) -> bool {
        match self {
            Self::Command(..)
            | Self::Preview(..)
            | Self::Applicable(..)
            | Self::Endpoints(..)
            | Self::Build(..)
            | Self::Cancel(..) => true,
            Self::Sampled(_) | Self::Drained(..) | Self::Gate(_) | Self::Cluster(_) => false,
        }
    }
}

/// The release loop of one term as leader.
pub struct Engine {
    publisher: Arc<Publisher>,
    envoys: Arc<Envoys>,
    store: Arc<StoreAccess>,
    metrics: Arc<Metrics>,
    clock: Clock,
    guardrails: Guardrails,
    gates: Gates,
    sampler: Sampler,
    fleet: Fleet,
    /// What is known of each release beside what is stored.
    runtimes: BTreeMap<String, Runtime>,
    stable_slots: BTreeMap<String, builds::StableSlot>,
    sync_logs: sync_logs::SyncLogs,
    runners: builds::Runners,
    started: Moment,
    clusters: ClusterSamples,
    traffic: ClusterTraffic,
    lanes: lanes::Lanes,
    followed: Option<reconcile::Followed>,
    sources: Vec<SourceStatus>,
    /// The Envoys that serve and whose counters are not read.
    unseen: Vec<String>,
    /// The Envoys with a worker that bypasses the filter. Its requests are not seen either.
    bypassed: Vec<String>,
    inbox: mpsc::Receiver<Message>,
    outbox: mpsc::Sender<Message>,
    /// Shares the snapshot, the events and the series with the API.
    handle: Handle,
    next_check: Instant,
    /// Whether a release was stored whose decision may not be published yet.
    is_unpublished: bool,
    /// The Envoys that are stored as serving.
    serving: BTreeSet<EnvoyName>,
    /// The Envoys that have confirmed nothing since they came.
    unconfirmed: BTreeSet<String>,
}

/// The parts of the controller that the loop uses.
pub struct EngineParts {
    /// Keeps the releases.
    pub store: Arc<StoreAccess>,
    /// Publishes the decisions.
    pub publisher: Arc<Publisher>,
    /// Confirm the decisions.
    pub envoys: Arc<Envoys>,
    /// Collects the counters.
    pub collector: collector::Collector,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Apply sync logs.
    pub clients: Clients,
    /// Has the values of guardrails.
    pub guardrails: Option<GuardrailStore>,
    /// Asks gates.
    pub gates: GateClient,
    /// The time of the loop.
    pub clock: Clock,
}

impl Engine {
    /// Works until `stop` becomes true, or the lease is lost. A sync log that is being applied continues after the next start.
    async fn work(mut self, mut stop: watch::Receiver<bool>) {
        let mut policies = self.publisher.changes();
        let mut next = Instant::now();
        self.expect_envoys().await;
        self.reconcile().await;
        self.publish_snapshot();
        loop {
            let mut is_published = false;
            // Not `biased`: clients that always have one more command would hold up every tick, and so every fail-back.
            tokio::select! {
                () = stopped(&mut stop) => break,
                () = self.store.becomes(Role::Follower) => {
                    // Its metrics must not report releases that another controller moves.
                    self.handle.snapshot.send_replace(Arc::default());
                    break;
                }
                Some(message) = self.inbox.recv() => {
                    is_published = message.has_reply();
                    if let Some(pause) = self.receive(message).await {
                        // After a tick that took too long the next one is not earlier.
                        next = (next + pause).max(Instant::now());
                    }
                }
                _ = policies.changed() => self.reconcile().await,
                // Also while an Envoy takes long to answer.
                () = sleep_until(self.next_check) => self.check_store().await,
                () = sleep(SWITCH_CHECK), if self.is_switching() => {
                    self.confirm_fail_backs().await;
                }
                () = sleep_until(next), if !self.sampler.is_busy() => {
                    next = self.request_samples().unwrap_or(next);
                }
            }
            self.runners.heartbeats.observe(self.now());
            if !is_published {
                self.publish_snapshot();
            }
        }
        self.publisher.know_hosts(|hosts| hosts.envoys.clear());
        self.metrics.stable_builds_failing.set(0);
        *self.handle.monitors.write() = health::Monitors::default();
        self.handle.late_stores.write().clear();
        *self.handle.lag.write() = lag::Lag::default();
        self.sync_logs.stop().await;
    }

    /// Handles a message. After samples it returns the time until the next ones are due.
    async fn receive(&mut self, message: Message) -> Option<Duration> {
        match message {
            Message::Command(service, request, scope, reply) => {
                let result = self.command_within(&service, request, &scope).await;
                // The client reads the release as it is then.
                self.publish_snapshot();
                // The client may have disconnected; the command holds anyway.
                let _ = reply.send(result);
            }
            Message::Preview(service, request, reply) => {
                drop(reply.send(self.preview(&service, request)))
            }
            Message::Applicable(service, reply) => drop(reply.send(Ok(self.applicable(&service)))),
            Message::Endpoints(service, reply) => {
                let member = self
                    .fleet
                    .member(&service)
                    .filter(|it| !it.release.is_out() && !it.terms.is_return);
                drop(reply.send(Ok(member.map(ombre_status::seen::table))));
            }
            Message::Build(request, reply) => {
                let result = self.build(&request).await;
                self.publish_snapshot();
                drop(reply.send(Ok(result)));
            }
            Message::Cancel(request, reply) => {
                let result = self.cancel(&request).await;
                self.publish_snapshot();
                drop(reply.send(Ok(result)));
            }
            Message::Cluster(accepted) => self.cluster_accepted(&accepted).await,
            Message::Gate(answered) => self.gate_answered(answered).await,
            Message::Drained(service, decision, applied) => {
                self.drained(&service, decision, applied).await
            }
            Message::Sampled(sampled) => {
                let begun = Instant::now();
                let pause = self.tick(sampled).await;
                self.metrics
                    .tick_seconds
                    .observe(begun.elapsed().as_secs_f64());
                return Some(pause);
            }
        }
        None
    }

    fn now(&self) -> Moment {
        self.clock.now()
    }
}

/// Waits until `stop` becomes true or its sender is gone.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

#[cfg(test)]
mod tests;
