//! One group against the control on one goal, stratified with Mantel-Haenszel weights.
//!
//! The delta method's relative interval is too narrow when chance inflates the control's mean or keeps
//! heavy users out of a small group. Conclusions therefore also need the absolute difference to agree.

use crate::design::Measure;
use crate::interval::Test;
use crate::moments::Moments;

/// The units that each of two groups needs for a lift or a verdict.
pub const MIN_UNITS: u64 = 100;
/// The converted units that two groups need together for a verdict.
pub const MIN_CONVERTED: u64 = 25;
/// The converted units that each of two groups needs for a lift.
pub const MIN_CONVERTED_FOR_LIFT: u64 = 5;
/// The largest relative standard error of the control's mean that gives a lift. It takes about 25
/// conversions, or as many heavy users if those make most of the sum.
pub const MAX_CONTROL_ERROR: f64 = 0.2;

/// The difference from the control, relative to the magnitude of the control's mean. Always finite.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lift {
    /// The point estimate: 0.05 is 5 % above the control.
    pub estimate: f64,
    /// The lower end of the interval.
    pub low: f64,
    /// The upper end of the interval.
    pub high: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Comparison {
    control: Arm,
    group: Arm,
    /// The variance of the difference if both groups have the same distribution.
    pooled_variance: f64,
    /// The sum of the strata's weights, to which precision is proportional.
    weight: f64,
    test: Test,
}

#[derive(Clone, Copy, Debug, Default)]
struct Arm {
    units: f64,
    converted: f64,
    mean: f64,
    /// The variance of `mean`.
    variance: f64,
}

impl Comparison {
    /// Takes the moments of the control and the group in each stratum.
    pub(crate) fn new(
        strata: impl Iterator<Item = (Moments, Moments)> + Clone,
        measure: Measure,
        test: Test,
    ) -> Self {
        let strata = strata.filter(|(control, group)| control.units > 0 && group.units > 0);
        let weight_of = |(a, b): (Moments, Moments)| weight(a.units as f64, b.units as f64);
        let mut this = Self {
            weight: strata.clone().map(weight_of).sum(),
            test,
            ..Self::default()
        };
        for (control, group) in strata {
            let share = weight_of((control, group)) / this.weight;
            this.control.add(control, share, measure);
            this.group.add(group, share, measure);
            this.pooled_variance += share * (control + group).variance(measure) / this.weight;
        }
        this
    }

    /// The comparison after further units that behave like those so far.
    pub(crate) fn projected(&self, control_units: f64, group_units: f64) -> Self {
        if self.weight == 0.0 || control_units == 0.0 || group_units == 0.0 {
            return *self;
        }
        let gain = 1.0 + weight(control_units, group_units) / self.weight;
        Self {
            control: self.control.projected(control_units, gain),
            group: self.group.projected(group_units, gain),
            pooled_variance: self.pooled_variance / gain,
            weight: self.weight * gain,
            test: self.test,
        }
    }

    pub(crate) fn lift(&self) -> Option<Lift> {
        let (control, group) = (self.control, self.group);
        let scale = control.mean.abs();
        let reliable = self.has_enough_data()
            && control.converted.min(group.converted) >= MIN_CONVERTED_FOR_LIFT as f64
            && control.variance.sqrt() <= MAX_CONTROL_ERROR * scale;
        if !reliable {
            return None;
        }
        let estimate = self.difference() / scale;
        let variance = group.variance + control.variance * (group.mean / scale).powi(2);
        let radius = self.radius(variance) / scale;
        let (low, high) = (estimate - radius, estimate + radius);
        (low.is_finite() && high.is_finite()).then_some(Lift {
            estimate,
            low,
            high,
        })
    }

    /// The absolute difference with its interval. Unlike a lift, it needs no conversions in the control.
    pub(crate) fn absolute(&self) -> Option<Lift> {
        let (estimate, radius) = (self.difference(), self.absolute_radius());
        (self.has_enough_data() && radius.is_finite()).then_some(Lift {
            estimate,
            low: estimate - radius,
            high: estimate + radius,
        })
    }

    /// The group's mean less the control's, if that is significantly different from zero.
    pub(crate) fn significant_difference(&self) -> Option<f64> {
        let significant = self.has_enough_data()
            && self.difference().abs() > self.absolute_radius()
            && self
                .lift()
                .is_none_or(|lift| lift.low > 0.0 || lift.high < 0.0);
        significant.then(|| self.difference())
    }

    /// Whether the lift is significantly smaller than `margin` in both directions.
    pub(crate) fn is_within(&self, margin: f64) -> bool {
        self.lift()
            .is_some_and(|lift| -margin <= lift.low && lift.high <= margin)
            && self.difference().abs() + self.absolute_radius() <= margin * self.control.mean.abs()
    }

    fn has_enough_data(&self) -> bool {
        self.control.units.min(self.group.units) >= MIN_UNITS as f64
            && self.control.converted + self.group.converted >= MIN_CONVERTED as f64
    }

    fn difference(&self) -> f64 {
        self.group.mean - self.control.mean
    }

    fn absolute_radius(&self) -> f64 {
        // Welch's variance covers an outlier in the smaller group, and the pooled one covers its absence.
        let welch = self.control.variance + self.group.variance;
        // Identical values have no variance, but the next unit may still differ.
        let one_unit = (self.control.mean / self.weight).powi(2);
        self.radius(welch.max(self.pooled_variance).max(one_unit))
    }

    /// Half the width of the interval around an estimate with this variance.
    fn radius(&self, variance: f64) -> f64 {
        let (control, group) = (self.control, self.group);
        let part = |arm: Arm| arm.variance.powi(2) / (arm.units - 1.0);
        let welch = (control.variance + group.variance).powi(2) / (part(control) + part(group));
        // Without any variance, Welch's formula is not a number.
        let freedom = welch.max(control.units.min(group.units) - 1.0);
        variance.sqrt()
            * self
                .test
                .critical_value(control.units + group.units, freedom)
    }
}

impl Arm {
    fn add(&mut self, stratum: Moments, share: f64, measure: Measure) {
        let units = stratum.units as f64;
        self.units += units;
        self.converted += stratum.converted as f64;
        self.mean += share * stratum.sum / units;
        self.variance += share * share * stratum.variance(measure) / units;
    }

    fn projected(self, more_units: f64, gain: f64) -> Self {
        Self {
            units: self.units + more_units,
            converted: self.converted * (1.0 + more_units / self.units),
            mean: self.mean,
            variance: self.variance / gain,
        }
    }
}

/// The Mantel-Haenszel weight of a stratum.
fn weight(control_units: f64, group_units: f64) -> f64 {
    control_units * group_units / (control_units + group_units)
}
