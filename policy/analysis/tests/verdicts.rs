//! The verdict for given counts.

use ombre_analysis::GroupState::{Running, Stopped};
use ombre_analysis::{Better, Design, Doubt, Goal, GroupState, Tally, Unit, Verdict};

use crate::world::{CONVERSION, Results, add, counts, design, unit};

const UNDECIDED: Verdict = Verdict::KeepRunning {
    more_units: None,
    more_ms: None,
};

fn winner(group: usize) -> Verdict {
    Verdict::Winner { group }
}

fn even(groups: usize) -> Design {
    design(&[CONVERSION], &[&vec![1.0; groups]])
}

#[test]
fn two_groups() {
    let cases = [
        ("better", [(1000, 10_000), (1200, 10_000)], winner(1)),
        ("worse", [(1200, 10_000), (1000, 10_000)], winner(0)),
        ("control_at_zero", [(0, 2000), (400, 2000)], winner(1)),
        ("control_near_zero", [(6, 2000), (400, 2000)], winner(1)),
        ("group_at_zero", [(400, 2000), (0, 2000)], winner(0)),
        (
            "alike",
            [(25_000, 50_000), (25_100, 50_000)],
            Verdict::NoDifference,
        ),
        ("no_units", [(0, 0), (0, 0)], UNDECIDED),
        ("no_conversions", [(0, 5000), (0, 5000)], UNDECIDED),
        (
            "mismatch",
            [(1000, 10_000), (1500, 12_000)],
            Verdict::NotTrustworthy(Doubt::SampleRatio),
        ),
    ];
    for (name, groups, expected) in cases {
        assert_eq!(
            counts(even(2), &groups).results(0.0).verdict,
            expected,
            "{name}"
        );
    }
}

#[test]
fn few_data_decide_nothing() {
    for groups in [[(0, 99), (99, 99)], [(0, 5000), (24, 5000)]] {
        let verdict = counts(even(2), &groups).results(0.0).verdict;
        assert!(
            matches!(
                verdict,
                Verdict::KeepRunning {
                    more_units: Some(1..500),
                    ..
                }
            ),
            "{verdict:?}"
        );
    }
}

#[test]
fn small_group_without_conversions_is_no_loser() {
    let tally = counts(
        design(&[CONVERSION], &[&[98.0, 2.0]]),
        &[(49, 4900), (0, 100)],
    );
    assert!(matches!(
        tally.results(0.0).verdict,
        Verdict::KeepRunning { .. }
    ));
}

#[test]
fn lower_can_be_better() {
    let lower = || {
        design(
            &[Goal {
                better: Better::Lower,
                ..CONVERSION
            }],
            &[&[1.0, 1.0]],
        )
    };
    assert_eq!(
        counts(lower(), &[(1200, 10_000), (1000, 10_000)])
            .results(0.0)
            .verdict,
        winner(1)
    );
    assert_eq!(
        counts(lower(), &[(1000, 10_000), (1200, 10_000)])
            .results(0.0)
            .verdict,
        winner(0)
    );
}

#[test]
fn three_groups() {
    let cases: [(&str, [GroupState; 3], [u64; 3], Verdict); 8] = [
        ("best_wins", [Running; 3], [50, 60, 55], winner(1)),
        ("all_worse", [Running; 3], [50, 40, 45], winner(0)),
        ("one_worse_one_alike", [Running; 3], [50, 40, 50], UNDECIDED),
        (
            "stopped_cannot_win",
            [Running, Stopped, Running],
            [50, 60, 55],
            winner(2),
        ),
        (
            "stopped_does_not_block_control",
            [Running, Stopped, Running],
            [50, 50, 40],
            winner(0),
        ),
        (
            "stopped_does_not_block_a_tie",
            [Running, Stopped, Running],
            [50, 40, 50],
            Verdict::NoDifference,
        ),
        (
            "stopped_control",
            [Stopped, Running, Running],
            [50, 40, 40],
            UNDECIDED,
        ),
        (
            "no_challenger",
            [Running, Stopped, Stopped],
            [50, 50, 50],
            UNDECIDED,
        ),
    ];
    for (name, states, percents, expected) in cases {
        let design = Design {
            groups: states.to_vec(),
            ..even(3)
        };
        let tally = counts(design, &percents.map(|percent| (percent * 200, 20_000)));
        assert_eq!(tally.results(0.0).verdict, expected, "{name}");
    }
}

#[test]
fn doubts_outrank_a_winner() {
    let verdict = |lost_share, several: usize| {
        let mut tally = counts(even(2), &[(100, 1500), (400, 1500)]);
        for index in 0..several {
            tally.add(Unit {
                saw_several: true,
                ..unit(0, index % 2, &mut [])
            });
        }
        tally.results(lost_share).verdict
    };
    assert_eq!(verdict(0.05, 1000), winner(1));
    assert_eq!(verdict(0.051, 0), Verdict::NotTrustworthy(Doubt::Losses));
    assert_eq!(
        verdict(0.0, 1001),
        Verdict::NotTrustworthy(Doubt::SeveralGroups)
    );
}

#[test]
fn only_a_few_units_may_stray() {
    let verdict = |strays| {
        let mut tally = Tally::new(design(&[], &[&[1.0, 0.0]]), 0, 0);
        add(&mut tally, 0, 0, 20_000, None);
        add(&mut tally, 0, 1, strays, None);
        tally.results(0.0).verdict
    };
    assert_eq!(verdict(150), UNDECIDED);
    assert_eq!(verdict(300), Verdict::NotTrustworthy(Doubt::SampleRatio));
}
