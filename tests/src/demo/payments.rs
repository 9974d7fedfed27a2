//! The demo's second service, which the shop calls through Envoy.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::client::{Ask, HOST, ask};
use crate::load::{Load, Shot};
use crate::ports::Port;
use crate::upstream::{Callee, Upstream};

const POLICY: &str = include_str!("../../../envoy/demo-payments.yaml");
/// The shop's path that leads to a call.
const PATH: &str = "/shop/pay";
const IN_LANE: &str = "/shop/pay?color=pr-17";
/// A few requests a second give both versions a health.
const PACE: Duration = Duration::from_millis(200);

pub(super) struct Payments {
    pub(super) main: Upstream,
    pub(super) lane: Upstream,
    /// Over xDS, the shop is bound to the whole main listener, so its calls need another one.
    pub(super) listener: Port,
}

impl Payments {
    pub(super) async fn start(any: SocketAddr) -> Result<Self> {
        Ok(Self {
            main: Upstream::start("main", any).await?,
            lane: Upstream::start("pr-17", any).await?,
            listener: Port::free()?,
        })
    }

    /// Adds its route and its clusters to the text of `envoy/plain.yaml`.
    pub(super) fn add_to_envoy(&self, plain: &str) -> String {
        let catch_all = "- match: { prefix: / }";
        let route = "- { match: { prefix: /payments/ }, route: { cluster: payments } }";
        let mut text = plain.replace(catch_all, &format!("{route}\n{:24}{catch_all}", ""));
        for (name, upstream) in [("payments", &self.main), ("payments_pr17", &self.lane)] {
            let socket = json!({ "address": "127.0.0.1", "port_value": upstream.address().port() });
            let hosts = json!([{ "lb_endpoints": [{ "endpoint": { "address": { "socket_address": socket } } }] }]);
            text += &format!(
                "    - name: {name}\n      load_assignment: {{ cluster_name: {name}, endpoints: {hosts} }}\n"
            );
        }
        text
    }
}

/// Its entry in the policy's `services`.
pub(super) fn policy() -> String {
    POLICY.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

pub(super) fn callee(envoy: SocketAddr) -> Callee {
    Callee::new(envoy, HOST).only_for(PATH, "/payments/charge")
}

/// Users who pay. Every fifth one tests the lane.
pub(super) fn traffic(envoy: SocketAddr, users: u64) -> Result<Load> {
    let shots = (0..users).map(|user| {
        let path = if user % 5 == 0 { IN_LANE } else { PATH };
        Shot::new(
            "pay",
            Ask::get(path).header("x-user-id", format!("user-{user}")),
            None,
        )
    });
    Load::start(envoy, 1, PACE, shots.collect())
}

pub(super) fn print(envoy: SocketAddr) {
    println!(
        "  curl -s '{envoy}{IN_LANE}'\n      # the shop calls payments, where the color selects the version pr-17"
    );
}

/// Checks what [`print`] says.
pub(super) async fn check(envoy: SocketAddr) -> Result<()> {
    for (path, version) in [(PATH, "main"), (IN_LANE, "pr-17")] {
        let answer = ask(envoy, &Ask::get(path)).await?;
        ensure!(
            answer
                .hops()?
                .last()
                .is_some_and(|hop| hop.version == version),
            answer.seen()
        );
    }
    Ok(())
}
