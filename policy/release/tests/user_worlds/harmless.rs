//! What looks like a fault of the build, and is not.

use std::collections::BTreeSet;

use super::*;

/// Each of these runs is promoted, quiet and busy.
#[track_caller]
fn is_promoted<T: FnMut(&mut Run, f64)>(traffic: impl Fn() -> T) {
    for rate in [5.0, 20.0, 100.0] {
        for seed in seeds(0..5) {
            println!("{rate} requests/s, seed {seed}");
            let mut traffic = traffic();
            Run::new(seed).expect(Promoted, 600, |run| traffic(run, rate));
        }
    }
}

#[test]
fn burst_of_three_seconds() {
    is_promoted(|| {
        |run, rate| {
            let fraction = if (150..153).contains(&run.site.second) {
                0.3
            } else {
                0.0
            };
            run.browse(rate / 1000.0, [reply(ServerError); 2]);
            run.mixed(rate, fraction, reply(ServerError));
        }
    });
}

#[test]
fn hosts_that_restart_in_turn() {
    is_promoted(|| {
        |run, rate| {
            let is_down = (150..162).contains(&run.site.second) && run.site.second % 4 < 2;
            // At a lower rate, the window of `sustained` grows to include the whole restart.
            run.mixed(
                rate.max(20.0),
                if is_down { 0.25 } else { 0.0 },
                reply(Ending::Unreachable),
            );
        }
    });
}

#[test]
fn cold_start() {
    is_promoted(|| {
        |run, rate| {
            let millis = if run.site.second < 25 {
                1500
            } else {
                OK.millis
            };
            run.browse(rate, [Reply { millis, ..OK }, OK]);
        }
    });
}

#[test]
fn background_of_errors() {
    is_promoted(|| {
        |run, rate| {
            run.browse(rate * 0.01, [reply(ServerError); 2]);
            run.browse(rate * 0.05, [reply(NotFound); 2]);
            run.browse(rate, [OK; 2]);
        }
    });
}

#[test]
fn sessions_that_a_step_loses_once() {
    is_promoted(|| {
        let mut signed_in = BTreeSet::new();
        move |run, rate| {
            for _ in 0..run.random.arrivals(rate) {
                let user = run.random.next() % 100;
                if run.site.has_candidate(user) && signed_in.insert(user) {
                    run.site
                        .send(Some(user), "GET /inbox", [reply(Ending::Unauthorized); 2]);
                    run.site
                        .send(Some(user), "POST /login", [reply(Redirect); 2]);
                }
                run.site.send(Some(user), "GET /inbox", [OK; 2]);
            }
        }
    });
}

#[test]
fn old_chunks_and_new_endpoints() {
    is_promoted(|| {
        |run, rate| {
            run.browse(rate, [OK; 2]);
            run.send(
                rate / 200.0,
                "GET /assets/cart-B3xk9aZq.js",
                [reply(NotFound), OK],
            );
            if run.site.has_candidate(run.site.second) {
                run.site.send(
                    Some(run.site.second),
                    "GET /items/wishes",
                    [reply(NotFound); 2],
                );
            }
        }
    });
}

#[test]
fn shared_fault_after_a_step() {
    for seed in seeds(0..20) {
        let mut run = Run::without_deadline(seed, 1);
        run.expect(Running, 50, |run| run.browse(20.0, [OK; 2]));
        run.command(Command::SetWeight(Share::whole_percent(50)));
        run.expect(Running, 40, |run| run.browse(1.0, [reply(ServerError); 2]));
        assert_eq!(run.site.share(), 50.0);
    }
}

#[test]
fn crawlers_that_follow_redirects() {
    for seed in seeds(0..10) {
        let mut run = Run::new(seed);
        run.expect(Promoted, 300, |run| {
            run.browse(30.0, [OK; 2]);
            for crawler in (0..6)
                .filter(|_| run.site.second % 40 == 20)
                .collect::<Vec<_>>()
            {
                (0..15).for_each(|_| {
                    run.site
                        .send(Some(crawler), "GET /blog", [reply(Redirect); 2])
                });
            }
        });
        assert!(
            !run.site.was_suspect && run.site.alerts.is_empty(),
            "seed {seed}"
        );
    }
}
