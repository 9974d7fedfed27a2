//! One user does not decide: up to three outliers of each version are set aside. They are not forgotten, because one may
//! be a large tenant that has met a real bug.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::Serialize;

use super::hits::{Hits, Symptom};
use super::ledger::{Ledger, Record};
use super::outlier::{Examination, FEWEST, Finding, Precedent, is_alike};
use super::pace;
use crate::duration::{Millis, Moment};
use crate::samples::Row;
use crate::settings::Settings;
use crate::tick::{Side, Sides, TickRows};

/// The most outliers of a version at one time. A fault of more units is the version's.
const SLOTS: usize = 3;
/// An outlier takes the slot of one that is this many times lighter. Equals must not take turns, or all were set aside.
const HEAVIER: f64 = 4.0;
/// A fault has followed its users when those with this part of it have it at the stable version.
const MOST: f64 = 2.0 / 3.0;

/// A user whose requests have a symptom clearly more often than those of the other users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Outlier {
    /// The version that serves it.
    pub version: Side,
    /// The fingerprint of its unit.
    pub unit: u32,
    /// What is wrong with its requests.
    pub symptom: Symptom,
    /// Its recent requests with the symptom.
    pub hits: u64,
    /// Its recent requests. Good ones may be missing.
    pub requests: u64,
    /// How it fared at the other version.
    pub on_other_version: Precedent,
    /// Whether its requests are left out of the evidence. They count if it was well at the other version.
    pub set_aside: bool,
    /// Whether it holds the ramp.
    pub holds: bool,
}

/// The units of both versions.
#[derive(Debug, Clone, Default)]
pub(super) struct Units {
    ledgers: Sides<Ledger>,
    slots: Sides<Vec<Slot>>,
    blame: Option<Blame>,
    /// The users who fared no better when a test sent them to the stable version.
    pub(super) excused: Vec<u32>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    unit: u32,
    /// `None` when it no longer stands out. It keeps the slot for the longest window.
    finding: Option<Finding>,
    weight: f64,
    /// When it first stood out, and its last symptom as an outlier.
    since: Moment,
    hit: Moment,
}

/// Whose requests made a trigger fire.
#[derive(Debug, Clone)]
struct Blame {
    at: Moment,
    symptom: Symptom,
    all: f64,
    units: Vec<(u32, Record)>,
}

impl Units {
    /// The units that have sent much of both versions' recent requests. One of four equal callers has not.
    pub(super) fn heavy(&self) -> impl Iterator<Item = u32> {
        const SHARE: f64 = 0.4;
        const FEWEST_REQUESTS: f64 = 40.0;
        let Sides { candidate, stable } = &self.ledgers;
        let all = candidate.requests() + stable.requests();
        let units = candidate.units.iter().chain(&stable.units);
        let heavy = units
            .filter(move |(_, it)| it.record.window().requests >= FEWEST_REQUESTS.max(SHARE * all));
        heavy.map(|(id, _)| *id)
    }

    /// Takes the rows of one version. Returns the earlier rows of units that are set aside from now on.
    pub(super) fn observe(&mut self, side: Side, tick: &TickRows<'_>) -> Vec<(Moment, Row)> {
        let (now, settings) = (tick.now, tick.settings);
        self.ledgers[side].add(tick.rows[side], now, settings, tick.is_warming(side));
        let examined = self.suspects(side, tick);
        for (unit, finding) in self.examine(side, &examined, tick) {
            self.seat(side, unit, finding, tick);
        }
        let (ledger, slots) = (&mut self.ledgers[side], &self.slots[side]);
        ledger.prune(settings, |id| slots.iter().any(|slot| slot.unit == id));
        let mut retracted = Vec::new();
        for slot in slots.iter().filter(|slot| slot.is_set_aside()) {
            if let Some(unit) = ledger.units.get_mut(&slot.unit) {
                retracted.extend(unit.counted.drain(..).filter(|(at, _)| *at < now));
            }
        }
        retracted
    }

    /// Those with a slot, then the dominant ones and those with a symptom in this tick.
    /// Each learns what the other version knows of it.
    fn suspects(&mut self, side: Side, tick: &TickRows<'_>) -> Vec<u32> {
        let units = &self.ledgers[side].units;
        let last_hit = |id: u32| units.get(&id).map(|unit| tick.now.since(unit.hit[0]));
        let longest = tick.settings.evidence.longest;
        self.slots[side].retain(|slot| {
            slot.is_by_pace() || last_hit(slot.unit).is_some_and(|ago| ago < longest)
        });
        let all = self.ledgers[side].all;
        let mut ids: Vec<u32> = self.slots[side].iter().map(|slot| slot.unit).collect();
        for id in tick.rows[side].iter().filter_map(|row| row.unit) {
            let there = self.ledgers[side.other()].units.get(&id);
            let there = there.map(|unit| unit.record);
            let Some(unit) = self.ledgers[side].units.get_mut(&id) else {
                continue;
            };
            if let Some(there) = there {
                unit.elsewhere = Some(Box::new(there));
            }
            let may_stand_out = is_repeated(&unit.record) || unit.elsewhere.is_some();
            let is_suspect =
                unit.hit[0] == tick.now && may_stand_out || unit.record.is_dominant(&all);
            if is_suspect && !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids
    }

    fn examine(&self, side: Side, ids: &[u32], tick: &TickRows<'_>) -> Vec<(u32, Option<Finding>)> {
        if ids.is_empty() {
            return Vec::new();
        }
        let (ledger, evidence) = (&self.ledgers[side], &tick.settings.evidence);
        let repeated = ledger
            .units
            .iter()
            .filter(|(_, it)| is_repeated(&it.record));
        let repeated = repeated.map(|(id, unit)| (*id, unit.record.aged(tick.now, evidence)));
        let repeated: Vec<_> = repeated.collect();
        let gravest = |id: u32| {
            let unit = ledger.units.get(&id)?;
            let peers = repeated.iter().filter(|(peer, _)| *peer != id);
            let mut slots = self.slots[side].iter();
            let examination = Examination {
                ledger,
                unit,
                record: &unit.record.aged(tick.now, evidence),
                peers: &peers.map(|(_, record)| record).collect::<Vec<_>>(),
                was_outlier: slots.any(|slot| slot.unit == id && slot.finding.is_some()),
                is_excused: self.excused.contains(&id),
                now: tick.now,
                settings: tick.settings,
            };
            let findings = Symptom::ALL.into_iter();
            let findings = findings.filter_map(|symptom| examination.finding(symptom));
            let gravest = findings.min_by_key(|it| (!it.is_certain, it.precedent, it.symptom));
            gravest.or_else(|| pace::finding(&examination))
        };
        ids.iter().map(|id| (*id, gravest(*id))).collect()
    }

    fn seat(&mut self, side: Side, id: u32, finding: Option<Finding>, tick: &TickRows<'_>) {
        let slots = &mut self.slots[side];
        slots.retain(|slot| slot.unit != id || !slot.is_by_pace());
        let held = slots.iter().position(|slot| slot.unit == id);
        let (Some(found), Some(unit)) = (finding, self.ledgers[side].units.get_mut(&id)) else {
            if let Some(slot) = held.and_then(|at| slots.get_mut(at)) {
                slot.finding = None;
            }
            return;
        };
        unit.record.stood_out |= found.is_certain && Symptom::ALL.contains(&found.symptom);
        let count = found.hits.with(found.symptom);
        let slot = Slot {
            unit: id,
            finding,
            weight: match found.symptom {
                // A few 4xx in a row come by chance, and must not keep a failing unit out.
                Symptom::Refused if !found.is_certain => count,
                symptom => count / symptom.tolerated(&tick.settings.limits),
            },
            since: *unit.found.get_or_insert(tick.now),
            hit: unit.hit[0],
        };
        let competes = |other: &Slot| other.competes_with(&slot, tick.settings.evidence.window);
        slots.retain(|other| other.unit != id);
        let rivals = slots.iter().filter(|other| competes(other));
        let rivals = rivals.filter(|other| held.is_none() || other.since < slot.since);
        if rivals.count() < SLOTS {
            return slots.push(slot);
        }
        let rivals = slots.iter_mut().filter(|other| competes(other));
        let lightest = rivals.min_by(|one, other| one.weight.total_cmp(&other.weight));
        if let Some(lightest) = lightest.filter(|it| it.weight * HEAVIER < slot.weight) {
            *lightest = slot;
        }
    }

    pub(super) fn has_set_aside_failure(&self, side: Side, after: Moment) -> bool {
        let is_failure = |it: Finding| it.symptom == Symptom::Failed;
        self.slots[side].iter().any(|slot| {
            slot.is_set_aside() && slot.hit > after && slot.finding.is_some_and(is_failure)
        })
    }

    pub(super) fn is_set_aside(&self, side: Side, row: &Row) -> bool {
        let mut slots = self.slots[side].iter();
        slots.any(|slot| Some(slot.unit) == row.unit && slot.is_set_aside())
    }

    /// The hits of the candidate's few most affected users after `since`, but for one of each. With little traffic a
    /// handful of hits is a breach, long before their unit stands out.
    pub(super) fn repeats(&self, since: Moment, hits: impl Fn(&Row) -> u64) -> Vec<(Moment, u64)> {
        let (ledger, slots) = (&self.ledgers.candidate, &self.slots.candidate);
        // The candidate's users are a sample of all, and at a low share too few of them are named.
        if !(ledger.has_crowd() || self.ledgers.stable.has_crowd()) {
            return Vec::new();
        }
        // An outlier is set aside, or counts in full.
        let is_outlier = |id: u32| slots.iter().any(|it| it.unit == id && it.finding.is_some());
        let units = ledger.units.iter().filter(|(id, _)| !is_outlier(**id));
        let repeats = units.map(|(_, unit)| {
            let rows = unit.counted.iter().filter(|(at, _)| *at > since);
            let rows = rows.map(|(at, row)| (*at, hits(row)));
            let mut rows: Vec<_> = rows.filter(|(_, count)| *count > 0).collect();
            if let Some((_, newest)) = rows.last_mut() {
                *newest -= 1;
            }
            rows
        });
        let mut repeats: Vec<_> = repeats.collect();
        repeats.sort_by_key(|rows| Reverse(rows.iter().map(|it| u128::from(it.1)).sum::<u128>()));
        repeats.into_iter().take(SLOTS).flatten().collect()
    }

    pub(super) fn last_hit(&self, unit: u32) -> Moment {
        let unit = self.ledgers.candidate.units.get(&unit);
        unit.map(|unit| unit.hit[0]).unwrap_or_default()
    }

    pub(super) fn hits_in_window(&self, unit: u32, symptom: Symptom) -> f64 {
        let unit = self.ledgers.candidate.units.get(&unit);
        unit.map_or(0.0, |unit| unit.record.window().with(symptom))
    }

    pub(super) fn outliers(&self) -> Vec<Outlier> {
        let of = |side: Side| self.slots[side].iter().filter_map(move |it| it.shown(side));
        Side::BOTH.into_iter().flat_map(of).collect()
    }

    /// Notes whose requests have made a trigger fire by this symptom.
    pub(super) fn blame(&mut self, symptom: Symptom, now: Moment, settings: &Settings) {
        let (ledger, slots) = (&self.ledgers.candidate, &self.slots.candidate);
        let is_aside = |id: u32| slots.iter().any(|it| it.unit == id && it.is_set_aside());
        let records = ledger.units.iter();
        let records = records.map(|(id, unit)| (*id, unit.record.aged(now, &settings.evidence)));
        let records = records.filter(|(_, record)| record.long().with(symptom) >= FEWEST);
        let (aside, units): (Vec<_>, Vec<_>) = records.partition(|(id, _)| is_aside(*id));
        let aside: Hits = aside.iter().map(|(_, record)| *record.window()).sum();
        self.blame = Some(Blame {
            at: now,
            symptom,
            all: (ledger.all[1] - aside).with(symptom),
            units,
        });
    }

    /// Whether the blamed units have had the same symptom at the stable version since.
    pub(super) fn has_fault_followed(&self) -> bool {
        self.blame.as_ref().is_some_and(|blame| {
            let has_followed = |(id, here): &&(u32, Record)| {
                let there = self.ledgers.stable.units.get(id);
                there.is_some_and(|it| {
                    it.hit[1] > blame.at && is_alike(here, &it.record, blame.symptom)
                })
            };
            let followed = blame.units.iter().filter(has_followed);
            let followed = followed.map(|(_, here)| here.window().with(blame.symptom));
            followed.sum::<f64>() > MOST * blame.all.max(1.0)
        })
    }

    /// What the stable version knows stays: the next attempt meets the same users.
    pub(super) fn forget_candidate(&mut self) {
        self.ledgers.candidate = Ledger::default();
        self.slots.candidate.clear();
        self.blame = None;
    }
}

impl Slot {
    /// Whether it keeps a newer outlier from a slot. One that has lasted for a `window` may have left since, and competes
    /// only when it is seen a `window` later. Users who fail a few times each and leave are a fault of the version, and
    /// always compete. Dominant units are few, and never do.
    fn competes_with(&self, newer: &Self, window: Millis) -> bool {
        let is_brief = self.hit.since(self.since) < window;
        !self.is_by_pace()
            && !newer.is_by_pace()
            && (is_brief || self.hit >= newer.since.after(window))
    }

    fn is_by_pace(&self) -> bool {
        self.finding
            .is_some_and(|it| !Symptom::ALL.contains(&it.symptom))
    }

    fn is_set_aside(&self) -> bool {
        self.finding
            .is_some_and(|it| it.precedent != Precedent::Well)
    }

    fn shown(&self, version: Side) -> Option<Outlier> {
        let finding = self.finding?;
        let (hits, requests) = finding.hits.counts(finding.symptom);
        Some(Outlier {
            version,
            unit: self.unit,
            symptom: finding.symptom,
            hits,
            requests,
            on_other_version: finding.precedent,
            set_aside: self.is_set_aside(),
            holds: version == Side::Candidate
                && finding.is_certain
                && finding.symptom != Symptom::Refused
                && finding.precedent != Precedent::Alike,
        })
    }
}

/// Whether a unit has had some symptom often enough to be an outlier.
fn is_repeated(record: &Record) -> bool {
    let mut symptoms = Symptom::ALL.into_iter();
    symptoms.any(|symptom| record.long().with(symptom) >= FEWEST)
}
