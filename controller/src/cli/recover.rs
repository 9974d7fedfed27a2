//! `ombre recover`: brings back Envoys that are ahead of the controller and ignore what it publishes.

use serde_json::Value;

use super::controller_client::{ControllerArgs, ControllerClient};
use super::output::OutputFormat;
use crate::api::recover::RecoverRequest;

/// `ombre recover`.
#[derive(Clone, Debug, clap::Args)]
pub struct RecoverArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The number that `ombre status` names for the Envoy that is furthest ahead. It cannot be lowered again.
    #[arg(long, value_name = "NUMBER")]
    pub above: u64,
}

/// Publishes above the revision.
pub fn run(args: &RecoverArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let answer = client.post("/v1/recover", &RecoverRequest { above: args.above })?;
    let revision = answer.get("revision").and_then(Value::as_u64);
    let text = format!(
        "published revision {}: Envoys take it within seconds",
        revision.unwrap_or_default()
    );
    output.print(&answer, text)
}
