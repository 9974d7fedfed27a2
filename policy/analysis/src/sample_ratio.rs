//! The test for a sample ratio mismatch: do the groups get the units that their weights promise?
//! It uses the Dirichlet-multinomial Bayes factor of Lindon and Malek, which is valid at every look.

use statrs::function::gamma::ln_gamma;

use crate::comparison::MIN_UNITS;
use crate::design::Design;
use crate::sums::Sums;

/// The p-value below which the split counts as broken.
pub const RATIO_ALPHA: f64 = 0.001;
/// The share of all units that may arrive in groups without weight, as they do while new weights
/// propagate. [`MIN_UNITS`] such units are always tolerated.
pub const MAX_STRAY_SHARE: f64 = 0.01;

/// The concentration of the prior around the planned shares, in units.
const PRIOR_UNITS: f64 = 100.0;

pub(crate) fn p_value(design: &Design, sums: &Sums) -> f64 {
    let (mut ln_factor, mut strays) = (0.0, 0.0);
    for stratum in 0..design.strata.len() {
        let mut planned = 0.0;
        for (group, share) in design.shares(stratum).into_iter().enumerate() {
            let units = sums.units(stratum, group) as f64;
            if share.is_normal() {
                planned += units;
                ln_factor += ln_rising(PRIOR_UNITS * share, units) - units * share.ln();
            } else {
                strays += units;
            }
        }
        ln_factor -= ln_rising(PRIOR_UNITS, planned);
    }
    if strays > (MAX_STRAY_SHARE * sums.all_units() as f64).max(MIN_UNITS as f64) {
        return 0.0;
    }
    (-ln_factor).exp().min(1.0)
}

/// The logarithm of the rising factorial.
fn ln_rising(base: f64, count: f64) -> f64 {
    ln_gamma(base + count) - ln_gamma(base)
}
