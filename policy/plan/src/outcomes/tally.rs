//! The requests of one version, counted by outcome. A tally stays small by forgetting details, never requests: first
//! the units that do not stand out, then routes.

use serde::{Deserialize, Serialize};

use super::outcome::Key;
use super::{Ending, Outcome};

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
}

/// How many units keep their name when a tally is trimmed.
#[derive(Clone, Copy, Debug)]
pub struct NamedUnits {
    /// Those with the most requests that did not succeed.
    pub failing: usize,
    /// Those with the most requests, and at least two; and as many with the most slow requests.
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

    /// Adds all requests of another tally.
    pub fn merge(&mut self, other: &Self) {
        let routes: Vec<u8> = other.routes.iter().map(|name| self.route(name)).collect();
        for &(key, count) in &other.cells {
            let at = usize::from(Key(key).route()).checked_sub(1);
            let route = at.and_then(|at| routes.get(at)).copied().unwrap_or(0);
            self.push(Key(key).with_route(route), count);
        }
    }

    /// Each outcome with its number of requests. After [`Tally::trim`] each comes once, and those that differ only in
    /// ending and latency follow each other.
    pub fn outcomes(&self) -> impl Iterator<Item = (Outcome<'_>, u64)> {
        let cells = self.cells.iter();
        cells.filter_map(|&(key, count)| Some((Key(key).outcome(&self.routes)?, count)))
    }

    /// Forgets all units but the named ones, and more if that is not enough.
    pub fn trim(&mut self, named: NamedUnits) {
        self.compact(|key| key);
        let kept = self.outstanding(named);
        self.compact(|key| match kept.contains(&key.unit()) {
            true => key,
            false => key.without_unit(),
        });
        if self.cells.len() > MOST_CELLS {
            self.compact(Key::without_unit);
        }
        if self.cells.len() > MOST_CELLS {
            self.compact(|key| key.with_route(0));
        }
    }

    /// Whether at least two requests and a tenth of all have failed.
    pub(super) fn is_burst(&self) -> bool {
        let failed = count(&self.cells, |key| {
            key.ending().is_some_and(Ending::is_failure)
        });
        failed >= 2 && failed >= count(&self.cells, |_| true) / 10
    }

    /// Forgets all units and routes.
    pub(super) fn coarsen(&mut self) {
        self.compact(|key| key.without_unit().with_route(0));
        self.routes.clear();
    }

    /// Whether a filter can have counted and trimmed this.
    pub(super) fn is_valid(&self, is_name: impl Fn(&str) -> bool) -> bool {
        let is_cell = |&(key, count): &(u64, u64)| {
            Key(key).outcome(&self.routes).is_some() && (1..=u32::MAX.into()).contains(&count)
        };
        self.routes.len() <= MOST_ROUTES
            && self.cells.len() <= MOST_CELLS
            && self.routes.iter().all(|name| is_name(name))
            && self.cells.iter().all(is_cell)
    }

    fn route(&mut self, name: &str) -> u8 {
        let known = self.routes.iter().position(|known| known == name);
        let at = known.or_else(|| {
            (self.routes.len() < MOST_ROUTES && !name.is_empty()).then(|| {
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

    /// Replaces each key, and joins equal ones.
    fn compact(&mut self, replace: impl Fn(Key) -> Key) {
        for (key, _) in &mut self.cells {
            *key = replace(Key(*key)).0;
        }
        join(&mut self.cells);
    }

    /// The units that keep their name. The cells are sorted.
    fn outstanding(&self, named: NamedUnits) -> Vec<u32> {
        let top = |most: usize, least: u64, is_counted: fn(Key) -> bool| {
            let units = self
                .cells
                .chunk_by(|a, b| Key(a.0).unit() == Key(b.0).unit());
            let ranks = units.filter_map(|cells| {
                let (unit, requests) = (Key(cells.first()?.0).unit(), count(cells, is_counted));
                (unit != 0 && requests >= least).then_some((requests, u64::from(unit)))
            });
            let mut ranks: Vec<(u64, u64)> = ranks.collect();
            ranks.sort_unstable();
            let top = ranks.into_iter().rev().take(most);
            top.map(|(_, unit)| unit as u32)
        };
        let mut kept: Vec<u32> = top(named.failing, 1, Key::is_unsuccessful).collect();
        kept.extend(top(named.busy, 1, Key::is_slow));
        kept.extend(top(named.busy, 2, |_| true));
        kept
    }
}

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
