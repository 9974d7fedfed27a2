//! How much of the traffic went to endpoints at which the candidate has had enough users to show a fault.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::outcomes::Endpoint;

use super::{Entry, Table};
use crate::finding::Count;
use crate::tick::{Side, Sides};

/// A parent with this many endpoints stands for one endpoint with slugs.
const MANY: usize = 16;

/// What a verdict has compared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The sampled requests to the endpoints that were compared, among those to all that the stable version serves.
    pub requests: Count,
    /// The other endpoints that the candidate has served, the busiest first.
    pub thin: Vec<String>,
}

#[derive(Default)]
struct Group {
    requests: Sides<u64>,
    users: u64,
}

impl Table {
    /// `lacks_json` says whether the JSON of a row or a parent had too few of the candidate's responses.
    pub(crate) fn coverage(&self, min_users: u64, lacks_json: impl Fn(&str) -> bool) -> Coverage {
        let (slugged, mut groups) = (self.slugged_parents(), BTreeMap::<_, Group>::new());
        for (endpoint, entry) in self.served_by_stable() {
            let parent = self.parent_of(endpoint).filter(|it| slugged.contains(it));
            let group = groups.entry(parent.unwrap_or_else(|| self.row_of(endpoint)));
            let group = group.or_default();
            group.requests =
                Sides::of(|side| group.requests[side].saturating_add(entry.totals.requests[side]));
            group.users += entry.visitors.len().candidate as u64;
        }
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|(_, it)| Reverse(it.requests.stable));
        let mut coverage = Coverage::default();
        for (name, Group { requests, users }) in groups {
            let tested = if self.has_crowd() {
                users
            } else {
                requests.candidate
            };
            let is_compared = tested >= min_users && !lacks_json(&name);
            let all = requests.candidate.saturating_add(requests.stable);
            coverage.requests = coverage.requests + (if is_compared { all } else { 0 }, all).into();
            if !is_compared && requests.candidate > 0 {
                coverage.thin.push(self.shown(&name));
            }
        }
        coverage
    }

    /// The parents whose endpoints are probably one, with slugs.
    pub(super) fn slugged_parents(&self) -> BTreeSet<String> {
        let mut sizes = BTreeMap::<_, usize>::new();
        for parent in self
            .served_by_stable()
            .filter_map(|(it, _)| self.parent_of(it))
        {
            *sizes.entry(parent).or_default() += 1;
        }
        let large = sizes.into_iter().filter(|(_, size)| *size >= MANY);
        large.map(|(parent, _)| parent).collect()
    }

    /// Each request is at one of these, or at a path that only the candidate or no version serves.
    fn served_by_stable(&self) -> impl Iterator<Item = (Endpoint<'_>, &Entry)> {
        self.entries.iter().filter_map(|(scope, entry)| {
            let is_served = !entry.is_aggregate && entry.totals.successes(Side::Stable).hits > 0;
            Some((scope.endpoint().filter(|_| is_served)?, entry))
        })
    }
}
