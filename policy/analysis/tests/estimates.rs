//! Totals, lifts and the timeline of small experiments.

use ombre_analysis::{Action, Tally, Unit, Verdict};

use crate::random::Random;
use crate::world::{CONVERSION, MEAN, Results, add, design, unit};

#[test]
fn each_look_shows_the_data_as_they_stood() {
    let tally_until = |until_ms: u64| {
        let mut random = Random(1);
        let mut tally = Tally::new(design(&[CONVERSION, MEAN], &[&[1.0, 1.0]]), 1000, until_ms);
        for user in 0..4000 {
            let exposed_ms = random.below(5000) as u64;
            let mut action = |_| Action {
                goal: random.below(2),
                at_ms: random.below(5000) as u64,
                value: random.below(9) as f64,
            };
            let mut actions: Vec<_> = (0..user % 5).map(&mut action).collect();
            actions.retain(|action| action.at_ms <= until_ms);
            if exposed_ms <= until_ms {
                tally.add(Unit {
                    exposed_ms,
                    ..unit(0, user % 2, &mut actions)
                });
            }
        }
        tally.results(0.0)
    };
    let timeline = tally_until(5000).timeline;
    assert!(
        timeline
            .iter()
            .map(|look| look.at_ms)
            .eq((1100..=5000).step_by(100))
    );
    for look in timeline {
        let then = tally_until(look.at_ms);
        assert_eq!(look.units, then.units.iter().sum::<u64>());
        for goal in 0..2 {
            assert!(look.lifts[goal][1].is_some());
            assert_eq!(look.lifts[goal], [None, then.goals[goal][1].lift]);
        }
    }
}

#[test]
fn actions_of_one_unit_make_one_value() {
    let mut tally = Tally::new(design(&[CONVERSION, MEAN], &[&[1.0, 1.0]]), 0, 100);
    let mut actions = [
        (1, 2.0),
        (0, 5.0),
        (7, 1.0),
        (1, f64::NAN),
        (0, 5.0),
        (1, 4.0),
    ]
    .map(|(goal, value)| Action {
        goal,
        at_ms: 500,
        value,
    });
    tally.add(unit(0, 0, &mut actions));
    tally.add(unit(0, 0, &mut []));
    tally.add(unit(0, 2, &mut actions));
    tally.add(unit(1, 0, &mut actions));
    let analysis = tally.results(0.0);
    let figures = |goal: usize, group: usize| {
        let estimate = &analysis.goals[goal][group];
        (estimate.converted, estimate.total, estimate.mean)
    };
    assert_eq!(analysis.units, [2, 0]);
    assert_eq!(figures(0, 0), (1, 1.0, Some(0.5)));
    assert_eq!(figures(1, 0), (1, 6.0, Some(3.0)));
    assert_eq!(figures(1, 1), (0, 0.0, None));
}

#[test]
fn strata_resolve_simpsons_paradox() {
    let mut tally = Tally::new(
        design(&[CONVERSION], &[&[9.0, 1.0], &[1.0, 9.0], &[1.0, 0.0]]),
        0,
        0,
    );
    let cells = [
        (0, 0, 3600, 9000),
        (0, 1, 500, 1000),
        (1, 0, 80, 1000),
        (1, 1, 900, 9000),
        (2, 0, 500, 500),
    ];
    for (stratum, group, converted, units) in cells {
        add(&mut tally, stratum, group, converted, Some(1.0));
        add(&mut tally, stratum, group, units - converted, None);
    }
    let analysis = tally.results(0.0);
    assert!(analysis.goals[0][1].mean < analysis.goals[0][0].mean);
    assert!((analysis.goals[0][1].lift.unwrap().estimate - 0.25).abs() < 1e-12);
    assert_eq!(analysis.verdict, Verdict::Winner { group: 1 });
}

#[test]
fn lift_follows_the_difference_below_zero() {
    let mut tally = Tally::new(design(&[MEAN], &[&[1.0, 1.0]]), 0, 0);
    for (group, value) in [(0, -12.0), (0, -8.0), (1, -9.0), (1, -7.0)] {
        add(&mut tally, 0, group, 500, Some(value));
    }
    let analysis = tally.results(0.0);
    assert_eq!(analysis.goals[0][1].lift.unwrap().estimate, 0.2);
    assert_eq!(analysis.verdict, Verdict::Winner { group: 1 });
}

#[test]
fn rounding_alone_names_no_winner() {
    let mut tally = Tally::new(design(&[MEAN], &[&[1.0, 3.0]]), 0, 0);
    add(&mut tally, 0, 0, 1000, Some(0.1));
    add(&mut tally, 0, 1, 3000, Some(0.1));
    assert_eq!(tally.results(0.0).verdict, Verdict::NoDifference);
}
