//! The options that name a running controller.

use std::env;
use std::path::PathBuf;
use std::slice;

use anyhow::ensure;
use ombre_runtime::http_clients::address::is_loopback;
use ombre_runtime::http_clients::{Clients, ClientsError};
use reqwest::Url;

use super::fallbacks::Fallbacks;
use super::values::address;
use crate::client::credentials::{Credential, CredentialArgs};
pub(crate) use crate::client::{ControllerClient, Refused};
pub(super) use crate::client::{is_not_found, runtime, service_name, service_path, typed};

/// Where a controller is by default.
pub(super) const CONTROLLER: &str = "http://127.0.0.1:8600";

/// Trusted certificate authorities.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct TrustArgs {
    /// A PEM file of CA certificates to trust for HTTPS, in addition to the system's.
    #[arg(long, value_name = "FILE", env = "OMBRE_CA_FILE")]
    pub ca_file: Option<PathBuf>,
}

/// The controller to ask.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ControllerArgs {
    /// The other addresses of `--controller`.
    #[command(flatten)]
    pub fallbacks: Fallbacks,
    /// The URL of the controller's API. Separate several controllers of one database with commas to try them in turn.
    #[arg(
        long,
        value_name = "URL",
        default_value = CONTROLLER,
        env = "OMBRE_CONTROLLER",
        value_delimiter = ',',
        value_parser = address
    )]
    pub controller: Url,
    /// The state directory of a local controller, from which the admin token is read. Defaults to `OMBRE_STATE_DIR`,
    /// then `ombre-state`.
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// What proves who asks.
    #[command(flatten)]
    pub credentials: CredentialArgs,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
}

impl TrustArgs {
    /// HTTP clients that trust these authorities.
    pub(super) fn clients(&self) -> Result<Clients, ClientsError> {
        Clients::new(self.ca_file.as_deref())
    }
}

impl ControllerClient {
    /// A client with the credential that is found for this controller.
    pub(crate) fn new(args: &ControllerArgs) -> anyhow::Result<Self> {
        let fallbacks = args.fallbacks.0.as_slice();
        let controllers = [slice::from_ref(&args.controller), fallbacks].concat();
        let has_user = |url: &Url| !url.username().is_empty() || url.password().is_some();
        ensure!(
            fallbacks.is_empty() || !controllers.iter().any(has_user),
            "a list of controller URLs must not contain a user or password: use a token"
        );
        // Each of them may get the token, so the admin token is used only if all are on this machine.
        let remote = fallbacks.iter().find(|it| !is_loopback(it));
        let controller = remote.unwrap_or(&args.controller);
        let state_dir = args.state_dir.as_deref();
        let credential = Credential::find(&args.credentials, controller, state_dir, |name| {
            env::var_os(name)
        })?;
        Self::with(controllers, credential, &args.trust.clients()?)
    }
}
