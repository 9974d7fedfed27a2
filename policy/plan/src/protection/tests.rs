use super::breaker::Breaker;
use super::worlds::{Fault, World};
use super::*;

fn chance(is_certain: bool) -> f64 {
    f64::from(u8::from(is_certain))
}

#[test]
fn outage_reaches_few_clients() {
    for (share, bot) in [(50, 0.0), (100, 0.0), (50, 0.8)] {
        for world in (World {
            share,
            bot,
            ..World::OUTAGE
        })
        .seeds()
        {
            let seen = world.run();
            assert!(
                seen.failed * 50 < world.unprotected().failed,
                "{world:?} {seen:?}"
            );
        }
    }
}

#[test]
fn breaker_closes_when_the_candidate_recovers() {
    for world in (World {
        candidate: |_, second| chance(second < 20),
        ..World::OUTAGE
    })
    .seeds()
    {
        let seen = world.run();
        assert!(
            (19..=22).contains(&seen.last_short_circuit),
            "{world:?} {seen:?}"
        );
    }
}

#[test]
fn other_faults_leave_the_breaker_closed() {
    let blips: Fault = |_, second| chance(second % 4 == 0);
    let cases: [(&str, f64, Fault, Fault); 8] = [
        (
            "one bot",
            0.95,
            |user, _| chance(user == 0).max(0.005),
            |_, _| 0.0,
        ),
        (
            "two heavy users",
            0.5,
            |user, _| chance(user < 2),
            |_, _| 0.0,
        ),
        (
            "a tenant with many users",
            0.0,
            |user, _| chance(user < 15),
            |_, _| 0.0,
        ),
        ("a fifth fails", 0.0, |_, _| 0.2, |_, _| 0.0),
        ("a shared outage", 0.0, |_, _| 1.0, |_, _| 1.0),
        ("short shared outages", 0.0, blips, blips),
        ("a dead stable version", 0.0, |_, _| 0.0, |_, _| 1.0),
        (
            "a dead stable version and a weak candidate",
            0.0,
            |_, _| 0.8,
            |_, _| 1.0,
        ),
    ];
    for (name, bot, candidate, stable) in cases {
        for (share, has_rescue) in [(50, false), (50, true), (100, false)] {
            for world in (World {
                share,
                bot,
                candidate,
                stable,
                has_rescue,
                seconds: 30,
                ..World::OUTAGE
            })
            .seeds()
            {
                assert_eq!(world.run().short_circuited, 0, "{name}: {world:?}");
            }
        }
    }
}

#[test]
fn rescues_keep_to_their_budget() {
    for world in (World {
        has_breaker: false,
        has_rescue: true,
        ..World::OUTAGE
    })
    .seeds()
    {
        let (rescued, budget) = (world.run().rescued, 200 * 60 / 5);
        assert!(
            (budget - 50..budget + 50 + 52 * world.workers).contains(&rescued),
            "{world:?} {rescued}"
        );
        assert_eq!(
            World {
                candidate: |_, _| 0.2,
                ..world
            }
            .run()
            .failed_reads,
            0
        );
    }
}

#[test]
fn nobody_is_worse_off_near_capacity() {
    let faults: [Fault; 4] = [
        |_, _| 1.0,
        |_, _| 0.7,
        |_, _| 0.2,
        |_, second| chance(second < 2),
    ];
    // The stable version's own users send 100 requests a second.
    let capacities =
        [105.0, 120.0, 190.0].map(|rate| [(rate, u64::MAX), (rate, 100 * MILLISECOND)]);
    for capacity in capacities.into_iter().flatten() {
        for candidate in faults {
            for world in (World {
                candidate,
                capacity,
                seconds: 40,
                ..World::OUTAGE
            })
            .seeds()
            {
                let before = world.unprotected().failed;
                for (has_breaker, has_rescue) in [(true, false), (false, true), (true, true)] {
                    let world = World {
                        has_breaker,
                        has_rescue,
                        ..world
                    };
                    let seen = world.run();
                    assert!(
                        seen.failed <= before,
                        "{world:?} {seen:?}, and {before} without"
                    );
                }
            }
        }
    }
}

#[test]
fn open_breaker_ignores_earlier_requests_and_expires() {
    let (mut open, at) = (Breaker::default(), |second: u64| (1000 + second) * SECOND);
    for user in 0..6 {
        assert!(!open.is_open());
        open.on_failure(user, at(user.into()));
        open.on_stable_success(at(user.into()));
    }
    open.on_answer(at(4), at(6));
    for (now, stays_open) in [(at(6), true), (at(11), false), (at(0), false)] {
        let mut breaker = open;
        breaker.expire(now);
        assert_eq!(breaker.is_open(), stays_open, "{now}");
    }
}
