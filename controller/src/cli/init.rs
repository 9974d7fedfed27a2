//! `ombre init`: writes a first policy from what an Envoy has, and the lines that this Envoy needs.

mod guess;
mod routes;

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use reqwest::Url;
use serde_json::json;

use super::controller_client::{TrustArgs, runtime};
use super::output::OutputFormat;
use super::values::address;
use crate::envoys::config_dump;
use crate::http_clients::Clients;
use guess::Guess;

/// How long the Envoy has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// What an Envoy needs, with `my_service` in place of the default cluster.
const ENVOY: &str = include_str!("../../../envoy/minimal.yaml");

/// `ombre init`.
#[derive(Clone, Debug, clap::Args)]
pub struct InitArgs {
    /// The admin address of an Envoy that routes to your services. Its clusters and routes are read, and nothing is changed.
    #[arg(
        long = "envoy-admin",
        value_name = "URL",
        default_value = "http://127.0.0.1:9901",
        value_parser = address
    )]
    pub envoy_admin: Url,
    /// The directory for `policy.yaml` and `ombre-envoy.yaml`. Files that are there are not overwritten.
    #[arg(default_value = ".")]
    pub directory: PathBuf,
    /// Trusted certificate authorities.
    #[command(flatten)]
    pub trust: TrustArgs,
}

/// Writes both files.
pub fn run(args: &InitArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = Clients::new(args.trust.ca_file.as_deref())?.direct(TIME_LIMIT)?;
    let dump = runtime()?.block_on(config_dump::read(&client, &args.envoy_admin));
    let dump = dump.with_context(|| format!("nothing from {}", args.envoy_admin))?;
    let guess = Guess::of(&dump);
    let (policy, envoy) = (
        args.directory.join("policy.yaml"),
        args.directory.join("ombre-envoy.yaml"),
    );
    write(&policy, &guess.policy())?;
    write(
        &envoy,
        &ENVOY.replace("my_service", guess.default_cluster()),
    )?;
    let (policy, envoy) = (policy.display().to_string(), envoy.display().to_string());
    let text = format!(
        "wrote `{policy}`, with the services that this Envoy routes to: read it, and name the new versions
wrote `{envoy}`: copy its places [1] to [8] into your Envoy's configuration
then: ombre validate {policy}
      ombre serve --policy {policy}
      ombre doctor --envoy-admin {}",
        args.envoy_admin
    );
    output.print(&json!({ "policy": policy, "envoy": envoy }), text)
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let name = path.display();
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).open(path);
    let mut file = file.with_context(|| format!("cannot write `{name}`"))?;
    file.write_all(text.as_bytes())
        .with_context(|| format!("cannot write `{name}`"))
}
