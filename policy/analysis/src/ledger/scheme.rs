//! The rules by which a person enters a group, and by which an action counts.

use crate::design::Design;
use crate::people::{Fact, FactKind, Person};

/// How facts are counted. A ledger is valid for one scheme.
#[derive(Clone, Debug, PartialEq)]
pub struct Scheme {
    /// What is compared.
    pub design: Design,
    /// For each stratum its id, and the positions that its groups have in the design, which may have lost some.
    pub strata: Vec<(i64, Vec<Option<usize>>)>,
    /// In the order of the design's goals.
    pub metrics: Vec<Metric>,
    /// When the experiment began.
    pub since_ms: u64,
    /// Its planned end.
    pub end_ms: Option<u64>,
    /// The largest hash in the sample.
    pub last_sampled: u64,
    /// The share of the service's users that the experiment exposes, if that is known.
    pub coverage: Option<f64>,
}

/// The circumstances in which a ledger is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// A unit enters a goal only if its conversion window has closed by this time. `None` waits for no window.
    pub now_ms: Option<u64>,
    /// Since when all units get one group. Only conversion windows take later actions.
    pub ended_ms: Option<u64>,
    /// Whether a login can take a visitor out of the experiment's share.
    pub login_can_exit: bool,
}

/// How a goal reads facts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Metric {
    /// The source of its facts.
    pub source: u32,
    /// Whether each fact counts as 1, whatever its value.
    pub ignores_values: bool,
    /// The largest magnitude of a unit's total.
    pub cap: Option<f64>,
    /// How long after the first exposure an action counts, also past the planned end.
    pub window_ms: Option<u64>,
    /// Units that were exposed before this time are left out.
    pub since_ms: u64,
}

/// What became of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It counts in full.
    Counted,
    /// It counts up to the cap.
    Capped,
    /// It precedes its unit's exposure, or the experiment.
    BeforeExposure,
    /// Its unit was never exposed.
    Unmatched,
    /// It follows the conversion window or the planned end.
    OutsideWindow,
    /// Its unit is not compared on this goal.
    Excluded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Exposure {
    pub(super) at_ms: u64,
    stratum: usize,
    pub(super) group: Option<usize>,
}

/// A person's part in the experiment.
#[derive(Clone, Copy, Debug)]
pub(super) enum Standing {
    Unexposed,
    Excluded,
    Exposed {
        at_ms: u64,
        stratum: usize,
        group: usize,
    },
}

impl Scheme {
    pub(super) fn exposures(&self, facts: &[Fact]) -> impl Iterator<Item = Exposure> {
        facts.iter().filter_map(|fact| {
            let FactKind::Exposure(id, group) = fact.kind else {
                return None;
            };
            let (stratum, (_, positions)) = self
                .strata
                .iter()
                .enumerate()
                .find(|(_, (known, _))| *known == id)?;
            let exposure = Exposure {
                at_ms: fact.at_ms,
                stratum,
                group: *positions.get(group)?,
            };
            self.end_ms
                .is_none_or(|end| fact.at_ms <= end)
                .then_some(exposure)
        })
    }

    pub(super) fn standing(&self, person: &Person<'_>) -> Standing {
        // No other group has, among the units that it got after a resume, some that came during the stop.
        let was_withheld = |before| {
            person
                .facts()
                .any(|fact| fact.kind == FactKind::Withheld && fact.at_ms < before)
        };
        match person.ids().flat_map(|id| self.exposures(&id.facts)).min() {
            Some(Exposure {
                at_ms,
                stratum,
                group: Some(group),
            }) if !was_withheld(at_ms) => Standing::Exposed {
                at_ms,
                stratum,
                group,
            },
            _ if person.was_assigned() => Standing::Excluded,
            _ => Standing::Unexposed,
        }
    }

    pub(super) fn fate(
        &self,
        metric: &Metric,
        standing: Standing,
        at_ms: u64,
        ended_ms: Option<u64>,
    ) -> Fate {
        let is_after = |end: Option<u64>| end.is_some_and(|end| at_ms > end);
        match standing {
            Standing::Unexposed if at_ms < self.since_ms.max(metric.since_ms) => {
                Fate::BeforeExposure
            }
            Standing::Unexposed
                if is_after(
                    self.end_ms
                        .map(|end| end.saturating_add(metric.window_ms.unwrap_or(0))),
                ) =>
            {
                Fate::OutsideWindow
            }
            Standing::Unexposed if is_after(ended_ms) => Fate::OutsideWindow,
            Standing::Unexposed => Fate::Unmatched,
            Standing::Excluded => Fate::Excluded,
            Standing::Exposed { at_ms: exposed, .. } => {
                let end = metric
                    .window_ms
                    .map(|window| exposed.saturating_add(window))
                    .or(self.end_ms);
                if exposed < metric.since_ms {
                    Fate::Excluded
                } else if at_ms < exposed {
                    Fate::BeforeExposure
                } else if is_after(end) || metric.window_ms.is_none() && is_after(ended_ms) {
                    Fate::OutsideWindow
                } else {
                    Fate::Counted
                }
            }
        }
    }
}

impl Metric {
    /// Whether a unit waits for its conversion window to close. Until then, a group that only converts sooner looks better.
    pub(super) fn is_pending(&self, exposed_ms: u64, reading: Reading) -> bool {
        let closes_ms = self.window_ms.map(|it| exposed_ms.saturating_add(it));
        self.since_ms <= exposed_ms && reading.now_ms.is_some() && closes_ms > reading.now_ms
    }

    pub(super) fn read(&self, fact: &Fact) -> Option<(u64, f64)> {
        let FactKind::Goal(source, value) = fact.kind else {
            return None;
        };
        (source == self.source)
            .then_some((fact.at_ms, if self.ignores_values { 1.0 } else { value }))
    }
}
