//! Counts people into a [`Tally`], and gives each of their actions a [`Fate`]. A person whose facts change is taken back
//! and counted again, so results follow new data without a pass over everybody.

mod accounts;
mod logins;
mod scheme;

use crate::comparison::MIN_CONVERTED;
use crate::design::Measure;
use crate::interval::Horizon;
use crate::judgement::{Judgement, Missing};
use crate::moments::Sign;
use crate::people::Person;
use crate::sums::Sums;
use crate::tally::{Action, Tally, Unit};
use crate::verdict::{Doubt, Verdict};
pub use accounts::{Census, GoalAccount, Outlier};
pub use logins::Logins;
use logins::Switch;
use scheme::Standing;
pub use scheme::{Fate, Metric, Reading, Scheme};

/// The running results of an experiment.
#[derive(Clone, Debug)]
pub struct Ledger {
    scheme: Scheme,
    reading: Reading,
    logins: Logins,
    tally: Tally,
    census: Census,
    accounts: Vec<GoalAccount>,
    actions: Vec<Action>,
}

impl Ledger {
    /// An empty ledger whose timeline ends at `until_ms`, and which waits for no conversion window.
    pub fn new(scheme: Scheme, until_ms: u64) -> Self {
        Self::for_reading(scheme, Reading::default(), until_ms)
    }

    /// An empty ledger whose timeline ends at `until_ms`.
    pub fn for_reading(scheme: Scheme, reading: Reading, until_ms: u64) -> Self {
        Self {
            reading,
            logins: Logins::default(),
            tally: Tally::new(scheme.design.clone(), scheme.since_ms, until_ms),
            census: Census {
                one_time: vec![0; scheme.design.groups.len()],
                ..Census::default()
            },
            accounts: vec![GoalAccount::default(); scheme.metrics.len()],
            actions: Vec::new(),
            scheme,
        }
    }

    /// How it counts.
    pub const fn scheme(&self) -> &Scheme {
        &self.scheme
    }

    /// Its people.
    pub const fn census(&self) -> &Census {
        &self.census
    }

    /// Their logins.
    pub const fn logins(&self) -> &Logins {
        &self.logins
    }

    /// In the order of the goals.
    pub fn accounts(&self) -> &[GoalAccount] {
        &self.accounts
    }

    /// Lets the timeline end later.
    pub fn extend_to(&mut self, until_ms: u64) {
        self.tally.extend_to(until_ms);
    }

    /// Counts a person for the group of the first exposure, or takes the person back.
    pub fn apply(&mut self, sign: Sign, person: &Person<'_>) {
        let is_sampled = person.is_sampled(self.scheme.last_sampled);
        self.census.measure(sign, person, is_sampled);
        let browsers = person.owner().visitors().count();
        self.logins.most_browsers = self.logins.most_browsers.max(browsers);
        if !is_sampled {
            return;
        }
        let standing = self.scheme.standing(person);
        self.actions.clear();
        for goal in 0..self.accounts.len() {
            self.account(sign, person, standing, goal);
        }
        let Standing::Exposed {
            at_ms,
            stratum,
            group,
        } = standing
        else {
            return;
        };
        let groups = |facts| self.scheme.exposures(facts).map(|exposure| exposure.group);
        let saw_several = person
            .ids()
            .any(|id| groups(&id.facts).min() != groups(&id.facts).max());
        let switch = Switch::find(&self.scheme, self.reading, person, group);
        let switched = switch.exposed_ms.is_some();
        self.logins.count(sign, switch, self.converted_ms());
        sign.count(&mut self.census.switched, switched.into());
        self.census.classify(sign, person, group);
        let unit = Unit {
            stratum,
            group,
            exposed_ms: at_ms,
            saw_several: saw_several || switched,
            actions: &mut self.actions,
        };
        self.tally.apply(sign, unit, |goal| {
            let metric = self.scheme.metrics.get(goal)?;
            let has_entered = metric.since_ms <= at_ms && !metric.is_pending(at_ms, self.reading);
            has_entered.then(|| self.reading.now_ms.and(metric.window_ms).unwrap_or(0))
        });
    }

    /// When the current person last added to the first goal.
    fn converted_ms(&self) -> Option<u64> {
        let own = self.actions.iter().filter(|action| action.goal == 0);
        let times = own.map(|action| action.at_ms);
        match self.scheme.design.goals.first()?.measure {
            Measure::Conversion => times.min(),
            Measure::Mean => times.max(),
        }
    }

    /// The results. `deleted` is the number of the first goal's unmatched events that are no longer stored.
    pub fn judge(&self, horizon: Horizon, lost_share: f64, deleted: u64) -> Judgement {
        let unmatched =
            self.accounts
                .first()
                .zip(self.scheme.coverage)
                .map_or(0.0, |(account, coverage)| {
                    let sums = self.tally.sums();
                    let matched: f64 = (0..self.scheme.design.groups.len())
                        .map(|group| sums.pooled(group, 0).sum.abs())
                        .sum();
                    // Unmatched events are spread over the pending units too.
                    let closed = 1.0 - account.pending as f64 / sums.all_units().max(1) as f64;
                    let per_event = matched
                        / closed.max(f64::EPSILON)
                        / (account.count(Fate::Counted) + account.count(Fate::Capped)).max(1)
                            as f64;
                    (account.unmatched + deleted as f64 * per_event - of_outsiders(&sums, coverage))
                        .max(0.0)
                        * coverage
                        * closed
                });
        let mut judgement = self.tally.judge(
            horizon,
            &Missing {
                lost_share,
                unmatched,
            },
        );
        if self.logins.undermine(judgement.analysis.verdict) {
            judgement.analysis.verdict = Verdict::NotTrustworthy(Doubt::SeveralGroups);
        }
        judgement
    }

    /// The unit that causes half of a goal's variance, or a tenth and as much as a hundred average converters.
    pub fn outlier(&self, goal: usize) -> Option<Outlier> {
        let (largest, sums) = (self.accounts.get(goal)?.largest?, self.tally.sums());
        let all = (0..self.scheme.design.groups.len())
            .map(|group| sums.pooled(group, goal))
            .reduce(|a, b| a + b)?;
        let part = (100.0 / all.converted as f64).clamp(0.1, 0.5);
        (all.converted >= MIN_CONVERTED && largest.total.powi(2) > all.squares * part)
            .then_some(largest)
    }

    /// Gives each action for a goal its fate, and appends those that count to `actions`.
    fn account(&mut self, sign: Sign, person: &Person<'_>, standing: Standing, goal: usize) {
        let (Some(metric), Some(account)) =
            (self.scheme.metrics.get(goal), self.accounts.get_mut(goal))
        else {
            return;
        };
        let is_conversion = self
            .scheme
            .design
            .goals
            .get(goal)
            .is_some_and(|goal| goal.measure == Measure::Conversion);
        let cap = metric.cap.map_or(f64::INFINITY, f64::abs);
        let shares_browser = person.shares_browser();
        let (first, mut unmatched) = (self.actions.len(), 0.0);
        for (at_ms, value) in person.facts().filter_map(|fact| metric.read(fact)) {
            match self
                .scheme
                .fate(metric, standing, at_ms, self.reading.ended_ms)
            {
                Fate::Counted => self.actions.push(Action { goal, at_ms, value }),
                Fate::Unmatched => {
                    unmatched += value.abs();
                    account.add(sign, Fate::Unmatched);
                    sign.count(&mut account.on_shared_browsers, shares_browser.into());
                }
                fate => account.add(sign, fate),
            }
        }
        account.unmatched += sign.of(unmatched.min(if is_conversion { 1.0 } else { cap }));
        let total = account.cap(sign, self.actions.get_mut(first..).unwrap_or_default(), cap);
        let Standing::Exposed { at_ms, group, .. } = standing else {
            return;
        };
        if metric.is_pending(at_ms, self.reading) {
            sign.count(&mut account.pending, 1);
        } else if !is_conversion {
            account.rank(
                sign,
                Outlier {
                    group,
                    exposed_ms: at_ms,
                    total,
                },
            );
        }
    }
}

/// The most that users outside the share plausibly add to the first goal. They behave like the control.
fn of_outsiders(sums: &Sums, coverage: f64) -> f64 {
    let (control, outsiders) = (
        sums.pooled(0, 0),
        sums.all_units() as f64 * (1.0 / coverage - 1.0),
    );
    let scale = outsiders / control.units.max(1) as f64;
    scale * control.sum.abs() + 3.0 * (control.squares * scale * (scale + 1.0)).sqrt()
}
