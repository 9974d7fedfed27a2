//! The options of `ombre serve`.

use std::path::PathBuf;

use ombre_delivery::policies::selection::PolicySet;
use ombre_runtime::logging::LogFormat;
use reqwest::Url;

use super::console_args::ConsoleArgs;
use super::evidence_args::EvidenceFileArgs;
use super::listener_args::{ApiListenerArgs, DeliveryListenerArgs, XdsListenerArgs};
use super::local_socket_args::LocalSocketArgs;
use super::store_args::StoreArgs;
use crate::cli::controller_client::TrustArgs;
use crate::cli::guardrail_args::GuardrailArgs;
use crate::cli::server_args::ServerArgs;
use crate::cli::state_dir::StateDirArgs;
use crate::cli::values::address;

/// `ombre serve`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// A policy file, or a directory of them. May be repeated; the files are combined into one policy.
    #[arg(
        long = "policy",
        value_name = "FILE",
        required_unless_present = "kubernetes",
        env = "OMBRE_POLICY",
        value_delimiter = ','
    )]
    pub policies: Vec<PathBuf>,
    /// Also load the policy from Kubernetes Releases, using the settings in this file, and accept Kubernetes tokens.
    /// Connects to the API server in `KUBECONFIG`, or else uses the in-cluster configuration.
    #[arg(long, value_name = "FILE", env = "OMBRE_KUBERNETES")]
    pub kubernetes: Option<PathBuf>,
    /// How to treat the other policy files while one is invalid.
    #[arg(
        long,
        value_enum,
        default_value_t = PolicySet::Independent,
        env = "OMBRE_POLICY_SET"
    )]
    pub policy_set: PolicySet,
    /// The access file, which lists principals with their roles, tokens and certificates. Reloaded when it changes. If
    /// omitted, the token in the state directory's `admin-token` file grants full access.
    #[arg(long, value_name = "FILE", env = "OMBRE_ACCESS")]
    pub access: Option<PathBuf>,
    /// The listener of the API.
    #[command(flatten)]
    pub api: ApiListenerArgs,
    /// The console.
    #[command(flatten)]
    pub console: ConsoleArgs,
    /// Delivery to Envoys on other machines.
    #[command(flatten)]
    pub delivery: DeliveryListenerArgs,
    /// The sockets for Envoys on this machine.
    #[command(flatten)]
    pub local: LocalSocketArgs,
    /// The state directory.
    #[command(flatten)]
    pub state: StateDirArgs,
    /// PostgreSQL in place of a file in it.
    #[command(flatten)]
    pub server: ServerArgs,
    /// What the store keeps.
    #[command(flatten)]
    pub store: StoreArgs,
    /// The admin address of an Envoy, such as `http://127.0.0.1:9901`. Its statistics are scraped as evidence for
    /// releases, and a policy that names a cluster it lacks is rejected. May be repeated. Not needed for Envoys that
    /// push their statistics.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        env = "OMBRE_ENVOY_ADMIN",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub envoy_admins: Vec<Url>,
    /// Read evidence exclusively from this Prometheus-compatible API, such as `http://127.0.0.1:9090`.
    #[arg(
        long,
        value_name = "URL",
        env = "OMBRE_EVIDENCE_PROMQL",
        value_parser = address,
        hide_env_values = true
    )]
    pub evidence_promql: Option<Url>,
    /// The credentials for it.
    #[command(flatten)]
    pub evidence_files: EvidenceFileArgs,
    /// Label matchers that select the Envoys in Prometheus, such as `job="edge",zone=~"a|b"`.
    #[arg(
        long,
        value_name = "MATCHERS",
        default_value = "",
        requires = "evidence_promql",
        env = "OMBRE_PROMQL_SELECTOR"
    )]
    pub promql_selector: String,
    /// The Prometheus label that holds each Envoy's `node.id`. It lets `ombre status` name Envoys that serve traffic
    /// but are not scraped. If omitted, only the number of Envoys is compared.
    #[arg(
        long,
        value_name = "LABEL",
        requires = "evidence_promql",
        env = "OMBRE_PROMQL_NODE_LABEL"
    )]
    pub promql_node_label: Option<String>,
    /// The store of guardrails.
    #[command(flatten)]
    pub guardrails: GuardrailArgs,
    /// xDS, for Envoys that get their whole configuration from here.
    #[command(flatten)]
    pub xds: XdsListenerArgs,
    /// The path of `ombre.wasm` on the machines of xDS-managed Envoys. If omitted, every update embeds the filter.
    #[arg(long, value_name = "FILE", env = "OMBRE_XDS_WASM")]
    pub xds_wasm: Option<String>,
    /// Post every release transition, alert and command to this URL as JSON. May be repeated.
    #[arg(
        long = "webhook",
        value_name = "URL",
        env = "OMBRE_WEBHOOK",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub webhooks: Vec<Url>,
    /// Post release notifications to this Slack incoming webhook. May be repeated.
    #[arg(
        long = "slack-webhook",
        value_name = "URL",
        env = "OMBRE_SLACK_WEBHOOK",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub slack_webhooks: Vec<Url>,
    /// A file containing the HMAC-SHA256 secret that signs webhook and gate requests.
    #[arg(long, value_name = "FILE", env = "OMBRE_WEBHOOK_SECRET_FILE")]
    pub webhook_secret_file: Option<PathBuf>,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The log format. Set `RUST_LOG` to filter the log.
    #[arg(
        long,
        value_enum,
        default_value_t = LogFormat::Text,
        env = "OMBRE_LOG_FORMAT"
    )]
    pub log_format: LogFormat,
}
