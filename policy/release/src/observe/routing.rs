//! Whether Envoy routes a candidate's requests to it. Any misrouted request stops a promotion, and many take the share.
//!
//! A request that went to another version is misrouted. One that left the service may have taken a route of Envoy's own,
//! which takes both versions' requests alike: it is misrouted only where that happens to the candidate alone.

mod strays;

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::share::Share;

use super::Tick;
use crate::duration::{Millis, Moment};
use crate::machine::{Contact, Release, Routing};
use crate::samples::{Ending, EnvoyOutcomes, Outcomes, Row, Sample};
use crate::spec::ReleaseSpec;
use crate::wilson;
use strays::{CONFIRMING, Count, FEWEST_OF_ALL, OwnRoute, Strays, Suspicion};

/// Misrouting takes the share when it has lasted this long. Envoy's routes may arrive a moment after the policy.
const LASTING: Millis = Millis::from_secs(2);

/// A candidate that requests have reached loses its share after this many misrouted ones, of [`FEWEST_USERS`], if they
/// are surely a [`PART`] of its requests.
const FEWEST: f64 = 20.0;
const FEWEST_USERS: usize = 3;
const PART: f64 = 0.1;
/// The part for a candidate that has long been promoted: the stable version may no longer be fit for its users.
const PART_WHEN_PROMOTED: f64 = 0.5;
/// That part is measured over about this many requests.
const RECENT: f64 = 200.0;
/// Without reports, a candidate is silent when it has had none of this many requests that its share should bring.
const EXPECTED: f64 = 100.0;
const MOST_ROUTES: usize = 1024;
const SHOWN_ROUTES: usize = 8;

/// Where the requests of one release went.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoutingWatch {
    /// The routes on which requests for the candidate have missed it lately.
    strays: BTreeMap<String, Strays>,
    /// The routes on which requests for the stable version have left the service.
    own_routes: BTreeMap<String, OwnRoute>,
    /// The Envoys that have misrouted, each with when it last did and the requests that it has routed well since.
    envoys: BTreeMap<String, (Moment, u64)>,
    /// Counts that began at a higher share must not be judged by a lower one.
    highest: Share,
    is_reached: bool,
    recent_reached: f64,
    /// The requests that have reached the candidate since the last misrouted one.
    calm: u64,
    expected: f64,
    severe_since: Option<Moment>,
    routing: Option<Routing>,
    fires: bool,
}

impl RoutingWatch {
    /// Takes a whole tick.
    pub(super) fn observe(
        &mut self,
        service: &str,
        samples: &Tick,
        release: &Release,
        spec: &ReleaseSpec,
        now: Moment,
    ) {
        let (none, memory) = (Outcomes::default(), spec.settings.evidence.longest);
        let reports = samples.outcomes.get(service);
        let reports = reports.or_else(|| samples.unjudged.get(service));
        let elsewhere = samples.elsewhere.get(service).unwrap_or(&none);
        let share = release.phase.share();
        self.highest = self.highest.max(share);
        let reached = match reports {
            Some(reports) => total(&reports.candidate, is_served),
            None => self.observe_totals(service, samples, share),
        };
        let reports = reports.unwrap_or(&none);
        // Envoy routes to a candidate whose cluster it has, even if no host is up.
        let [unreachable, without_cluster] = [reports, elsewhere]
            .map(|rows| total(&rows.candidate, |ending| ending == Ending::Unreachable));
        self.is_reached |= reached > 0
            || unreachable > without_cluster
            || release.reach.contact == Contact::Reached;
        self.strays
            .retain(|_, strays| now.since(strays.last(Suspicion::None)) < memory);
        self.observe_stable(reports, elsewhere);
        self.observe_candidate(reports, elsewhere, now);

        let mut routes = self.strays.values();
        let is_new = routes.any(|strays| strays.last(Suspicion::Probable) == now);
        self.envoys.retain(|_, (last, _)| now.since(*last) < memory);
        if let Some(details) = samples.details.get(service) {
            self.observe_envoys(&details.envoys, is_new, now);
        }
        self.calm = if is_new {
            0
        } else {
            self.calm.saturating_add(reached)
        };
        self.routing = if self.strays.values().any(Strays::persists) {
            Some(Routing::Misrouted)
        } else if reached > 0 && self.calm >= CONFIRMING && self.envoys.is_empty() {
            Some(Routing::Follows)
        } else {
            // The share of an audience does not say how many requests it should bring.
            let is_expected = self.expected >= EXPECTED && !spec.is_limited;
            (is_expected && !self.is_reached).then_some(Routing::Silent)
        };

        let is_settled = release.promoted && release.raised.is_none_or(|at| now.since(at) > memory);
        let part = if is_settled { PART_WHEN_PROMOTED } else { PART };
        let since = self.severe_since.unwrap_or(now);
        self.severe_since = self.exceeds(part).then_some(since);
        self.fires = is_new && self.severe_since.is_some() && now.since(since) >= LASTING;
    }

    /// The misrouted requests including those of an early look, which can cause a rollback before its tick is whole.
    /// Counts nothing, because that tick has the same requests.
    pub(super) fn preview(
        &mut self,
        service: &str,
        samples: &Tick,
        release: &Release,
        spec: &ReleaseSpec,
        now: Moment,
    ) -> BTreeMap<String, u64> {
        let mut ahead = self.clone();
        ahead.observe(service, samples, release, spec, now);
        if ahead.routing == Some(Routing::Misrouted) {
            self.routing = ahead.routing;
        }
        ahead.misrouted()
    }

    /// What the last tick showed; `None` if nothing.
    pub(crate) const fn routing(&self) -> Option<Routing> {
        self.routing
    }

    /// Whether the candidate should lose its share.
    pub(super) const fn fires(&self) -> bool {
        self.fires
    }

    /// By route, the requests that were misrouted lately.
    pub(super) fn misrouted(&self) -> BTreeMap<String, u64> {
        let routes = self.strays.iter().filter(|(_, strays)| strays.count() > 0);
        let routes = routes.map(|(route, strays)| (route.clone(), strays.count()));
        routes.take(SHOWN_ROUTES).collect()
    }

    pub(super) fn forget_candidate(&mut self) {
        *self = Self {
            own_routes: std::mem::take(&mut self.own_routes),
            envoys: std::mem::take(&mut self.envoys),
            ..Self::default()
        };
    }

    /// Statistics show only that the candidate gets nothing. Returns the requests that it answered.
    fn observe_totals(&mut self, service: &str, samples: &Tick, share: Share) -> u64 {
        let Some(totals) = samples.releases.get(service) else {
            return 0;
        };
        match (&totals.candidate, &totals.stable) {
            (Sample::Counted(counts), _) => return counts.requests.saturating_sub(counts.errors),
            (Sample::Idle, Sample::Counted(stable)) => {
                self.expected += share.fraction() * stable.requests as f64;
            }
            _ => {}
        }
        0
    }

    fn observe_stable(&mut self, reports: &Outcomes, elsewhere: &Outcomes) {
        for row in &elsewhere.stable {
            if let Some(route) = entry(&mut self.own_routes, &row.route) {
                route.elsewhere = route.elsewhere.saturating_add(row.count(|_| true));
            }
        }
        for row in &reports.stable {
            if let Some(route) = self.own_routes.get_mut(&row.route) {
                route.served = route.served.saturating_add(row.count(is_served));
            }
        }
    }

    fn observe_candidate(&mut self, reports: &Outcomes, elsewhere: &Outcomes, now: Moment) {
        self.fade();
        // Clients that choose the candidate themselves must not take it from the users that it serves.
        let is_reached = self.is_reached;
        let decides = |row: &Row| row.decided || !is_reached;
        for row in &reports.candidate {
            if row.count(is_misrouted) > 0
                && let Some(strays) = entry(&mut self.strays, &row.route)
            {
                strays.misrouted.add(row, is_misrouted, decides(row), now);
            }
        }
        for row in elsewhere.candidate.iter().filter(|row| decides(row)) {
            if let Some(strays) = entry(&mut self.strays, &row.route) {
                strays.elsewhere.add(row, |_| true, true, now);
            }
        }
        for row in &reports.candidate {
            let served = row.count(is_served);
            if decides(row) {
                self.recent_reached += served as f64;
            }
            if let Some(strays) = self.strays.get_mut(&row.route) {
                strays.reached = strays.reached.saturating_add(served);
                strays.reached_since_last = strays.reached_since_last.saturating_add(served);
            }
        }
        for (route, strays) in &mut self.strays {
            let own_route = self.own_routes.get(route);
            strays.suspicion = strays
                .elsewhere
                .suspicion(own_route, self.highest, is_reached);
            if strays.last(Suspicion::Probable) == now {
                strays.reached_since_last = 0;
            }
        }
    }

    /// Only the Envoy that misrouted can show a fix, however long it is silent.
    fn observe_envoys(&mut self, envoys: &[EnvoyOutcomes], is_new: bool, now: Moment) {
        let misroutes = |envoy: &EnvoyOutcomes| total(&envoy.outcomes.candidate, is_misrouted) > 0;
        // Requests that left the service do not name their Envoy.
        let is_located = envoys.iter().any(misroutes);
        for envoy in envoys {
            if is_new && (misroutes(envoy) || !is_located) && self.envoys.len() < MOST_ROUTES {
                self.envoys.insert(envoy.node.clone(), (now, 0));
            } else if let Some((_, served)) = self.envoys.get_mut(&envoy.node) {
                *served = served.saturating_add(total(&envoy.outcomes.candidate, is_served));
            }
        }
        self.envoys.retain(|_, (_, served)| *served < CONFIRMING);
    }

    fn fade(&mut self) {
        let left = RECENT / (self.recent_reached + self.recent_misrouted()).max(RECENT);
        self.recent_reached *= left;
        for strays in self.strays.values_mut() {
            strays.misrouted.recent *= left;
            strays.elsewhere.recent *= left;
        }
    }

    fn proven(&self) -> impl Iterator<Item = &Count> {
        let routes = self.strays.values();
        routes.flat_map(|strays| strays.counts(Suspicion::Proven))
    }

    fn recent_misrouted(&self) -> f64 {
        self.proven().map(|count| count.recent).sum()
    }

    /// Whether more than this part of the candidate's requests is misrouted.
    fn exceeds(&self, part: f64) -> bool {
        let misrouted = self.recent_misrouted();
        if !self.is_reached {
            return misrouted >= FEWEST_OF_ALL;
        }
        let users: BTreeSet<_> = self.proven().flat_map(|count| &count.users).collect();
        let all = misrouted + self.recent_reached;
        misrouted >= FEWEST
            && users.len() >= FEWEST_USERS
            && wilson::lower(misrouted as u64, all as u64) > part
    }
}

fn entry<'m, T: Default>(routes: &'m mut BTreeMap<String, T>, name: &str) -> Option<&'m mut T> {
    if !routes.contains_key(name) && routes.len() < MOST_ROUTES {
        routes.insert(name.to_owned(), T::default());
    }
    routes.get_mut(name)
}

fn total<'r>(rows: impl IntoIterator<Item = &'r Row>, is_counted: fn(Ending) -> bool) -> u64 {
    let counts = rows.into_iter().map(|row| row.count(is_counted));
    counts.fold(0, u64::saturating_add)
}

fn is_misrouted(ending: Ending) -> bool {
    ending == Ending::Misrouted
}

/// A request without a cluster is unreachable, and one that is still waiting has no known cluster.
const fn is_served(ending: Ending) -> bool {
    !matches!(
        ending,
        Ending::Misrouted | Ending::Unreachable | Ending::Abandoned | Ending::ShortCircuited
    )
}
