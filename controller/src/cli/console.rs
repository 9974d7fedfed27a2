//! `ombre console`: prints a link that opens the console, signed in.

use anyhow::Context;
use serde_json::{Value, json};

use super::controller_client::{ControllerArgs, ControllerClient};
use super::output::OutputFormat;

/// Prints the link.
pub fn run(args: &ControllerArgs, output: OutputFormat) -> anyhow::Result<()> {
    let answer = ControllerClient::new(args)?.post("/v1/session/link", &json!({}))?;
    let url = answer.get("url").and_then(Value::as_str);
    let url = args
        .controller
        .join(url.context("no `url` in the answer")?)?;
    output.print(&json!({ "url": url.as_str() }), &url)
}
