//! `ombre console`: prints a link that opens the console, signed in.

use ombre_api::messages::SignInLink;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, typed};
use super::output::OutputFormat;

/// Prints the link.
pub(crate) fn run(args: &ControllerArgs, output: OutputFormat) -> anyhow::Result<()> {
    let client = ControllerClient::new(args)?;
    let link: SignInLink = typed(client.post("/v1/session/link", &json!({})))?;
    let url = client
        .fallback()
        .unwrap_or(&args.controller)
        .join(&link.url)?;
    output.print(&json!({ "url": url.as_str() }), &url)
}
