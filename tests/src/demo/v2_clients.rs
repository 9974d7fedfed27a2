//! Clients that ask for API version 2, and a record of which version answered them.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::shoppers::CHECKOUT;
use crate::client::{Ask, ask};

/// The requests in a second.
const RATE: u32 = 20;
/// One request in so many is a checkout. It is prime, so that all users take turns.
const CHECKOUT_INTERVAL: u64 = 7;
/// The length of the record.
const SECONDS: usize = 90;
/// The default of `degrade.sustained.latency`.
const SLOW: Duration = Duration::from_millis(800);

/// The clients and their record. Clones share it.
#[derive(Clone, Default)]
pub(super) struct V2Clients {
    /// Oldest first. The last second is not over yet.
    seconds: watch::Sender<VecDeque<Answers>>,
}

/// The requests that ended in one second.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Answers {
    v2: u32,
    v1: u32,
    slow: u32,
    failed: u32,
}

impl V2Clients {
    /// Sends requests of so many users to this Envoy until the demo ends. A slow answer does not delay the next request.
    pub(super) fn start(&self, envoy: SocketAddr, users: u64) {
        let clients = self.clone();
        tokio::spawn(async move {
            let mut ticks = interval(Duration::from_secs(1) / RATE);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            for number in 0..u64::MAX {
                ticks.tick().await;
                if number.is_multiple_of(u64::from(RATE)) {
                    clients.begin_second();
                }
                tokio::spawn(clients.clone().request(envoy, number, users));
            }
        });
    }

    /// The complete seconds, oldest first.
    pub(super) fn record(&self) -> Vec<Answers> {
        let mut seconds = Vec::from(self.seconds.borrow().clone());
        seconds.pop();
        seconds
    }

    fn begin_second(&self) {
        self.seconds.send_modify(|seconds| {
            if seconds.len() > SECONDS {
                seconds.pop_front();
            }
            seconds.push_back(Answers::default());
        });
    }

    async fn request(self, envoy: SocketAddr, number: u64, users: u64) {
        // The experiment would count a request to `/api/v2/` as a purchase.
        let request = match number % CHECKOUT_INTERVAL {
            0 => Ask::new("POST", CHECKOUT),
            _ => Ask::get("/shop/cart"),
        };
        let request = request
            .header("accept", "application/vnd.api+v2")
            .header("x-user-id", format!("user-{}", number % users));
        let sent = Instant::now();
        let answer = ask(envoy, &request).await.ok();
        let success = answer.filter(|answer| answer.status == 200);
        let echo = success.and_then(|answer| answer.echo().ok());
        self.seconds.send_modify(|seconds| {
            let Some(second) = seconds.back_mut() else {
                return;
            };
            match echo {
                None => second.failed += 1,
                Some(_) if sent.elapsed() > SLOW => second.slow += 1,
                Some(echo) if echo.version == "v2" => second.v2 += 1,
                Some(_) => second.v1 += 1,
            }
        });
    }
}
