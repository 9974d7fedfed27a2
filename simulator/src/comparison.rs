//! Compares the outcomes of two commits on the same seeds.

use std::fmt;

use anyhow::ensure;
use statrs::distribution::{Binomial, DiscreteCDF};

use crate::guarantees::Guarantee;
use crate::outcome::{JobOutcome, Outcome};

/// Lost requests and the jobs' time may rise by this percentage.
const TOLERATED_RISE: u64 = 5;
/// A guarantee has got worse if chance explains its new violations less often than this.
const SIGNIFICANCE: f64 = 0.05;

pub struct Comparison {
    seeds: usize,
    /// The seeds whose fingerprints differ.
    pub changed: Vec<u64>,
    rows: Vec<Row>,
}

struct Row {
    name: String,
    before: u64,
    after: u64,
    is_worse: bool,
}

/// The outcome of one seed before and after.
type Pair<'o> = (&'o Outcome, &'o Outcome);

impl Comparison {
    /// # Errors
    /// When the seeds differ, or one of them has other jobs.
    pub fn new(before: &[Outcome], after: &[Outcome]) -> anyhow::Result<Self> {
        let shape = |it: &Outcome| (it.seed, it.jobs.len());
        ensure!(
            !before.is_empty() && before.iter().map(shape).eq(after.iter().map(shape)),
            "the two runs have other seeds or incidents: play the same seeds with the same generator"
        );
        let pairs = Vec::from_iter(before.iter().zip(after));
        let jobs = || {
            pairs
                .iter()
                .flat_map(|(old, new)| old.jobs.iter().zip(&new.jobs))
        };
        let wrong = |it: &JobOutcome| u64::from(it.is_wrong);
        // A job that is refused ends sooner, which is no gain.
        let alike =
            jobs().filter(|(old, new)| old.exit_code == new.exit_code || new.exit_code.is_none());
        let mut rows = Vec::from(Guarantee::ALL.map(|it| Row::of_guarantee(it, &pairs)));
        rows.extend([
            Row::of_sums(
                "wrong verdicts",
                0,
                jobs().map(|(old, new)| (wrong(old), wrong(new))),
            ),
            Row::of_sums(
                "lost requests",
                TOLERATED_RISE,
                pairs
                    .iter()
                    .map(|(old, new)| (old.lost as u64, new.lost as u64)),
            ),
            Row::of_sums(
                "seconds of the jobs that end alike",
                TOLERATED_RISE,
                alike.map(|(old, new)| (old.seconds, new.seconds)),
            ),
        ]);
        let changed = pairs
            .iter()
            .filter(|(old, new)| old.fingerprint != new.fingerprint);
        Ok(Self {
            seeds: pairs.len(),
            changed: changed.map(|(old, _)| old.seed).collect(),
            rows,
        })
    }

    /// The names of the rows that have got worse.
    pub fn regressions(&self) -> Vec<&str> {
        let worse = self.rows.iter().filter(|it| it.is_worse);
        worse.map(|it| it.name.as_str()).collect()
    }
}

impl Row {
    fn of_guarantee(guarantee: Guarantee, pairs: &[Pair<'_>]) -> Self {
        let breaks = |it: &Outcome| it.broken.contains(&guarantee);
        let count = |wanted| {
            pairs
                .iter()
                .filter(|(old, new)| (breaks(old), breaks(new)) == wanted)
                .count() as u64
        };
        let [mended, new, kept] = [(true, false), (false, true), (true, true)].map(count);
        Self {
            name: format!("seeds that break {guarantee:?}"),
            before: kept + mended,
            after: kept + new,
            is_worse: sign_test(new, mended) < SIGNIFICANCE,
        }
    }

    fn of_sums(name: &str, percent: u64, values: impl Iterator<Item = (u64, u64)>) -> Self {
        let (before, after) = values.fold((0, 0), |sums, it| (sums.0 + it.0, sums.1 + it.1));
        Self {
            name: name.to_owned(),
            before,
            after,
            is_worse: after * 100 > before * (100 + percent),
        }
    }
}

/// The probability of at least so many heads among these tosses of a fair coin.
fn sign_test(heads: u64, tails: u64) -> f64 {
    let Some(fewer) = heads.checked_sub(1) else {
        return 1.0;
    };
    Binomial::new(0.5, heads + tails).unwrap().sf(fewer)
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<40}{:>10}{:>10}", "", "before", "after")?;
        for row in &self.rows {
            let verdict = if row.is_worse { "  worse" } else { "" };
            writeln!(
                f,
                "{:<40}{:>10}{:>10}{verdict}",
                row.name, row.before, row.after
            )?;
        }
        write!(
            f,
            "{} of {} fingerprints differ",
            self.changed.len(),
            self.seeds
        )?;
        match self.changed.first() {
            Some(seed) => write!(f, ", first that of seed {seed}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::{PROMOTED, REFUSED};

    /// The first three of a hundred seeds break a guarantee.
    fn outcomes() -> Vec<Outcome> {
        let outcomes = (0..100).map(|seed| Outcome {
            seed,
            fingerprint: String::new(),
            broken: Vec::from_iter((seed < 3).then_some(Guarantee::WrongMoveIsCheap)),
            lost: 100,
            jobs: vec![JobOutcome {
                exit_code: Some(PROMOTED),
                seconds: 500,
                is_wrong: false,
            }],
        });
        outcomes.collect()
    }

    fn break_only(outcome: &mut Outcome, seeds: std::ops::Range<u64>) {
        let breaks = seeds.contains(&outcome.seed);
        outcome.broken = Vec::from_iter(breaks.then_some(Guarantee::WrongMoveIsCheap));
    }

    #[test]
    fn only_a_real_regression_fails() {
        type Case = (&'static str, fn(&mut Outcome), &'static [&'static str]);
        let cases: [Case; 8] = [
            ("nothing changes", |_| {}, &[]),
            ("other seeds break it", |it| break_only(it, 10..15), &[]),
            (
                "five more break it",
                |it| break_only(it, 0..8),
                &["seeds that break WrongMoveIsCheap"],
            ),
            ("a twentieth more is lost", |it| it.lost += 5, &[]),
            (
                "more than that is lost",
                |it| it.lost += 6,
                &["lost requests"],
            ),
            (
                "jobs take longer",
                |it| it.jobs[0].seconds += 30,
                &["seconds of the jobs that end alike"],
            ),
            (
                "jobs never end",
                |it| {
                    it.jobs[0] = JobOutcome {
                        exit_code: None,
                        seconds: 3600,
                        is_wrong: false,
                    }
                },
                &["seconds of the jobs that end alike"],
            ),
            (
                "every build is refused at once",
                |it| {
                    it.jobs[0] = JobOutcome {
                        exit_code: Some(REFUSED),
                        seconds: 10,
                        is_wrong: true,
                    }
                },
                &["wrong verdicts"],
            ),
        ];
        for (name, change, expected) in cases {
            let mut after = outcomes();
            after.iter_mut().for_each(change);
            let comparison = Comparison::new(&outcomes(), &after).unwrap();
            assert_eq!(comparison.regressions(), expected, "{name}");
        }
    }

    #[test]
    fn changed_fingerprints_are_named_and_other_seeds_refused() {
        let mut after = outcomes();
        after[7].fingerprint.push('0');
        assert_eq!(Comparison::new(&outcomes(), &after).unwrap().changed, [7]);
        assert!(Comparison::new(&outcomes(), &after[1..]).is_err());
    }
}
