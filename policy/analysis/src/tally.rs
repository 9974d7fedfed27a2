//! Reduces units to sums, one unit at a time, in memory that depends only on the design.

use crate::analysis::Analysis;
use crate::design::{Design, Measure};
use crate::interval::Horizon;
use crate::judgement::{Judgement, Missing};
use crate::moments::{Moments, Sign};
use crate::sums::Sums;

/// The most looks in a timeline.
pub const MAX_LOOKS: u64 = 40;
/// The magnitude to which an action's value is clamped, so that sums of squares stay finite.
pub const MAX_VALUE: f64 = 1e15;

/// Something that a unit did towards a goal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Action {
    /// The index of the goal. An action for an unknown goal is ignored.
    pub goal: usize,
    /// A time before the unit's exposure counts as the time of the exposure.
    pub at_ms: u64,
    /// What a mean adds up. A value that is not finite counts as zero.
    pub value: f64,
}

/// One randomised subject, usually a user.
#[derive(Debug, PartialEq)]
pub struct Unit<'a> {
    /// The stratum of the first exposure.
    pub stratum: usize,
    /// The group of the first exposure.
    pub group: usize,
    /// The time of the first exposure.
    pub exposed_ms: u64,
    /// Whether the unit saw another group later. It still counts for its first (intention to treat):
    /// excluding it would remove returning users from the shrinking group only.
    pub saw_several: bool,
    /// The actions that count, in any order. [`Tally::add`] sorts them in place.
    pub actions: &'a mut [Action],
}

/// The running sums of an experiment.
#[derive(Clone, Debug, PartialEq)]
pub struct Tally {
    design: Design,
    /// The time of each look, ascending, and what changed since the look before.
    changes: Vec<(u64, Sums)>,
    saw_several: u64,
}

impl Tally {
    /// An empty tally whose timeline ends at `until_ms`. Times outside the period are clamped to it.
    pub fn new(design: Design, from_ms: u64, until_ms: u64) -> Self {
        let span = until_ms.saturating_sub(from_ms);
        let looks = span.clamp(1, MAX_LOOKS);
        let time =
            |left| until_ms - (u128::from(span) * u128::from(left) / u128::from(looks)) as u64;
        let changes = (0..looks)
            .rev()
            .map(|left| (time(left), Sums::new(&design)))
            .collect();
        Self {
            design,
            changes,
            saw_several: 0,
        }
    }

    /// Counts a unit with all its actions, without allocating. Ignores a unit of an unknown stratum or group.
    pub fn add(&mut self, unit: Unit<'_>) {
        self.apply(Sign::Add, unit, |_| Some(0));
    }

    /// Counts a unit or takes it back. `delay` tells how long after its exposure it enters a goal, if it does.
    pub(crate) fn apply(
        &mut self,
        sign: Sign,
        unit: Unit<'_>,
        delay: impl Fn(usize) -> Option<u64>,
    ) {
        let Unit {
            stratum,
            group,
            exposed_ms,
            saw_several,
            actions,
        } = unit;
        if stratum >= self.design.strata.len() || group >= self.design.groups.len() {
            return;
        }
        sign.count(&mut self.saw_several, saw_several.into());
        if let Some(sums) = self.change_at(exposed_ms) {
            sums.add_unit(sign, stratum, group);
        }
        let entry = |goal| Some(exposed_ms.saturating_add(delay(goal)?));
        let one = Moments {
            units: 1,
            ..Moments::default()
        };
        for goal in 0..self.design.goals.len() {
            if let Some(sums) = entry(goal).and_then(|at_ms| self.change_at(at_ms)) {
                sums.add(sign, [stratum, group, goal], one);
            }
        }
        actions.sort_unstable_by_key(|action| (action.goal, action.at_ms));
        for actions in actions.chunk_by(|a, b| a.goal == b.goal) {
            let mut total = None;
            for action in actions {
                let Some(goal) = self.design.goals.get(action.goal) else {
                    return;
                };
                let change = advance(&mut total, goal.measure, action.value);
                if let Some(entry_ms) = entry(action.goal)
                    && let Some(sums) = self.change_at(action.at_ms.max(entry_ms))
                {
                    sums.add(sign, [stratum, group, action.goal], change);
                }
            }
        }
    }

    /// The results with the first goal as the decider and the others as guardrails, checked against what is missing.
    pub fn judge(&self, horizon: Horizon, missing: &Missing) -> Judgement {
        let design = &self.design;
        let analysis = Analysis::new(
            design,
            horizon,
            &self.changes,
            self.saw_several,
            missing.lost_share,
        );
        Judgement::new(design, horizon, &self.sums(), analysis, missing)
    }

    pub(crate) fn sums(&self) -> Sums {
        let mut sums = Sums::new(&self.design);
        self.changes
            .iter()
            .for_each(|(_, change)| sums.absorb(change));
        sums
    }

    /// Moves the last look, which has everything after the others, to a later time.
    pub(crate) fn extend_to(&mut self, until_ms: u64) {
        if let Some((last_ms, _)) = self.changes.last_mut() {
            *last_ms = until_ms.max(*last_ms);
        }
    }

    fn change_at(&mut self, at_ms: u64) -> Option<&mut Sums> {
        let (_, earlier) = self.changes.split_last()?;
        let look = earlier.partition_point(|(look_ms, _)| *look_ms < at_ms);
        self.changes.get_mut(look).map(|(_, sums)| sums)
    }
}

/// Adds an action to a unit's total for one goal, and returns how that changes the group's moments.
fn advance(total: &mut Option<f64>, measure: Measure, value: f64) -> Moments {
    let before = total.unwrap_or(0.0);
    let step = match measure {
        Measure::Conversion => 1.0 - before,
        Measure::Mean if value.is_finite() => value.clamp(-MAX_VALUE, MAX_VALUE),
        Measure::Mean => 0.0,
    };
    let converted = u64::from(total.replace(before + step).is_none());
    Moments {
        units: 0,
        converted,
        sum: step,
        squares: step * (2.0 * before + step),
    }
}
