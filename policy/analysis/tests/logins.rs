//! Shops whose visitors sign in, share browsers, own second devices and buy late, by the group that they then see. Each
//! run is read 24 times, with the facts that are known by then.

use ombre_analysis::{
    Doubt, Fact, FactKind, Goal, Horizon, Id, Judgement, Ledger, Metric, Person, Reading, Scheme,
    Sign, Verdict,
};

use crate::random::Random;
use crate::world::{CONVERSION, MEAN, design};

const RUNS: usize = 1000;
const LOOKS: u64 = 24;
const BROWSERS_PER_LOOK: u64 = 250;
const LOOK_MS: u64 = 1000;
const WINDOW_MS: u64 = 4 * LOOK_MS;
/// The treatment's buyers buy at once, and the control's at any time in the window.
const DELAYS_MS: [u64; 2] = [WINDOW_MS - 2, 1];

#[derive(Clone, Copy)]
struct Shop {
    goal: Goal,
    /// By the group that a person sees after any login.
    buyers: [f64; 2],
    logins: [f64; 2],
    /// Whether the user id never decides the group in a browser with a cookie.
    keeps_group: bool,
    window_ms: Option<u64>,
    cap: Option<f64>,
}

/// The set-up that the manual teaches.
const SHOP: Shop = Shop {
    goal: MEAN,
    buyers: [0.2; 2],
    logins: [0.3, 0.6],
    keeps_group: true,
    window_ms: Some(WINDOW_MS),
    cap: Some(20.0),
};
const CONVERSIONS: Shop = Shop {
    goal: CONVERSION,
    cap: None,
    ..SHOP
};

impl Shop {
    /// The facts of one browser (id 0), its users (1 and 2) and a second device (3).
    fn browser(self, random: &mut Random, at_ms: u64) -> Vec<(u64, Fact)> {
        let mut facts = Vec::new();
        let mut add = |id, after_ms, kind| {
            facts.push((
                id,
                Fact {
                    at_ms: at_ms + after_ms,
                    kind,
                },
            ))
        };
        let first = random.below(2);
        add(0, 0, FactKind::Exposure(1, first));
        for user in 1..=1 + u64::from(random.chance(0.05)) {
            let (mut buyer, mut group) = (0, first);
            if random.chance(self.logins[first]) {
                buyer = user;
                let second_device = (user == 1 && random.chance(0.2)).then_some(3);
                for visitor in [0].into_iter().chain(second_device) {
                    add(visitor, 1, FactKind::User(user));
                    add(user, 1, FactKind::Visitor(visitor));
                }
                if second_device.is_some() {
                    add(3, 1, FactKind::Exposure(1, random.below(2)));
                }
                if !self.keeps_group {
                    group = random.below(2);
                    add(user, 1, FactKind::Exposure(1, group));
                }
            }
            if random.chance(self.buyers[group]) {
                let delay_ms = 2 + random.below(DELAYS_MS[group] as usize) as u64;
                // A Pareto tail without a finite variance.
                add(
                    buyer,
                    delay_ms,
                    FactKind::Goal(1, random.fraction().powf(-1.0 / 1.5)),
                );
            }
        }
        facts
    }

    fn read(self, browsers: &[[Id; 4]], now_ms: u64) -> Judgement {
        let scheme = Scheme {
            design: design(&[self.goal], &[&[1.0, 1.0]]),
            strata: vec![(1, vec![Some(0), Some(1)])],
            metrics: vec![Metric {
                source: 1,
                cap: self.cap,
                window_ms: self.window_ms,
                ..Metric::default()
            }],
            since_ms: 0,
            end_ms: None,
            last_sampled: u64::MAX,
            coverage: Some(1.0),
        };
        let reading = Reading {
            now_ms: Some(now_ms),
            ..Reading::default()
        };
        let mut ledger = Ledger::for_reading(scheme, reading, 0);
        for ids in browsers {
            let people = ids
                .iter()
                .filter_map(|id| Person::of(id, |hash| ids.get(hash as usize)));
            people.for_each(|person| ledger.apply(Sign::Add, &person));
        }
        ledger.judge(Horizon::Sequential, 0.0, 0)
    }

    /// The looks of one run.
    fn run(self, random: &mut Random) -> Vec<Judgement> {
        let (mut browsers, mut future, mut looks) = (Vec::new(), Vec::new(), Vec::new());
        for now_ms in (1..=LOOKS).map(|look| look * LOOK_MS) {
            for number in 0..BROWSERS_PER_LOOK {
                let facts = self.browser(random, now_ms - number * LOOK_MS / BROWSERS_PER_LOOK);
                future.extend(
                    facts
                        .into_iter()
                        .map(|(id, fact)| (browsers.len(), id, fact)),
                );
                browsers.push([0, 1, 2, 3].map(|hash| Id {
                    hash,
                    facts: Vec::new(),
                }));
            }
            for (browser, id, fact) in future.extract_if(.., |(.., fact)| fact.at_ms <= now_ms) {
                browsers[browser][id as usize].facts.push(fact);
            }
            looks.push(self.read(&browsers, now_ms));
        }
        looks
    }

    /// For each condition, the number of runs in which any look meets it.
    fn runs_with<const N: usize>(
        self,
        runs: usize,
        conditions: [fn(&Judgement) -> bool; N],
    ) -> [usize; N] {
        let mut random = Random(51);
        let mut counts = [0; N];
        for looks in (0..runs).map(|_| self.run(&mut random)) {
            for (count, condition) in counts.iter_mut().zip(conditions) {
                *count += usize::from(looks.iter().any(condition));
            }
        }
        counts
    }
}

fn has_winner(look: &Judgement) -> bool {
    matches!(look.analysis.verdict, Verdict::Winner { .. })
}

fn is_mixed(look: &Judgement) -> bool {
    look.analysis.verdict == Verdict::NotTrustworthy(Doubt::SeveralGroups)
}

fn check_equal_groups(shop: Shop) {
    let [winners, mixed] = shop.runs_with(RUNS, [has_winner, is_mixed]);
    println!("of {RUNS} runs, {winners} name a winner, and {mixed} doubt the groups");
    assert!(winners <= RUNS / 20 && (mixed == 0 || !shop.keeps_group));
}

fn check_coverage(shop: Shop) {
    let misses = |look: &Judgement| {
        look.analysis.goals[0][1]
            .lift
            .is_some_and(|lift| !(lift.low..=lift.high).contains(&0.5))
    };
    let [missed, found] = Shop {
        buyers: [0.2, 0.3],
        ..shop
    }
    .runs_with(RUNS, [misses, has_winner]);
    println!("of {RUNS} runs, {missed} miss the lift at some look, and {found} find the winner");
    assert!(missed <= RUNS * 6 / 100 && found >= RUNS * 8 / 10);
}

#[test]
fn earlier_purchases_win_only_without_a_window() {
    assert!(CONVERSIONS.runs_with(20, [has_winner]) <= [1]);
    let [winners] = Shop {
        window_ms: None,
        ..CONVERSIONS
    }
    .runs_with(20, [has_winner]);
    assert!(winners > 10, "{winners}");
}

#[test]
fn reassignment_at_login_gives_no_verdict() {
    let shop = Shop {
        keeps_group: false,
        buyers: [0.2, 0.3],
        ..CONVERSIONS
    };
    assert_eq!(shop.runs_with(20, [has_winner, is_mixed]), [0, 20]);
}

mod long {
    use super::*;

    #[test]
    fn true_lift_is_covered_at_every_look() {
        check_coverage(CONVERSIONS);
    }

    #[test]
    fn earlier_purchases_and_more_logins_name_no_winner() {
        check_equal_groups(CONVERSIONS);
    }

    #[test]
    fn true_lift_of_revenue_is_covered_at_every_look() {
        check_coverage(SHOP);
    }

    #[test]
    fn heavy_tails_and_reassignment_name_no_winner() {
        check_equal_groups(SHOP);
        check_equal_groups(Shop { cap: None, ..SHOP });
        check_equal_groups(Shop {
            keeps_group: false,
            logins: [0.05, 0.1],
            ..SHOP
        });
    }
}
