//! Whether freezes and quorums wait for an Envoy. An Envoy that is not waited for may serve writes to a version that
//! does not own them any more.

use std::time::{Duration, Instant};

use ombre_api::envoys::Presence;

use super::Envoy;

/// An Envoy that disappeared may be cut off and still serve traffic. It counts as serving for this long:
/// twice the duration of a poll.
const SILENT: Duration = Duration::from_secs(60);
/// An Envoy that closed its connections has ended or reconnects within this time: the filter polls again
/// within 2 s, and Envoy's xDS client tries about five times.
const AWAY: Duration = Duration::from_secs(15);
/// The time in which an Envoy that came confirms its first policy. Until it has one, it sends all requests to its
/// default cluster.
const FIRST_POLICY: Duration = Duration::from_secs(15);

/// The time in which an Envoy whose poll has ended sends the next one.
const BETWEEN_POLLS: Duration = Duration::from_millis(500);

/// Takes the Envoys with one `node.id`, and marks those that are known to have ended. One that has closed its connections
/// may only be cut off.
pub(super) fn mark_replaced(envoys: &mut [Envoy], now: Instant) {
    let replaced = Vec::from_iter(envoys.iter().map(|old| {
        let others = envoys.iter().filter(|it| it.id != old.id && !it.is_missing);
        let is_parent = |it: &Envoy| it.predecessor.is_some() && it.predecessor == old.id.instance;
        let is_hot_restarted = old.left && old.away(now) >= AWAY && others.clone().any(is_parent);
        // While several Envoys share the ID, a new process may be the restart of any of them.
        let was_alone = || {
            let mut namesakes = others.clone().filter(|it| !is_parent(it));
            !namesakes.any(|it| (it.first_seen..=it.last_seen).contains(&old.last_seen))
        };
        let has_successor = others.clone().any(|it| it.first_seen > old.last_seen);
        is_hot_restarted || has_successor && (old.is_missing || old.left && was_alone())
    }));
    for (envoy, replaced) in envoys.iter_mut().zip(replaced) {
        envoy.replaced = replaced;
    }
}

impl Envoy {
    /// `published` is since when there has been a policy.
    pub(super) fn presence_at(&self, now: Instant, published: Option<Instant>) -> Presence {
        let away = self.away(now);
        let offered = published.map(|published| published.max(self.first_seen));
        let is_late =
            offered.is_some_and(|offered| now.saturating_duration_since(offered) >= FIRST_POLICY);
        if self.replaced || self.left && away >= AWAY {
            Presence::Left
        } else if is_late && !self.confirmed {
            Presence::Unconfirmed
        } else if away >= SILENT {
            Presence::Silent
        } else {
            Presence::Serving
        }
    }

    /// Whether it is served now, or was so within `grace`: it polls again at once. A ramp needs its counters.
    pub fn is_served(&self, grace: Duration) -> bool {
        let away = self.last_seen.elapsed();
        self.presence == Presence::Serving && away < grace.max(BETWEEN_POLLS)
    }

    /// Whether it gets documents now, or did until a moment ago.
    pub(super) fn is_connected(&self, now: Instant) -> bool {
        !self.left && !self.replaced && self.away(now) < SILENT
    }
}
