//! What an Envoy shows of its configuration at `/config_dump` of its admin address.

use anyhow::Context;
use ombre_runtime::http_clients::address::admin_endpoint;
use ombre_runtime::http_clients::body::get;
use reqwest::{Client, Url};
use serde_json::Value;

/// The configuration of thousands of clusters has some MiB.
const SIZE_LIMIT: usize = 256 << 20;

/// Asks the Envoy with this admin address.
pub async fn read(client: &Client, admin: &Url) -> anyhow::Result<Value> {
    let url = admin_endpoint(admin, "/config_dump");
    let dump = get(client, url, SIZE_LIMIT).await;
    let dump = dump.context("it is not an Envoy admin endpoint")?;
    serde_json::from_slice(&dump).context("its response is not an Envoy config dump")
}
