//! Weighs the suspects of all endpoints together. A response is compared under up to three names, and a difference is
//! reported under the one that describes it best.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::access::FEWEST_REFUSED;
use super::endpoints::Endpoints;
use super::place::{Place, Reach};
use super::properties::{Aspect, Symptom};
use super::suspects::Suspect;
use crate::checks::{FEWEST_USERS, ONE_CELL};
use crate::table::Table;

/// Each tick turns the differences into findings, so it keeps only the strongest.
const MAX_DIFFERENCES: usize = 256;
/// The evidence, in nats, from which a step waits for more users. A verdict names what has this much too.
const DOUBTED: f64 = 5.0;

/// A suspect that chance hardly explains.
#[derive(Debug, Clone)]
pub(super) struct Difference {
    /// As it may be shown.
    pub(super) endpoint: String,
    pub(super) reach: Reach,
    pub(super) suspect: Suspect,
    pub(super) is_proven: bool,
}

#[derive(Clone, Copy)]
struct Found<'e> {
    place: &'e Place,
    is_row: bool,
    suspect: &'e Suspect,
    is_proven: bool,
}

/// The tests of each aspect, which share one rate of false alarms. An API's many fields must not hide its few refusals.
struct Corrections(BTreeMap<Aspect, usize>);

/// Proven failures first, and then the strongest evidence.
pub(super) fn weigh(
    endpoints: &Endpoints,
    table: &Table,
    is_counted: impl Fn(&Suspect) -> bool,
) -> Vec<Difference> {
    let [of_rows, of_all] = [true, false].map(|only_rows| Corrections::of(endpoints, only_rows));
    let with_suspects = endpoints
        .iter()
        .filter(|(_, it)| !it.suspects.found.is_empty());
    let current = with_suspects.filter(|(place, it)| it.is_current(place, table));
    let all = current.flat_map(|(place, compared)| {
        let shared = if compared.is_row { &of_rows } else { &of_all }.nats(place.aspect);
        compared.suspects.found.iter().map(move |suspect| Found {
            place,
            is_row: compared.is_row,
            suspect,
            is_proven: is_proven(suspect, place, ONE_CELL + shared),
        })
    });
    let mut found = Vec::from_iter(all.filter(|it| is_counted(it.suspect)));
    found.sort_by_key(Found::rank);
    remove_repetitions(&mut found);

    // A release ends at its first proven difference, when others have met only a few users.
    let has_proven = found.iter().any(|it| it.is_proven);
    let doubted = |aspect| match has_proven {
        true => DOUBTED - 2.0,
        false => DOUBTED + of_rows.nats(aspect),
    };
    found.retain(|it| {
        it.is_proven || it.may_be_doubt() && it.suspect.nats > doubted(it.place.aspect)
    });
    found.sort_by_key(Found::rank);
    found.truncate(MAX_DIFFERENCES);
    Vec::from_iter(found.into_iter().map(|it| Difference {
        endpoint: table.shown(&it.place.name),
        reach: it.place.reach,
        suspect: it.suspect.clone(),
        is_proven: it.is_proven,
    }))
}

/// A caller may well have its token renewed as it moves, and call other endpoints of a wide place afterwards.
fn is_proven(suspect: &Suspect, place: &Place, nats: f64) -> bool {
    let has_users = |fewest| suspect.nats > nats && suspect.users.candidate.hits >= fewest;
    match (place.aspect, place.reach) {
        (Aspect::Access, _) => has_users(FEWEST_REFUSED),
        (Aspect::Json, Reach::Parent) => has_users(FEWEST_USERS),
        _ => has_users(FEWEST_USERS) || suspect.mover_nats > nats,
    }
}

/// A proven difference at a wide name gives way to a part that has most of its users, and otherwise replaces its parts.
fn remove_repetitions(found: &mut Vec<Found<'_>>) {
    // A build that differs everywhere must not cost the square of its endpoints.
    const MAX_WIDE: usize = 16;
    let (mut removed, mut proven) = (BTreeSet::new(), BTreeSet::new());
    let all = || found.iter().enumerate();
    let wide = all().filter(|(_, it)| it.is_proven && it.place.name.contains('*'));
    for (at, wide) in wide.take(MAX_WIDE) {
        let parts = Vec::from_iter(all().filter(|(_, it)| it.is_part_of(wide)));
        let largest = parts.iter().max_by_key(|(_, it)| it.users());
        match largest.filter(|(_, it)| 3 * it.users() >= 2 * wide.users()) {
            Some((part, _)) => {
                proven.insert(*part);
                removed.insert(at);
            }
            None => removed.extend(parts.iter().map(|(part, _)| *part)),
        }
    }
    let kept = all().filter(|(at, _)| !removed.contains(at));
    *found = Vec::from_iter(kept.map(|(at, it)| Found {
        is_proven: it.is_proven || proven.contains(&at),
        ..*it
    }));
}

impl Corrections {
    fn of(endpoints: &Endpoints, only_rows: bool) -> Self {
        let mut tests = BTreeMap::new();
        for (place, compared) in endpoints.iter().filter(|(_, it)| it.is_row || !only_rows) {
            *tests.entry(place.aspect).or_default() += compared.suspects.tests;
        }
        Self(tests)
    }

    fn nats(&self, aspect: Aspect) -> f64 {
        (self.0.get(&aspect).map_or(1, |tests| *tests.max(&1)) as f64).ln()
    }
}

impl Found<'_> {
    fn rank(&self) -> Reverse<(bool, bool, i64)> {
        let is_failure = self.is_proven && self.suspect.symptom == Symptom::Failure;
        Reverse((
            is_failure,
            self.is_proven,
            (self.suspect.nats.max(self.suspect.mover_nats) * 1000.0) as i64,
        ))
    }

    /// Only rows raise doubts, because the other names are many, or mix endpoints. The few refusals of a quiet service
    /// have to be taken together, though.
    const fn may_be_doubt(&self) -> bool {
        match self.place.aspect {
            Aspect::Access => self.users() >= FEWEST_REFUSED && self.suspect.users.stable.hits == 0,
            _ => self.is_row && self.suspect.is_novel,
        }
    }

    const fn users(&self) -> u64 {
        self.suspect.users.candidate.hits
    }

    /// Of two equal names, the parent is the wider one.
    fn is_part_of(&self, wide: &Self) -> bool {
        let [own, other] = [self.place, wide.place];
        let [words, patterns] = [own, other].map(|it| it.name.split('/'));
        let is_within = match other.name.strip_suffix("**") {
            Some(prefix) => own.name.starts_with(prefix),
            None if own.reach == Reach::Section => false,
            None => {
                words.clone().count() == patterns.clone().count()
                    && words
                        .zip(patterns)
                        .all(|(word, pattern)| pattern == word || pattern == "*")
            }
        };
        (self.suspect.key(), self.suspect.symptom) == (wide.suspect.key(), wide.suspect.symptom)
            && (own.name != other.name || own.reach < other.reach)
            && is_within
    }
}
