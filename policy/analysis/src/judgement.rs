//! The whole result of an experiment: the guardrail goals, and whether missing units or events could explain a winner.

use crate::analysis::{Analysis, compare, table};
use crate::comparison::{Lift, MIN_UNITS};
use crate::design::{ALPHA, Design, GroupState};
use crate::interval::{Horizon, normal};
use crate::moments::Moments;
use crate::sums::Sums;
use crate::verdict::Verdict;

/// What did not reach a tally.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Missing {
    /// The share of the sightings that were lost.
    pub lost_share: f64,
    /// What events of unknown units could add to the total of the first goal.
    pub unmatched: f64,
}

/// An analysis with everything that qualifies its verdict.
#[derive(Clone, Debug, PartialEq)]
pub struct Judgement {
    /// Its verdict is [`Verdict::KeepRunning`] while a winner is withheld.
    pub analysis: Analysis,
    /// By goal, then by group.
    pub figures: Vec<Vec<Figures>>,
    /// A split that is doubtful, though no proven mismatch yet.
    pub shortfall: Option<Shortfall>,
    /// A winner that may be an artifact.
    pub withheld: Option<Withheld>,
}

/// One group's further figures on one goal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figures {
    /// The units that were first exposed while the goal was recorded.
    pub units: u64,
    /// The absolute difference from the control.
    pub difference: Option<Lift>,
    /// Whether the group is significantly worse than the control.
    pub is_worse: bool,
}

/// A group with fewer units than chance explains at a single look.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shortfall {
    /// The group.
    pub group: usize,
    /// The share of its units that it lacks.
    pub share: f64,
}

/// A winner that missing data could explain.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Withheld {
    /// The group that leads.
    pub group: usize,
    /// What is missing.
    pub gap: Gap,
}

/// What could explain a lead.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Gap {
    /// The units that a group lacks could explain most of it.
    Units(Shortfall),
    /// Unmatched events could explain most of it.
    ManyEvents,
    /// Unmatched events could explain enough of it to leave the rest insignificant.
    FewEvents,
}

/// The winner against one other group, on the first goal.
struct Lead {
    /// The groups with the higher and the lower mean.
    high: (usize, Moments),
    low: (usize, Moments),
    difference: Lift,
}

impl Judgement {
    pub(crate) fn new(
        design: &Design,
        horizon: Horizon,
        sums: &Sums,
        mut analysis: Analysis,
        missing: &Missing,
    ) -> Self {
        let difference = |goal, group| {
            (group > 0).then(|| compare(design, horizon, sums, goal, group).absolute())?
        };
        let figures = table(design, |goal, group| {
            let sign = design
                .goals
                .get(goal)
                .map_or(1.0, |goal| goal.better.sign());
            let difference = difference(goal, group);
            Figures {
                units: sums.pooled(group, goal).units,
                difference,
                is_worse: difference
                    .is_some_and(|found| sign * found.low < 0.0 && sign * found.high < 0.0),
            }
        });
        let mut challengers = (1..design.groups.len())
            .filter(|group| design.groups.get(*group) == Some(&GroupState::Running));
        let mut withheld = None;
        if let Verdict::Winner { group } = analysis.verdict {
            let rivals = challengers.clone().filter(|_| group == 0);
            let mut pairs = rivals.chain((group > 0).then_some(group));
            withheld = pairs.find_map(|other| {
                let gap = Lead::new(sums, other, difference(0, other)?)
                    .gap(shortfall(design, sums, other), missing)?;
                Some(Withheld { group, gap })
            });
        }
        if withheld.is_some() {
            analysis.verdict = Verdict::KeepRunning {
                more_units: None,
                more_ms: None,
            };
        }
        let shortfall = challengers.find_map(|group| shortfall(design, sums, group));
        Self {
            analysis,
            figures,
            shortfall,
            withheld,
        }
    }
}

impl Lead {
    fn new(sums: &Sums, challenger: usize, difference: Lift) -> Self {
        let order = if difference.estimate > 0.0 {
            [challenger, 0]
        } else {
            [0, challenger]
        };
        let [high, low] = order.map(|group| (group, sums.pooled(group, 0)));
        Self {
            high,
            low,
            difference,
        }
    }

    /// Assumes the worst: the higher group lacks only units that did nothing, and the lower one only converters and
    /// all unmatched events. A split is doubtful by chance at one look in twenty, so it must explain half of the lead.
    fn gap(&self, shortfall: Option<Shortfall>, missing: &Missing) -> Option<Gap> {
        let ((higher, high), (_, low)) = (self.high, self.low);
        let margin = self.difference.low.abs().min(self.difference.high.abs());
        let most = margin.max(self.difference.estimate.abs() / 2.0);
        let by_events = missing.unmatched / low.units as f64;
        if by_events >= most {
            return Some(Gap::ManyEvents);
        }
        if let Some(shortfall) = shortfall {
            let converter = (high.sum + low.sum) / (high.converted + low.converted) as f64;
            let per_unit = if shortfall.group == higher {
                high.mean()?
            } else {
                converter - low.mean()?
            };
            if shortfall.share * per_unit.abs() >= most {
                return Some(Gap::Units(shortfall));
            }
        }
        (by_events >= margin).then_some(Gap::FewEvents)
    }
}

/// Compares the sizes of a challenger and the control with their weights.
fn shortfall(design: &Design, sums: &Sums, challenger: usize) -> Option<Shortfall> {
    let (mut both, mut found, mut expected, mut variance) = (0.0, 0.0, 0.0, 0.0);
    for stratum in 0..design.strata.len() {
        let shares = design.shares(stratum);
        let share = shares.get(challenger)? / (shares.first()? + shares.get(challenger)?);
        if 0.0 < share && share < 1.0 {
            let units = (sums.units(stratum, 0) + sums.units(stratum, challenger)) as f64;
            both += units;
            found += sums.units(stratum, challenger) as f64;
            expected += units * share;
            variance += units * share * (1.0 - share);
        }
    }
    let alpha = ALPHA / design.challengers().max(1) as f64;
    let is_doubtful =
        both >= MIN_UNITS as f64 && (found - expected).abs() > normal(alpha) * variance.sqrt();
    let ratio = (found / expected) / ((both - found) / (both - expected));
    let (group, ratio) = if ratio < 1.0 {
        (challenger, ratio)
    } else {
        (0, 1.0 / ratio)
    };
    is_doubtful.then_some(Shortfall {
        group,
        share: 1.0 - ratio,
    })
}
