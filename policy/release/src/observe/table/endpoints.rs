//! The table as operators see it: a row for each endpoint, the worst first.

use std::cmp::Reverse;

use ombre_plan::outcomes::{Endpoint, Exemplar, Remark};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Answer, Entry, Episode, Table};
use crate::finding::{Count, Finding, Level, Measure, Scope};
use crate::settings::RatioLimits;
use crate::tick::{Side, Sides};

const MOST_ROWS: usize = 100;
const MOST_CULPRITS: usize = 3;
/// The evidence, in nats, from which an answer that the stable version gives too is more common at the candidate.
const NOTABLE: f64 = 4.0;

/// What both builds did at each endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndpointTable {
    /// The IDs of the builds, or else the names of their versions.
    pub builds: Sides<String>,
    /// The worst first, and then the busiest.
    pub rows: Vec<EndpointRow>,
    /// The number of further rows.
    pub omitted: usize,
    /// Recent requests whose answer is more common at the candidate, with their paths as the rows show them.
    #[schemars(with = "Vec<crate::schema::Exemplar>")]
    pub samples: Vec<Exemplar>,
    /// What limits this evidence.
    pub warnings: Vec<String>,
    /// Whether some endpoint has more users than are kept, so that their number is that of a sample.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sampled: bool,
}

/// One endpoint. On a busy service, the counts are those of a sample of its users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndpointRow {
    /// Its method and path. Clients choose the words.
    pub endpoint: String,
    /// Its recent users that have an identity.
    pub users: Sides<u64>,
    /// Its requests.
    pub requests: Sides<u64>,
    /// Those that failed, or got GraphQL's errors.
    pub failed: Sides<u64>,
    /// The 95th percentile of its latency, in milliseconds.
    pub p95_ms: Sides<Option<u64>>,
    /// How the candidate is worse there, such as `got 403`.
    pub difference: Option<String>,
    /// The users who got that answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affected: Option<Sides<u64>>,
}

/// An endpoint where a finding's answer is more common at the candidate.
#[derive(Debug, Clone)]
pub struct Culprit {
    /// Its name.
    pub endpoint: String,
    /// Its affected users.
    pub users: Sides<Count>,
}

impl EndpointTable {
    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.omitted += self.rows.len().saturating_sub(rows);
        self.rows.truncate(rows);
    }
}

impl Entry {
    /// The answers that are clearly more common at the candidate.
    fn excesses(&self) -> impl Iterator<Item = (Answer, &Episode)> {
        let has_served = self.totals.count(Side::Candidate, Answer::is_success).hits > 0;
        self.totals.episodes().filter(move |(answer, episode)| {
            let stable = self.totals.usual(*answer);
            episode.contrast() > NOTABLE
                || stable.hits == 0 && (stable.trials > 0 || answer.is_failure() || !has_served)
        })
    }

    fn excess(&self, measure: Measure, limits: &RatioLimits) -> Option<(Answer, &Episode)> {
        self.excesses()
            .find(|(answer, _)| answer.measure(limits) == measure)
    }

    fn affected(&self, measure: Measure, limits: &RatioLimits) -> Option<Sides<u64>> {
        let (answer, _) = self.excess(measure, limits)?;
        let users = self.users(answer);
        Some(Sides::of(|side| users[side].hits))
    }

    fn failed(&self, side: Side) -> u64 {
        self.totals
            .count(side, |it| it.is_failure() || it == Answer::GraphqlErrors)
            .hits
    }
}

impl Table {
    /// The rows, each with the first of the findings that it shows.
    pub(crate) fn endpoints(&self, findings: &[Finding], limits: &RatioLimits) -> EndpointTable {
        let mut rows = Vec::from_iter(self.rows(findings).map(|(scope, endpoint, entry)| {
            let finding = findings.iter().find(|it| {
                it.level > Level::Clear
                    && (it.scope == *scope || entry.excess(it.measure, limits).is_some())
            });
            (endpoint, entry, finding)
        }));
        rows.sort_by_cached_key(|(endpoint, entry, finding)| {
            let Sides { candidate, stable } = entry.totals.requests;
            Reverse((
                finding.map(|it| it.level),
                Side::BOTH.map(|it| entry.failed(it)),
                entry.minor_change(*endpoint).is_some(),
                candidate.saturating_add(stable),
            ))
        });
        let omitted = rows.len().saturating_sub(MOST_ROWS);
        let rows = rows
            .into_iter()
            .take(MOST_ROWS)
            .map(|(endpoint, entry, finding)| EndpointRow {
                endpoint: self.words.mask(endpoint),
                users: Sides::of(|side| entry.visitors.identified(side) as u64),
                requests: entry.totals.requests,
                affected: finding.and_then(|it| entry.affected(it.measure, limits)),
                failed: Sides::of(|side| entry.failed(side)),
                p95_ms: Sides::of(|side| Some(entry.latency[side].quantile(0.95)?.ceil() as u64)),
                difference: finding
                    .map(Finding::symptom)
                    .or_else(|| Some(entry.minor_change(endpoint)?.to_string())),
            });
        EndpointTable {
            rows: rows.collect(),
            is_sampled: self.rows(&[]).any(|(.., entry)| entry.visitors.is_sampled),
            omitted,
            ..EndpointTable::default()
        }
    }

    pub(crate) fn minor_changes(&self) -> Vec<String> {
        let changes = self.rows(&[]).filter_map(|(_, endpoint, entry)| {
            let change = entry.minor_change(endpoint)?;
            Some(format!("{} {change}", self.words.mask(endpoint)))
        });
        changes.collect()
    }

    /// The few endpoints that have the fault of a finding, or else the narrowest section with all of them.
    pub(crate) fn culprits(&self, finding: &Finding, limits: &RatioLimits) -> Vec<Culprit> {
        let culprit = |endpoint: Endpoint<'_>, entry: &Entry| {
            let users = entry.users(entry.excess(finding.measure, limits)?.0);
            (users.candidate.hits > 0).then(|| Culprit {
                endpoint: self.words.mask(endpoint),
                users,
            })
        };
        let rows = self
            .rows(&[])
            .filter_map(|(_, endpoint, entry)| Some((endpoint, culprit(endpoint, entry)?)));
        let (endpoints, mut culprits): (Vec<_>, Vec<_>) = rows.unzip();
        culprits.sort_by_key(|it| Reverse(it.users.candidate.hits));
        if culprits.len() <= MOST_CULPRITS {
            return culprits;
        }
        let sections = endpoints.iter().take(1).flat_map(|it| it.sections());
        let common = sections.filter_map(|name| {
            let (scope, entry) = self.entries.get_key_value(&Scope::Route(name))?;
            let section = scope.endpoint()?;
            endpoints
                .iter()
                .all(|it| section.contains(*it))
                .then(|| culprit(section, entry))?
        });
        common.last().into_iter().collect()
    }

    /// An exemplar with the path of its row. `None` if the stable version gives that answer as often.
    pub(crate) fn sample(&self, exemplar: &Exemplar) -> Option<Exemplar> {
        let mut sample = exemplar.redacted();
        let answer = Answer::of(sample.ending, Remark::named(&sample.flags))?;
        let found = [&sample.method, "gRPC"].into_iter().find_map(|method| {
            let name = format!("{method} {}", sample.path);
            let name = self
                .parameters
                .pattern(Endpoint::parse(&name)?)
                .unwrap_or(name);
            Some((self.entries.get(&Scope::Route(name.clone()))?, name))
        });
        let name = match found {
            Some((entry, name))
                if entry.totals.count(Side::Candidate, |it| it == answer).hits > 0 =>
            {
                entry.excesses().find(|(it, _)| *it == answer)?;
                name
            }
            // The sample of users lacks this request.
            _ if answer.is_failure() || self.whole()?.excesses().any(|(it, _)| it == answer) => {
                format!(" {}", sample.path)
            }
            _ => return None,
        };
        self.words
            .mask(Endpoint::parse(&name)?)
            .split_once(' ')?
            .1
            .clone_into(&mut sample.path);
        Some(sample)
    }

    /// Each request is in one row. Sections, and endpoints that a pattern covers, have a row only for a finding.
    fn rows(&self, findings: &[Finding]) -> impl Iterator<Item = (&Scope, Endpoint<'_>, &Entry)> {
        self.entries.iter().filter_map(move |(scope, entry)| {
            let endpoint = scope.endpoint()?;
            let is_own = !endpoint.is_section() && self.parameters.pattern(endpoint).is_none();
            (is_own || findings.iter().any(|it| it.scope == *scope))
                .then_some((scope, endpoint, entry))
        })
    }
}
