//! Whether freezes and quorums wait for an Envoy. An Envoy that is not waited for may serve writes to a version that
//! does not own them any more.

use std::time::{Duration, Instant};

use ombre_api::views::Presence;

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

/// The old process of a hot restart exits within this time: Envoy's default `--parent-shutdown-time-s`, and a minute.
const HOT_RESTART: Duration = Duration::from_secs(16 * 60);

/// The time in which an Envoy whose poll has ended sends the next one.
const BETWEEN_POLLS: Duration = Duration::from_millis(500);

/// Takes the Envoys with one `node.id`, and marks those that have left soon after the newest one came.
pub(super) fn mark_hot_restarted(envoys: &mut [Envoy]) {
    let serving = envoys.iter().filter(|it| it.presence == Presence::Serving);
    let Some(successor) = serving.map(|it| it.first_seen).max() else {
        return;
    };
    for old in envoys.iter_mut().filter(|it| it.presence == Presence::Left) {
        let overlap = old.last_seen.checked_duration_since(successor);
        old.replaced |= old.first_seen < successor && overlap.is_some_and(|it| it <= HOT_RESTART);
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
    pub(crate) fn is_served(&self, grace: Duration) -> bool {
        let away = self.last_seen.elapsed();
        self.presence == Presence::Serving && away < grace.max(BETWEEN_POLLS)
    }

    /// Whether it gets documents now, or did until a moment ago.
    pub(super) fn is_connected(&self, now: Instant) -> bool {
        !self.left && !self.replaced && self.away(now) < SILENT
    }
}
