//! Statistics that an Envoy pushed to a controller that does not lead. They are cumulative, so that the leader needs only the
//! newest ones of each Envoy, whichever controller got those before.

use std::time::Duration;

use ombre_release::duration::{Millis, Moment};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::message::PushedScrape;
use super::{PushedStatistics, ScrapeRequest};

/// The most bytes that are sent to the leader at once: those of 500 Envoys with 100 busy clusters. The others follow.
const MOST: usize = 16 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct Forwarded {
    node: String,
    pushed: PushedScrape,
    /// How long ago it came.
    age: Duration,
}

impl PushedStatistics {
    /// From now on this is kept of each message.
    pub fn want(&self, wanted: ScrapeRequest) {
        self.table.lock().wanted = wanted;
    }

    /// What has come since the last call, for the leader. Empty if there is nothing.
    pub fn news(&self, now: Instant) -> Vec<u8> {
        let mut table = self.table.lock();
        table.forget_silent(now);
        let mut news = Vec::new();
        for (node, envoy) in table.envoys.iter_mut().filter(|(_, envoy)| !envoy.is_read) {
            let forwarded = Forwarded {
                node: node.clone(),
                pushed: PushedScrape {
                    scrape: (*envoy.scrape).clone(),
                    started: envoy.started,
                    problem: envoy.problem.clone(),
                },
                age: now.saturating_duration_since(envoy.arrived),
            };
            let bytes = postcard::to_vec(&forwarded).unwrap_or_default();
            if news.len() + bytes.len() > MOST {
                break;
            }
            news.extend(bytes);
            envoy.is_read = true;
        }
        news
    }

    /// Takes what Envoys have pushed to another controller. Whether all of it can be read.
    pub fn take_over(&self, mut news: &[u8], at: Moment, now: Instant) -> bool {
        while !news.is_empty() {
            let Ok((forwarded, rest)) = postcard::take_from_bytes::<Forwarded>(news) else {
                return false;
            };
            news = rest;
            let Forwarded {
                node,
                mut pushed,
                age,
            } = forwarded;
            // By the clock of this controller.
            let millis = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            pushed.scrape.at = at.before(Millis::new(millis));
            let arrived = now.checked_sub(age).unwrap_or(now);
            // What is refused is older than what is known.
            let _ = self.keep(&node, pushed, arrived);
        }
        true
    }
}
