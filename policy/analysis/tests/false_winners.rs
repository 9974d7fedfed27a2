//! A/A experiments that are read 100 times each must rarely name a winner.

use ombre_analysis::{Action, Design, Goal, Tally, Unit, Verdict};

use crate::random::Random;
use crate::world::{CONVERSION, MEAN, Results, assign, design, unit};

const LOOKS: usize = 100;
const EVEN: &[&[f64]] = &[&[0.5, 0.5]];
const SHIFT: &[&[f64]] = &[&[0.5, 0.5], &[0.7, 0.3]];

#[derive(Clone, Copy)]
struct World {
    goals: &'static [Goal],
    /// The strata last equally long.
    strata: &'static [&'static [f64]],
    units_per_look: usize,
    /// By how much the conversion rate, 10 % at first, has grown at the end.
    trend: f64,
    /// A heavy user returns 10 times and is worth 300 other buyers, so 0.3 % of users make 90 % of the sum.
    heavy_share: f64,
}

const PLAIN: World = World {
    goals: &[CONVERSION],
    strata: EVEN,
    units_per_look: 150,
    trend: 0.0,
    heavy_share: 0.0,
};
const HEAVY: World = World {
    goals: &[MEAN],
    heavy_share: 0.003,
    units_per_look: 300,
    ..PLAIN
};
const SHIFTING: World = World {
    strata: SHIFT,
    trend: 0.2,
    heavy_share: 0.003,
    ..PLAIN
};
const BOTH: World = World {
    strata: SHIFT,
    trend: 0.2,
    ..HEAVY
};

impl World {
    fn design(&self) -> Design {
        design(self.goals, self.strata)
    }

    /// A user who arrives at `look`. Times are in looks.
    fn user<'a>(&self, random: &mut Random, look: usize, actions: &'a mut Vec<Action>) -> Unit<'a> {
        let (stratum, position) = (look * self.strata.len() / LOOKS, random.fraction());
        let heavy = random.chance(self.heavy_share);
        actions.clear();
        for goal in 0..self.goals.len() {
            if heavy {
                let worth = 30.0 * random.exponential();
                let visit = |_| (look + random.below(LOOKS - look)) as u64;
                actions.extend((0..10).map(visit).map(|at_ms| Action {
                    goal,
                    at_ms,
                    value: worth,
                }));
            } else if random.chance(0.1 + self.trend * look as f64 / LOOKS as f64) {
                actions.push(Action {
                    goal,
                    at_ms: look as u64,
                    value: random.exponential(),
                });
            }
        }
        let group = assign(self.strata[stratum], position);
        let saw_several = heavy && group != assign(self.strata[self.strata.len() - 1], position);
        Unit {
            exposed_ms: look as u64,
            saw_several,
            ..unit(stratum, group, actions)
        }
    }

    fn check(&self) {
        let (mut winners, mut doubts, mut actions) = (0, 0, Vec::new());
        let mut random = Random(1);
        for _ in 0..1000 {
            let mut tally = Tally::new(self.design(), 0, 0);
            let (mut winner, mut doubt) = (false, false);
            for look in 0..LOOKS {
                for _ in 0..self.units_per_look {
                    tally.add(self.user(&mut random, look, &mut actions));
                }
                let verdict = tally.results(0.0).verdict;
                winner |= matches!(verdict, Verdict::Winner { .. });
                doubt |= matches!(verdict, Verdict::NotTrustworthy(_));
            }
            winners += usize::from(winner);
            doubts += usize::from(doubt);
        }
        println!("of 1000 runs, {winners} name a winner and {doubts} are in doubt");
        assert!(winners <= 50 && doubts <= 2);
    }
}

#[test]
fn plain_conversions() {
    PLAIN.check();
}

#[test]
fn heavy_users() {
    HEAVY.check();
}

#[test]
fn three_groups_and_two_goals() {
    World {
        goals: &[CONVERSION, MEAN],
        strata: &[&[0.4, 0.3, 0.3]],
        ..PLAIN
    }
    .check();
}

#[test]
fn pooled_strata_would_name_false_winners() {
    let (mut random, mut actions) = (Random(2), Vec::new());
    let mut is_fooled = || {
        // The average weights keep the sample ratio test from hiding the verdict.
        let mut tally = Tally::new(design(&[CONVERSION], &[&[0.6, 0.4]]), 0, 0);
        for arrival in 0..LOOKS * 150 {
            tally.add(Unit {
                stratum: 0,
                ..SHIFTING.user(&mut random, arrival / 150, &mut actions)
            });
        }
        matches!(tally.results(0.0).verdict, Verdict::Winner { .. })
    };
    let winners = (0..100).filter(|_| is_fooled()).count();
    println!("of 100 pooled runs, {winners} name a winner at the last look");
    assert!(winners > 30);
}

/// The tests above add a user's future actions on arrival. This one recounts what is known at each look.
#[test]
fn totals_that_grow_between_looks() {
    let (mut random, mut actions) = (Random(3), Vec::new());
    let mut is_fooled = || {
        let mut arrive = |arrival: usize| {
            let user = BOTH.user(&mut random, arrival / 100, &mut actions);
            user.actions.sort_by_key(|action| action.at_ms);
            (user.stratum, user.group, user.actions.to_vec())
        };
        let mut users: Vec<_> = (0..LOOKS * 100).map(&mut arrive).collect();
        (1..=LOOKS).any(|looks| {
            let mut tally = Tally::new(BOTH.design(), 0, 0);
            for (stratum, group, actions) in &mut users[..looks * 100] {
                let known = actions.partition_point(|action| action.at_ms < looks as u64);
                tally.add(unit(*stratum, *group, &mut actions[..known]));
            }
            matches!(tally.results(0.0).verdict, Verdict::Winner { .. })
        })
    };
    let winners = (0..100).filter(|_| is_fooled()).count();
    println!("of 100 runs, {winners} name a winner");
    assert!(winners <= 5);
}

mod long {
    use super::*;

    #[test]
    fn heavy_users_in_an_uneven_split() {
        World {
            strata: &[&[0.9, 0.1]],
            ..HEAVY
        }
        .check();
    }

    #[test]
    fn weights_change_under_a_trend() {
        SHIFTING.check();
    }

    #[test]
    fn weights_change_with_heavy_users() {
        BOTH.check();
    }
}
