//! The demo upstream's own store of orders, which it keeps in sync with the other version's through the sync log.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::{Ask, ask};
use crate::controller::Controller;
use crate::http;

/// `PUT` writes an order at `PATH/ID/REVISION`.
pub const PATH: &str = "/shop/orders/";
/// The upstream's path that applies a change.
pub const APPLY: &str = "/orders/apply";
const TIMEOUT: Duration = Duration::from_secs(5);

/// One version's store.
#[derive(Debug)]
pub struct Orders {
    version: String,
    peer: String,
    log: String,
    token: String,
    client: reqwest::Client,
    content: Mutex<Content>,
}

/// What a store has.
#[derive(Clone, Debug, Default)]
pub struct Content {
    /// By ID.
    pub rows: BTreeMap<u64, Order>,
    /// How many of its own writes were sent back to it.
    pub echoes: u64,
}

/// The whole state of an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    id: u64,
    /// What the client wrote.
    pub revision: u64,
    written_by: String,
    ts: u64,
}

/// An entry of the sync log.
#[derive(Deserialize)]
pub(crate) struct Entry {
    payload: Order,
}

impl Orders {
    /// An empty store that posts its changes for `peer`.
    ///
    /// # Errors
    /// When there is no HTTP client.
    pub fn new(version: &str, peer: &str, controller: &Controller) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            version: version.to_owned(),
            peer: peer.to_owned(),
            log: format!("http://{}/v1/services/shop/sync-log", controller.address()),
            token: controller.token(),
            client: http::client()?,
            content: Mutex::default(),
        }))
    }

    /// Its content, locked.
    pub fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes `ID/REVISION`.
    pub(crate) async fn write(&self, target: &str) -> Result<()> {
        let (id, revision) = target.split_once('/').unwrap_or_default();
        self.save(Order {
            id: id.parse()?,
            revision: revision.parse()?,
            written_by: self.version.clone(),
            ts: SystemTime::now()
                .duration_since(UNIX_EPOCH)?
                .as_millis()
                .try_into()?,
        })
        .await
    }

    pub(crate) async fn apply(&self, entry: Entry) -> Result<()> {
        self.content().echoes += u64::from(entry.payload.written_by == self.version);
        self.save(entry.payload).await
    }

    /// Like change data capture, it also posts the changes that it applies.
    async fn save(&self, order: Order) -> Result<()> {
        let change = json!({ "src_ver": self.version, "dst_ver": self.peer, "pk": order.id, "payload": order, "ts": order.ts });
        let post = self
            .client
            .post(&self.log)
            .bearer_auth(&self.token)
            .timeout(TIMEOUT);
        post.json(&[change]).send().await?.error_for_status()?;
        let rows = &mut self.content().rows;
        if rows.get(&order.id).is_none_or(|known| known.ts < order.ts) {
            rows.insert(order.id, order);
        }
        Ok(())
    }
}

/// The key of `degrade` that syncs the upstreams v1 and v2 at these addresses.
pub fn sync_log(v1: SocketAddr, v2: SocketAddr) -> String {
    format!("sync_log: {{ apply_urls: {{ v1: 'http://{v1}{APPLY}', v2: 'http://{v2}{APPLY}' }} }}")
}

/// Writes an order through Envoy, each revision as another user. Returns whether that was acknowledged.
pub async fn put(envoy: SocketAddr, id: u64, revision: u64) -> bool {
    let write = Ask::new("PUT", &format!("{PATH}{id}/{revision}"))
        .header("x-user-id", revision.to_string());
    ask(envoy, &write)
        .await
        .is_ok_and(|answer| answer.status == 200)
}
