//! The options of `ombre serve`.

use std::path::PathBuf;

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
use crate::logging::LogFormat;
use crate::policies::selection::PolicySet;

/// `ombre serve`.
#[derive(Clone, Debug, clap::Args)]
pub struct ServeArgs {
    /// A policy file. Repeat it for several files, which together make one policy.
    #[arg(
        long = "policy",
        value_name = "FILE",
        required_unless_present = "kubernetes",
        env = "OMBRE_POLICY",
        value_delimiter = ','
    )]
    pub policies: Vec<PathBuf>,
    /// Also take the policy from the Releases in Kubernetes, under the settings in this file, and accept Kubernetes tokens.
    /// The API server is that of `KUBECONFIG`, or else that of the pod.
    #[arg(long, value_name = "FILE", env = "OMBRE_KUBERNETES")]
    pub kubernetes: Option<PathBuf>,
    /// What happens to the other policy files while one of them is not valid.
    #[arg(
        long,
        value_enum,
        default_value_t = PolicySet::Independent,
        env = "OMBRE_POLICY_SET"
    )]
    pub policy_set: PolicySet,
    /// Who may do what: principals with their roles, tokens and certificates. It is followed like a policy. Without it
    /// the token in `admin-token` in the state directory allows everything.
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
    /// The admin address of an Envoy, such as <http://127.0.0.1:9901>. Its statistics are the evidence for releases, and a
    /// policy that names a cluster which this Envoy does not have is refused. Repeat it for several Envoys. Those that push
    /// their statistics need not be named.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        env = "OMBRE_ENVOY_ADMIN",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub envoy_admins: Vec<Url>,
    /// Read the evidence from this Prometheus, or from another store with its query API, and from nothing else:
    /// <http://127.0.0.1:9090>.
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
    /// Label matchers that select the Envoys in Prometheus: `job="edge",zone=~"a|b"`.
    #[arg(
        long,
        value_name = "MATCHERS",
        default_value = "",
        requires = "evidence_promql",
        env = "OMBRE_PROMQL_SELECTOR"
    )]
    pub promql_selector: String,
    /// The label of these Envoys in Prometheus that has their `node.id`. With it `ombre status` names an Envoy that serves
    /// and is not scraped. Without it only their number is compared.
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
    /// The path of ombre.wasm on the machines of Envoys that are served over xDS. Without it every update carries the
    /// filter, about 400 KiB.
    #[arg(long, value_name = "FILE", env = "OMBRE_XDS_WASM")]
    pub xds_wasm: Option<String>,
    /// Post every transition, alert and command of a release to this address, as JSON. Repeat it for several.
    #[arg(
        long = "webhook",
        value_name = "URL",
        env = "OMBRE_WEBHOOK",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub webhooks: Vec<Url>,
    /// Tell people in Slack what happens to releases, by this incoming webhook. Repeat it for several channels.
    #[arg(
        long = "slack-webhook",
        value_name = "URL",
        env = "OMBRE_SLACK_WEBHOOK",
        value_parser = address,
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub slack_webhooks: Vec<Url>,
    /// The file with the secret that signs webhooks and questions to gates (HMAC-SHA256).
    #[arg(long, value_name = "FILE", env = "OMBRE_WEBHOOK_SECRET_FILE")]
    pub webhook_secret_file: Option<PathBuf>,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// The format of the log. `RUST_LOG` filters it.
    #[arg(
        long,
        value_enum,
        default_value_t = LogFormat::Text,
        env = "OMBRE_LOG_FORMAT"
    )]
    pub log_format: LogFormat,
}
