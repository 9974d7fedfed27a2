//! Lets a few streams meet the candidate. Their clients would otherwise first reconnect when the deployment to home cuts
//! them off, and the stable build is gone.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::StreamState;
use ombre_plan::share::Share;

use crate::duration::{Millis, Moment};
use crate::tick::Side;
use crate::timing::ROUND_TRIP;
use crate::view::ReleaseView;

const USERS_PER_ENDPOINT: usize = 8;
const MOST_ENDPOINTS: usize = 2;
/// Bounds the memory where each user has a path of its own.
const MOST_KNOWN: usize = 1024;
/// Filters list their streams every five seconds, and at once when the share changes.
const LISTED: Millis = Millis::from_secs(6);
/// The time in which the order reaches the filters, and their clients reconnect.
const PATIENCE: Millis = Millis::from_secs(15);

#[derive(Debug, Clone, Default)]
pub(super) struct Reconnects {
    /// When each endpoint and user was last listed as movable.
    movable: BTreeMap<(String, u32), Moment>,
    /// The endpoints at which the candidate has had a stream.
    met: BTreeSet<String>,
    order: Order,
}

#[derive(Debug, Clone, Default)]
enum Order {
    #[default]
    Unneeded,
    /// The users of each endpoint.
    Given(Moment, BTreeMap<String, Vec<u32>>),
    /// A release closes streams only once.
    Over,
}

impl Reconnects {
    pub(super) fn observe(
        &mut self,
        (side, state): (Side, StreamState),
        (endpoint, user): (String, u32),
        now: Moment,
    ) {
        match (side, state) {
            (Side::Stable, StreamState::Movable) if self.movable.len() < MOST_KNOWN => {
                self.movable.insert((endpoint, user), now);
            }
            (Side::Candidate, StreamState::Open) if self.met.len() < MOST_KNOWN => {
                self.met.insert(endpoint);
            }
            _ => {}
        }
    }

    pub(super) fn advance(&mut self, view: ReleaseView<'_>, now: Moment) {
        self.movable.retain(|_, at| now.since(*at) < LISTED);
        match self.order {
            Order::Unneeded if is_due(view, now) => {
                let users = self.unmet_users();
                if !users.is_empty() {
                    self.order = Order::Given(now, users);
                }
            }
            Order::Given(at, _) if now.since(at) >= PATIENCE => self.order = Order::Over,
            _ => {}
        }
    }

    /// The users whose streams filters are to close.
    pub(super) fn users(&self) -> Vec<u32> {
        match &self.order {
            Order::Given(_, users) => users.values().flatten().copied().collect(),
            Order::Unneeded | Order::Over => Vec::new(),
        }
    }

    /// Whether the candidate has yet to show that it takes the streams that are being closed.
    pub(super) fn is_pending(&self) -> bool {
        match &self.order {
            Order::Unneeded => !self.unmet_users().is_empty(),
            Order::Given(_, users) => users.keys().any(|it| !self.met.contains(it)),
            Order::Over => false,
        }
    }

    /// Some of those at the busiest endpoints that the candidate has not had.
    fn unmet_users(&self) -> BTreeMap<String, Vec<u32>> {
        let mut users = BTreeMap::<_, Vec<_>>::new();
        for (endpoint, user) in self.movable.keys().filter(|(it, _)| !self.met.contains(it)) {
            users.entry(endpoint.clone()).or_default().push(*user);
        }
        let mut users = Vec::from_iter(users);
        users.sort_by_key(|(_, users)| std::cmp::Reverse(users.len()));
        users.truncate(MOST_ENDPOINTS);
        for (_, users) in &mut users {
            users.truncate(USERS_PER_ENDPOINT);
        }
        users.into_iter().collect()
    }
}

/// Whether the release has come far enough to close streams. A hotfix has no time for that.
pub(super) fn is_late(view: ReleaseView<'_>) -> bool {
    (view.share() >= Share::whole_percent(50) || view.is_at_cap())
        && !(view.terms.keeps_streams || view.terms.is_urgent || view.terms.is_rolling)
        && !view.release.promoted
}

fn is_due(view: ReleaseView<'_>, now: Moment) -> bool {
    is_late(view) && view.time_since_raise(now) >= ROUND_TRIP
}
