//! What the controller calls over HTTP, on one port of loopback: each Envoy's admin address, the slots' stores, and a gate.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use reqwest::Url;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::statistics::Statistics;

/// By the position of their Envoy.
type AllStatistics = Arc<Vec<Arc<Mutex<Statistics>>>>;

pub struct Peers {
    pub address: SocketAddr,
    pub gate: Arc<Mutex<Gate>>,
}

#[derive(Debug, Default)]
pub struct Gate {
    pub is_open: bool,
    pub questions: u64,
}

impl Peers {
    /// Serves until the runtime ends.
    pub async fn start(statistics: Vec<Arc<Mutex<Statistics>>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let gate = Arc::<Mutex<Gate>>::default();
        let router = Router::new()
            .route("/gate", post(ask_gate).with_state(Arc::clone(&gate)))
            .route("/envoys/{envoy}/server_info", get(server_info))
            .route("/envoys/{envoy}/stats", get(stats))
            .route("/apply", post(async |_change: String| {}))
            .with_state(Arc::new(statistics));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { address, gate }
    }

    pub fn admin(&self, envoy: usize) -> Url {
        format!("http://{}/envoys/{envoy}", self.address)
            .parse()
            .unwrap()
    }
}

/// The `node.id` of the Envoy at this position.
pub fn node(envoy: usize) -> String {
    format!("edge-{envoy}")
}

async fn ask_gate(State(gate): State<Arc<Mutex<Gate>>>, _question: String) -> StatusCode {
    let mut gate = gate.lock();
    gate.questions += 1;
    match gate.is_open {
        true => StatusCode::OK,
        false => StatusCode::FORBIDDEN,
    }
}

async fn server_info(Path(envoy): Path<usize>) -> Json<Value> {
    Json(json!({ "node": { "id": node(envoy) } }))
}

async fn stats(State(all): State<AllStatistics>, Path(envoy): Path<usize>) -> String {
    all[envoy].lock().to_string()
}
