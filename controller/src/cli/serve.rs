//! `ombre serve`: builds the parts of the controller, runs them, and stops them in order.

mod args;
mod console_args;
mod http_servers;
mod listener_args;
mod local_socket_args;
mod store_args;

use std::sync::Arc;
use std::time::Duration;

use ombre_listen::BoundListener;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use crate::access::Access;
use crate::api::deprecated;
use crate::api::{App, relay};
use crate::audit::Audit;
use crate::clock::Clock;
use crate::envoys::Envoys;
use crate::envoys::cluster_check::ClusterCheck;
use crate::envoys::config_watch::ConfigWatch;
use crate::envoys::grpc_access::GrpcAccess;
use crate::envoys::long_poll;
use crate::envoys::xds::Xds;
use crate::evidence::collector::Collector;
use crate::evidence::pushed::{PushedStatistics, Receiver};
use crate::http_clients::Clients;
use crate::logging;
use crate::metrics::Metrics;
use crate::notify::audit_export::AuditExport;
use crate::notify::webhooks::{slack_webhooks, webhooks};
use crate::policies::load::Loader;
use crate::policies::publish::Publisher;
use crate::releases::gates::GateClient;
use crate::releases::reports::Reports;
use crate::releases::{Engine, EngineParts};
use crate::store::StoreError;
use crate::store::access::StoreAccess;
pub use args::ServeArgs;
use http_servers::HttpServers;

/// How long pending requests may take after the controller was asked to stop.
const SHUTDOWN: Duration = Duration::from_secs(5);

/// Serves until SIGTERM or Ctrl-C.
pub fn run(args: ServeArgs) -> anyhow::Result<()> {
    logging::start(args.log_format);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(serve(args))
}

async fn serve(args: ServeArgs) -> anyhow::Result<()> {
    raise_file_limit();
    survive_file_size_limit()?;
    // From here on a signal ends the controller in order, also while it starts.
    let signals = StopSignals::listen()?;
    let metrics = Arc::new(Metrics::default());
    let clients = Clients::new(args.trust.ca_file.as_deref())?;
    let store = Arc::new(StoreAccess::with_settings(
        &args.state.state_dir,
        args.server.server(&clients)?,
        args.store.settings(),
        Arc::clone(&metrics),
    ));
    let publisher = Arc::new(Publisher::new(Arc::clone(&store), Arc::clone(&metrics)));
    let (stop, stopped) = watch::channel(false);
    // All addresses are bound before the first one is served: a wrong option is an error at once.
    args.local.check()?;
    let api_listener = BoundListener::open(args.api.config(), &stopped)?;
    let delivery = args.delivery.config();
    let delivery = delivery.map(|config| BoundListener::open(config, &stopped));
    let delivery = delivery.transpose()?;
    let xds = args.xds_wasm.clone();
    let xds = xds.map(|wasm| Xds::bind(args.xds.config(), wasm, &stopped));
    let mut xds = xds.transpose()?;
    let registry = xds.as_ref().map(Xds::registry);
    let envoys = Arc::new(Envoys::new(Arc::clone(publisher.documents()), registry));
    let pushed = Arc::new(PushedStatistics::default());
    let collector = match args.evidence_promql.clone() {
        Some(url) => {
            let label = args.promql_node_label.clone();
            Collector::of_prometheus(&clients, url, &args.promql_selector, label)?
        }
        None => Collector::of_envoys(&clients, args.envoy_admins.clone())?
            .with_pushed(Arc::clone(&pushed)),
    };
    let clock = Clock::start();
    let (mut releases, handle) = Engine::new(EngineParts {
        store: Arc::clone(&store),
        publisher: Arc::clone(&publisher),
        envoys: Arc::clone(&envoys),
        collector,
        metrics: Arc::clone(&metrics),
        clients: clients.clone(),
        guardrails: args.guardrails.store(&clients)?,
        gates: GateClient::new(&clients, args.webhook_secret_file.as_deref())?,
        clock: clock.clone(),
    })?;
    let secret = args.webhook_secret_file.as_deref();
    for webhook in webhooks(&clients, &args.webhooks, secret, &metrics)? {
        tokio::spawn(
            webhook
                .rendering(deprecated::event_text)
                .run(handle.events.subscribe(), stopped.clone()),
        );
    }
    for webhook in slack_webhooks(&clients, &args.slack_webhooks, &metrics)? {
        tokio::spawn(webhook.run(handle.events.subscribe(), stopped.clone()));
    }
    let exports = AuditExport::all(
        args.store.audit_file,
        &args.store.audit_webhooks,
        &clients,
        secret,
        &metrics,
    )?;
    let configurations = ConfigWatch::start(&clients, &args.envoy_admins)?;
    let listeners = xds
        .iter()
        .flat_map(Xds::listeners)
        .chain(&delivery)
        .chain([&api_listener]);
    let certificates = listeners
        .filter_map(|listener| listener.tls.clone())
        .collect();
    let cluster_check = ClusterCheck::new(&clients, args.envoy_admins)?;
    let address = api_listener.address()?;
    let is_open = releases.open()?;
    // Under the lock of the store, so that a second controller, started by mistake, takes no socket of the first.
    let (local, xds_listener) = args.local.open(xds.is_some())?;
    if let Some((xds, listener)) = xds.as_mut().zip(xds_listener) {
        xds.add_local(listener);
    }
    let servers = HttpServers {
        api: api_listener,
        delivery,
        local,
        admin: http_servers::admin_socket(&args.state.state_dir),
    };
    let audit = Audit::default();
    let auditing = tokio::spawn(audit.clone().run(Arc::clone(&store), stopped.clone()));
    for export in exports {
        tokio::spawn(export.run(Arc::clone(&store), stopped.clone()));
    }
    tokio::spawn(Arc::clone(&handle.series).write(Arc::clone(&store)));
    let app = App {
        sign_in: Arc::new(args.console.sign_in(&store, &clients)?),
        access: Access::open(args.access, &store, &audit, stopped.clone()),
        store,
        publisher: Arc::clone(&publisher),
        envoys,
        configurations,
        certificates,
        releases: handle,
        audit: audit.clone(),
        metrics: Arc::clone(&metrics),
        patience: long_poll::PATIENCE,
        loopback: false,
        started: Instant::now().into_std(),
        stop: stopped.clone(),
    };
    let reports = Reports {
        store: Arc::clone(&app.store),
        publisher: Arc::clone(&publisher),
        envoys: Arc::clone(&app.envoys),
        pushed: Arc::clone(&pushed),
        clock: clock.clone(),
    };
    tokio::spawn(reports.run(stopped.clone()));
    tokio::spawn(relay::answer_others(app.clone(), stopped.clone()));
    let access = |action| GrpcAccess {
        store: Arc::clone(&app.store),
        access: Arc::clone(&app.access),
        audit: app.audit.clone(),
        action,
    };
    let receiver = Receiver {
        statistics: pushed,
        access: access("push of statistics"),
        clock,
    };
    let statistics = receiver.router();
    let xds = xds.map(|xds| {
        tokio::spawn(app.releases.clone().follow_clusters(xds.clusters()));
        let (store, publisher) = (Arc::clone(&app.store), Arc::clone(&publisher));
        let (metrics, stopped) = (Arc::clone(&metrics), stopped.clone());
        let (access, statistics) = (access("xds stream"), statistics.clone());
        tokio::spawn(async move {
            let running = xds.run(&store, publisher, metrics, access, statistics, stopped);
            running.await;
        })
    });
    let loader = Loader::new(
        args.policies,
        args.policy_set,
        publisher,
        metrics,
        cluster_check,
    );
    let loading = tokio::spawn(loader.run(stopped.clone()));
    let releasing = tokio::spawn(releases.run(is_open, stop.subscribe()));
    info!(%address, version = env!("CARGO_PKG_VERSION"), "listening");
    let mut servers = servers.start(&app, &statistics, &stopped);
    let store = Arc::clone(&app.store);
    let signal = tokio::select! {
        signal = signals.received() => Some(signal),
        () = store.keep_leading() => None,
    };
    info!(signal, "stopping");
    stop.send_replace(true);
    // Pending polls are answered and streams are ended at once. Clients that are slower than this are cut off.
    let deadline = Instant::now() + SHUTDOWN;
    while let Ok(Some(ended)) = timeout_at(deadline, servers.join_next()).await {
        ended?;
    }
    if let Some(xds) = xds
        && let Ok(ended) = timeout_at(deadline, xds).await
    {
        ended?;
    }
    loading.await?;
    releasing.await?;
    auditing.await?;
    store.resign();
    // What it knows is old. When it is started again, it waits for its turn.
    match signal {
        Some(_) => Ok(()),
        None => Err(StoreError::Replaced.into()),
    }
}

/// The signals that end the controller.
struct StopSignals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
}

impl StopSignals {
    fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for one of them, and returns its name.
    async fn received(mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Makes the limit of a file's size an error like a full disk. Without a handler the signal SIGXFSZ would end the
/// program.
fn survive_file_size_limit() -> std::io::Result<()> {
    signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).map(drop)
}

/// Every pending poll holds a file descriptor, and the usual soft limit of 1024 exists only for programs that use
/// `select`.
fn raise_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        warn!(?current, %error, "the limit of open files cannot be raised: fewer Envoys can poll");
    }
}
