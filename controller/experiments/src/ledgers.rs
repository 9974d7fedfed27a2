//! The ledgers that this controller keeps between two reads of results, and the limits on what a run stores.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ombre_analysis::{Ledger, MAX_LOOKS, Reading, Sign};
use ombre_release::duration::Millis;
use ombre_store::{Cursor, ExperimentStore, StoreError};
use parking_lot::Mutex;

use super::study::Study;

/// A full pass spaces the timeline evenly again. It waits for this multiple of the time that the last one took.
const REST: u32 = 200;
/// It also finds what controllers without the undo log have written during an upgrade, and so is due after this time.
const LIFETIME: Duration = Duration::from_secs(600);
/// The facts that a run may have for each unit that it may have.
const FACTS_PER_UNIT: u64 = 10;

/// The ledgers by run.
#[derive(Default)]
pub(super) struct Ledgers(Mutex<BTreeMap<u64, Kept>>);

struct Kept {
    ledger: Ledger,
    cursor: Cursor,
    reading: Reading,
    expires: Instant,
}

/// A way to bring a run back within its limits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pruning {
    /// Deletes the facts of unexposed people from this age on, if there are more than so many for each allowed unit.
    Strays(Millis, u64),
    /// Cuts down the units with the most facts.
    HeavyUnits,
    /// Keeps fewer units.
    Sample,
}

impl Ledgers {
    /// The ledger of everything that is stored now.
    pub(super) fn current(
        &self,
        store: &ExperimentStore,
        run: u64,
        study: &Study<'_>,
    ) -> Result<Ledger, StoreError> {
        let (scheme, reading) = (study.scheme(), study.reading());
        let until_ms = study.measured_until().unix_millis();
        let (mut all, begun) = (self.0.lock(), Instant::now());
        all.retain(|_, kept| begun < kept.expires);
        if let Some(mut kept) = all
            .remove(&run)
            .filter(|kept| *kept.ledger.scheme() == scheme && is_valid(kept.reading, study))
            && let Some(cursor) = store.changed_people(run, kept.cursor, |sign, person| {
                kept.ledger.apply(sign, person)
            })?
        {
            kept.ledger.extend_to(until_ms);
            return Ok(all
                .entry(run)
                .or_insert(Kept { cursor, ..kept })
                .ledger
                .clone());
        }
        // Only a full pass finds the conversion windows that have closed since the last one.
        let look = if scheme.metrics.iter().any(|it| it.window_ms.is_some()) {
            Duration::ZERO
        } else {
            Duration::from_millis(until_ms.saturating_sub(scheme.since_ms) / MAX_LOOKS)
        };
        let mut ledger = Ledger::for_reading(scheme, reading, until_ms);
        let cursor = store.people(run, |person| ledger.apply(Sign::Add, person))?;
        let expires = Instant::now() + look.min(LIFETIME).max(begun.elapsed() * REST);
        Ok(all
            .entry(run)
            .or_insert(Kept {
                ledger,
                cursor,
                reading,
                expires,
            })
            .ledger
            .clone())
    }
}

/// A ledger may lag behind the windows that close, but not behind the last one, which makes the verdict final.
fn is_valid(mut kept: Reading, study: &Study<'_>) -> bool {
    let now_ms = study.now.unix_millis();
    let then_ms = kept.now_ms.replace(now_ms).unwrap_or(0);
    let mut ends = study.ended().into_iter().chain(study.planned_end());
    kept == study.reading()
        && !ends.any(|end| (then_ms..=now_ms).contains(&study.closing(end).unix_millis()))
}

impl Pruning {
    /// The least harmful first: a young stray may still get its exposure, and a sample costs every unit.
    pub(super) const STEPS: [Self; 5] = [
        Self::Strays(Millis::from_secs(3600), 1),
        Self::Strays(Millis::from_secs(60), 1),
        Self::Strays(Millis::new(0), FACTS_PER_UNIT),
        Self::HeavyUnits,
        Self::Sample,
    ];

    /// Prunes a run that may have so many units, if it is past this step's limit. Returns whether it was.
    pub(super) fn apply(
        self,
        store: &ExperimentStore,
        run: u64,
        ledger: &Ledger,
        study: &Study<'_>,
        units: u64,
    ) -> Result<bool, StoreError> {
        let census = ledger.census();
        let by_facts = census.facts / FACTS_PER_UNIT;
        let halvings = census
            .people
            .max(by_facts)
            .div_ceil(units.max(1))
            .next_power_of_two()
            .ilog2();
        let per_unit = (units / 10).clamp(10, 10_000) as usize;
        let has_heavy_units = by_facts > units && census.most_facts > per_unit
            || census.most_facts >= ExperimentStore::MAX_FACTS;
        match self {
            Self::Strays(age, factor) if census.strays > units.saturating_mul(factor) => {
                store.delete_strays(run, study.now.before(age), study.reading().ended_ms)?
            }
            Self::HeavyUnits if has_heavy_units => store.trim(run, per_unit)?,
            Self::Sample if halvings > 0 => {
                store.narrow(run, store.run(run)?.halvings + halvings)?
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
