//! The profiles of all requests, and of each route, Envoy and zone. Both versions' counts in a part fade alike, so they
//! cover the same time.

use std::collections::BTreeMap;

use ombre_plan::share::Share;

use super::profile::Counters;
use super::{Budget, CHECKS, Part, Profile};
use crate::duration::Moment;
use crate::finding::{Finding, Level, Reference, Scope};
use crate::samples::{Row, UserSketch};
use crate::settings::Settings;
use crate::tick::{Side, Sides, TickRows};

const MOST_PARTS: usize = 4096;
const MOST_UNITS: usize = 512;
/// Counts fade with the window only beyond this many requests of the candidate, so that a rare part keeps them.
const KEPT: f64 = 2000.0;
/// A route's shapes are kept across steps while they are fewer than this.
const RARE: f64 = 100.0;
/// One unit weighs at most as much as this many requests in two windows, unless the version has few users.
const UNIT_WEIGHT: f64 = 5.0;
pub(super) const FEW_USERS: f64 = 8.0;
/// A heavy user sends this many times the requests of the average one.
const HEAVY: f64 = 4.0;

/// The parts of one release's traffic.
#[derive(Debug, Clone, Default)]
pub(crate) struct Parts {
    profiles: BTreeMap<Scope, Sides<Profile>>,
    users: Sides<UserSketch>,
    /// The recent requests of each version, and of its named units.
    requests: Sides<f64>,
    units: Sides<BTreeMap<u32, f64>>,
    faded: Moment,
}

impl Parts {
    /// Takes the rows of a tick that are compared.
    pub(crate) fn observe(
        &mut self,
        tick: &TickRows<'_>,
        is_compared: impl Fn(Side, &Row) -> bool,
    ) {
        self.fade(tick);
        if let Some(details) = tick.details {
            self.users.candidate.merge(&details.candidate_users);
            self.users.stable.merge(&details.stable_users);
        }
        for side in Side::BOTH {
            let decided = tick.rows[side].iter().filter(|row| row.decided);
            decided.clone().for_each(|row| self.count(side, row));
            let has_few = (0.5..FEW_USERS).contains(&self.users[side].estimate());
            let (units, profiles) = (&self.units[side], &mut self.profiles);
            let weight = |row: &Row| match row.unit.and_then(|unit| units.get(&unit)) {
                Some(requests) if !has_few => (UNIT_WEIGHT / requests).min(1.0),
                _ => 1.0,
            };
            let limit = (!tick.is_warming(side)).then_some(tick.settings.limits.latency);
            let mut add = |scope: Scope, rows: &mut dyn Iterator<Item = &Row>| {
                let mut rows = rows.map(|row| (row, weight(row))).peekable();
                if rows.peek().is_some()
                    && (profiles.len() < MOST_PARTS || profiles.contains_key(&scope))
                {
                    profiles.entry(scope).or_default()[side].add(rows, limit);
                }
            };
            let is_compared = |row: &&Row| is_compared(side, row);
            let mut rows: Vec<&Row> = tick.rows[side].iter().filter(is_compared).collect();
            add(Scope::All, &mut rows.iter().copied());
            add(Scope::FirstVisits, &mut decided.filter(|row| row.minted));
            // The row of the routes without a name is a different mix in each report.
            rows.retain(|row| !row.route.is_empty());
            rows.sort_by_key(|row| &row.route);
            for route in rows.chunk_by(|one, other| one.route == other.route) {
                let name = route.first().map(|row| row.route.clone());
                add(
                    Scope::Route(name.unwrap_or_default()),
                    &mut route.iter().copied(),
                );
            }
            for envoy in tick.details.iter().flat_map(|details| &details.envoys) {
                let rows = Sides {
                    candidate: &envoy.outcomes.candidate,
                    stable: &envoy.outcomes.stable,
                }[side];
                add(
                    Scope::Envoy(envoy.node.clone()),
                    &mut rows.iter().filter(is_compared),
                );
                if !envoy.zone.is_empty() {
                    add(
                        Scope::Zone(envoy.zone.clone()),
                        &mut rows.iter().filter(is_compared),
                    );
                }
            }
        }
    }

    fn count(&mut self, side: Side, row: &Row) {
        // Clients give up late, so those requests may be from before the step.
        let requests = row.count(|ending| !ending.is_unfinished()) as f64;
        self.requests[side] += requests;
        if let Some(unit) = row.unit {
            *self.units[side].entry(unit).or_default() += requests;
        }
    }

    fn fade(&mut self, tick: &TickRows<'_>) {
        let (elapsed, evidence) = (tick.now.since(self.faded), &tick.settings.evidence);
        if elapsed < evidence.judge {
            return;
        }
        self.faded = tick.now;
        let left = |seconds: f64| (-elapsed.as_secs_f64() / seconds).exp();
        let window = evidence.window.as_secs_f64();
        let (quickly, slowly) = (left(window), left(2.0 * evidence.longest.as_secs_f64()));
        self.profiles.retain(|_, both| {
            let left = (KEPT / both.candidate.counts.requests)
                .max(quickly)
                .min(slowly);
            both.candidate.fade(left);
            if tick.share < Share::FULL {
                both.stable.fade(left);
            }
            both.candidate.counts.requests + both.stable.counts.requests + both.stable.counts.timed
                > 0.1
                || !both.stable.shapes.is_empty()
        });
        for side in Side::BOTH {
            let (units, left) = (&mut self.units[side], left(2.0 * window));
            self.requests[side] *= left;
            units.values_mut().for_each(|requests| *requests *= left);
            let mut least = 0.5;
            units.retain(|_, requests| *requests > least);
            while units.len() > MOST_UNITS {
                least *= 2.0;
                units.retain(|_, requests| *requests > least);
            }
        }
    }

    /// Begins the counts of a step. `baseline` takes the place of the stable version, if that has no users now.
    pub(crate) fn begin_step(&mut self, baseline: Option<&Profile>) {
        for both in self.profiles.values_mut() {
            both.candidate.counts = Counters::default();
            both.stable.counts = Counters::default();
            if both.candidate.shaped(|_| true) >= RARE {
                both.candidate.shapes.clear();
            }
        }
        if let Some(baseline) = baseline {
            self.profiles.entry(Scope::All).or_default().stable = baseline.clone();
        }
        (self.users, self.requests, self.units) = Default::default();
    }

    /// The candidate's profile of all requests.
    pub(crate) fn whole(&self) -> Option<&Profile> {
        self.profiles.get(&Scope::All).map(|both| &both.candidate)
    }

    pub(crate) fn budget(&self) -> Budget {
        Budget::shared_by(self.profiles.len())
    }

    /// What all checks find. `expected` is the fraction of the requests that the candidate should
    /// get, if that is known.
    pub(crate) fn findings(
        &self,
        against: Reference,
        expected: Option<f64>,
        settings: &Settings,
    ) -> Vec<Finding> {
        let Some(whole) = self.whole() else {
            return Vec::new();
        };
        let users = Sides::of(|side| self.users[side].estimate());
        let volume =
            expected.map(|share| (Sides::of(|side| self.volume(side, users[side])), share));
        let parts = self.profiles.iter().map(|(scope, both)| Part {
            scope,
            candidate: &both.candidate,
            reference: &both.stable,
            whole,
            users,
            volume,
            budget: self.budget(),
            settings,
        });
        let mut findings = Vec::new();
        for part in parts {
            let found = CHECKS.iter().filter_map(|check| check(&part));
            findings.extend(found.map(|finding| Finding {
                against,
                ..finding.within(part.scope.clone())
            }));
        }
        if against == Reference::Baseline {
            // Time has passed since the baseline, so only a test can blame the candidate.
            let fired = findings
                .iter_mut()
                .filter(|finding| finding.level > Level::Hold);
            fired.for_each(|finding| finding.level = Level::Test);
        }
        findings
    }

    /// The recent requests of a version, without those of its three heaviest users.
    fn volume(&self, side: Side, users: f64) -> f64 {
        let least = HEAVY * self.requests[side] / users.max(HEAVY * 2.0);
        let mut heavy: Vec<f64> = self.units[side]
            .values()
            .copied()
            .filter(|requests| *requests > least)
            .collect();
        heavy.sort_by(|one, other| other.total_cmp(one));
        (self.requests[side] - heavy.iter().take(3).sum::<f64>()).max(0.0)
    }
}
