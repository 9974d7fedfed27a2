//! The demo's own page: buttons that start a release and break its candidate, and what to watch in the console.

use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use axum::http::StatusCode;
use axum::response::Html;
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::shoppers;
use crate::controller::Controller;
use crate::orders::{self, Orders};
use crate::upstream::{Faults, Upstream};

const PAGE: &str = include_str!("tour.html");
const POLICY: &str = include_str!("../../../envoy/demo-policy.yaml");
const RELEASE: &str = include_str!("../../../envoy/demo-tour.yaml");
const PIPELINE: &str = include_str!("../../../envoy/demo-pipeline.yaml");
const DEPLOY: &str = r#"#!/bin/sh -e
# Stands for your deployment tool. A build whose ID begins with `broken` refuses every checkout.
curl -sSf ADDRESS -H 'content-type: application/json' -d "{\"deploy\": {\"slot\": \"$OMBRE_SLOT\", \"build\": \"$OMBRE_BUILD\"}}"
sleep 2
"#;
/// Continues the `degrade` block of [`RELEASE`].
const PROTECTION: &str = "  rescue: {}\nlocal_breaker: true\n";
/// The build of v2 in the demo's policy.
const BUILD: &str = "bld-b71c004";

/// The running page.
pub(super) struct Tour {
    pub(super) address: SocketAddr,
    pressed: mpsc::Receiver<Button>,
    /// Whether the policy has a sync log.
    pub(super) has_stores: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Button {
    Release,
    ProtectedRelease,
    BrokenCheckout,
    Slow,
    Failing,
    Dead,
    Healthy,
    Restart,
    Pipeline,
    TwoStores,
    /// The demo's deploy script presses this one.
    Deploy {
        slot: String,
        build: String,
    },
}

impl Tour {
    /// Serves the page, which links to the console at this address.
    pub(super) async fn start(console: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (sender, pressed) = mpsc::channel(16);
        let press = async move |Json(button): Json<Button>| match sender.send(button).await {
            Ok(()) => StatusCode::NO_CONTENT,
            Err(_) => StatusCode::GONE,
        };
        let page = Html(PAGE.replace("CONSOLE", &console.to_string()));
        let router = Router::new().route("/", get(page).post(press));
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(Self {
            address,
            pressed,
            has_stores: false,
        })
    }

    /// Does what the buttons have asked for since the last call.
    pub(super) fn follow(
        &mut self,
        policy: &Path,
        [v1, v2]: [&Upstream; 2],
        controller: &mut Controller,
    ) -> Result<()> {
        let faults = |fail, delay_ms| {
            v2.set_forbidden(None);
            v2.set_faults(Faults {
                fail,
                delay_ms,
                ..Faults::default()
            })
        };
        while let Ok(button) = self.pressed.try_recv() {
            if matches!(
                button,
                Button::Release | Button::ProtectedRelease | Button::Pipeline | Button::TwoStores
            ) {
                self.has_stores = matches!(button, Button::TwoStores);
            }
            match button {
                Button::Release => std::fs::write(policy, new_release("")?)?,
                Button::ProtectedRelease => {
                    faults(0.0, 0);
                    std::fs::write(policy, new_release(PROTECTION)?)?;
                }
                Button::BrokenCheckout => {
                    faults(0.0, 0);
                    v2.set_forbidden(Some(shoppers::CHECKOUT));
                }
                Button::Slow => faults(0.0, 600),
                Button::Failing => faults(0.3, 0),
                Button::Dead => faults(1.0, 0),
                Button::Healthy => faults(0.0, 0),
                Button::Restart => controller.restart()?,
                Button::Pipeline => self.prepare_pipeline(policy, PIPELINE)?,
                Button::TwoStores => {
                    let log = orders::sync_log(v1.address(), v2.address());
                    self.prepare_pipeline(
                        policy,
                        &PIPELINE.replace("degrade: {}", &format!("degrade: {{ {log} }}")),
                    )?;
                    if v1.orders().is_none() {
                        v1.set_orders(Orders::new("v1", "v2", controller)?);
                        v2.set_orders(Orders::new("v2", "v1", controller)?);
                    }
                }
                Button::Deploy { slot, build } => {
                    let upstream = if slot == v1.version() { v1 } else { v2 };
                    upstream.set_faults(Faults::default());
                    upstream
                        .set_forbidden(build.starts_with("broken").then_some(shoppers::CHECKOUT));
                }
            }
        }
        Ok(())
    }

    /// Writes the policy with a home slot, and a deploy script beside it.
    fn prepare_pipeline(&self, policy: &Path, text: &str) -> Result<()> {
        let script = policy.with_file_name("deploy");
        std::fs::write(
            &script,
            DEPLOY.replace("ADDRESS", &self.address.to_string()),
        )?;
        std::fs::set_permissions(script, Permissions::from_mode(0o755))?;
        Ok(std::fs::write(policy, text)?)
    }
}

/// The demo's policy with an automatic ramp, and with another build of v2, which begins a new release.
fn new_release(more: &str) -> Result<String> {
    let (service, _) = POLICY
        .split_once("    rollout:")
        .context("the demo's policy has no `rollout`")?;
    let build = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let release: String = RELEASE
        .lines()
        .chain(more.lines())
        .map(|line| format!("    {line}\n"))
        .collect();
    Ok(service.replace(BUILD, &format!("bld-{build:x}")) + &release + &shoppers::experiment())
}
