//! Services that call each other through Envoy: frontend, orders and payments, each with the policy of
//! `ombre init --canary`. Their upstreams forward nothing but `baggage`. The chains of one test share an Envoy.
mod blame;
mod keys;
mod users;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::poll::eventually;
use ombre_tests::release::text;
use ombre_tests::standing::{Clients, Gateway, GatewaySettings, Service, ServiceSettings};
use ombre_tests::upstream::Callee;

const ROLES: [&str; 3] = ["frontend", "orders", "payments"];
const COLOR: &str = "x-envoy-traffic-color";
const DEADLINE: Duration = Duration::from_secs(120);

/// Three running services, each of which calls the next.
#[derive(Clone, Copy)]
struct Chain<'g> {
    gateway: &'g Gateway,
    frontend: &'g Service,
    orders: &'g Service,
    payments: &'g Service,
}

/// The services `NAME-frontend`, `NAME-orders` and `NAME-payments`. The v2 of payments is the lane `pr-17`.
fn declare(name: &str, shared_fields: &str) -> [ServiceSettings; 3] {
    let [frontend, orders, payments] =
        ROLES.map(|role| ServiceSettings::new(&format!("{name}-{role}")).with(shared_fields));
    [
        frontend,
        orders.with(&format!("behind: [{name}-frontend]")),
        payments.with(&format!("behind: [{name}-orders]\ncolors: {{ pr-17: v2 }}")),
    ]
}

/// The version at each hop of a successful request.
fn versions(answer: &Answer) -> Result<Vec<String>> {
    ensure!(answer.status == 200, answer.seen());
    Ok(answer.hops()?.into_iter().map(|hop| hop.version).collect())
}

/// As [`eventually`], for a condition that takes many seconds and is costly to check.
async fn in_time<T>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut pace = tokio::time::interval(Duration::from_millis(500));
    eventually(DEADLINE, what, async || {
        pace.tick().await;
        attempt().await
    })
    .await
}

impl<'g> Chain<'g> {
    fn connect(gateway: &'g Gateway, name: &str) -> Result<Self> {
        let [frontend, orders, payments] =
            ROLES.map(|role| gateway.service(&format!("{name}-{role}")));
        let chain = Self {
            gateway,
            frontend: frontend?,
            orders: orders?,
            payments: payments?,
        };
        chain.set_calls(chain.frontend, chain.orders, Callee::keeping_cookies);
        chain.set_calls(chain.orders, chain.payments, std::convert::identity);
        Ok(chain)
    }

    fn set_calls(self, caller: &Service, callee: &Service, manner: fn(Callee) -> Callee) {
        for upstream in [&caller.stable, &caller.canary, &caller.v2] {
            upstream.set_callee(manner(Callee::new(
                self.gateway.envoy.address(),
                &callee.name,
            )));
        }
    }

    const fn services(self) -> [&'g Service; 3] {
        [self.frontend, self.orders, self.payments]
    }

    fn read(self) -> Ask {
        self.frontend.get("/cart")
    }

    fn clients(self, request: Ask, rate: u32) -> Clients {
        Clients::start(self.gateway.envoy.address(), request, rate)
    }

    async fn release(self, service: &Service, build: &str) -> Result<()> {
        let line = format!("release {} --build {build} --slot canary", service.name);
        self.gateway.ombre(&line).await.map(drop)
    }

    /// Waits until the status of a service has this text.
    async fn status_says(self, service: &Service, expected: &str) -> Result<()> {
        in_time(expected, async || {
            let status = self
                .gateway
                .ombre(&format!("status {}", service.name))
                .await?;
            ensure!(status.contains(expected), status);
            Ok(())
        })
        .await
    }

    /// The text of each alert of a service.
    async fn alerts(self, service: &Service) -> Result<Vec<String>> {
        let path = format!("/v1/history?service={}&limit=1000", service.name);
        let history = self.gateway.controller.json(&path).await?;
        let entries = history["entries"].as_array().context("no entries")?;
        let alerts = entries.iter().filter(|entry| entry["kind"] == "alert");
        Ok(alerts
            .map(|alert| text(alert, "/detail/text").to_owned())
            .collect())
    }
}
