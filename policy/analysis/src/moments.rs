//! The sums from which a group's mean and variance follow.

use std::ops::Add;

use crate::design::Measure;

/// Sums over a set of units for one goal, or the change of those sums between two looks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Moments {
    pub(crate) units: u64,
    pub(crate) converted: u64,
    pub(crate) sum: f64,
    pub(crate) squares: f64,
}

/// Whether a unit is counted, or taken back because its facts have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// It is counted.
    Add,
    /// It is taken back, exactly as it was counted.
    Remove,
}

impl Sign {
    pub(crate) const fn count(self, count: &mut u64, by: u64) {
        *count = match self {
            Self::Add => count.wrapping_add(by),
            Self::Remove => count.wrapping_sub(by),
        };
    }

    pub(crate) const fn of(self, value: f64) -> f64 {
        match self {
            Self::Add => value,
            Self::Remove => -value,
        }
    }
}

impl Moments {
    pub(crate) fn apply(&mut self, sign: Sign, change: Self) {
        sign.count(&mut self.units, change.units);
        sign.count(&mut self.converted, change.converted);
        self.sum += sign.of(change.sum);
        self.squares += sign.of(change.squares);
    }

    pub(crate) fn mean(self) -> Option<f64> {
        (self.units > 0).then(|| self.sum / self.units as f64)
    }

    /// The variance of one unit's value.
    pub(crate) fn variance(self, measure: Measure) -> f64 {
        let (units, mean) = (self.units as f64, self.mean().unwrap_or(0.0));
        let variance = match measure {
            // A lone unit shows no spread. Its square overestimates the variance, which is the safe side.
            _ if self.units < 2 => self.squares,
            Measure::Conversion => mean * (1.0 - mean),
            Measure::Mean => (self.squares - self.sum * mean) / (units - 1.0),
        };
        variance.max(0.0)
    }
}

impl Add for Moments {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            units: self.units + other.units,
            converted: self.converted + other.converted,
            sum: self.sum + other.sum,
            squares: self.squares + other.squares,
        }
    }
}
