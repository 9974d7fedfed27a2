//! Finds services: routes that split their requests alike over the same clusters are one service.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::share::Share;

use super::routes::{Action, Destination, Route};
use super::tables::Routing;

/// 100 % in thousandths of a percent, the finest share of a policy.
pub(super) const ALL: u64 = Share::FULL.slots() as u64;
/// Leaves room for the numbers in the names of routes.
const LONGEST_NAME: usize = 52;

/// Clusters with their shares.
type Split<'v> = BTreeMap<&'v str, u64>;

/// The services of an Envoy, in the order of their first routes.
#[derive(Default)]
pub(super) struct Services<'v> {
    pub(super) all: Vec<Service<'v>>,
    positions: BTreeMap<Split<'v>, usize>,
}

pub(super) struct Service<'v> {
    pub(super) name: String,
    /// The default version.
    pub(super) stable: Version<'v>,
    /// The last one is the candidate.
    pub(super) others: Vec<Version<'v>>,
}

#[derive(Clone)]
pub(super) struct Version<'v> {
    pub(super) number: u16,
    pub(super) cluster: &'v str,
    /// Of [`ALL`].
    pub(super) share: u64,
}

impl<'v> Services<'v> {
    pub(super) fn of(routing: &Routing<'v>) -> Self {
        let routes = routing.tables().flat_map(|table| &table.routes);
        let splits = Vec::from_iter(routes.filter_map(split));
        let shares = splits.iter().flatten();
        let routed = BTreeSet::from_iter(
            shares
                .filter(|(_, share)| **share > 0)
                .map(|(name, _)| *name),
        );
        let spare = routing
            .clusters
            .difference(&routed)
            .filter_map(|it| Some((numbered(it)?, *it)));
        let spare = Vec::from_iter(spare);
        let (mut services, mut names) = (Self::default(), BTreeSet::new());
        for split in &splits {
            if !services.positions.contains_key(split) {
                services.positions.insert(split.clone(), services.all.len());
                services.all.extend(Service::of(split, &spare, &mut names));
            }
        }
        services
    }

    /// The position of the service of a route.
    pub(super) fn of_route(&self, route: &Route<'v>) -> Option<usize> {
        self.positions.get(&split(route)?).copied()
    }
}

fn split<'v>(route: &Route<'v>) -> Option<Split<'v>> {
    let Action::Forward(destinations) = &route.action else {
        return None;
    };
    let total = destinations.iter().map(|it| it.weight).sum::<u64>().max(1);
    // A cluster that has requests keeps some.
    let share =
        |it: &Destination<'_>| ((it.weight * ALL + total / 2) / total).max(it.weight.min(1));
    Some(
        destinations
            .iter()
            .map(|it| (it.cluster, share(it)))
            .collect(),
    )
}

impl<'v> Service<'v> {
    /// `spare` are the numbered clusters without requests: a later one of the same name is the next version.
    fn of(
        split: &Split<'v>,
        spare: &[((String, u16), &'v str)],
        names: &mut BTreeSet<String>,
    ) -> Option<Self> {
        let number = |cluster: &str| numbered(cluster).map_or(1, |(_, number)| number);
        let versions = split.iter().map(|(&cluster, &share)| Version {
            number: number(cluster),
            cluster,
            share,
        });
        let mut others = Vec::from_iter(versions);
        // The oldest version with requests is the stable one, also when a canary has most of them.
        others.sort_by_key(|it| {
            (
                it.share == 0,
                it.cluster.contains("canary"),
                it.number,
                ALL.abs_diff(it.share),
            )
        });
        let mut stable = others.drain(..1).next()?;
        let base =
            numbered(stable.cluster).map_or_else(|| stable.cluster.to_owned(), |(base, _)| base);
        let next = spare
            .iter()
            .filter(|((name, _), cluster)| *name == base && !split.contains_key(cluster));
        others.extend(next.map(|&((_, number), cluster)| Version {
            number,
            cluster,
            share: 0,
        }));
        others.retain(|it| {
            it.share > 0 || numbered(it.cluster).is_none() || it.number > stable.number
        });
        others.sort_by_key(|it| (it.share > 0, it.cluster.contains("canary"), it.number));
        others.drain(
            ..others
                .iter()
                .filter(|it| it.share == 0)
                .count()
                .saturating_sub(8),
        );
        let numbers = BTreeSet::from_iter(others.iter().chain([&stable]).map(|it| it.number));
        if numbers.len() <= others.len() {
            for (number, version) in (1..).zip([&mut stable].into_iter().chain(&mut others)) {
                version.number = number;
            }
        }
        let shared = others
            .iter()
            .fold(base.as_str(), |shared, it| shared_words(shared, it.cluster));
        let wanted = [shared, stable.cluster].map(as_name);
        let [.., long] = wanted.clone();
        let mut tried = wanted
            .into_iter()
            .chain((2..).map(|number| format!("{long}-{number}")));
        let name = tried.find(|name| !name.is_empty() && names.insert(name.clone()))?;
        Some(Self {
            name,
            stable,
            others,
        })
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = &Version<'v>> {
        [&self.stable].into_iter().chain(&self.others)
    }

    pub(super) fn is_split(&self) -> bool {
        self.others.iter().any(|it| it.share > 0)
    }
}

/// `checkout_v2` is number 2 of `checkout`. A mesh has the number in the middle: `outbound|80|v2|checkout`.
fn numbered(cluster: &str) -> Option<(String, u16)> {
    let mut words = Vec::from_iter(cluster.split_inclusive(is_separator));
    let number = |word: &str| {
        word.trim_end_matches(is_separator)
            .strip_prefix('v')?
            .parse::<u16>()
            .ok()
    };
    let at = words
        .iter()
        .rposition(|word| number(word).is_some_and(|it| (1..1000).contains(&it)))?;
    let number = number(words.remove(at))?;
    Some((
        words.concat().trim_end_matches(is_separator).to_owned(),
        number,
    ))
}

/// `web` of `web-primary` and `web-canary`.
fn shared_words<'t>(name: &'t str, other: &str) -> &'t str {
    let other = numbered(other).map_or_else(|| other.to_owned(), |(base, _)| base);
    let words = name.split(is_separator).zip(other.split(is_separator));
    let length: usize = words
        .take_while(|(a, b)| a == b)
        .map(|(word, _)| word.len() + 1)
        .sum();
    name.get(..length.saturating_sub(1)).unwrap_or(name)
}

const fn is_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric()
}

/// A long name keeps its end, where meshes have the service.
fn as_name(text: &str) -> String {
    let text = text.strip_suffix(".svc.cluster.local").unwrap_or(text);
    let end = text.chars().skip(text.len().saturating_sub(LONGEST_NAME));
    let name = end.map(|it| {
        if is_separator(it) && !"_.".contains(it) {
            '-'
        } else {
            it
        }
    });
    name.collect::<String>()
        .trim_matches(is_separator)
        .to_owned()
}
