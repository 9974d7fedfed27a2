//! The options of the console.

use std::sync::Arc;

use ombre_access::oidc::OidcClient;
use ombre_access::sessions::Sessions;
use ombre_release::duration::Millis;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::store::access::StoreAccess;
use ombre_server::api::SignIn;
use reqwest::Url;

use super::slack_args::SlackArgs;
use crate::cli::values::{address, duration};

/// How people reach the console.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ConsoleArgs {
    /// The console's external URL behind a proxy, such as `https://ops.example.com/ombre/`. The API then accepts this
    /// host name, and write requests from this origin.
    #[arg(long, value_name = "URL", env = "OMBRE_CONSOLE_URL", value_parser = address)]
    pub(super) console_url: Option<Url>,
    /// How long a console session lasts.
    #[arg(long, value_name = "TIME", default_value = "12h", env = "OMBRE_SESSION_LIFETIME", value_parser = duration)]
    session_lifetime: Millis,
    // `ServeArgs` has only public fields, so it cannot get another.
    #[command(flatten)]
    pub(super) slack: SlackArgs,
}

impl ConsoleArgs {
    /// What people sign in with.
    pub(super) fn sign_in(
        self,
        store: &Arc<StoreAccess>,
        clients: &Clients,
    ) -> reqwest::Result<SignIn> {
        Ok(SignIn {
            sessions: Sessions::new(Arc::clone(store)),
            oidc: OidcClient::new(clients)?,
            lifetime: self.session_lifetime,
            kubernetes: None,
            console_url: self.console_url,
        })
    }
}
