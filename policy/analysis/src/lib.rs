//! The statistics of A/B experiments. [`Tally`] turns units into estimates and a verdict that stay valid
//! however often they are read. [`harm`] finds a group that serves its users worse than a reference.
//! A [`Ledger`] feeds a tally with people, and accounts for what does not count.
//! Pure: no clock, socket, file or log.

mod analysis;
mod comparison;
mod design;
mod forecast;
mod health;
mod interval;
mod judgement;
mod ledger;
mod moments;
mod people;
mod sample_ratio;
mod sums;
mod tally;
mod verdict;

pub use analysis::{Analysis, Estimate, Look};
pub use comparison::{Lift, MAX_CONTROL_ERROR, MIN_CONVERTED, MIN_CONVERTED_FOR_LIFT, MIN_UNITS};
pub use design::{ALPHA, Better, Design, Goal, GroupState, Measure};
pub use health::{
    BUCKETS, Cell, HALF_LIVES_MS, HARM_Z_SCORE, Harm, MIN_ERROR_EXCESS, MIN_HARM_RATIO,
    MIN_REQUESTS, MIN_SLOW_EXCESS, OUTLIER_BUCKETS, Recent, STALE_MS, Symptom, harm,
};
pub use interval::{Horizon, TUNING_UNITS};
pub use judgement::{Figures, Gap, Judgement, Missing, Shortfall, Withheld};
pub use ledger::{Census, Fate, GoalAccount, Ledger, Logins, Metric, Outlier, Reading, Scheme};
pub use moments::Sign;
pub use people::{Fact, FactKind, Id, Person};
pub use sample_ratio::{MAX_STRAY_SHARE, RATIO_ALPHA};
pub use tally::{Action, MAX_LOOKS, MAX_VALUE, Tally, Unit};
pub use verdict::{Doubt, MAX_LOST_SHARE, MAX_SEVERAL_SHARE, Verdict};
