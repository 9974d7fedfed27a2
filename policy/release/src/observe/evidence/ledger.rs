//! What the busiest and the most failing units did at one version.

use std::collections::{BTreeMap, VecDeque};

use super::hits::{Hits, Horizons, Symptom, each, fading};
use crate::duration::{Millis, Moment};
use crate::samples::Row;
use crate::settings::{Evidence, RatioLimits, Settings};

/// A full ledger keeps this many of the heaviest units, and as many of the newest.
const KEPT: usize = 32;
/// This many rows of a unit can be taken out of the evidence again. An outlier is found sooner.
const RETRACTABLE: usize = 16;
/// A unit with this part of the requests is dominant.
const DOMINANT: f64 = 0.25;
/// This many units are more than the suspects.
const MANY: usize = 6;
/// What a unit did longer ago tells nothing about now.
pub(super) const REMEMBERED: Millis = Millis::from_secs(3600);

/// The requests of one version, and of some of its units.
#[derive(Debug, Clone, Default)]
pub(super) struct Ledger {
    at: Moment,
    pub(super) all: Horizons<Hits>,
    /// Those in the shared row.
    pub(super) crowd: Horizons<Hits>,
    /// The ticks in the longest horizon.
    pub(super) ticks: f64,
    /// When a request last succeeded whose unit had no failure in that tick.
    pub(super) succeeded: Moment,
    pub(super) units: BTreeMap<u32, Unit>,
}

/// One unit at one version.
#[derive(Debug, Clone, Default)]
pub(super) struct Unit {
    /// What it had done when it last had a row.
    pub(super) record: Record,
    /// The last three ticks in which it had a symptom, the newest first.
    pub(super) hit: [Moment; 3],
    /// Its rows that still count as evidence: those with a symptom, and all while it is dominant.
    pub(super) counted: VecDeque<(Moment, Row)>,
    /// When it first stood out.
    pub(super) found: Option<Moment>,
    /// Its record at the other version, whose ledger may forget it.
    pub(super) elsewhere: Option<Box<Record>>,
}

/// What a unit had done at some time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Record {
    pub(super) at: Moment,
    pub(super) seen: Horizons<Seen>,
    /// The requests of other units in the ticks in which it had a row, over the longest horizon.
    pub(super) beside: Hits,
    /// Whether it has surely been an outlier among units that succeeded.
    pub(super) stood_out: bool,
}

/// A unit's rows in one horizon.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Seen {
    pub(super) hits: Hits,
    /// The ticks with a row of it.
    pub(super) present: f64,
    /// The ticks without one, since its first.
    missing: f64,
}

impl Seen {
    /// An estimate of its good requests that are in the shared row. A report names a unit only when it fails or is busy.
    /// Its other ticks are taken to have as many good requests as those have, with `more` in all of those together.
    pub(super) fn hidden(&self, symptom: Symptom, more: f64) -> f64 {
        (self.hits.without(symptom) + more) / self.present.max(1.0) * self.missing
    }

    /// `count` for each tick since its first row.
    pub(super) fn per_tick(&self, count: f64) -> f64 {
        count / (self.present + self.missing).max(1.0)
    }
}

impl Record {
    /// The record at a later time, without new rows.
    pub(super) fn aged(&self, now: Moment, evidence: &Evidence) -> Self {
        if now <= self.at {
            return *self;
        }
        let left = fading(evidence, now.since(self.at));
        let factors = each(left, fading(evidence, evidence.interval), |all, one| {
            (all, (1.0 - all) / (1.0 - one).max(f64::EPSILON))
        });
        let [.., long] = left;
        Self {
            at: now,
            seen: each(self.seen, factors, |seen, (left, ticks)| Seen {
                hits: seen.hits * left,
                present: seen.present * left,
                missing: seen.missing * left + ticks,
            }),
            beside: self.beside * long,
            ..*self
        }
    }

    pub(super) const fn window(&self) -> &Hits {
        &self.seen[1].hits
    }

    pub(super) const fn long(&self) -> &Hits {
        &self.seen[2].hits
    }

    /// The fraction of its requests with the symptom, lately or for long.
    pub(super) fn ratio(&self, symptom: Symptom) -> f64 {
        self.window().ratio(symptom).max(self.long().ratio(symptom))
    }

    /// Whether it has enough of `all` requests to shape their latencies.
    pub(super) fn is_dominant(&self, all: &Horizons<Hits>) -> bool {
        let mut horizons = self.seen.iter().zip(all).take(2);
        horizons.any(|(seen, all)| seen.hits.requests >= DOMINANT * all.requests)
    }

    /// How much it can change a judgement.
    fn weight(&self, limits: &RatioLimits) -> f64 {
        let hits = Symptom::ALL.map(|it| self.long().with(it) / it.tolerated(limits));
        self.long().requests + hits.iter().sum::<f64>()
    }
}

impl Ledger {
    /// Adds the rows of a tick.
    pub(super) fn add(&mut self, rows: &[Row], now: Moment, settings: &Settings, is_warmup: bool) {
        let evidence = &settings.evidence;
        let (mut all, mut crowd) = (Hits::default(), Hits::default());
        let mut named = BTreeMap::<u32, Hits>::new();
        for row in rows {
            let hits = Hits::of(row).warming(is_warmup);
            all = all + hits;
            let Some(id) = row.unit else {
                crowd = crowd + hits;
                continue;
            };
            let sum = named.entry(id).or_default();
            *sum = *sum + hits;
            let unit = self.units.entry(id).or_default();
            if Symptom::ALL.iter().any(|it| hits.with(*it) > 0.0) {
                unit.note(row, now);
            } else if unit.record.is_dominant(&self.all) {
                unit.keep(row, now);
            }
        }
        let mut others = all;
        for (id, hits) in named {
            if let Some(unit) = self.units.get_mut(&id) {
                unit.add(hits, all - hits, now, evidence);
            }
            if hits.with(Symptom::Failed) > 0.0 {
                others = others - hits;
            }
        }
        if others.without(Symptom::Failed) > 0.0 {
            self.succeeded = now;
        }
        let left = fading(evidence, now.since(self.at));
        self.all = each(self.all, left, |sum, left| sum * left + all);
        self.crowd = each(self.crowd, left, |sum, left| sum * left + crowd);
        self.ticks = self.ticks * left[2] + 1.0;
        self.at = now;
    }

    /// Its recent requests.
    pub(super) const fn requests(&self) -> f64 {
        self.all[1].requests
    }

    /// Whether the version has more users than could be set aside.
    pub(super) fn has_crowd(&self) -> bool {
        let units = self.units.values();
        let mut named = units.filter(|it| self.at.since(it.record.at) <= REMEMBERED);
        named.nth(MANY - 1).is_some()
    }

    /// Bounds the memory. New units stay for a while, or no unit could become heavy.
    pub(super) fn prune(&mut self, settings: &Settings, is_needed: impl Fn(u32) -> bool) {
        if self.units.len() <= 3 * KEPT {
            return;
        }
        let ranks = self.units.iter().map(|(id, unit)| {
            let record = unit.record.aged(self.at, &settings.evidence);
            // Server errors are rarer than 4xx, and the next one takes longer to come.
            let lately = match record.window().with(Symptom::Failed) > 0.5 {
                true => unit.record.at.after(settings.evidence.window),
                false => unit.record.at,
            };
            (*id, record.weight(&settings.limits), lately)
        });
        let mut ranks: Vec<_> = ranks.collect();
        ranks.sort_by(|one, other| other.1.total_cmp(&one.1));
        let mut light = ranks.split_off(KEPT);
        light.sort_by_key(|(_, _, lately)| std::cmp::Reverse(*lately));
        for (id, ..) in light.into_iter().skip(KEPT) {
            if !is_needed(id) {
                self.units.remove(&id);
            }
        }
    }
}

impl Unit {
    fn note(&mut self, row: &Row, now: Moment) {
        if self.hit[0] != now {
            self.hit = [now, self.hit[0], self.hit[1]];
        }
        self.keep(row, now);
    }

    fn keep(&mut self, row: &Row, now: Moment) {
        if self.counted.len() == RETRACTABLE {
            self.counted.pop_front();
        }
        self.counted.push_back((now, row.clone()));
    }

    fn add(&mut self, hits: Hits, beside: Hits, now: Moment, evidence: &Evidence) {
        if self.record.long().requests > 0.0 {
            self.record = self.record.aged(now, evidence);
        }
        self.record.at = now;
        self.record.beside = self.record.beside + beside;
        for seen in &mut self.record.seen {
            seen.hits = seen.hits + hits;
            seen.present += 1.0;
            seen.missing = (seen.missing - 1.0).max(0.0);
        }
    }
}
