//! `ombre recover`: brings back Envoys that are ahead of the controller and ignore what it publishes.

use ombre_api::messages::{RecoverRequest, RecoverResponse};

use super::controller_client::{ControllerArgs, ControllerClient, typed};
use super::output::OutputFormat;

/// `ombre recover`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The number that `ombre status` reports for the Envoy that is furthest ahead. It cannot be lowered afterwards.
    #[arg(long, value_name = "NUMBER")]
    pub above: u64,
}

/// Publishes above the revision.
pub(crate) fn run(args: &RecoverArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(&args.at)?;
    let answer: RecoverResponse =
        typed(client.post("/v1/recover", &RecoverRequest { above: args.above }))?;
    let text = format!(
        "published revision {}: Envoys apply it within seconds",
        answer.revision
    );
    output.print(&answer, text)
}
