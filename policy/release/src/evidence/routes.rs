//! Watches every named route with a few counters. A route that is clearly worse at the candidate holds the ramp; only a
//! critical one has a judge of its own, and can fail the candidate back or ask for more requests.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::hits::{Hits, Symptom, fading};
use crate::checks::Budget;
use crate::duration::{Millis, Moment};
use crate::samples::Row;
use crate::settings::Settings;
use crate::tick::{Side, Sides, TickRows};
use crate::triggers::relative::is_lower;
use crate::wilson;

/// Fewer hits hold nothing.
const FEWEST: u64 = 3;
/// Counts fade only beyond these many requests, so that a rare route keeps them: the newest few, and enough for a small
/// difference.
const KEPT: [f64; 2] = [10.0, 1000.0];
/// The counts of a route without requests fade with this time constant, so that its hold ends.
const FORGOTTEN: Millis = Millis::from_secs(3600);
/// The most routes that are watched, and that are shown.
const MOST: (usize, usize) = (1024, 8);

/// A route on which requests fail, or are worse at the candidate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RouteCheck {
    /// Its name; empty for the routes that did not fit into a report.
    pub route: String,
    /// What is wrong with its requests.
    pub symptom: Symptom,
    /// The recent requests with the symptom.
    pub hits: Sides<u64>,
    /// All recent requests.
    pub requests: Sides<u64>,
    /// Whether the candidate is clearly worse, which holds the ramp.
    pub holds: bool,
}

/// The routes of one service.
#[derive(Debug, Clone, Default)]
pub(super) struct Routes {
    routes: BTreeMap<String, Route>,
    faded: Moment,
}

#[derive(Debug, Clone, Default)]
struct Route {
    hits: Sides<[Hits; 2]>,
    /// The candidate's longer counts if it had always fared as the stable version did at the time. The version with fewer
    /// requests keeps a fault of both for longer.
    expected: Hits,
    /// When the candidate last had each symptom.
    last_hits: BTreeMap<Symptom, Moment>,
}

impl Routes {
    pub(super) fn observe(
        &mut self,
        tick: &TickRows<'_>,
        is_compared: impl Fn(Side, &Row) -> bool,
    ) {
        self.fade(tick.now, tick.settings);
        for side in [Side::Stable, Side::Candidate] {
            for row in tick.rows[side] {
                if !self.routes.contains_key(&row.route) && self.routes.len() < MOST.0 {
                    self.routes.insert(row.route.clone(), Route::default());
                }
                let Some(route) = self.routes.get_mut(&row.route) else {
                    continue;
                };
                if is_compared(side, row) {
                    route.add(side, Hits::of(row).warming(tick.is_warming(side)), tick.now);
                }
            }
        }
    }

    fn fade(&mut self, now: Moment, settings: &Settings) {
        let (elapsed, evidence) = (now.since(self.faded), &settings.evidence);
        if elapsed < evidence.judge {
            return;
        }
        self.faded = now;
        let [_, quickly, _] = fading(evidence, elapsed);
        let slowly = (-elapsed.as_secs_f64() / FORGOTTEN.as_secs_f64()).exp();
        self.routes.retain(|_, route| {
            let Sides { candidate, stable } = &mut route.hits;
            let both = candidate
                .iter_mut()
                .zip(KEPT)
                .chain(stable.iter_mut().zip(KEPT));
            for (hits, kept) in both.chain([(&mut route.expected, KEPT[1])]) {
                *hits = *hits * (kept / hits.requests).max(quickly).min(slowly);
            }
            let requests = route.hits.candidate[1].requests + route.hits.stable[1].requests;
            requests > 0.1
        });
    }

    pub(super) fn last_hit(&self, route: &str, symptom: Symptom) -> Moment {
        let route = self.routes.get(route);
        route
            .and_then(|route| route.last_hits.get(&symptom).copied())
            .unwrap_or_default()
    }

    pub(super) fn retract(&mut self, side: Side, row: &Row) {
        if let Some(route) = self.routes.get_mut(&row.route) {
            route.hits[side] = route.hits[side].map(|sum| sum - Hits::of(row));
        }
    }

    /// The routes that hold the ramp, then those with most failures. Clients give up late, so abandoned requests say
    /// nothing until a lowered share `is_settled`.
    pub(super) fn checks(
        &self,
        Budget(budget): Budget,
        settings: &Settings,
        is_settled: bool,
    ) -> Vec<RouteCheck> {
        let routes = self.routes.iter();
        let checks =
            routes.filter_map(|(name, route)| route.check(name, budget, settings, is_settled));
        let mut checks: Vec<_> = checks.collect();
        checks.sort_by_key(|it| std::cmp::Reverse((it.holds, it.hits.candidate, it.hits.stable)));
        checks.truncate(MOST.1);
        checks
    }

    pub(super) fn forget_candidate(&mut self) {
        for route in self.routes.values_mut() {
            (route.hits.candidate, route.expected) = Default::default();
        }
    }
}

impl Route {
    fn add(&mut self, side: Side, hits: Hits, now: Moment) {
        self.hits[side] = self.hits[side].map(|sum| sum + hits);
        if side == Side::Stable {
            return;
        }
        let [stable, _] = self.hits.stable;
        self.expected = self.expected + stable * (hits.requests / stable.requests.max(1.0));
        let symptoms = Symptom::ALL.into_iter().filter(|it| hits.with(*it) > 0.0);
        self.last_hits
            .extend(symptoms.map(|symptom| (symptom, now)));
    }

    fn check(
        &self,
        name: &str,
        budget: f64,
        settings: &Settings,
        is_settled: bool,
    ) -> Option<RouteCheck> {
        let Sides {
            candidate: [newest, long],
            stable,
        } = self.hits;
        let symptoms = Symptom::ALL.into_iter();
        let mut symptoms = symptoms.filter(|it| is_settled || *it != Symptom::Abandoned);
        let worse = symptoms.find_map(|symptom| {
            let is_worse = |hits: &Hits| is_worse(hits, &stable, symptom, budget, settings);
            let has_healed = || is_lower(newest.counts(symptom), long.counts(symptom));
            let times = settings.guards.relative.times;
            let was_shared = long.with(symptom) <= times * self.expected.with(symptom);
            let found = Some(long).filter(|it| is_worse(it) && !was_shared && !has_healed());
            let found = found.or_else(|| Some(newest).filter(is_worse))?;
            // The row of the other routes is a different mix in each report.
            (!name.is_empty()).then_some((symptom, found))
        });
        let (symptom, candidate) = worse.unwrap_or((Symptom::Failed, long));
        let counts = Sides {
            candidate: candidate.counts(symptom),
            stable: stable[1].counts(symptom),
        };
        (counts.candidate.0 > 0 || counts.stable.0 > 0).then(|| RouteCheck {
            route: name.to_owned(),
            symptom,
            hits: Sides::of(|side| counts[side].0),
            requests: Sides::of(|side| counts[side].1),
            holds: worse.is_some(),
        })
    }
}

fn is_worse(
    candidate: &Hits,
    stable: &[Hits; 2],
    symptom: Symptom,
    budget: f64,
    settings: &Settings,
) -> bool {
    let (own, usual) = (candidate.counts(symptom), stable[1].counts(symptom));
    let tolerated = symptom.tolerated(&settings.limits);
    // A fault of both versions shows first in the newest requests.
    let than = stable[0].ratio(symptom).max(stable[1].ratio(symptom));
    let (found, times) = (candidate.ratio(symptom), settings.guards.relative.times);
    if own.0 < FEWEST || found <= times * than || found - than <= tolerated {
        return false;
    }
    // A few requests of each version are enough for a route that was always good, and is always bad.
    let has_turned = usual.0 == 0 && is_lower(usual, own);
    let lately = stable[0].counts(symptom);
    wilson::evidence(own, tolerated) > budget
        && (lately.0 < FEWEST || wilson::contrast(own, lately) > budget)
        && (has_turned || wilson::contrast(own, usual) > budget)
}
