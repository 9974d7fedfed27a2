//! Candidates that Envoy does not route to, and routes of Envoy's own.

use ombre_release::machine::{Cause, Phase};
use ombre_release::triggers::Trigger;

use super::*;
use crate::scenario::Setup;

pub(super) const TO_STABLE: Delivery = Delivery::Misrouted("shop");
/// To a cluster of no version.
const ELSEWHERE: Delivery = Delivery::Misrouted("static");
/// A service that is bound to its clusters never gets the requests of another route.
const UNBOUND: &str = "bind: null";
const WRITERS: Population = CROWD.on("POST /pages");

/// This fraction of the candidate's requests goes there.
const fn astray(to: Delivery, fraction: f64) -> Population {
    Population {
        answers: [delivered(to, fraction), WELL],
        ..WRITERS
    }
}

/// Requests that a route of Envoy's own takes from both versions.
const fn own_route(rate: f64) -> Population {
    Population {
        rate,
        host: Some("static"),
        answers: [delivered(ELSEWHERE, 1.0); 2],
        ..WRITERS
    }
}

fn is_rolled_back(run: &Run) -> bool {
    matches!(
        run.release().phase,
        Phase::FailedBack {
            cause: Cause::Trigger(Trigger::Misrouted),
            ..
        }
    )
}

impl Run {
    /// The share after an operator has tried to set it.
    fn try_weight(&mut self, percent: u8) -> f64 {
        drop(self.try_command(set_weight(percent)));
        self.share()
    }
}

#[test]
fn misrouted_candidate_loses_its_share_in_seconds() {
    for (kind, to) in [TO_STABLE, ELSEWHERE].into_iter().enumerate() {
        let export = Population {
            rate: 50.0,
            ..astray(to, 1.0).on("POST /export")
        };
        for (name, weight, clients, patience) in [
            ("all requests", 50, vec![astray(to, 1.0)], [4, 8]),
            ("at a small share", 1, vec![astray(to, 1.0)], [20, 20]),
            (
                "from the start at 100%",
                100,
                vec![astray(to, 1.0)],
                [6, 10],
            ),
            ("one of three Envoys", 50, vec![astray(to, 0.33)], [6, 10]),
            ("one of two routes", 50, vec![WRITERS, export], [6, 10]),
            (
                "beside a route of Envoy",
                50,
                vec![astray(to, 1.0), own_route(20.0)],
                [4, 25],
            ),
        ] {
            for seed in seeds_or(0..4) {
                let has_own_route = clients.iter().any(|it| it.host.is_some());
                let fields = Vec::from_iter(has_own_route.then_some(UNBOUND));
                let mut run = start(seed, weight, &clients, &fields);
                let took = run.until(60, is_rolled_back);
                assert!(
                    took.is_some_and(|it| it <= patience[kind]),
                    "{name}, {to:?}, seed {seed}: {took:?}"
                );
                assert!(!run.release().promoted, "{name}");
            }
        }
    }
}

#[test]
fn moment_without_its_route_only_holds() {
    let mut run = start(1, 50, &[astray(TO_STABLE, 1.0)], &[]);
    assert_eq!(
        run.pass(1).candidate(WELL).end(60),
        Held(Concern::Misrouted)
    );
}

#[test]
fn promotion_waits_until_requests_arrive() {
    for (name, fraction, share) in [("all", 1.0, 0.0), ("a few", 0.02, 50.0)] {
        let mut run = start(1, 50, &[astray(TO_STABLE, fraction)], &[MANUAL]);
        assert_eq!(run.pass(20).try_weight(100), share, "{name}");
        assert_eq!(
            run.restart().try_weight(100),
            share,
            "{name}: after a restart"
        );
        assert_eq!(
            run.candidate(WELL).command(set_weight(20)).try_weight(100),
            20.0,
            "{name}"
        );
        assert!(
            run.pass(5).command(set_weight(100)).release().promoted,
            "{name}"
        );
    }
}

#[test]
fn long_promoted_candidate_keeps_its_share_for_a_part() {
    let mut run = start(1, 100, &[WRITERS], &[]);
    assert_eq!(
        run.pass(400)
            .candidate(delivered(TO_STABLE, 0.3))
            .pass(60)
            .lowest,
        100.0
    );
    assert!(
        run.candidate(delivered(TO_STABLE, 1.0))
            .until(8, is_rolled_back)
            .is_some()
    );
}

#[test]
fn misrouting_is_found_where_statistics_are_the_evidence() {
    let clients = [astray(TO_STABLE, 1.0)];
    let scenario = Scenario {
        setup: Setup::Statistics,
        ..rollout(1, 50, &clients, &[])
    };
    let mut run = Run::new(scenario, &clients);
    assert!(run.until(10, is_rolled_back).is_some());
    assert_eq!(run.try_weight(100), 0.0);
}

mod long {
    use super::*;

    #[test]
    fn routes_of_envoy_count_for_no_version() {
        let robot = Population {
            who: Who::user(0, 1.0),
            ..own_route(200.0)
        };
        let rows = [
            (
                "a tenth of a route",
                10,
                vec![WRITERS, own_route(10.0)],
                Promoted,
            ),
            (
                "most of a route",
                10,
                vec![WRITERS, own_route(400.0)],
                Promoted,
            ),
            ("rarely used", 5, vec![WRITERS, own_route(0.05)], Promoted),
            (
                "a whole route",
                50,
                vec![WRITERS, own_route(50.0).on("POST /static")],
                Promoted,
            ),
            (
                "one user of the candidate",
                10,
                vec![WRITERS, robot],
                Promoted,
            ),
            ("no other requests", 50, vec![own_route(100.0)], Waits),
        ];
        check(rows, &[UNBOUND, QUICK]);
    }

    #[test]
    fn few_misrouted_requests_only_hold() {
        let held = Held(Concern::Misrouted);
        let beside = |who| {
            vec![
                WRITERS,
                Population {
                    who,
                    rate: 200.0,
                    ..astray(TO_STABLE, 1.0)
                },
            ]
        };
        let rows = [
            ("one in a hundred", 50, vec![astray(TO_STABLE, 0.01)], held),
            ("of one user", 50, beside(Who::user(0, 1.0)), held),
            (
                "of clients that ask for it",
                50,
                beside(Who::Testers(CANDIDATE)),
                held,
            ),
            (
                "to a retired cluster",
                10,
                vec![astray(ELSEWHERE, 0.03)],
                held,
            ),
        ];
        check(rows, &[]);
    }

    #[test]
    fn misrouting_locks_nothing_and_heals() {
        let mut run = start(
            1,
            50,
            &[Population {
                rate: 30.0,
                ..astray(TO_STABLE, 1.0)
            }],
            &[],
        );
        let release = run.pass(4000).release();
        assert!(release.reach.fail_backs.len() > 3 && release.locked.is_none());
        assert!(
            run.candidate(WELL)
                .until(7200, |it| it.release().promoted)
                .is_some()
        );
    }
}
