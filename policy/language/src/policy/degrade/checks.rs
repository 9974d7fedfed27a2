//! Checks of single fields in the `degrade` block. Each returns the given value, or the default.

use ombre_plan::share::Share;
use ombre_release::duration::Millis;

use crate::policy::names::DAY;
use crate::raw::Percent;
use crate::report::Field;

impl Field<'_> {
    /// A span above zero and at most a day.
    pub(super) fn span(&self, key: &str, given: Option<Millis>, fill: Millis) -> Millis {
        let span = given.unwrap_or(fill);
        if span == Millis::ZERO || span > DAY {
            let at = self.key(key);
            at.error(format!("{span} is not between 1ms and 24h"));
        }
        span
    }

    /// A fraction above 0 and below 1. NaN is refused.
    pub(super) fn fraction(&self, key: &str, given: Option<f64>, fill: f64) -> f64 {
        let fraction = given.unwrap_or(fill);
        if !(fraction > 0.0 && fraction < 1.0) {
            let at = self.key(key);
            at.error(format!("{fraction} is not a fraction between 0 and 1"));
        }
        fraction
    }

    /// A share above 0.
    pub(super) fn share(&self, key: &str, given: Option<Percent>, fill: Share) -> Share {
        let Some(percent) = given else {
            return fill;
        };
        let at = self.key(key);
        let share = at.take(Share::percent(percent.0));
        if share == Some(Share::ZERO) {
            at.error("`0` has no effect: write more than 0");
        }
        share.unwrap_or(fill)
    }
}
