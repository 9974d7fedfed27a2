//! Whether one unit has a symptom clearly more often than the other users of its version.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::Serialize;

use super::hits::{Hits, Horizons, Symptom, each};
use super::ledger::{Ledger, REMEMBERED, Record, Seen, Unit};
use crate::duration::Moment;
use crate::settings::Settings;
use crate::wilson;

/// An outlier has a symptom this many times as often as the rest.
const TIMES: f64 = 3.0;
/// It has had it three times, less what has faded.
pub(super) const FEWEST: f64 = 2.5;
/// The evidence for that, in nats. It is low: an outlier must be found before a trigger fires, and a mistake loses only
/// a few hits.
const LIKELY: f64 = 7.0;
/// The evidence that the rest is better now, for a unit that mostly succeeds. A fault of all shows first at the busiest.
const APART: f64 = 5.0;
/// The evidence, and the hits, from which a person is told.
const CERTAIN: (f64, f64) = (15.0, 10.0);
/// The other users are gone when this many of their requests are overdue.
const OVERDUE: f64 = 20.0;
/// They do not exist when this many of their requests should have come in the unit's ticks.
const COINCIDING: f64 = 12.0;
/// A unit was well at the other version after this many requests, for as long as that is [`REMEMBERED`].
const WELL: f64 = 20.0;

/// How an outlier fared at the other version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Precedent {
    /// It was well there, so this version is to blame.
    Well,
    /// Too little is known.
    Unknown,
    /// It had the same symptom there.
    Alike,
}

/// A symptom by which a unit stands out.
#[derive(Debug, Clone, Copy)]
pub(super) struct Finding {
    pub(super) symptom: Symptom,
    /// Its requests in the horizon that shows it best.
    pub(super) hits: Hits,
    pub(super) precedent: Precedent,
    pub(super) is_certain: bool,
}

/// One unit among the users of its version.
#[derive(Clone, Copy)]
pub(super) struct Examination<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) unit: &'a Unit,
    pub(super) record: &'a Record,
    /// The other units that have some symptom repeatedly.
    pub(super) peers: &'a [&'a Record],
    pub(super) was_outlier: bool,
    /// Whether it fared no better when a test sent it to the stable version.
    pub(super) is_excused: bool,
    pub(super) now: Moment,
    pub(super) settings: &'a Settings,
}

impl Examination<'_> {
    pub(super) fn finding(&self, symptom: Symptom) -> Option<Finding> {
        let record = self.record;
        let tolerated = symptom.tolerated(&self.settings.limits);
        if record.long().with(symptom) < 0.5 || record.window().ratio(symptom) <= tolerated {
            return None;
        }
        let precedent = self.precedent(symptom);
        let stood_out = self.unit.elsewhere.as_ref().is_some_and(|it| it.stood_out);
        let (evidence, hits) = match precedent {
            // It is known already, and may be the only user here.
            Precedent::Alike if stood_out || self.is_excused => (f64::INFINITY, *record.long()),
            _ => self.evidence(symptom, tolerated)?,
        };
        let count = hits.with(symptom);
        let would_breach = count > tolerated * self.ledger.all[2].requests;
        Some(Finding {
            symptom,
            hits,
            precedent,
            is_certain: would_breach || evidence > CERTAIN.0 && count >= CERTAIN.1,
        })
    }

    /// The strongest evidence that it is an outlier, and its requests in that horizon.
    fn evidence(&self, symptom: Symptom, tolerated: f64) -> Option<(f64, Hits)> {
        let counts = |seen: &Seen| seen.hits.diluted(seen.hidden(symptom, 0.5)).counts(symptom);
        let surely = |all: &Horizons<Hits>| {
            let counts = all.iter().map(|it| it.counts(symptom));
            counts.fold(0.0, |most, (hits, trials)| {
                wilson::lower(hits, trials).max(most)
            })
        };
        let stands_out = |seen: &Seen, usual| {
            seen.hits.with(symptom) >= FEWEST && wilson::evidence(counts(seen), usual) > LIKELY
        };
        if self.record.long().with(symptom) < FEWEST {
            return None;
        }
        // One busy unit without the symptom must not make outliers of the crowd.
        let least = (TIMES * surely(&self.ledger.crowd)).max(tolerated);
        // Most suspects end here, before the costly search for their peers.
        self.record
            .seen
            .iter()
            .find(|seen| stands_out(seen, least))?;
        let (rest, others) = self.rest(symptom)?;
        let usual = (rest[2].with(symptom) + 0.25) / (others + rest[2].with(symptom) + 1.0);
        let usual = (TIMES * surely(&rest).max(usual)).max(least);
        if self
            .record
            .window()
            .ratio(symptom)
            .max(self.record.seen[0].hits.ratio(symptom))
            <= usual
        {
            return None;
        }
        let found = each(self.record.seen, rest, |seen, rest| {
            let is_apart = || {
                seen.hits.ratio(symptom) >= 0.5
                    || wilson::contrast(counts(&seen), rest.counts(symptom)) > APART
            };
            (stands_out(&seen, usual) && is_apart())
                .then(|| (wilson::evidence(counts(&seen), usual), seen.hits))
        });
        let found = found.into_iter().flatten();
        found.max_by(|one, other| one.0.total_cmp(&other.0))
    }

    /// The requests of all others but a few that may be outliers too, and how many of them surely lack the symptom. `None`
    /// when no other user succeeds.
    fn rest(&self, symptom: Symptom) -> Option<(Horizons<Hits>, f64)> {
        let Self { ledger, record, .. } = *self;
        let is_like = |peer: &&Record| {
            let is_as_bad = peer.ratio(symptom) * TIMES >= record.ratio(symptom);
            peer.stood_out || is_as_bad && peer.long().with(symptom) >= FEWEST
        };
        let mut peers: Vec<_> = self.peers.iter().copied().filter(is_like).collect();
        let size = |peer: &Record| peer.window().with(symptom) + peer.long().with(symptom) / 20.0;
        // The bits of positive numbers have their order.
        peers.sort_by_cached_key(|peer| Reverse((peer.stood_out, size(peer).to_bits())));
        // Outliers that have left are still in the longest horizon.
        let known = peers.iter().filter(|peer| peer.stood_out).count();
        peers.truncate(known + 2);
        let (mut rest, mut hidden, mut of_peers) = (ledger.all, 0.0, 0.0);
        for suspect in peers.iter().chain([&record]) {
            rest = each(rest, suspect.seen, |rest, seen| rest - seen.hits);
            hidden += suspect.seen[2].hidden(symptom, 0.0);
        }
        for seen in peers.iter().map(|peer| peer.seen[2]) {
            of_peers += seen.per_tick(seen.hits.without(symptom) + seen.hidden(symptom, 0.0));
        }
        // Good requests in the shared row may be the suspects' own, but not in a tick in which they have rows, and not
        // all of them if many units have been named.
        let (good, beside) = (rest[2].without(symptom), record.beside.without(symptom));
        let surely = (beside - of_peers * record.seen[2].present).min(good);
        let of_many = if ledger.has_crowd() { good / 2.0 } else { 0.0 };
        let others = (good - 1.5 * hidden).max(surely).max(of_many);

        let rate = others / ledger.ticks;
        let evidence = &self.settings.evidence;
        let silence = self.now.since(ledger.succeeded);
        let overdue = rate * silence.as_secs_f64() / evidence.interval.as_secs_f64();
        let are_gone = others < 0.5 || silence > evidence.longest || overdue > OVERDUE;
        // The successes may be its own if they have ended, or never come in a tick with its failures. They are not if it
        // is much busier.
        let coincide = beside >= 0.5 || rate * record.seen[2].present < COINCIDING;
        let go_on = self.was_outlier || ledger.succeeded > self.unit.hit[2];
        let is_busier = record.seen[1].per_tick(record.window().requests) > TIMES * rate.max(0.5);
        let is_another = coincide && go_on || is_busier;
        (!are_gone && is_another).then_some((rest, others))
    }

    fn precedent(&self, symptom: Symptom) -> Precedent {
        if self.is_excused {
            return Precedent::Alike;
        }
        let Some(there) = &self.unit.elsewhere else {
            return Precedent::Unknown;
        };
        if is_alike(self.record, there, symptom) {
            return Precedent::Alike;
        }
        let (hits, trials) = there.long().counts(symptom);
        let was_well = there.long().requests >= WELL
            && self.now.since(there.at) <= REMEMBERED
            && wilson::upper(hits, trials) * TIMES < self.record.ratio(symptom);
        // A client that has begun to ask for what does not exist is more common than a version that refuses one user.
        match was_well && symptom != Symptom::Refused {
            true => Precedent::Well,
            false => Precedent::Unknown,
        }
    }
}

/// Whether a unit had the symptom `there` about as often as `here`, or more often.
pub(super) fn is_alike(here: &Record, there: &Record, symptom: Symptom) -> bool {
    there.long().with(symptom) >= FEWEST && there.ratio(symptom) * TIMES >= here.ratio(symptom)
}
