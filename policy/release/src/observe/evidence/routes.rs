//! The named routes of the table, as the API and the metrics show them.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::Serialize;

use super::hits::Symptom;
use crate::finding::{Check, Finding, Level};
use crate::table::Table;
use crate::tick::Sides;

const SHOWN: usize = 8;

/// A route on which requests fail, or are worse at the candidate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RouteCheck {
    /// Its name.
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

impl RouteCheck {
    /// The routes that hold the ramp, then those with most failures.
    pub(crate) fn list(table: &Table, findings: &[Finding]) -> Vec<Self> {
        let mut routes = Vec::from_iter(table.entries.iter().filter_map(|(scope, entry)| {
            let route = scope.route()?.to_owned();
            let mut found = findings.iter().filter(|it| it.scope == *scope);
            let found = found.find(|it| it.check == Check::Route && it.level >= Level::Hold);
            let counts = match found {
                Some(found) => Sides {
                    candidate: found.candidate,
                    stable: found.reference,
                },
                None => Sides::of(|side| entry.profile[side].failed()),
            };
            (counts.candidate.hits > 0 || counts.stable.hits > 0).then(|| Self {
                route,
                symptom: found.map_or(Symptom::Failed, |it| it.measure.kind().into()),
                hits: Sides::of(|side| counts[side].hits),
                requests: Sides::of(|side| counts[side].trials),
                holds: found.is_some(),
            })
        }));
        routes.sort_by_key(|it| Reverse((it.holds, it.hits.candidate, it.hits.stable)));
        routes.truncate(SHOWN);
        routes
    }
}
