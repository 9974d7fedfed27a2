//! Users move towards the better build. `bench/run scoreboard` plays these worlds with more seeds.

use std::ops::Range;

use crate::population::Who;
use crate::random::Random;
use crate::scenario::Scenario;
use crate::scoreboard::Fault::{
    Crowded, Database, Dead, Endpoint, Form, GreedyPool, Healthy, Issues, Mutation, NoCors,
    Refusals, Shared, SlowQuery,
};
use crate::scoreboard::{Bot, Build, End, Fault, HORIZON, Kind, Score, Site, World};
use crate::tests::seeds_or;

#[track_caller]
fn scores_of(setup: &Scenario, kind: Kind, expected: End) -> Vec<Score> {
    let scores = seeds_or(0..3).map(|seed| {
        let score = kind.play(seed, setup);
        assert_eq!(score.end, expected, "seed {seed}: {:?}", kind.draw(seed));
        score
    });
    scores.collect()
}

#[track_caller]
fn scores(kind: Kind, expected: End) -> Vec<Score> {
    scores_of(&Scenario::default(), kind, expected)
}

fn median(scores: &[Score], value: fn(&Score) -> u64) -> u64 {
    let mut values = Vec::from_iter(scores.iter().map(value));
    values.sort_unstable();
    values[values.len() / 2]
}

fn capped() -> Scenario {
    Scenario {
        cap: Some(10),
        ..Scenario::default()
    }
}

/// Each build has a fault, its seconds and its severity.
fn world(builds: [(Fault, Range<u64>, f64); 2]) -> World {
    World {
        builds: builds.map(|(fault, during, severity)| Build {
            fault,
            during,
            severity,
        }),
        ..World::steady([Healthy; 2], &mut Random::new(0, ""))
    }
}

fn bot(number: u64, rate: f64, during: Range<u64>, status: u16) -> Bot {
    Bot {
        who: Who::user(number, 1.0),
        rate,
        during,
        status,
    }
}

#[test]
fn fix_gets_all_users_as_soon_as_it_is_proven() {
    for (fault, seconds) in [(Dead, 30), (Endpoint, 90)] {
        let scores = scores(Kind::Steady([Healthy, fault]), End::Promoted);
        assert!(
            median(&scores, |it| it.had_all.unwrap()) <= seconds,
            "{fault:?}"
        );
    }
}

#[test]
fn harm_is_rolled_back_after_few_users() {
    for (kind, most) in [
        (Kind::Steady([Endpoint, Healthy]), 8),
        (Kind::Steady([Refusals, Healthy]), 8),
        (Kind::Steady([Form, Healthy]), 8),
        (Kind::Steady([Endpoint; 2]), 8),
        (Kind::With(Site::Graphql(0.2), Database), 20),
        (Kind::With(Site::Graphql(0.0), Mutation), 8),
        (Kind::With(Site::Forge, Issues), 8),
        (Kind::With(Site::Shop, NoCors), 12),
    ] {
        let harmed = median(&scores(kind, End::Refused), |it| it.harmed.len() as u64);
        assert!(harmed <= most, "{kind:?}: {harmed}");
    }
}

#[test]
fn build_that_overloads_stable_is_rolled_back() {
    let scores = scores(Kind::Steady([Healthy, Crowded]), End::Refused);
    assert!(scores.iter().all(|it| it.had_all.is_none()));
}

mod long {
    use super::*;

    #[test]
    fn build_is_blamed_for_a_database_only_if_it_harms_that() {
        let slow_query = scores(Kind::Steady([SlowQuery, Healthy]), End::Refused);
        assert!(
            slow_query.iter().all(|it| it.lost <= 800.0),
            "{slow_query:?}"
        );
        scores(Kind::Steady([GreedyPool, Healthy]), End::Stalled);
        for seed in seeds_or(0..3) {
            assert_ne!(
                Kind::Flapping.play(seed, &Scenario::default()).end,
                End::Refused,
                "seed {seed}"
            );
        }
    }

    /// The candidate refuses an endpoint from its last step on, while the stable build fails another one for 17 more seconds.
    #[test]
    fn halted_rollback_resumes_when_stable_recovers() {
        let world = World {
            rate: 360.0,
            users: 46,
            burst_period: Some(32),
            ..world([(Refusals, 170..HORIZON, 0.0), (Endpoint, 100..187, 0.0)])
        };
        assert_eq!(world.play(Scenario::default(), &[]).end, End::Refused);
    }

    #[test]
    fn equal_builds_are_promoted_despite_bots_and_shared_faults() {
        for kind in [Kind::OneUser, Kind::Noisy] {
            // The plain deployment's losses are expected values, and these are counted.
            let is_no_worse =
                |it: &Score| it.lost <= it.lost_otherwise[0] + 3.0 * it.lost_otherwise[0].sqrt();
            assert!(scores(kind, End::Promoted).iter().all(is_no_worse));
        }
    }

    #[test]
    fn passing_faults_are_not_held_against_the_build() {
        let leaving = vec![bot(0, 0.15, 191..294, 500), bot(1, 0.38, 386..HORIZON, 404)];
        for (name, severity, during, bots, burst_period) in [
            (
                "shared errors at 100%",
                0.7,
                283..342,
                vec![bot(0, 1.6, 198..286, 500)],
                None,
            ),
            (
                "a failing bot during a shared outage",
                0.9,
                12..49,
                vec![bot(0, 1.7, 0..90, 500)],
                Some(74),
            ),
            (
                "a shared slowdown during the warm-up",
                0.1,
                51..102,
                vec![bot(0, 1.4, 0..HORIZON, 500)],
                Some(50),
            ),
            (
                "a bot that leaves during its trial",
                0.9,
                406..420,
                leaving,
                None,
            ),
        ] {
            let world = World {
                bots,
                burst_period,
                ..world([(Healthy, 0..0, 0.0), (Shared, during, severity)])
            };
            assert_eq!(
                world.play(Scenario::default(), &[]).end,
                End::Promoted,
                "{name}"
            );
        }
    }

    /// In one world, nobody sends the stable build a form any more. In the other, it begins to refuse one.
    #[test]
    fn redirects_are_no_difference_without_an_answer_of_stable() {
        let healthy = (Healthy, 0..0, 0.0);
        let quiet = World {
            rate: 4.4,
            users: 6,
            ..world([healthy.clone(), (Crowded, 353..HORIZON, 0.0)])
        };
        let refusing = World {
            rate: 28.0,
            burst_period: Some(135),
            ..world([healthy, (Refusals, 206..364, 0.0)])
        };
        for world in [quiet, refusing] {
            assert_eq!(
                world.play(Scenario::default(), &[]).end,
                End::Promoted,
                "{world:?}"
            );
        }
    }

    #[test]
    fn every_job_ends_within_three_deadlines() {
        for seed in seeds_or(0..20) {
            let kind = Kind::Any(20.0);
            assert_ne!(
                kind.play(seed, &Scenario::default()).end,
                End::Running,
                "seed {seed}: {:?}",
                kind.draw(seed)
            );
        }
    }

    #[test]
    fn cap_of_ten_percent_tells_equal_builds_from_broken_ones() {
        scores_of(&capped(), Kind::Noisy, End::Promoted);
        scores_of(&capped(), Kind::OneUser, End::Promoted);
        scores_of(&capped(), Kind::Steady([Healthy, Dead]), End::Promoted);
        scores_of(&capped(), Kind::Steady([Endpoint, Healthy]), End::Refused);
    }

    #[test]
    fn whatever_holds_a_step_holds_the_verdict_at_a_cap() {
        for hold in [
            "rollout: { steps: [{ weight: 10, wait: person }] }",
            "rollout: { gates: [{ name: change, url: 'http://PEERS/gate', before: promote }] }",
        ] {
            let score = Kind::Steady([Healthy; 2]).draw(0).play(capped(), &[hold]);
            assert_eq!(score.end, End::Running, "{hold}");
        }
    }
}
