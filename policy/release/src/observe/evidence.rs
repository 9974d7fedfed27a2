//! Turns the totals of a tick and the rows that filters counted into the samples that a judge compares: like with like,
//! without the few users who would decide alone, and with abandoned requests as errors where a version hangs. Totals
//! without rows pass unchanged. What is no reason to fail back, but to wait for a person, is in the [`Breakdown`].

mod hits;
mod impatience;
mod ledger;
mod outlier;
mod pace;
mod routes;
mod scope;
mod units;

use std::collections::{BTreeMap, VecDeque};

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

pub use crate::checks::StableFault;
use crate::duration::{Millis, Moment};
use crate::finding::{self, Check, Finding, Level, Measure, MeasureKind};
pub use crate::observe::contract::ContractChange;
use crate::samples::{Counts, Ending, Exemplar, Row, Sample, Sum};
use crate::settings::Settings;
use crate::table::Table;
pub use crate::table::{Coverage, Culprit, EndpointRow, EndpointTable, Seen, Traffic};
pub(crate) use crate::tick::TickRows;
pub use crate::tick::{Side, Sides};
pub use hits::Symptom;
use hits::{Hits, fading};
pub use outlier::Precedent;
pub use routes::RouteCheck;

use scope::Scope;
pub use units::Outlier;
use units::Units;

/// A judgement shows this many failed requests.
const MOST_EXEMPLARS: usize = 5;

/// What filters know about the requests of a judgement beyond their totals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, JsonSchema)]
pub struct Breakdown {
    /// How many of the compared requests in the window failed in each way, or were abandoned.
    #[schemars(with = "Sides<BTreeMap<String, u64>>")]
    pub failures: Sides<BTreeMap<Ending, u64>>,
    /// Whether the abandoned requests count as errors, because the other version has clearly fewer.
    pub hangs: Sides<bool>,
    /// The fraction of the recent requests that is not compared, because the rollout did not decide their version.
    pub undecided: Sides<f64>,
    /// Up to eight routes: those that hold the ramp, then those with most failures.
    pub routes: Vec<RouteCheck>,
    /// The few users of each version who stand out.
    pub outliers: Vec<Outlier>,
    /// By route, the requests for the candidate that Envoy sent to another cluster lately.
    pub misrouted: BTreeMap<String, u64>,
    /// A few recent failed requests of the candidate, the newest first.
    #[schemars(with = "Vec<crate::schema::Exemplar>")]
    pub exemplars: Vec<Exemplar>,
}

/// Something that holds the ramp although the totals are good.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Concern {
    /// Requests for the candidate went to another cluster.
    Misrouted,
    /// A route is clearly worse at the candidate.
    Route,
    /// The candidate fails for a few users.
    Users,
    /// Another check has found a difference.
    Difference,
}

/// What is remembered of one release's rows.
#[derive(Debug, Clone, Default)]
pub(crate) struct EvidenceStage {
    units: Units,
    service: Scope,
    critical: BTreeMap<String, Scope>,
    pub(crate) table: Table,
    /// The highest share so far, and the table as it was before that step.
    before_step: (Share, Box<Table>),
    /// The newest first.
    exemplars: VecDeque<(Moment, Exemplar)>,
    /// The recent requests that are not compared, and all.
    undecided: Sides<(Hits, Hits)>,
    /// All requests so far, by how they ended.
    endings: Sides<BTreeMap<Ending, u64>>,
}

/// Requests of an earlier tick whose unit has been set aside since.
#[derive(Debug, Clone)]
pub(crate) struct Retraction {
    pub(crate) side: Side,
    pub(crate) at: Moment,
    /// The critical route whose sample had them; `None` for that of the service.
    pub(crate) route: Option<String>,
    pub(crate) counts: Counts,
}

/// Errors and slow requests of the candidate that only repeat those of a few users, each with its tick. They count towards
/// a limit, but are no proof that it is exceeded beyond chance.
#[derive(Debug, Clone, Default)]
pub(crate) struct Repeats {
    errors: Vec<(Moment, u64)>,
    slow: Vec<(Moment, u64)>,
}

impl Repeats {
    /// Takes them out of the counts after `since`.
    pub(crate) fn discount(&self, sum: Sum, since: Moment) -> Sum {
        let without = |all: u64, repeats: &[(Moment, u64)]| {
            let within = repeats.iter().filter(|(at, _)| *at > since);
            within.fold(all, |left, (_, count)| left.saturating_sub(*count))
        };
        Sum {
            errors: without(sum.errors, &self.errors),
            slow: without(sum.slow, &self.slow),
            ..sum
        }
    }
}

impl Breakdown {
    /// The routes and users that hold the ramp. Requests are slow from `limit` on.
    pub(crate) fn findings(&self, limit: Millis) -> Vec<Finding> {
        let misrouted = self.misrouted.iter().map(|(route, count)| {
            Finding::new(Check::Misrouted, Level::Hold, Measure::Misrouted)
                .within(finding::Scope::Route(route.clone()))
                .counting((*count, *count), (0, 0))
        });
        let routes = self.routes.iter().filter(|route| route.holds).map(|route| {
            let count = |side| (route.hits[side], route.requests[side]);
            Finding::new(Check::Route, Level::Hold, route.symptom.measure(limit))
                .within(finding::Scope::Route(route.route.clone()))
                .counting(count(Side::Candidate), count(Side::Stable))
        });
        let users = self.outliers.iter().filter(|user| user.holds).map(|user| {
            Finding::new(Check::User, Level::Hold, user.symptom.measure(limit))
                .within(finding::Scope::User(user.unit))
                .counting((user.hits, user.requests), (0, 0))
        });
        misrouted.chain(routes).chain(users).collect()
    }
}

impl Concern {
    /// The concerns among these findings, each once.
    pub(crate) fn of(findings: &[Finding]) -> impl Iterator<Item = Self> {
        let all = Self::VARIANTS.iter().copied();
        all.filter(|concern| findings.iter().any(|finding| concern.covers(finding)))
    }

    /// Whether this finding holds the ramp under this name.
    #[must_use]
    pub fn covers(self, finding: &Finding) -> bool {
        let concern = match finding.check {
            Check::Misrouted => Self::Misrouted,
            Check::User => Self::Users,
            Check::Route => Self::Route,
            _ => Self::Difference,
        };
        finding.holds() && self == concern
    }
}

impl EvidenceStage {
    /// Learns from a tick: the totals of the service, and those of its critical routes.
    pub(crate) fn observe(
        &mut self,
        totals: Sides<&Sample>,
        critical: &BTreeMap<&str, Sides<&Sample>>,
        tick: &TickRows<'_>,
    ) -> Vec<Retraction> {
        if tick.share > self.before_step.0 {
            self.before_step = (tick.share, Box::new(self.table.clone()));
        }
        self.count(tick);
        self.keep_exemplars(tick);
        let mut retractions = Vec::new();
        let is_unknown = |side: Side| matches!(totals[side], Sample::Unknown(_));
        if Side::BOTH.into_iter().any(is_unknown) {
            return retractions;
        }
        if !self.has_rows() {
            self.table.observe(totals, tick, |_, _| true);
            return retractions;
        }
        for side in Side::BOTH {
            for (at, row) in self.units.observe(side, tick) {
                retractions.extend(self.retract(side, at, &row));
            }
        }
        let Self { units, service, .. } = self;
        service.observe(totals, tick, units);

        let is_compared =
            |side, row: &Row| service.has(side, row) && !units.is_set_aside(side, row);
        let is_settled = service.is_settled(Side::Candidate, tick.now);
        self.table.observe(
            totals,
            &TickRows {
                is_settled,
                ..*tick
            },
            is_compared,
        );
        let [_, left, _] = fading(&tick.settings.evidence, tick.settings.evidence.interval);
        for side in Side::BOTH {
            let (others, all) = self.undecided[side];
            let rows = tick.rows[side].iter();
            let new = rows.clone().filter(|row| !service.has(side, row));
            self.undecided[side] = (
                others * left + new.map(Hits::of).sum::<Hits>(),
                all * left + rows.map(Hits::of).sum::<Hits>(),
            );
        }
        self.critical
            .retain(|name, _| critical.contains_key(&**name));
        for (name, totals) in critical {
            let scope = self.critical.entry((*name).to_owned());
            let scope = scope.or_insert_with(|| Scope::of_route(name));
            scope.observe(*totals, tick, units);
        }
        retractions
    }

    /// Keeps the newest failures. A 4xx takes no failure's place within the window.
    fn keep_exemplars(&mut self, tick: &TickRows<'_>) {
        let (kept, evidence) = (&mut self.exemplars, &tick.settings.evidence);
        kept.retain(|(at, _)| tick.now.since(*at) < evidence.longest);
        for exemplar in tick.details.iter().flat_map(|details| &details.exemplars) {
            kept.push_front((tick.now, exemplar.clone()));
        }
        while kept.len() > MOST_EXEMPLARS {
            let is_minor = |(at, exemplar): &(Moment, Exemplar)| {
                exemplar.ending.is_client_error() || tick.now.since(*at) >= evidence.window
            };
            kept.remove(kept.iter().rposition(is_minor).unwrap_or(MOST_EXEMPLARS));
        }
    }

    /// When the candidate last had a request like those of a finding about a route or a user.
    pub(crate) fn last_hit(&self, finding: &Finding, settings: &Settings) -> Moment {
        if let finding::Scope::User(unit) = finding.scope {
            return self.units.last_hit(unit);
        }
        let cell = self.table.cell_of(finding, settings);
        cell.map(|(.., episode)| episode.last_hit())
            .unwrap_or_default()
    }

    /// The requests of one of the candidate's users in the window that a measure applies to.
    pub(crate) fn hits_in_window(&self, unit: u32, measure: MeasureKind) -> f64 {
        self.units.hits_in_window(unit, measure.into())
    }

    fn count(&mut self, tick: &TickRows<'_>) {
        for side in Side::BOTH {
            for (ending, count) in tick.rows[side].iter().flat_map(|row| &row.endings) {
                let sum = self.endings[side].entry(*ending).or_default();
                *sum = sum.saturating_add(*count);
            }
        }
    }

    fn retract(&mut self, side: Side, at: Moment, row: &Row) -> impl Iterator<Item = Retraction> {
        let of_service = self.service.retract(side, at, row);
        if of_service.is_some() {
            self.table.retract(side, row);
        }
        let critical = self.critical.get_mut(&row.route);
        let of_route = critical.and_then(|scope| scope.retract(side, at, row));
        let both = [(None, of_service), (Some(row.route.clone()), of_route)];
        both.into_iter().filter_map(move |(route, counts)| {
            Some(Retraction {
                side,
                at,
                route,
                counts: counts?,
            })
        })
    }

    /// The samples to compare: those of a critical route, or of the service.
    pub(crate) fn compared(
        &self,
        route: Option<&str>,
        totals: Sides<&Sample>,
        rows: Sides<&[Row]>,
    ) -> Sides<Sample> {
        Sides::of(|side| match self.scope(route) {
            Some(scope) => scope.sample(side, totals[side], rows[side], |row| {
                scope.has(side, row) && !self.units.is_set_aside(side, row)
            }),
            None => totals[side].clone(),
        })
    }

    /// The samples of the service with the requests that the rollout did not decide.
    pub(crate) fn whole(&self, totals: Sides<&Sample>, rows: Sides<&[Row]>) -> Sides<Sample> {
        Sides::of(|side| {
            let is_kept = |row: &Row| !self.units.is_set_aside(side, row);
            self.service.sample(side, totals[side], rows[side], is_kept)
        })
    }

    /// Whether a user who is set aside for failed requests has had another one after this time.
    pub(crate) fn has_set_aside_failure(&self, side: Side, after: Moment) -> bool {
        self.units.has_set_aside_failure(side, after)
    }

    /// Those among the compared requests after `since`, of a critical route or of the service.
    pub(crate) fn repeats(&self, route: Option<&str>, since: Moment) -> Repeats {
        let repeats = self.scope(route).map(|it| it.repeats(&self.units, since));
        repeats.unwrap_or_default()
    }

    /// Whether the candidate has lately failed requests that are not compared.
    pub(crate) fn fails_undecided(&self) -> bool {
        let (others, _) = self.undecided.candidate;
        others.with(Symptom::Failed) >= 1.0
    }

    fn scope(&self, route: Option<&str>) -> Option<&Scope> {
        route.map_or(Some(&self.service), |route| self.critical.get(route))
    }

    /// Whether filters have ever reported requests of this release.
    pub(crate) fn has_rows(&self) -> bool {
        !(self.endings.candidate.is_empty() && self.endings.stable.is_empty())
    }

    pub(crate) fn heavy_users(&self) -> impl Iterator<Item = u32> {
        self.units.heavy()
    }

    pub(crate) const fn endings(&self) -> &Sides<BTreeMap<Ending, u64>> {
        &self.endings
    }

    /// The details of a judgement over `span`, of a critical route or of the service.
    pub(crate) fn breakdown(
        &self,
        route: Option<&str>,
        now: Moment,
        span: Millis,
    ) -> Option<Breakdown> {
        let scope = self.scope(route).filter(|_| self.has_rows())?;
        Some(Breakdown {
            failures: Sides::of(|side| scope.failures(side, now, span)),
            hangs: Sides::of(|side| scope.hangs(side)),
            undecided: Sides::of(|side| {
                let (others, all) = self.undecided[side];
                others.requests / all.requests.max(1.0)
            }),

            outliers: self.units.outliers(),
            exemplars: self
                .exemplars
                .iter()
                .map(|(_, exemplar)| exemplar.clone())
                .collect(),
            ..Breakdown::default()
        })
    }

    /// Notes whose requests have made a trigger fire by this symptom.
    pub(crate) fn blame(&mut self, symptom: Symptom, now: Moment, settings: &Settings) {
        let symptom = match symptom {
            Symptom::Failed if self.service.hangs(Side::Candidate) => Symptom::Abandoned,
            symptom => symptom,
        };
        self.units.blame(symptom, now, settings);
    }

    /// Names the users who are known to fail on both versions.
    pub(crate) fn excuse(&mut self, users: Vec<u32>) {
        self.units.excused = users;
    }

    /// Whether the users who made the last trigger fire fare no better at the stable version.
    pub(crate) fn has_fault_followed(&self) -> bool {
        self.units.has_fault_followed()
    }

    /// Discards the newest step. What the earlier ones have shown of both builds stays in the table.
    pub(crate) fn forget_step(&mut self) {
        let (_, table) = std::mem::take(&mut self.before_step);
        self.forget_candidate();
        self.table = *table;
    }

    /// Lets the candidate start again without its past.
    pub(crate) fn forget_candidate(&mut self) {
        self.units.forget_candidate();
        self.table = Table::default();
        self.before_step = Default::default();
        self.exemplars.clear();
        self.service.forget_candidate();
        self.critical.values_mut().for_each(Scope::forget_candidate);
        self.undecided.candidate = Default::default();
    }
}
