//! The requests of one version, counted by outcome. A tally stays small by forgetting details, never requests: first
//! the units that do not stand out, then routes. A [sample](super::sample) drops whole users instead.

use serde::{Deserialize, Serialize};

use super::outcome::Key;
use super::sample::{SAMPLED_USERS, UNPROVEN};
use super::{Ending, Exemplar, Origin, Outcome, OutcomeDetails, Shape, UserSketch};

/// Further routes count as one without a name.
const MOST_ROUTES: usize = u8::MAX as usize;
/// The most cells of a trimmed tally.
const MOST_CELLS: usize = 4096;
/// A tally is trimmed before it grows past this.
const ROOM: usize = 2 * MOST_CELLS;

/// Requests by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    routes: Vec<String>,
    /// Keys and their counts. A key may repeat until the tally is trimmed.
    cells: Vec<(u64, u64)>,
    #[serde(skip)]
    pub(super) details: TallyDetails,
    #[serde(skip)]
    pub(super) is_sample: bool,
}

/// What follows a tally in format 2.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TallyDetails {
    /// Apart from the cells, which would otherwise multiply by the shapes.
    shapes: Vec<(u64, u64)>,
    users: UserSketch,
    /// The highest ranks first.
    exemplars: Vec<Exemplar>,
}

/// How many units keep their name when a tally is trimmed.
#[derive(Clone, Copy, Debug)]
pub struct NamedUnits {
    /// Those with the most requests that did not succeed.
    pub failing: usize,
    /// Those with the most requests, and at least two; and as many with the most slow requests, and with the most empty
    /// responses.
    pub busy: usize,
}

impl NamedUnits {
    /// In a report.
    pub const REPORTED: Self = Self::new(8, 4);
    /// In a tally that still grows, where the order may change.
    pub const OPEN: Self = Self::new(64, 64);

    /// So many of each kind.
    pub const fn new(failing: usize, busy: usize) -> Self {
        Self { failing, busy }
    }
}

impl Tally {
    /// Counts a request.
    pub fn add(&mut self, outcome: &Outcome<'_>) {
        let route = self.route(outcome.route);
        self.push(Key::new(outcome, route), 1);
    }

    /// Counts a request with its details.
    pub fn add_detailed(&mut self, outcome: &Outcome<'_>, details: OutcomeDetails) {
        let key = Key::new(outcome, self.route(outcome.route)).with_minted(details.minted);
        self.push(key, 1);
        if let Some(shape) = details.shape {
            self.push_shape(key.with_shape(shape), 1);
        }
        if let Some(unit) = outcome.unit.filter(|_| outcome.decided) {
            self.details.users.add(unit);
        }
    }

    /// Keeps the exemplar of a request that ended so, if it is among the `most` of the highest rank.
    pub fn offer(&mut self, ending: Ending, most: usize, exemplar: impl FnOnce() -> Exemplar) {
        let (rank, kept) = (Exemplar::rank(ending), &mut self.details.exemplars);
        let at = kept.partition_point(|other| Exemplar::rank(other.ending) >= rank);
        if rank.is_some() && at < most {
            kept.insert(at, exemplar());
            kept.truncate(most);
        }
    }

    /// Adds all requests of another tally.
    pub fn merge(&mut self, other: &Self) {
        self.is_sample |= other.is_sample;
        let routes: Vec<u8> = other.routes.iter().map(|name| self.route(name)).collect();
        let own = |key| {
            let at = usize::from(Key(key).route()).checked_sub(1);
            Key(key).with_route(at.and_then(|at| routes.get(at)).copied().unwrap_or(0))
        };
        for &(key, count) in &other.cells {
            self.push(own(key), count);
        }
        for &(key, count) in &other.details.shapes {
            self.push_shape(own(key), count);
        }
        self.details.users.merge(&other.details.users);
        for exemplar in &other.details.exemplars {
            self.offer(exemplar.ending, Exemplar::KEPT, || exemplar.clone());
        }
    }

    /// Adds the requests of another tally without their routes, shapes, sketch and exemplars, and trims the sum.
    pub fn merge_totals(&mut self, other: &Self, named: NamedUnits) {
        for &(key, count) in &other.cells {
            self.push(Key(key).with_route(0), count);
        }
        self.trim(named);
        self.cells.shrink_to_fit();
    }

    /// As [`Tally::outcomes`], each with its origin.
    pub fn origins(&self) -> impl Iterator<Item = (Origin<'_>, Outcome<'_>, u64)> {
        self.cells.iter().filter_map(|&(key, count)| {
            Some((
                Key(key).origin(&self.routes)?,
                Key(key).outcome(&self.routes)?,
                count,
            ))
        })
    }

    /// Each shape with its number of responses.
    pub fn shapes(&self) -> impl Iterator<Item = (Origin<'_>, Shape, u64)> {
        let shapes = self.details.shapes.iter();
        shapes.filter_map(|&(key, count)| {
            Some((Key(key).origin(&self.routes)?, Key(key).shape()?, count))
        })
    }

    /// The units of the requests that the rollout decided.
    pub const fn users(&self) -> UserSketch {
        self.details.users
    }

    /// A few requests that did not succeed, failures first.
    pub fn exemplars(&self) -> &[Exemplar] {
        &self.details.exemplars
    }

    /// Each outcome with its number of requests. After [`Tally::trim`] each comes once for minted units and
    /// once for others, and those that differ only in
    /// ending and latency follow each other.
    pub fn outcomes(&self) -> impl Iterator<Item = (Outcome<'_>, u64)> {
        let cells = self.cells.iter();
        cells.filter_map(|&(key, count)| Some((Key(key).outcome(&self.routes)?, count)))
    }

    /// Forgets all units but the named ones, and more if that is not enough.
    pub fn trim(&mut self, named: NamedUnits) {
        self.compact(|key| key);
        if self.is_sample {
            return self.thin();
        }
        let kept = self.outstanding(named);
        self.compact(|key| match kept.contains(&key.unit()) {
            true => key,
            false => key.without_unit(),
        });
        if self.cells.len().max(self.details.shapes.len()) > MOST_CELLS {
            self.compact(Key::without_unit);
        }
        for cells in [&mut self.cells, &mut self.details.shapes] {
            if cells.len() > MOST_CELLS {
                compact(cells, |key| key.with_route(0));
            }
        }
    }

    /// Keeps the users with the lowest fingerprints at each endpoint, and fewer if there is no room. The cells are sorted.
    fn thin(&mut self) {
        let mut most = SAMPLED_USERS;
        loop {
            // By route: how many users are kept, and the last one.
            let mut kept = [(0, 0); MOST_ROUTES + 1];
            for key in self.cells.iter().map(|&(key, _)| Key(key)) {
                if let Some((users, last)) = kept.get_mut(usize::from(key.route()))
                    && *users < most
                    && key.unit() != *last
                {
                    *users += 1;
                    *last = key.unit();
                }
            }
            let is_kept = |&(key, _): &(u64, u64)| {
                let route = kept.get(usize::from(Key(key).route()));
                most > 0 && route.is_some_and(|(_, last)| Key(key).unit() <= *last)
            };
            self.cells.retain(is_kept);
            self.details.shapes.retain(is_kept);
            if self.cells.len().max(self.details.shapes.len()) <= MOST_CELLS {
                return;
            }
            most /= 2;
        }
    }

    /// Trims it for a report.
    pub(super) fn seal(&mut self) {
        self.trim(NamedUnits::REPORTED);
        self.details.exemplars.truncate(Exemplar::REPORTED);
    }

    /// Whether format 1 can hold it.
    pub(super) fn is_plain(&self) -> bool {
        let mut keys = self.cells.iter().map(|&(key, _)| Key(key));
        self.details == TallyDetails::default() && keys.all(|key| key == key.plain())
    }

    /// Whether at least two requests and a tenth of all have failed.
    pub(super) fn is_burst(&self) -> bool {
        let failed = count(&self.cells, |key| {
            key.ending().is_some_and(Ending::is_failure)
        });
        !self.is_sample && failed >= 2 && failed >= count(&self.cells, |_| true) / 10
    }

    /// Forgets all units and routes.
    pub(super) fn coarsen(&mut self) {
        self.compact(|key| key.without_unit().with_route(0));
        self.routes.clear();
        self.details.exemplars.clear();
    }

    /// Whether a filter can have counted and trimmed this.
    pub(super) fn is_valid(&self, is_name: impl Fn(&str) -> bool) -> bool {
        let is_cell = |&(key, count): &(u64, u64)| {
            Key(key).outcome(&self.routes).is_some() && (1..=u32::MAX.into()).contains(&count)
        };
        let TallyDetails {
            shapes, exemplars, ..
        } = &self.details;
        self.routes.len() <= MOST_ROUTES
            && shapes.len() <= MOST_CELLS
            && self
                .shapes()
                .filter(|(.., count)| (1..=u32::MAX.into()).contains(count))
                .count()
                == shapes.len()
            && exemplars.len() <= Exemplar::REPORTED
            && exemplars.iter().all(Exemplar::is_valid)
            && self.cells.len() <= MOST_CELLS
            && self.routes.iter().all(|name| is_name(name))
            && self.cells.iter().all(is_cell)
    }

    fn route(&mut self, name: &str) -> u8 {
        let known = self.routes.iter().position(|known| known == name);
        let at = known.or_else(|| {
            // Half of the room is reserved for established endpoints.
            let room = if name.starts_with(UNPROVEN) {
                MOST_ROUTES / 2
            } else {
                MOST_ROUTES
            };
            (self.routes.len() < room && !name.is_empty()).then(|| {
                self.routes.push(name.to_owned());
                self.routes.len() - 1
            })
        });
        at.map_or(0, |at| at as u8 + 1)
    }

    fn push(&mut self, key: Key, count: u64) {
        if self.cells.len() >= ROOM {
            self.trim(NamedUnits::OPEN);
        }
        self.cells.push((key.0, count));
    }

    fn push_shape(&mut self, key: Key, count: u64) {
        if self.details.shapes.len() >= ROOM {
            self.trim(NamedUnits::OPEN);
        }
        self.details.shapes.push((key.0, count));
    }

    fn compact(&mut self, replace: impl Fn(Key) -> Key) {
        compact(&mut self.cells, &replace);
        compact(&mut self.details.shapes, &replace);
    }

    /// The units that keep their name. The cells are sorted.
    fn outstanding(&self, named: NamedUnits) -> Vec<u32> {
        let top = |cells: &[(u64, u64)], most: usize, least: u64, is_counted: fn(Key) -> bool| {
            let units = cells.chunk_by(|a, b| Key(a.0).unit() == Key(b.0).unit());
            let ranks = units.filter_map(|cells| {
                let (unit, requests) = (Key(cells.first()?.0).unit(), count(cells, is_counted));
                (unit != 0 && requests >= least).then_some((requests, u64::from(unit)))
            });
            let mut ranks: Vec<(u64, u64)> = ranks.collect();
            ranks.sort_unstable();
            let top = ranks.into_iter().rev().take(most);
            top.map(|(_, unit)| unit as u32)
        };
        let is_empty = |key: Key| key.shape().is_some_and(|shape| shape.size == 0);
        let mut kept: Vec<u32> = top(&self.cells, named.failing, 1, Key::is_unsuccessful).collect();
        kept.extend(top(&self.cells, named.busy, 1, Key::is_slow));
        kept.extend(top(&self.cells, named.busy, 2, |_| true));
        kept.extend(top(&self.details.shapes, named.busy, 1, is_empty));
        kept
    }
}

/// Replaces each key, and joins equal ones.
fn compact(cells: &mut Vec<(u64, u64)>, replace: impl Fn(Key) -> Key) {
    for (key, _) in cells.iter_mut() {
        *key = replace(Key(*key)).0;
    }
    join(cells);
}

#[inline(never)] // Each copy would add to the wasm.
fn join(cells: &mut Vec<(u64, u64)>) {
    cells.sort_unstable();
    cells.dedup_by(|(key, count), (kept, sum)| {
        if key == kept {
            *sum = sum.saturating_add(*count);
        }
        key == kept
    });
}

fn count(cells: &[(u64, u64)], is_counted: fn(Key) -> bool) -> u64 {
    let counted = cells.iter().filter(|(key, _)| is_counted(Key(*key)));
    counted.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}
