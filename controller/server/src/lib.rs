//! The running controller: connects its parts, starts their tasks, and stops them in order.
#![expect(missing_docs, reason = "only the crates of one program use it")]

pub mod api;
mod ha;
pub mod http_servers;
pub mod kubernetes;
pub mod notify;
pub mod process;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_access::Access;
use ombre_delivery::envoy_files;
use ombre_delivery::envoys::cluster_check::ClusterCheck;
use ombre_delivery::envoys::config_watch::ConfigWatch;
use ombre_delivery::envoys::grpc_access::GrpcAccess;
use ombre_delivery::envoys::xds::{PodWatch, Xds};
use ombre_delivery::envoys::{Envoys, FilterCheck, last_known, long_poll};
use ombre_delivery::policies::load::Loader;
use ombre_delivery::policies::publish::Publisher;
use ombre_delivery::policies::selection::PolicySet;
use ombre_delivery::policies::source::FileSource;
use ombre_engine::gates::GateClient;
use ombre_engine::{EngineParts, Handle};
use ombre_evidence::collector::Collector;
use ombre_evidence::guardrails::GuardrailStore;
use ombre_evidence::pushed::{PushedStatistics, Receiver};
use ombre_experiments::monitor::Monitor;
use ombre_experiments::{ExperimentSettings, Experiments};
use ombre_kubernetes::client::Client;
use ombre_kubernetes::names::Proxy;
use ombre_kubernetes::settings::Settings;
use ombre_listen::SocketFolder;
use ombre_runtime::audit::Audit;
use ombre_runtime::clock::Clock;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::metrics::Metrics;
use ombre_store::Stored;
use reqwest::Url;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tracing::info;

use crate::api::{App, SignIn, relay};
use crate::ha::reports::Reports;
use crate::ha::{Elector, peers};
use crate::kubernetes::commands::Commands;
use crate::kubernetes::reporter::Reporter;
use crate::kubernetes::source::ReleaseSource;
use crate::kubernetes::workloads::Workloads;
use crate::notify::audit_export::AuditExport;
use crate::notify::webhooks::Webhook;
use http_servers::HttpServers;

/// How long pending requests may take after the controller was asked to stop.
const SHUTDOWN: Duration = Duration::from_secs(5);

/// Builds the collector of one term as leader.
pub type NewCollector =
    Box<dyn Fn(&Clients, Arc<PushedStatistics>) -> reqwest::Result<Collector> + Send>;

/// A controller whose addresses are bound, and which serves nothing yet.
pub struct Server {
    pub publisher: Arc<Publisher>,
    /// The contents of the store, if this controller may write it already.
    pub stored: Option<Stored>,
    pub metrics: Arc<Metrics>,
    pub clients: Clients,
    pub http: HttpServers,
    pub local_folder: SocketFolder,
    pub xds: Option<Xds>,
    pub sign_in: SignIn,
    pub access_file: Option<PathBuf>,
    pub policies: Vec<PathBuf>,
    pub kubernetes: Option<(Client, Settings)>,
    pub policy_set: PolicySet,
    pub envoy_admins: Vec<Url>,
    pub collector: NewCollector,
    pub guardrails: Option<GuardrailStore>,
    pub experiments: ExperimentSettings,
    pub gates: GateClient,
    pub webhooks: Vec<Webhook>,
    pub exports: Vec<AuditExport>,
    pub stop: watch::Sender<bool>,
}

impl Server {
    /// Serves until `signal` returns its name, or the release loop fails.
    pub async fn run(mut self, signal: impl Future<Output = &'static str>) -> anyhow::Result<()> {
        let (store, stop) = (Arc::clone(self.publisher.store()), self.stop.subscribe());
        let (clock, audit, pushed) = (Clock::start(), Audit::default(), Arc::default());
        let registry = self.xds.as_ref().map(Xds::registry);
        let listeners = self.xds.iter().flat_map(Xds::listeners);
        let listeners = listeners.chain(&self.http.delivery).chain([&self.http.api]);
        let app = App {
            outcomes: Arc::default(),
            experiments: Experiments::new(&store, self.experiments),
            envoys: Arc::new(Envoys::new(
                Arc::clone(self.publisher.documents()),
                registry,
            )),
            publisher: self.publisher,
            configurations: ConfigWatch::start(&self.clients, &self.envoy_admins)?,
            certificates: listeners.filter_map(|it| it.tls.clone()).collect(),
            releases: Handle::new(clock.clone()),
            store: Arc::clone(&store),
            access: Access::open(self.access_file, &store, &audit, stop.clone()),
            sign_in: Arc::new(self.sign_in),
            audit: audit.clone(),
            metrics: self.metrics,
            patience: long_poll::PATIENCE,
            loopback: false,
            started: Instant::now(),
            stop: stop.clone(),
        };
        let first_term = self.stored.map(|it| (it, app.releases.open_inbox()));
        start_notifiers(&app, self.webhooks, self.exports);
        start_peers(&app, &pushed, &clock);
        start_monitor(&app);
        // The configuration of a running Envoy takes precedence.
        if self.envoy_admins.is_empty() {
            envoy_files::watch::start(&app.configurations, &self.policies);
        }

        // These finish what they write before the lease is given up.
        let writers = TaskTracker::new();
        let check = FilterCheck {
            envoys: Arc::clone(&app.envoys),
            and: ClusterCheck::new(&self.clients, self.envoy_admins)?,
        };
        let (publisher, metrics) = (Arc::clone(&app.publisher), Arc::clone(&app.metrics));
        let (files, set) = (
            FileSource::new(self.policies, Arc::clone(&publisher)),
            self.policy_set,
        );
        if let Some((xds, (client, settings))) = self.xds.as_mut().zip(self.kubernetes.as_ref())
            && settings.proxy() == Proxy::Gateway
        {
            xds.add_pods(PodWatch::start(client, settings));
        }
        match self.kubernetes {
            None => {
                writers.spawn(Loader::new(files, set, publisher, metrics, check).run(stop.clone()))
            }
            Some(kubernetes) => {
                let source = start_kubernetes(&app, files, kubernetes);
                writers.spawn(Loader::new(source, set, publisher, metrics, check).run(stop.clone()))
            }
        };
        let publisher = Arc::clone(&app.publisher);
        last_known::recall(&self.local_folder, &publisher);
        writers.spawn(last_known::keep(self.local_folder, publisher, stop.clone()));
        writers.spawn(peers::run(Arc::clone(&store), stop.clone()));
        writers.spawn(audit.run(Arc::clone(&store), stop.clone()));
        info!(address = %self.http.api.address()?, version = ombre_runtime::version::NUMBER, commit = ombre_runtime::version::commit(), "listening");
        let servers = start_servers(&app, self.http, self.xds, &pushed, &clock);
        let elector = Elector {
            publisher: Arc::clone(&app.publisher),
            handle: app.releases.clone(),
            stop,
            parts: move || {
                Ok(EngineParts {
                    store: Arc::clone(&app.store),
                    publisher: Arc::clone(&app.publisher),
                    envoys: Arc::clone(&app.envoys),
                    collector: (self.collector)(&self.clients, Arc::clone(&pushed))?
                        .with_outcomes(Arc::clone(&app.outcomes)),
                    metrics: Arc::clone(&app.metrics),
                    clients: self.clients.clone(),
                    guardrails: self.guardrails.clone(),
                    gates: self.gates.clone(),
                    clock: clock.clone(),
                })
            },
        };
        tokio::select! {
            signal = signal => info!(signal, "stopping"),
            failed = writers.spawn(elector.run(first_term)) => failed??,
            () = store.keep_leading() => {}
        }
        self.stop.send_replace(true);
        // Pending polls are answered and streams are ended at once. Clients that are slower than this are cut off.
        let _ = timeout(SHUTDOWN, servers.wait()).await;
        writers.close();
        writers.wait().await;
        store.resign();
        Ok(())
    }
}

fn start_notifiers(app: &App, webhooks: Vec<Webhook>, exports: Vec<AuditExport>) {
    for webhook in webhooks {
        tokio::spawn(webhook.run(app.releases.events.subscribe(), app.stop.clone()));
    }
    for export in exports {
        tokio::spawn(export.run(Arc::clone(&app.store), app.stop.clone()));
    }
    tokio::spawn(Arc::clone(&app.releases.series).write(Arc::clone(&app.store)));
}

fn start_kubernetes(
    app: &App,
    files: FileSource,
    (client, settings): (Client, Settings),
) -> ReleaseSource {
    let (publisher, envoys) = (Arc::clone(&app.publisher), Arc::clone(&app.envoys));
    let source = ReleaseSource::new(files, client.clone(), settings.clone(), publisher, envoys);
    let workloads = Workloads {
        client: client.clone(),
        settings,
        reconciled: source.subscribe(),
        publisher: Arc::clone(&app.publisher),
        releases: app.releases.clone(),
        envoys: Arc::clone(&app.envoys),
        reports: Default::default(),
    };
    let commands = Commands {
        client: client.clone(),
        reconciled: source.subscribe(),
        publisher: Arc::clone(&app.publisher),
        releases: app.releases.clone(),
    };
    let reporter = Reporter {
        reports: workloads.reports.subscribe(),
        client,
        reconciled: source.subscribe(),
        publisher: Arc::clone(&app.publisher),
        releases: app.releases.clone(),
        envoys: Arc::clone(&app.envoys),
    };
    tokio::spawn(commands.run());
    tokio::spawn(reporter.run());
    tokio::spawn(workloads.run());
    source
}

fn start_monitor(app: &App) {
    let (experiments, publisher) = (Arc::clone(&app.experiments), Arc::clone(&app.publisher));
    let (events, harmful) = (
        app.releases.events.clone(),
        Arc::clone(&app.releases.harmful_groups),
    );
    let releases = app.releases.clone();
    let is_worse = Box::new(move |service: &str| releases.is_candidate_worse(service));
    tokio::spawn(Monitor::new(experiments, publisher, events, harmful, is_worse).run());
}

/// Starts the exchange with other controllers.
fn start_peers(app: &App, pushed: &Arc<PushedStatistics>, clock: &Clock) {
    let reports = Reports {
        store: Arc::clone(&app.store),
        publisher: Arc::clone(&app.publisher),
        envoys: Arc::clone(&app.envoys),
        pushed: Arc::clone(pushed),
        outcomes: Arc::clone(&app.outcomes),
        clock: clock.clone(),
    };
    tokio::spawn(reports.run(app.stop.clone()));
    tokio::spawn(relay::answer_others(app.clone(), app.stop.clone()));
}

fn start_servers(
    app: &App,
    http: HttpServers,
    xds: Option<Xds>,
    pushed: &Arc<PushedStatistics>,
    clock: &Clock,
) -> TaskTracker {
    let access = |action| GrpcAccess {
        store: Arc::clone(&app.store),
        access: Arc::clone(&app.access),
        audit: app.audit.clone(),
        action,
    };
    let receiver = Receiver {
        statistics: Arc::clone(pushed),
        access: access("push of statistics"),
        clock: clock.clone(),
    };
    let (servers, statistics) = (TaskTracker::new(), receiver.router());
    http.start(app, &statistics, &servers);
    if let Some(xds) = xds {
        tokio::spawn(app.releases.clone().follow_clusters(xds.clusters()));
        let more = statistics.merge(api::xds_router(app.clone()));
        let (app, access) = (app.clone(), access("xds stream"));
        let (store, metrics, stop) = (app.store, app.metrics, app.stop);
        servers.spawn(async move {
            xds.run(&store, app.publisher, metrics, access, more, stop)
                .await
        });
    }
    servers.close();
    servers
}
