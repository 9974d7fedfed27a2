//! How wide an interval is: the error rate of each goal, and the critical value of a sequential or fixed-horizon test.

use std::f64::consts::SQRT_2;

use statrs::function::erf::erfc_inv;

use crate::design::{ALPHA, Design};

/// The units of both groups at which the confidence sequence is tightest. GrowthBook has the same default.
pub const TUNING_UNITS: f64 = 5000.0;

/// When the results may be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Horizon {
    /// At any time: the asymptotic confidence sequence of Waudby-Smith et al. (arXiv:2103.06476).
    #[default]
    Sequential,
    /// Once, at an end that was planned: Welch's t-test.
    Fixed,
}

/// The test of one interval.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Test {
    alpha: f64,
    horizon: Horizon,
}

impl Horizon {
    /// [`ALPHA`] is divided among the groups. The first goal has all of it, because no other can name a winner, and the
    /// guardrails share as much again.
    pub(crate) fn test(self, design: &Design, goal: usize) -> Test {
        let goals = match goal {
            0 => 1,
            _ => design.goals.len().saturating_sub(1),
        };
        let intervals = design.challengers() * goals;
        Test {
            alpha: ALPHA / intervals.max(1) as f64,
            horizon: self,
        }
    }
}

impl Test {
    /// Half the width of the interval, in standard errors.
    pub(crate) fn critical_value(self, units: f64, degrees_of_freedom: f64) -> f64 {
        match self.horizon {
            Horizon::Sequential => {
                let level = -2.0 * self.alpha.ln();
                let time = units / TUNING_UNITS * (level + level.ln_1p());
                ((1.0 + 1.0 / time) * (time.ln_1p() + level)).sqrt()
            }
            Horizon::Fixed => student(normal(self.alpha), degrees_of_freedom),
        }
    }
}

/// The two-sided critical value of the normal distribution.
pub(crate) fn normal(alpha: f64) -> f64 {
    SQRT_2 * erfc_inv(alpha)
}

/// Fisher's expansion of Student's quantile (Abramowitz and Stegun 26.7.5). A comparison has at least 99 degrees of
/// freedom, and may have millions.
fn student(z: f64, freedom: f64) -> f64 {
    let square = z * z;
    let terms = [
        (square + 1.0) / 4.0,
        ((5.0 * square + 16.0) * square + 3.0) / 96.0,
        (((3.0 * square + 19.0) * square + 17.0) * square - 15.0) / 384.0,
    ];
    z * (1.0
        + terms
            .iter()
            .rev()
            .fold(0.0, |rest, term| (term + rest) / freedom))
}
