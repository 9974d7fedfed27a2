//! `ombre console`: prints a link that opens the console, signed in.

use ombre_api::messages::SignInLink;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, typed};
use super::output::OutputFormat;

/// Prints the link.
pub fn run(args: &ControllerArgs, output: OutputFormat) -> anyhow::Result<()> {
    let link: SignInLink =
        typed(ControllerClient::new(args)?.post("/v1/session/link", &json!({})))?;
    let url = args.controller.join(&link.url)?;
    output.print(&json!({ "url": url.as_str() }), &url)
}
