//! `ombre serve`: turns the options into the parts of the server, and runs it.

mod args;
mod console_args;
mod evidence_args;
mod listener_args;
mod local_socket_args;
mod slack_args;
mod store_args;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use ombre_delivery::envoys::xds::Xds;
use ombre_delivery::policies::publish::Publisher;
use ombre_delivery::policies::selection::PolicySet;
use ombre_engine::gates::GateClient;
use ombre_evidence::collector::Collector;
use ombre_evidence::pushed::PushedStatistics;
use ombre_kubernetes::client::Client;
use ombre_kubernetes::settings::Settings;
use ombre_language::load::Files;
use ombre_listen::BoundListener;
use ombre_runtime::files::Reader;
use ombre_runtime::logging;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use ombre_server::api::SignIn;
use ombre_server::http_servers::{HttpServers, admin_socket};
use ombre_server::kubernetes::rbac::Rbac;
use ombre_server::notify::audit_export::AuditExport;
use ombre_server::notify::webhooks::{slack_channels, webhooks};
use ombre_server::process::{self, StopSignals};
use ombre_server::{NewCollector, Server};
use ombre_xds::resources::FilterCode;
use tokio::sync::watch;

use super::embedded;
pub(crate) use args::ServeArgs;

/// Serves until SIGTERM or Ctrl-C.
pub(crate) fn run(args: ServeArgs) -> anyhow::Result<()> {
    run_beside(args, || Ok(pending()))
}

/// Calls `start` once all addresses are bound, and also stops when its future ends with a reason.
pub(super) fn run_beside<F: Future<Output = &'static str>>(
    args: ServeArgs,
    start: impl FnOnce() -> anyhow::Result<F>,
) -> anyhow::Result<()> {
    logging::start(args.log_format);
    process::release_large_blocks();
    let runtime = tokio::runtime::Runtime::new()?;
    let served = runtime.block_on(async {
        process::raise_file_limit();
        process::survive_file_size_limit()?;
        // From here on a signal ends the controller in order, also while it starts.
        let signals = StopSignals::listen()?;
        let kubernetes = kubernetes(&args).await?;
        let (server, other) = (open(args, kubernetes)?, start()?);
        let end = async {
            tokio::select! {
                signal = signals.received() => signal,
                reason = other => reason,
            }
        };
        server.run(end).await
    });
    // Releases have stored everything by now. The analysis of a large experiment is not worth waiting for.
    runtime.shutdown_timeout(Duration::from_secs(2));
    served
}

/// Reads the settings and the credentials. The API server need not answer yet.
async fn kubernetes(args: &ServeArgs) -> anyhow::Result<Option<(Client, Settings)>> {
    let Some(path) = &args.kubernetes else {
        return Ok(None);
    };
    ensure!(
        args.policy_set == PolicySet::Independent,
        "with `--policy-set atomic` one namespace could hold back all others: remove it, or `--kubernetes`"
    );
    let file = Reader::default().read("", &path.to_string_lossy());
    let settings = Settings::load(file.map_err(anyhow::Error::msg)?)?;
    Ok(Some((Client::new().await?, settings)))
}

/// Binds all addresses and reads all secrets before it opens the store: a wrong option is an error at once.
fn open(args: ServeArgs, kubernetes: Option<(Client, Settings)>) -> anyhow::Result<Server> {
    let metrics = Arc::new(Metrics::default());
    let clients = args.trust.clients()?;
    let (dir, database) = (&args.state.state_dir, args.server.server(&clients)?);
    let store =
        StoreAccess::with_settings(dir, database, args.store.settings(), Arc::clone(&metrics));
    let publisher = Arc::new(Publisher::new(Arc::new(store), Arc::clone(&metrics)));
    let (stop, stopped) = watch::channel(false);

    args.local.check()?;
    let bind = |config| BoundListener::open(config, &stopped);
    let api = bind(args.api.config())?;
    let delivery = args.delivery.config().map(bind).transpose()?;
    let code = match args.xds_wasm.clone() {
        Some(path) => Some(FilterCode::File(path)),
        None if args.xds.config().is_some() => Some(FilterCode::Inline(embedded::filter()?)),
        None if args.local.local_socket == args.local.xds_socket() => None,
        None => embedded::filter().ok().map(FilterCode::Inline),
    };
    let bind = |code| Xds::bind(args.xds.config(), code, &stopped);
    let mut xds = code.map(bind).transpose()?;

    let secret = args.webhook_secret_file.as_deref();
    let gates = GateClient::new(&clients, secret)?;
    let events = webhooks(&clients, &args.webhooks, secret, &metrics)?.into_iter();
    let channels = args
        .console
        .slack
        .channels(&args.slack_webhooks, publisher.store())?;
    let slack = slack_channels(&clients, channels, &metrics)?.into_iter();
    let slack = slack.map(|webhook| webhook.linking(args.console.console_url.as_ref()));
    let webhooks = events.chain(slack).collect();
    let (file, urls) = (args.store.audit_file.clone(), &args.store.audit_webhooks);
    let exports = AuditExport::all(file, urls, &clients, secret, &metrics)?;

    let stored = publisher.start()?;
    // Under the lock of the store, so that a second controller, started by mistake, takes no socket of the first.
    let local_folder = args.local.lock()?;
    let (local, xds_listener) = args.local.bind(&local_folder, xds.is_some())?;
    if let Some((xds, listener)) = xds.as_mut().zip(xds_listener) {
        xds.add_local(listener);
    }
    let rbac = kubernetes.clone();
    Ok(Server {
        http: HttpServers {
            api,
            delivery,
            local,
            admin: admin_socket(dir),
        },
        local_folder,
        collector: collector(&args),
        experiments: args.store.experiments(),
        guardrails: args.guardrails.store(&clients)?,
        sign_in: SignIn {
            kubernetes: rbac.map(|(client, _)| Rbac::new(client, Arc::clone(&publisher))),
            ..args.console.sign_in(publisher.store(), &clients)?
        },
        kubernetes,
        webhooks,
        policies: args.policies,
        policy_set: args.policy_set,
        access_file: args.access,
        envoy_admins: args.envoy_admins,
        publisher,
        stored,
        metrics,
        clients,
        xds,
        gates,
        exports,
        stop,
    })
}

fn collector(args: &ServeArgs) -> NewCollector {
    let (prometheus, admins) = (args.evidence_promql.clone(), args.envoy_admins.clone());
    let (selector, label) = (args.promql_selector.clone(), args.promql_node_label.clone());
    let files = args.evidence_files.clone();
    Box::new(
        move |clients, pushed: Arc<PushedStatistics>| match prometheus.clone() {
            Some(url) => Collector::of_prometheus(
                clients,
                url,
                files.clone().into(),
                &selector,
                label.clone(),
            ),
            None => Ok(Collector::of_envoys(clients, admins.clone())?.with_pushed(pushed)),
        },
    )
}
