//! The options of the store that guardrails are asked of.

use std::path::PathBuf;

use ombre_evidence::guardrails::{GuardrailStore, StoreFiles};
use ombre_runtime::http_clients::Clients;
use reqwest::Url;

use super::values::address;

/// The store of guardrails.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct GuardrailArgs {
    /// Query guardrail values from this Prometheus-compatible API, such as `http://127.0.0.1:9090`.
    #[arg(
        long,
        value_name = "URL",
        env = "OMBRE_GUARDRAIL_PROMQL",
        value_parser = address,
        hide_env_values = true
    )]
    guardrail_promql: Option<Url>,
    /// A file containing the bearer token for `--guardrail-promql`. Reread for every query.
    #[arg(
        long,
        value_name = "FILE",
        requires = "guardrail_promql",
        conflicts_with = "guardrail_password_file",
        env = "OMBRE_GUARDRAIL_TOKEN_FILE"
    )]
    guardrail_token_file: Option<PathBuf>,
    /// A file containing `user:password` for `--guardrail-promql`. Reread for every query.
    #[arg(
        long,
        value_name = "FILE",
        requires = "guardrail_promql",
        env = "OMBRE_GUARDRAIL_PASSWORD_FILE"
    )]
    guardrail_password_file: Option<PathBuf>,
    /// A file of extra headers for `--guardrail-promql`, one per line, such as `X-Scope-OrgID: shop`. Reread for every
    /// query.
    #[arg(
        long,
        value_name = "FILE",
        requires = "guardrail_promql",
        env = "OMBRE_GUARDRAIL_HEADERS_FILE"
    )]
    guardrail_headers_file: Option<PathBuf>,
}

impl GuardrailArgs {
    /// The store, if there is one.
    pub(crate) fn store(&self, clients: &Clients) -> reqwest::Result<Option<GuardrailStore>> {
        let files = StoreFiles {
            token: self.guardrail_token_file.clone(),
            password: self.guardrail_password_file.clone(),
            headers: self.guardrail_headers_file.clone(),
        };
        let url = self.guardrail_promql.clone();
        url.map(|url| GuardrailStore::new(clients, url, files))
            .transpose()
    }
}
