//! `ombre run`: the controller, and an Envoy that gets its whole configuration from it.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use ombre_delivery::envoys::process::{self, EnvoyProcess};
use ombre_delivery::policies::compiled::Compiled;
use ombre_language::policy::SlotTables;
use ombre_plan::filter_kind::FilterKind;
use tokio::time::sleep;

use super::bootstrap::{BootstrapArgs, ControllerAddress, bootstrap};
use super::embedded;
use super::output::OutputFormat;
use super::serve::{self, ServeArgs};

/// The time between two looks at whether Envoy still runs.
const PAUSE: Duration = Duration::from_millis(100);

/// `ombre run`.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("policies", |arg| arg.long(None).num_args(1..).help("The policy files. `ombre example run-policy` prints a starter policy")))]
pub(crate) struct RunArgs {
    /// The address of Envoy's admin interface. Any client that can connect to it can stop Envoy.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9901")]
    pub admin: SocketAddr,
    /// The controller.
    #[command(flatten)]
    pub serve: ServeArgs,
}

/// Runs both until SIGTERM or Ctrl-C, or until Envoy ends.
pub(crate) fn run(args: RunArgs, output: OutputFormat) -> anyhow::Result<()> {
    let policy = Compiled::from_files(&args.serve.policies, &SlotTables::default())?.policy;
    ensure!(
        !policy.listeners().is_empty(),
        "the policy has no `listeners` and `clusters`: add them as in `ombre example run-policy`, or use `ombre init` and `ombre serve` with an Envoy of your own"
    );
    embedded::filter()?;
    let program = process::find(|text| output.remark(text))?;
    let configuration = bootstrap(&bootstrap_args(&args), None);
    let process = RefCell::new(None);
    let served = serve::run_beside(args.serve, || {
        process.replace(Some(EnvoyProcess::start(&program, &configuration)?));
        for listener in policy.listeners() {
            output.remark(format!(
                "Envoy is starting, and will listen on {}",
                listener.address
            ));
        }
        Ok(async {
            while process
                .borrow_mut()
                .as_mut()
                .is_some_and(EnvoyProcess::is_running)
            {
                sleep(PAUSE).await;
            }
            "Envoy exited"
        })
    });
    let stopped = process.take().map_or(Ok(()), EnvoyProcess::stop);
    served.and(stopped)
}

fn bootstrap_args(args: &RunArgs) -> BootstrapArgs {
    let socket = args.serve.local.xds_socket();
    BootstrapArgs {
        id: "envoy-1".to_owned(),
        cluster: "ombre-run".to_owned(),
        metadata: Vec::new(),
        controller: ControllerAddress::Socket(socket.display().to_string()),
        token_file: None,
        filter: FilterKind::Wasm,
        delta: false,
        admin: args.admin,
        max_connections: 50_000,
        ca: None,
        cert: None,
        key: None,
        san: None,
    }
}
