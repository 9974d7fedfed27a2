//! The way to the release loop. It outlives the loop, which runs only while this controller leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ombre_access::ServicePatterns;
use ombre_experiments::monitor::HarmfulGroups;
use ombre_kubernetes::workload::StablePods;
use ombre_language::policy::SyncTarget;
use ombre_release::builds::{Signals, StableTrial};
use ombre_release::duration::{Millis, Moment};
use ombre_release::evidence::EndpointTable;
use ombre_release::fleet::WayBack;
use ombre_release::machine::CommandRequest;
use ombre_release::samples::Sum;
use ombre_runtime::clock::Clock;
use ombre_runtime::event_bus::{BusEvent, EventBus};
use parking_lot::RwLock;
use tokio::sync::{broadcast, mpsc, oneshot, watch};

use super::health::Monitors;
use super::lag::Lag;
use super::recording::{Input, Line, RecordedRelease};
use super::series::SeriesRecorder;
use super::{CommandError, ForeignPeer, Message, ReleaseSnapshot, Reply};

/// Messages that can wait for the loop.
const INBOX: usize = 256;

/// The messages of one term. None reaches the next.
pub type Inbox = (mpsc::Sender<Message>, mpsc::Receiver<Message>);

/// The API's access to the release loop.
#[derive(Clone)]
pub struct Handle {
    messages: watch::Sender<mpsc::Sender<Message>>,
    pub(super) snapshot: watch::Sender<Arc<ReleaseSnapshot>>,
    /// Everything that happens.
    pub events: EventBus,
    /// The evidence over time.
    pub series: Arc<SeriesRecorder>,
    /// The groups of experiments that may explain a fault of both versions.
    pub harmful_groups: HarmfulGroups,
    /// The stores that do not keep up with their sync logs.
    pub late_stores: Arc<RwLock<Vec<SyncTarget>>>,
    pub(super) monitors: Arc<RwLock<Monitors>>,
    pub(super) stable_trials: Arc<RwLock<BTreeMap<String, StableTrial>>>,
    pub(super) signals: Arc<RwLock<BTreeMap<String, Signals>>>,
    /// The services whose promoted build is still in its watch. It is never older than the snapshot.
    pub watched: Arc<RwLock<BTreeSet<String>>>,
    /// The services that wait for traffic beyond their deadline, or whose group does.
    pub unreached: Arc<RwLock<BTreeSet<String>>>,
    /// By service, the rest of its ramp and its watch, if it has a deadline.
    pub time_left: Arc<RwLock<BTreeMap<String, Millis>>>,
    /// By service, the rule of the last verdict on a candidate with users.
    pub rules: Arc<RwLock<BTreeMap<String, String>>>,
    /// The services whose candidate is better than a stable version that fails.
    pub fixes: Arc<RwLock<BTreeSet<String>>>,
    /// By workload, whether its users may return to its replaced stable pods.
    pub ways_home: Arc<RwLock<BTreeMap<String, WayBack>>>,
    pub(super) lag: Arc<RwLock<Lag>>,
    clock: Clock,
}

impl Handle {
    /// A handle whose commands fail until an inbox is open.
    pub fn new(clock: Clock) -> Self {
        Self {
            messages: watch::Sender::new(mpsc::channel(1).0),
            snapshot: watch::Sender::default(),
            events: EventBus::default(),
            series: Arc::default(),
            harmful_groups: Arc::default(),
            monitors: Arc::default(),
            stable_trials: Arc::default(),
            signals: Arc::default(),
            late_stores: Arc::default(),
            watched: Arc::default(),
            unreached: Arc::default(),
            time_left: Arc::default(),
            rules: Arc::default(),
            fixes: Arc::default(),
            ways_home: Arc::default(),
            lag: Arc::default(),
            clock,
        }
    }

    /// Directs all messages to a new inbox.
    pub fn open_inbox(&self) -> Inbox {
        let (sender, receiver) = mpsc::channel(INBOX);
        self.messages.send_replace(sender.clone());
        (sender, receiver)
    }

    async fn send(&self, message: Message) -> Result<(), CommandError> {
        let inbox = self.messages.borrow().clone();
        inbox.send(message).await.map_err(|_| CommandError::Stopped)
    }

    /// Sends a message, and waits for its reply.
    pub(super) async fn ask<T>(
        &self,
        message: impl FnOnce(Reply<T>) -> Message,
    ) -> Result<T, CommandError> {
        let (reply, answer) = oneshot::channel();
        self.send(message(reply)).await?;
        answer.await.unwrap_or(Err(CommandError::Stopped))
    }

    /// A handle without a loop.
    #[cfg(any(test, feature = "testing"))]
    pub fn none() -> Self {
        Self::showing(ReleaseSnapshot {
            has_begun: true,
            ..ReleaseSnapshot::default()
        })
    }

    /// A handle without a loop that shows these releases.
    #[cfg(any(test, feature = "testing"))]
    pub fn showing(releases: ReleaseSnapshot) -> Self {
        Self {
            snapshot: watch::Sender::new(Arc::new(releases)),
            events: EventBus::with_capacity(1),
            ..Self::new(Clock::start())
        }
    }

    /// Shows these releases from now on.
    #[cfg(any(test, feature = "testing"))]
    pub fn show(&self, releases: ReleaseSnapshot) {
        self.snapshot.send_replace(Arc::new(releases));
    }

    /// All releases as they are now.
    pub fn snapshot(&self) -> Arc<ReleaseSnapshot> {
        self.snapshot.borrow().clone()
    }

    /// The same, as soon as the loop has begun.
    pub async fn begun(&self) -> Arc<ReleaseSnapshot> {
        // Waiting fails only without a sender, and `self` holds one.
        let _ = self.snapshot.subscribe().wait_for(|it| it.has_begun).await;
        self.snapshot()
    }

    /// By how much the loop is behind, while it cannot keep up with its releases.
    pub fn lag(&self) -> Option<Millis> {
        self.lag
            .read()
            .at(self.now())
            .filter(|_| !self.snapshot().services.is_empty())
    }

    /// How the stable version of a service serves. `None` if it is not monitored.
    pub fn stable_pods(&self, service: &str) -> Option<StablePods> {
        let monitors = self.monitors.read();
        let stable = monitors.stable(service)?;
        Some(StablePods {
            recent: stable.present(self.now()),
            are_failing: stable.health().failing().is_some(),
        })
    }

    /// The time of the loop.
    pub fn now(&self) -> Moment {
        self.clock.now()
    }

    /// The first line of a recording: the releases as they are now.
    pub fn first_line(&self) -> BusEvent {
        let snapshot = self.snapshot();
        let releases = snapshot.services.iter().map(|view| {
            let release = RecordedRelease {
                attempt: view.attempt(),
                release: view.state.clone(),
                judged_at: view.judgement.as_ref().map(|judgement| judgement.at),
            };
            (view.service.clone(), release)
        });
        let line = Line {
            at: self.now(),
            input: Input::Releases(releases.collect()),
        };
        BusEvent::recording(serde_json::to_value(line).unwrap_or_default())
    }

    /// Gives a command and waits until it is carried out and stored.
    ///
    /// # Errors
    /// Why it was not carried out.
    pub async fn command(
        &self,
        service: String,
        request: CommandRequest,
    ) -> Result<(), CommandError> {
        self.command_within(service, request, ServicePatterns::all())
            .await
            .map(drop)
    }

    /// The same for an operator of the services in `scope`. Returns the other members of the group that it has moved.
    pub async fn command_within(
        &self,
        service: String,
        request: CommandRequest,
        scope: ServicePatterns,
    ) -> Result<Result<Vec<String>, ForeignPeer>, CommandError> {
        self.ask(|reply| Message::Command(service, request, scope, reply))
            .await
    }

    /// The table of a build that has no verdict yet, or is being watched.
    pub async fn endpoints(&self, service: &str) -> Option<EndpointTable> {
        self.ask(|reply| Message::Endpoints(service.to_owned(), reply))
            .await
            .ok()?
    }

    /// Whether a service's candidate fails far more than its stable version. `None` unless it has users and is on trial.
    pub fn is_candidate_worse(&self, service: &str) -> Option<bool> {
        let snapshot = self.snapshot();
        let view = snapshot.service(service)?;
        let release = &view.state;
        let is_on_trial = (!release.promoted || release.serial.is_some())
            && release.fails_back_by_itself(self.now());
        let judgement = view.judgement.as_ref()?;
        let bad = |sum: &Sum| (sum.errors + sum.slow) as f64 / sum.requests.max(1) as f64;
        (is_on_trial && judgement.candidate.requests > 0)
            .then(|| bad(&judgement.candidate) > 3.0 * bad(&judgement.stable))
    }

    /// Forwards every accepted configuration of a cluster to the loop, until there are no more.
    pub async fn follow_clusters(self, mut accepted: broadcast::Receiver<String>) {
        loop {
            match accepted.recv().await {
                // A follower has no breakers.
                Ok(accepted) => drop(self.send(Message::Cluster(accepted)).await),
                // The breakers of missed clusters continue with the samples that they have.
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }
}
