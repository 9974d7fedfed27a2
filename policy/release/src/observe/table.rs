//! The evidence about one build: for each scope and each kind of answer, the users and requests of both versions.
//! The table only counts. [`crate::checks`] draws the conclusions.

mod answer;
mod coverage;
mod endpoints;
mod entry;
mod episode;
mod frequent;
mod load;
mod minor;
mod mix;
mod odds;
mod pages;
mod parameters;
pub(crate) mod profile;
mod scopes;
mod strangers;
mod streak;
mod summary;
mod traffic;
mod trend;
mod visitors;
mod words;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::{Endpoint, Fingerprint, SampleLabel, StatusLabel};
use ombre_plan::share::Share;

use crate::duration::Moment;
use crate::finding::{Count, Scope};
use crate::samples::{Ending, Row, Sample, UserSketch};
use crate::tick::{Side, Sides, TickRows};
pub(crate) use answer::Answer;
pub use coverage::Coverage;
pub use endpoints::{Culprit, EndpointRow, EndpointTable};
pub(crate) use entry::Entry;
pub(crate) use episode::Episode;
use frequent::FrequentWords;
pub(crate) use load::{FEW_USERS, Load};
pub(crate) use minor::SMALL;
pub(crate) use mix::fixed_start;
pub(crate) use odds::Odds;
use pages::PageLoads;
pub(crate) use pages::is_code;
use parameters::Parameters;
use profile::Counters;
pub(crate) use profile::Profile;
pub(crate) use scopes::by_label;
pub use strangers::SplitSessions;
use strangers::Strangers;
pub use summary::Seen;
pub(crate) use summary::StoredTable;
pub use traffic::Traffic;
pub(crate) use trend::Harm;
use visitors::SEVERAL;
pub(crate) use words::PublicWords;

const MOST_SCOPES: usize = 4096 + MOST_ENDPOINTS;
const MOST_ENDPOINTS: usize = 1024;
/// Profiles fade with the window only beyond this many requests of the candidate, so that a rare scope keeps them.
const KEPT: f64 = 2000.0;
/// A scope's shapes are kept across steps while they are fewer than this.
const RARE: f64 = 100.0;
/// A service with fewer users is also judged by its requests.
const CROWD: usize = 20;

#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    pub(crate) entries: BTreeMap<Scope, Entry>,
    pub(crate) load: Sides<Load>,
    pub(crate) strangers: Strangers,
    pub(crate) pages: Sides<PageLoads>,
    pub(crate) traffic: Sides<Traffic>,
    pub(crate) words: PublicWords,
    parameters: Parameters,
    frequent: FrequentWords,
    /// All users with an identity that the candidate has had.
    users: UserSketch,
    /// The hashes of the endpoints that the candidate served before a restart.
    served: BTreeSet<u16>,
    /// Whether the newest requests came with a sample of their users.
    pub(crate) is_sampled: bool,
    share: Share,
    ticked: Moment,
    faded: Moment,
}

impl Table {
    /// Takes a tick. `totals` count only where no filter reports.
    pub(crate) fn observe(
        &mut self,
        totals: Sides<&Sample>,
        tick: &TickRows<'_>,
        is_compared: impl Fn(Side, &Row) -> bool,
    ) {
        if std::mem::replace(&mut self.share, tick.share) != tick.share {
            self.entries
                .values_mut()
                .for_each(|it| it.end_round(self.ticked));
        }
        self.ticked = tick.now;
        self.fade(tick);
        if tick.rows == Sides::default() {
            let rows = Sides::of(|side| summed(totals[side]));
            let whole = self.entries.entry(Scope::All).or_default();
            let harm = whole.totals.add(&Sides::of(|side| vec![&rows[side]]), tick);
            return whole.trend.add(harm, tick.now);
        }
        self.add_requests(tick, &is_compared);
        self.learn_clients(tick);
        self.add_users(tick, &is_compared);
    }

    fn learn_clients(&mut self, tick: &TickRows<'_>) {
        for side in Side::BOTH {
            let mut labels = BTreeSet::new();
            self.pages[side].add(tick.sample[side], tick.now);
            for row in tick.sample[side] {
                self.traffic[side].add(row);
                // A scanner's paths say nothing about those of the service.
                if row.count(|it| !it.is_client_error()) > 0 {
                    labels.insert(row.route.as_str());
                }
                self.strangers.add(side, row);
                if let (Side::Candidate, false, Some(unit)) = (side, row.minted, row.unit) {
                    self.users.add(Fingerprint::new(u64::from(unit) << 40));
                }
            }
            for label in labels.into_iter().filter_map(SampleLabel::parse) {
                self.parameters.learn(label.endpoint);
                self.frequent.learn(side, label.endpoint);
            }
        }
    }

    fn add_requests(&mut self, tick: &TickRows<'_>, is_compared: impl Fn(Side, &Row) -> bool) {
        if let Some(details) = tick.details {
            // The sketch has the units that filters have just minted, too.
            if !tick.rows.candidate.iter().any(|row| row.minted) {
                self.users.merge(&details.candidate_users);
            }
            self.load.candidate.users.merge(&details.candidate_users);
            self.load.stable.users.merge(&details.stable_users);
        }
        for side in Side::BOTH {
            self.load[side].has_others |= tick.rows[side].iter().any(|row| !row.decided);
            for row in tick.rows[side].iter().filter(|row| row.decided) {
                self.load[side].add(row);
                self.is_sampled = tick.sample != Sides::default();
            }
        }
        for (scope, rows) in scopes::of_requests(tick, is_compared) {
            if self.entries.len() >= MOST_SCOPES && !self.entries.contains_key(&scope) {
                continue;
            }
            let is_whole = scope == Scope::All;
            let entry = self.entries.entry(scope).or_default();
            let harm = entry.totals.add(&rows, tick);
            if is_whole {
                entry.trend.add(harm, tick.now);
            }
            for side in Side::BOTH {
                let rows = rows[side]
                    .iter()
                    .map(|row| (*row, self.load[side].weight(row)));
                entry.profile[side].add(rows, tick.latency_limit(side));
            }
        }
    }

    fn add_users(&mut self, tick: &TickRows<'_>, is_compared: impl Fn(Side, &Row) -> bool) {
        let has_crowd = self.has_crowd();
        for (scope, mut rows) in scopes::of_sample(tick.sample, &self.parameters, |endpoint| {
            self.is_new(endpoint)
        }) {
            let endpoint = scope.endpoint();
            if endpoint.is_none() && !self.entries.contains_key(&scope) {
                continue;
            }
            let entry = self.entries.entry(scope.clone()).or_default();
            for side in Side::BOTH {
                let mut first_visits = rows[side].clone();
                first_visits.retain(|row| entry.visitors.add(side, row, tick) || !has_crowd);
                if endpoint.is_some_and(|it| !it.is_section() && !it.is_hashed_file()) {
                    entry.answers[side].add(&rows[side], tick.now);
                    // One user's responses at an endpoint are alike, so they are one observation.
                    let weighed = first_visits
                        .into_iter()
                        .filter(|row| is_compared(side, row))
                        .map(|row| (row, 1.0 / row.count(|_| true).max(1) as f64));
                    entry.profile[side].add(weighed, tick.latency_limit(side));
                }
                rows[side].retain(|row| is_compared(side, row));
                if endpoint.is_some_and(|it| !it.is_section()) {
                    rows[side]
                        .iter()
                        .for_each(|row| entry.latency[side].merge(&row.latency));
                }
            }
            if let Some(endpoint) = endpoint {
                let harm = entry.totals.add(&rows, tick);
                if !endpoint.is_section() && !endpoint.is_hashed_file() {
                    entry.trend.add(harm, tick.now);
                }
                if !entry.is_public && (endpoint.is_grpc() || entry.visitors.are_several()) {
                    entry.is_public = true;
                    self.words.add(endpoint);
                }
                let row = rows.stable.last().or(rows.candidate.last());
                if let Some(label) = row.and_then(|row| SampleLabel::parse(&row.route)) {
                    entry.is_established |= label.is_established;
                    entry.is_aggregate |= label.endpoint != endpoint;
                    label.route.clone_into(&mut entry.route);
                }
            }
            if entry.visitors.is_round_over(tick) {
                entry.end_round(tick.now);
            }
        }
        self.evict_endpoints();
    }

    /// Takes the exact statuses of the last tick's client errors.
    pub(crate) fn add_statuses(&mut self, rows: Sides<&[Row]>) {
        for side in Side::BOTH {
            for row in rows[side] {
                let Some(label) = StatusLabel::parse(&row.route) else {
                    continue;
                };
                let names = [label.endpoint.name().to_owned()].into_iter();
                let names = names.chain(self.parameters.pattern(label.endpoint));
                for scope in names.map(Scope::Route).chain([Scope::All]) {
                    if let Some(entry) = self.entries.get_mut(&scope) {
                        let sum = &mut entry.statuses.entry(label.status).or_default()[side];
                        *sum = sum.saturating_add(row.count(|_| true));
                    }
                }
            }
        }
    }

    /// Whether only the pages of the new build seem to call an endpoint.
    fn is_new(&self, endpoint: Endpoint<'_>) -> bool {
        // Preflights have no unit, so the stable version's sample never has them.
        if endpoint.is_preflight() {
            return false;
        }
        let entry = self.entries.get(&Scope::Route(endpoint.name().to_owned()));
        entry.is_some_and(|it| {
            it.totals.requests.stable == 0 && it.visitors.len().candidate >= SEVERAL - 1
        })
    }

    /// Makes room when there are too many endpoints. Those that the stable version answers well stay.
    fn evict_endpoints(&mut self) {
        let endpoints = self
            .entries
            .iter()
            .filter(|(scope, _)| scope.endpoint().is_some());
        if self.entries.len() <= MOST_ENDPOINTS || endpoints.clone().count() <= MOST_ENDPOINTS {
            return;
        }
        let mut ranked = Vec::from_iter(endpoints.map(|(scope, entry)| {
            let successes = entry.totals.successes(Side::Stable).hits;
            (
                Reverse((entry.is_established, successes, entry.is_public)),
                scope.clone(),
            )
        }));
        ranked.sort_unstable();
        for (_, scope) in ranked.iter().skip(MOST_ENDPOINTS * 3 / 4) {
            self.entries.remove(scope);
        }
    }

    /// Both versions' profiles fade alike, so that they cover the same time.
    fn fade(&mut self, tick: &TickRows<'_>) {
        let evidence = &tick.settings.evidence;
        let elapsed = tick.now.since(self.faded);
        if elapsed < evidence.judge {
            return;
        }
        self.faded = tick.now;
        let left = |seconds: f64| (-elapsed.as_secs_f64() / seconds).exp();
        let quickly = left(evidence.window.as_secs_f64());
        let slowly = left(2.0 * evidence.longest.as_secs_f64());
        self.entries.retain(|scope, entry| {
            let Sides { candidate, stable } = &mut entry.profile;
            let left = (KEPT / candidate.counts.requests).max(quickly).min(slowly);
            candidate.fade(left);
            if tick.share < Share::FULL {
                stable.fade(left);
            }
            // Envoys come and go.
            !matches!(scope, Scope::Envoy(_))
                || candidate.counts.requests + stable.counts.requests > 0.1
        });
        self.load.candidate.fade(quickly.sqrt());
        self.load.stable.fade(quickly.sqrt());
    }

    /// Keeps only the start of each trend.
    pub(crate) fn restart_trends(&mut self) {
        for entry in self.entries.values_mut() {
            entry.trend.forget_present();
        }
    }

    /// Begins the profiles of a step. `baseline` takes the place of the stable version, if that has no users now.
    pub(crate) fn begin_step(&mut self, baseline: Option<&Profile>) {
        for (scope, Entry { profile, .. }) in &mut self.entries {
            profile.candidate.counts = Counters::default();
            // Beside a bot without cookies, the baseline lacks first visits. So they keep their own.
            if baseline.is_none() || *scope != Scope::FirstVisits {
                profile.stable.counts = Counters::default();
            }
            if profile.candidate.shaped(|_| true) >= RARE {
                profile.candidate.shapes.clear();
            }
        }
        if let Some(baseline) = baseline {
            self.entries.entry(Scope::All).or_default().profile.stable = baseline.clone();
        }
        self.load = Sides::default();
    }

    /// Forgets the latencies of a candidate that has warmed up.
    pub(crate) fn forget_latencies(&mut self) {
        for entry in self.entries.values_mut() {
            entry.latency.candidate = Default::default();
        }
    }

    /// Takes back a row of a user who has been set aside since.
    pub(crate) fn retract(&mut self, side: Side, row: &Row) {
        for scope in [Scope::All, Scope::Route(row.route.clone())] {
            self.entries
                .entry(scope)
                .and_modify(|entry| entry.totals.retract(side, row));
        }
    }

    /// The name of the row that has the requests of an endpoint.
    pub(crate) fn row_of(&self, endpoint: Endpoint<'_>) -> String {
        let pattern = self.parameters.pattern(endpoint);
        pattern.unwrap_or_else(|| endpoint.name().to_owned())
    }

    /// The name of an endpoint with `*` for its rare words, if it has any.
    pub(crate) fn parent_of(&self, endpoint: Endpoint<'_>) -> Option<String> {
        self.frequent.parent(endpoint)
    }

    /// A name as it may be shown.
    pub(crate) fn shown(&self, row: &str) -> String {
        Endpoint::parse(row).map_or_else(String::new, |it| self.words.mask(it))
    }

    /// The entry of all requests.
    pub(crate) fn whole(&self) -> Option<&Entry> {
        self.entries.get(&Scope::All)
    }

    /// How many of all requests of a version got such answers.
    pub(crate) fn count(&self, side: Side, is_counted: fn(Answer) -> bool) -> Count {
        self.whole()
            .map(|it| it.totals.count(side, is_counted))
            .unwrap_or_default()
    }

    /// Whether the service has enough users to be judged by them alone.
    pub(crate) fn has_crowd(&self) -> bool {
        self.crowd().is_some()
    }

    /// The sampled users of the version that has more, if they are a crowd.
    pub(crate) fn crowd(&self) -> Option<usize> {
        let users = self.whole()?.visitors.len();
        Some(users.candidate.max(users.stable)).filter(|it| self.is_sampled && *it >= CROWD)
    }
}

/// Statistics as a row. They do not say how a request failed.
fn summed(total: &Sample) -> Row {
    let mut row = Row::default();
    if let Sample::Counted(counts) = total {
        let answered = counts.requests.saturating_sub(counts.errors);
        let refused = counts.client_errors.min(answered);
        row.endings.insert(Ending::Broken, counts.errors);
        row.endings.insert(Ending::ClientError, refused);
        row.endings.insert(Ending::Ok, answered - refused);
    }
    row
}
