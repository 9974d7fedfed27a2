//! Shops whose visitors sign in, share browsers and own second devices. Each run is read 20 times.

use ombre_analysis::{
    Fact, FactKind, Horizon, Id, Judgement, Ledger, Metric, Person, Scheme, Sign, Verdict,
};

use crate::random::Random;
use crate::world::{MEAN, design};

const RUNS: usize = 1000;
const LOOKS: usize = 20;
const BROWSERS_PER_LOOK: usize = 250;
/// The treatment doubles the logins.
const LOGINS: [f64; 2] = [0.3, 0.6];

#[derive(Clone, Copy)]
struct Shop {
    /// By the group that a person saw first.
    buyers: [f64; 2],
    shared_browsers: f64,
    /// Whether the user id never decides the group in a browser with a cookie.
    keeps_group: bool,
    cap: Option<f64>,
}

const SHOP: Shop = Shop {
    buyers: [0.2; 2],
    shared_browsers: 0.05,
    keeps_group: false,
    cap: Some(20.0),
};

impl Shop {
    /// The ids of one browser and its users. A hash is the position in the list.
    fn browser(self, random: &mut Random) -> [Id; 4] {
        let mut ids = [0, 1, 2, 3].map(|hash| Id {
            hash,
            facts: Vec::new(),
        });
        let mut add = |id: u64, at_ms, kind| ids[id as usize].facts.push(Fact { at_ms, kind });
        let group = random.below(2);
        add(0, 1, FactKind::Exposure(1, group));
        for user in 1..=1 + u64::from(random.chance(self.shared_browsers)) {
            let signs_in = random.chance(LOGINS[group]);
            let second_device = (user == 1 && random.chance(0.2)).then_some(3);
            for visitor in [0].into_iter().chain(second_device).filter(|_| signs_in) {
                add(visitor, 2, FactKind::User(user));
                add(user, 2, FactKind::Visitor(visitor));
            }
            if signs_in && second_device.is_some() {
                add(3, 2, FactKind::Exposure(1, random.below(2)));
            }
            if signs_in && !self.keeps_group {
                add(user, 2, FactKind::Exposure(1, random.below(2)));
            }
            if random.chance(self.buyers[group]) {
                // A Pareto tail without a finite variance.
                add(
                    if signs_in { user } else { 0 },
                    3,
                    FactKind::Goal(1, random.fraction().powf(-1.0 / 1.5)),
                );
            }
        }
        ids
    }

    /// The number of runs in which any look is such.
    fn runs_with(self, is_such: impl Fn(&Judgement) -> bool) -> usize {
        let scheme = Scheme {
            design: design(&[MEAN], &[&[1.0, 1.0]]),
            strata: vec![(1, vec![Some(0), Some(1)])],
            metrics: vec![Metric {
                source: 1,
                cap: self.cap,
                ..Metric::default()
            }],
            since_ms: 0,
            end_ms: None,
            last_sampled: u64::MAX,
            coverage: Some(1.0),
        };
        let mut random = Random(51);
        let run = |_: &usize| {
            let mut ledger = Ledger::new(scheme.clone(), 0);
            (0..LOOKS).any(|_| {
                for ids in (0..BROWSERS_PER_LOOK).map(|_| self.browser(&mut random)) {
                    let people = ids
                        .iter()
                        .filter_map(|id| Person::of(id, |hash| ids.get(hash as usize)));
                    people.for_each(|person| ledger.apply(Sign::Add, &person));
                }
                is_such(&ledger.judge(Horizon::Sequential, 0.0, 0))
            })
        };
        (0..RUNS).filter(run).count()
    }
}

#[test]
fn true_lift_is_covered_at_every_look() {
    let shop = Shop {
        buyers: [0.2, 0.3],
        ..SHOP
    };
    let missed = shop.runs_with(|look| {
        look.analysis.goals[0][1]
            .lift
            .is_some_and(|lift| !(lift.low..=lift.high).contains(&0.5))
    });
    let found = shop.runs_with(|look| look.analysis.verdict == Verdict::Winner { group: 1 });
    println!("of {RUNS} runs, {missed} miss the lift at some look, and {found} find the winner");
    assert!(missed <= RUNS * 7 / 100 && found >= RUNS * 8 / 10);
}

mod long {
    use super::*;

    #[test]
    fn more_logins_name_no_winner() {
        for (name, shop) in [
            ("capped", SHOP),
            ("uncapped", Shop { cap: None, ..SHOP }),
            (
                "group kept",
                Shop {
                    keeps_group: true,
                    ..SHOP
                },
            ),
        ] {
            let winners =
                shop.runs_with(|look| matches!(look.analysis.verdict, Verdict::Winner { .. }));
            println!("{name}: of {RUNS} runs, {winners} name a winner");
            assert!(winners <= RUNS / 20, "{name}");
        }
    }
}
