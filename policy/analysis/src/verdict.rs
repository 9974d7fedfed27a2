//! What the comparisons on the first goal conclude, and when the data cannot be trusted.

use crate::comparison::Comparison;
use crate::design::{Design, GroupState};
use crate::sample_ratio::RATIO_ALPHA;

/// The share of lost events above which there is no verdict.
pub const MAX_LOST_SHARE: f64 = 0.05;
/// The share of units in several groups above which there is no verdict. A change from 50/50 to 70/30
/// moves 20 % of the units.
pub const MAX_SEVERAL_SHARE: f64 = 0.25;

/// The conclusion from the first goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The best running group that beats the control, or the control if it beats every running group.
    Winner {
        /// The index of the group.
        group: usize,
    },
    /// Every running group is within the minimum effect of the control.
    NoDifference,
    /// The data do not decide yet.
    KeepRunning {
        /// The further units that decide if the observed effects hold. `None` if no number would.
        more_units: Option<u64>,
        /// How long those units take at the recent rate.
        more_ms: Option<u64>,
    },
    /// The data are biased, whatever they show.
    NotTrustworthy(Doubt),
}

/// Why the data cannot be trusted, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The groups' sizes do not match their weights.
    SampleRatio,
    /// More than [`MAX_LOST_SHARE`] of the events were lost.
    Losses,
    /// More than [`MAX_SEVERAL_SHARE`] of the units saw several groups, or too many of those that converted.
    SeveralGroups,
}

pub(crate) fn doubt(ratio_p_value: f64, lost_share: f64, several_share: f64) -> Option<Doubt> {
    if ratio_p_value < RATIO_ALPHA {
        Some(Doubt::SampleRatio)
    } else if lost_share > MAX_LOST_SHARE {
        Some(Doubt::Losses)
    } else {
        (several_share > MAX_SEVERAL_SHARE).then_some(Doubt::SeveralGroups)
    }
}

/// A winner or no difference, if the comparisons decide. `compare` takes the index of a group.
pub(crate) fn decide(design: &Design, compare: impl Fn(usize) -> Comparison) -> Option<Verdict> {
    let sign = design.goals.first()?.better.sign();
    let is_running = |group: &usize| design.groups.get(*group) == Some(&GroupState::Running);
    let challengers = (1..design.groups.len()).filter(is_running);
    let gain = |group| {
        compare(group)
            .significant_difference()
            .map(|difference| sign * difference)
    };
    let gains = challengers
        .clone()
        .map(|group| (group, gain(group).unwrap_or(0.0)));
    let by_gain = |a: &(usize, f64), b: &(usize, f64)| a.1.total_cmp(&b.1);
    let best = gains.max_by(by_gain);
    let withdrawn = (1..design.groups.len())
        .filter(|group| design.groups.get(*group) == Some(&GroupState::Withdrawn))
        .filter_map(|group| Some((group, gain(group)?)));
    let mut leaders = best.into_iter().chain(withdrawn.max_by(by_gain));
    if let Some((group, _)) = leaders.find(|(_, gain)| *gain > 0.0) {
        return Some(Verdict::Winner { group });
    }
    // The control does not win by default when no challenger is left.
    let (_, best_gain) = best?;
    if best_gain < 0.0 && is_running(&0) {
        return Some(Verdict::Winner { group: 0 });
    }
    let alike = challengers
        .map(compare)
        .all(|comparison| comparison.is_within(design.min_effect));
    alike.then_some(Verdict::NoDifference)
}
