//! The demo's experiment: new users who look at the cart, and buy more often if the service shows them a green button.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};

use crate::client::{Ask, ask};
use crate::controller::Controller;
use crate::http;

/// 20 shoppers a second give a winner within two minutes.
const PACE: Duration = Duration::from_millis(50);
/// No route of the policy names this endpoint, so ombre has to learn it.
pub(super) const CHECKOUT: &str = "/cart/checkout";

/// Sends shoppers to this Envoy until the demo ends, and their orders to the controller.
pub(super) fn start(envoy: SocketAddr, controller: &Controller) -> Result<()> {
    let events = format!("http://{}/v1/services/shop/events", controller.address());
    let (client, token) = (http::client()?, controller.token());
    tokio::spawn(async move {
        let mut ticks = interval(PACE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for number in 0..u64::MAX {
            ticks.tick().await;
            let post = client.post(&events).bearer_auth(&token);
            // A shopper who meets an error leaves.
            tokio::spawn(visit(envoy, number, post));
        }
    });
    Ok(())
}

async fn visit(envoy: SocketAddr, number: u64, post: reqwest::RequestBuilder) -> Result<()> {
    let user = format!("shopper-{number}");
    let page = ask(envoy, &Ask::get("/shop/cart").header("x-user-id", &user))
        .await?
        .echo()?;
    let is_green = page
        .header("x-ombre-features")
        .is_some_and(|it| it.contains("green"));
    if number % 10 >= if is_green { 3 } else { 2 } {
        return Ok(());
    }
    let checkout = Ask::new("POST", CHECKOUT).header("x-user-id", &user);
    if ask(envoy, &checkout).await?.status != 200 {
        return Ok(());
    }
    ask(
        envoy,
        &Ask::new("POST", "/api/v1/orders").header("x-user-id", &user),
    )
    .await?;
    let order = json!({ "id": number, "event": "order", "unit": user, "value": 10 + number % 37 });
    post.json(&json!({ "events": [order] })).send().await?;
    Ok(())
}
