//! What leaves the table: the part that a release stores, and what a verdict says was seen.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ombre_plan::outcomes::{Endpoint, build_tag};
use serde::{Deserialize, Serialize};

use super::entry::Totals;
use super::trend::Start;
use super::{Answer, Entry, Episode, Table, Traffic};
use crate::finding::{Count, Finding, Scope};
use crate::samples::UserSketch;
use crate::settings::Settings;
use crate::tick::{Side, Sides};

/// Beside all requests, this many scopes with an excess are stored, and this many endpoints that lack the candidate.
const MOST_STORED: usize = 8;
/// An endpoint is in use if it has more than this fraction of the sampled successes.
const IN_USE: f64 = 0.005;

/// What is known of a build since its release began.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Seen {
    /// Its failed requests, and all that were compared.
    pub failures: Count,
    /// Its users, as far as filters report them.
    pub users: UserSketch,
    /// The endpoints that the stable version served and the build never did, the busiest first.
    pub unserved: Vec<String>,
    /// The kinds of requests that both versions have had.
    pub traffic: Sides<Traffic>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredTable {
    entries: Vec<(Scope, Totals)>,
    users: UserSketch,
    /// In ascending order. Each snapshot of the release copies them.
    served: Vec<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    start: Option<Start>,
    #[serde(default)]
    traffic: Sides<Traffic>,
}

impl Table {
    /// The cell that a finding is about, while it has an excess.
    pub(crate) fn cell_of(
        &self,
        finding: &Finding,
        settings: &Settings,
    ) -> Option<(&Entry, Answer, &Episode)> {
        let entry = self.entries.get(&finding.scope)?;
        let episodes = entry.totals.episodes();
        let alike =
            episodes.filter(|(answer, _)| answer.measure(&settings.limits) == finding.measure);
        let (answer, episode) = alike.max_by_key(|(_, it)| it.requests.candidate.hits)?;
        Some((entry, answer, episode))
    }

    pub(crate) fn seen(&self) -> Seen {
        let unserved = self.unserved().filter_map(|(scope, _)| scope.endpoint());
        Seen {
            failures: self.count(Side::Candidate, Answer::is_failure),
            users: self.users,
            traffic: self.traffic,
            unserved: unserved.map(|it| it.name().to_owned()).collect(),
        }
    }

    /// Whether the build has succeeded at each endpoint that is in use, and that works on the stable version.
    pub(crate) fn has_compared_endpoints(&self) -> bool {
        let endpoints = self
            .entries
            .iter()
            .filter(|(scope, entry)| entry.is_public && tag(scope).is_some());
        let mut successes =
            endpoints.map(|(_, entry)| Sides::of(|side| entry.totals.successes(side).hits));
        let all: f64 = successes.clone().map(|it| it.stable as f64).sum();
        self.is_sampled && successes.all(|it| it.candidate > 0 || it.stable as f64 <= IN_USE * all)
    }

    fn unserved(&self) -> impl Iterator<Item = (&Scope, &Entry)> {
        let slugged = self.slugged_parents();
        let is_slug = |it| self.parent_of(it).is_some_and(|it| slugged.contains(&it));
        let mut entries = Vec::from_iter(self.entries.iter().filter(|(scope, entry)| {
            entry.is_public
                && entry.totals.requests.candidate == 0
                && entry.visitors.len().candidate == 0
                && entry.totals.successes(Side::Stable).hits > 0
                && tag(scope).is_some_and(|tag| !self.served.contains(&tag))
                && scope
                    .endpoint()
                    .is_none_or(|it| self.parameters.pattern(it).is_none() && !is_slug(it))
        }));
        entries.sort_by_key(|(_, entry)| Reverse(entry.totals.requests.stable));
        entries.into_iter()
    }

    pub(crate) fn stored(&self) -> StoredTable {
        let excess = |entry: &Entry| {
            let episodes = entry
                .totals
                .episodes()
                .filter(|(answer, _)| *answer != Answer::Ok);
            episodes.map(|(_, episode)| episode.contrast() as u64).max()
        };
        let mut suspects = Vec::from_iter(self.entries.iter().filter(|(scope, entry)| {
            matches!(scope, Scope::Route(_))
                && excess(entry).is_some()
                && self.words.shown(scope) == **scope
        }));
        suspects.sort_by_cached_key(|(_, entry)| Reverse(excess(entry)));
        suspects.truncate(MOST_STORED);
        suspects.extend(self.entries.get_key_value(&Scope::All));
        let entries = suspects
            .into_iter()
            .chain(self.unserved().take(MOST_STORED));
        let served = self
            .entries
            .iter()
            .filter(|(_, it)| it.totals.requests.candidate > 0);
        let served = served
            .filter_map(|(scope, _)| tag(scope))
            .chain(self.served.clone());
        StoredTable {
            entries: entries
                .map(|(scope, entry)| (scope.clone(), entry.stored()))
                .collect(),
            users: self.users,
            traffic: self.traffic,
            start: self.whole().map(|whole| whole.trend.start),
            served: Vec::from_iter(BTreeSet::from_iter(served.take(2 * super::MOST_ENDPOINTS))),
        }
    }

    pub(crate) fn restore(stored: StoredTable) -> Self {
        let mut table = Self {
            users: stored.users,
            served: stored.served.into_iter().collect(),
            traffic: stored.traffic,
            ..Self::default()
        };
        for (scope, totals) in stored.entries {
            if let Some(endpoint) = scope.endpoint() {
                table.words.add(endpoint);
            }
            let entry = table.entries.entry(scope).or_default();
            entry.totals = totals;
            entry.is_public = true;
        }
        if let Some(whole) = table.entries.get_mut(&Scope::All) {
            whole.trend.start = stored.start.unwrap_or_default();
        }
        table
    }
}

/// A short hash of an endpoint. A collision only omits a name from [`Seen::unserved`].
fn tag(scope: &Scope) -> Option<u16> {
    let name = scope
        .endpoint()
        .filter(|it| !it.is_section())
        .map(Endpoint::name)?;
    Some(build_tag(Some(name)) as u16)
}
