//! The requests that missed the candidate on one route, and whether a route of Envoy's own explains them.

use std::collections::BTreeSet;

use ombre_plan::share::Share;

use crate::duration::{Millis, Moment};
use crate::samples::{Ending, Row};
use crate::timing::HANG;

/// A candidate that has had no request loses its share after this many misrouted ones.
pub(super) const FEWEST_OF_ALL: f64 = 7.0;
/// This many requests that reach the candidate confirm a fix, and as many for each that did between two misrouted ones.
pub(super) const CONFIRMING: u64 = 10;
/// The evidence, in nats, that chance does not explain which users' requests leave the service.
const LIKELY: f64 = 11.0;
/// At least this fraction of the users is assumed to use only Envoy's own routes: busy users distort request counts.
const OWN_ROUTE_USERS: f64 = 0.25;
/// A slow candidate looks unreached until its first request is counted. That is waited for, and where the stable version's
/// requests leave the service too, until one that hangs has been reported.
const FIRST_RESPONSE: Millis = Millis::from_secs(4);
const MOST_USERS: usize = 64;

/// The requests for the candidate on one route, since the first that missed it.
#[derive(Debug, Clone, Default)]
pub(super) struct Strays {
    pub(super) misrouted: Count,
    pub(super) elsewhere: Count,
    /// Whether those that went elsewhere are misrouted too.
    pub(super) suspicion: Suspicion,
    pub(super) reached: u64,
    pub(super) reached_since_last: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Count {
    all: u64,
    /// The recent ones that can take the share.
    pub(super) recent: f64,
    pub(super) users: BTreeSet<u32>,
    first: Option<Moment>,
    last: Moment,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Suspicion {
    #[default]
    None,
    Probable,
    Proven,
}

/// The requests for the stable version on one route, since the first that left the service.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OwnRoute {
    pub(super) elsewhere: u64,
    pub(super) served: u64,
}

impl Strays {
    /// The misrouted requests, and those that went elsewhere if they are at least so suspicious.
    pub(super) fn counts(&self, least: Suspicion) -> impl Iterator<Item = &Count> {
        let elsewhere = (self.suspicion >= least).then_some(&self.elsewhere);
        std::iter::once(&self.misrouted).chain(elsewhere)
    }

    pub(super) fn count(&self) -> u64 {
        let counts = self.counts(Suspicion::Probable);
        counts.fold(0, |sum, count| sum.saturating_add(count.all))
    }

    pub(super) fn last(&self, least: Suspicion) -> Moment {
        let moments = self.counts(least).map(|count| count.last);
        moments.max().unwrap_or_default()
    }

    /// Whether too few requests have reached the candidate since the last misrouted one to show a fix.
    pub(super) fn persists(&self) -> bool {
        let before = self.reached.saturating_sub(self.reached_since_last);
        let gap = before.checked_div(self.count());
        gap.is_some_and(|gap| self.reached_since_last < CONFIRMING.saturating_mul(gap.max(1)))
    }
}

impl Count {
    pub(super) fn add(
        &mut self,
        row: &Row,
        is_counted: fn(Ending) -> bool,
        decides: bool,
        now: Moment,
    ) {
        let count = row.count(is_counted);
        self.all = self.all.saturating_add(count);
        self.first.get_or_insert(now);
        self.last = now;
        if decides {
            self.recent += count as f64;
            if self.users.len() < MOST_USERS {
                self.users.extend(row.unit);
            }
        }
    }

    /// Whether these requests left the service because they were for the candidate.
    pub(super) fn suspicion(
        &self,
        own_route: Option<&OwnRoute>,
        share: Share,
        is_reached: bool,
    ) -> Suspicion {
        // If the route were Envoy's own, each of these users would be a coincidence: of having the candidate, or of
        // sending no request that stays in the service.
        let has_candidate = own_route.map_or(share.fraction(), |_| 1.0);
        let leaves = own_route.map_or(0.0, |route| {
            route.elsewhere as f64 / (route.elsewhere as f64 + route.served as f64)
        });
        let patience = own_route.map_or(FIRST_RESPONSE, |_| HANG);
        let is_early = self
            .first
            .is_none_or(|first| self.last.since(first) < patience);
        let chance = if is_reached || is_early {
            has_candidate
        } else {
            has_candidate.min(leaves.max(OWN_ROUTE_USERS))
        };
        if share > Share::ZERO && self.users.len() as f64 * -chance.ln() >= LIKELY {
            Suspicion::Proven
        } else if !is_reached && own_route.is_none() && self.all as f64 >= FEWEST_OF_ALL {
            Suspicion::Probable
        } else {
            Suspicion::None
        }
    }
}
