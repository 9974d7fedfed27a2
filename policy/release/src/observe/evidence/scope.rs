//! The requests of a service, or of one critical route: which of them are compared, and how those failed.

use std::collections::{BTreeMap, VecDeque};

use ombre_plan::share::Share;

use super::Repeats;
use super::hits::Symptom::Failed;
use super::hits::{Hits, fading};
use super::impatience::Impatience;
use super::units::Units;
use crate::duration::{Millis, Moment};
use crate::samples::{Counts, Ending, Row, Sample};
use crate::tick::{Side, Sides, TickRows};
use crate::wilson;

/// The evidence, in nats, that requests which minted a unit fail more often than the others.
const MINTED_APART: f64 = 9.0;

/// What is remembered of the requests that one judge gets.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    /// The critical route; `None` for all requests.
    route: Option<String>,
    /// When the rollout last sent a request to each version.
    decided: Sides<Option<Moment>>,
    /// Whether only such requests are compared.
    only_decided: Sides<bool>,
    /// The stable version's recent requests that minted a unit, and its others.
    minted: (Hits, Hits),
    /// Whether the former fail much more often, as those of a bot without cookies do. Then they are compared apart.
    is_minted_apart: bool,
    impatience: Impatience,
    /// The compared requests that failed or were abandoned, the newest last.
    failures: Sides<VecDeque<(Moment, Ending, u64)>>,
}

impl Scope {
    pub(super) fn of_route(route: &str) -> Self {
        Self {
            route: Some(route.to_owned()),
            ..Self::default()
        }
    }

    /// Takes one tick, in which both totals are known.
    pub(super) fn observe(&mut self, totals: Sides<&Sample>, tick: &TickRows<'_>, units: &Units) {
        self.choose(totals, tick);
        self.separate_minted(tick);
        let oldest = tick.now.before(tick.settings.evidence.longest);
        let new = Sides::of(|side| {
            let (mut hits, mut failed) = (Hits::default(), BTreeMap::<Ending, u64>::new());
            let is_compared = |row: &&Row| self.has(side, row) && !units.is_set_aside(side, row);
            for row in tick.rows[side].iter().filter(is_compared) {
                hits = hits + Hits::of(row);
                for (ending, count) in failures(row) {
                    let sum = failed.entry(ending).or_default();
                    *sum = sum.saturating_add(count);
                }
            }
            let log = &mut self.failures[side];
            while log.pop_front_if(|(at, ..)| *at <= oldest).is_some() {}
            log.extend(failed.into_iter().map(|(it, count)| (tick.now, it, count)));
            hits
        });
        self.impatience.observe(new, tick);
    }

    /// Like is compared with like. The other requests are the evidence where the rollout decides none.
    fn choose(&mut self, totals: Sides<&Sample>, tick: &TickRows<'_>) {
        for side in Side::BOTH {
            let rows = tick.rows[side].iter();
            let others = rows.filter(|row| !row.decided && self.is_within(row));
            let others: Hits = others.map(Hits::of).sum();
            if matches!(totals[side], Sample::Counted(all) if all.requests as f64 > others.requests)
            {
                self.decided[side] = Some(tick.now);
            }
        }
        let longest = tick.settings.evidence.longest;
        let has = Sides::of(|it| self.decided[it].is_some_and(|at| tick.now.since(at) < longest));
        self.only_decided = Sides {
            candidate: has.candidate && tick.share > Share::ZERO,
            stable: has.candidate || has.stable,
        };
    }

    fn separate_minted(&mut self, tick: &TickRows<'_>) {
        let rows = tick
            .rows
            .stable
            .iter()
            .filter(|row| row.decided && self.is_within(row));
        let of = |minted: bool| {
            rows.clone()
                .filter(|row| row.minted == minted)
                .map(Hits::of)
                .sum::<Hits>()
        };
        let (minted, others) = (of(true), of(false));
        if minted.requests + others.requests == 0.0 {
            return;
        }
        let [.., left] = fading(&tick.settings.evidence, tick.settings.evidence.interval);
        self.minted = (self.minted.0 * left + minted, self.minted.1 * left + others);
        let (minted, others) = self.minted;
        self.is_minted_apart = minted.ratio(Failed) > 3.0 * others.ratio(Failed)
            && wilson::contrast(minted.counts(Failed), others.counts(Failed)) > MINTED_APART;
    }

    fn is_within(&self, row: &Row) -> bool {
        self.route.as_ref().is_none_or(|route| *route == row.route)
    }

    /// Whether a row is compared, unless its unit is set aside.
    pub(super) fn has(&self, side: Side, row: &Row) -> bool {
        self.is_within(row)
            && (row.decided || !self.only_decided[side])
            && !(row.minted && self.is_minted_apart)
    }

    /// A total without the rows that are not `kept`, and with its abandoned requests as errors if the version hangs.
    pub(super) fn sample(
        &self,
        side: Side,
        total: &Sample,
        rows: &[Row],
        is_kept: impl Fn(&Row) -> bool,
    ) -> Sample {
        let (Sample::Counted(counts), false) = (total, rows.is_empty()) else {
            return total.clone();
        };
        let (mut counts, mut abandoned) = (counts.clone(), 0u64);
        for row in rows.iter().filter(|row| self.is_within(row)) {
            match is_kept(row) {
                true => abandoned = abandoned.saturating_add(self.hung(side, row)),
                false => counts.subtract(&row.counts()),
            }
        }
        counts.errors = counts.errors.saturating_add(abandoned).min(counts.requests);
        Sample::fresh(counts)
    }

    /// The compared errors and slow requests of the candidate that repeat those of a few users.
    pub(super) fn repeats(&self, units: &Units, since: Moment) -> Repeats {
        let side = Side::Candidate;
        let compared = |row: &Row, hits: u64| if self.has(side, row) { hits } else { 0 };
        let errors = |row: &Row| {
            row.count(Ending::is_failure)
                .saturating_add(self.hung(side, row))
        };
        Repeats {
            errors: units.repeats(since, |row| compared(row, errors(row))),
            slow: units.repeats(since, |row| compared(row, row.slow)),
        }
    }

    fn hung(&self, side: Side, row: &Row) -> u64 {
        row.count(|ending| ending.is_unfinished() && self.impatience.hangs[side])
    }

    /// Takes back a row of an earlier tick. Returns what it added to that tick's sample.
    pub(super) fn retract(&mut self, side: Side, at: Moment, row: &Row) -> Option<Counts> {
        if !self.has(side, row) {
            return None;
        }
        self.impatience.retract(side, Hits::of(row));
        for (ending, count) in failures(row) {
            let mut log = self.failures[side].iter_mut().rev();
            if let Some((.., sum)) = log.find(|it| (it.0, it.1) == (at, ending)) {
                *sum = sum.saturating_sub(count);
            }
        }
        let mut counts = row.counts();
        counts.errors = counts.errors.saturating_add(self.hung(side, row));
        Some(counts)
    }

    /// How the compared requests within `span` failed.
    pub(super) fn failures(&self, side: Side, now: Moment, span: Millis) -> BTreeMap<Ending, u64> {
        let log = self.failures[side].iter().rev();
        let mut sums = BTreeMap::<Ending, u64>::new();
        for (_, ending, count) in log.take_while(|(at, ..)| now.since(*at) < span) {
            let sum = sums.entry(*ending).or_default();
            *sum = sum.saturating_add(*count);
        }
        sums.retain(|_, count| *count > 0);
        sums
    }

    /// Whether a version's requests are those of its present share.
    pub(super) fn is_settled(&self, side: Side, now: Moment) -> bool {
        self.impatience.is_settled(side, now)
    }

    pub(super) fn hangs(&self, side: Side) -> bool {
        self.impatience.hangs[side]
    }

    pub(super) fn forget_candidate(&mut self) {
        self.decided.candidate = None;
        self.failures = Sides::default();
        self.impatience.forget_candidate();
    }
}

fn failures(row: &Row) -> impl Iterator<Item = (Ending, u64)> {
    let endings = row.endings.iter().map(|(ending, count)| (*ending, *count));
    endings.filter(|(ending, _)| ending.is_failure() || ending.is_unfinished())
}
