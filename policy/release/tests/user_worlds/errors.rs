//! How many requests a broken build fails before its rollback.

use super::*;

fn failures(weight: u8, rate: f64, fraction: f64, users: u64) -> impl Iterator<Item = u64> {
    seeds(0..41).map(move |seed| {
        let mut run = Run::without_deadline(seed, weight);
        run.users = users;
        run.expect(RolledBack, 100_000, |run| {
            run.mixed(rate, fraction, reply(ServerError))
        });
        run.site.failed
    })
}

#[test]
fn dead_build_fails_seven_requests_at_any_rate() {
    for (weight, rate) in [(10, 1.0 / 3.0), (1, 5.0), (50, 0.01)] {
        assert!(
            median(failures(weight, rate, 1.0, 5000)) <= 7,
            "{rate}/s at {weight} %"
        );
    }
}

#[test]
fn dead_build_of_one_caller_fails_seven_requests() {
    let mut run = Run::new(1);
    let user = (0..).find(|user| run.site.has_candidate(*user));
    run.expect(RolledBack, 300, |run| {
        if run.site.second.is_multiple_of(40) {
            run.site.send(user, "GET /", [reply(ServerError), OK]);
        }
    });
    assert_eq!((run.site.failed, run.site.highest), (7, 10.0));
}

#[test]
fn build_that_fails_a_fifth_is_rolled_back_early() {
    assert!(median(failures(10, 20.0, 0.2, 5000)) <= 8);
    assert!(median(failures(50, 200.0, 0.2, 199)) <= 200);
}

#[test]
fn explicit_duration_binds_the_test_on_users() {
    let mut run = Run::of(
        1,
        Site::new(1, |_, terms| terms.lasting = Millis::from_secs(60)),
    );
    let traffic = |run: &mut Run| {
        run.browse(1000.0, [OK; 2]);
        run.send(3.0, "POST /pay", [reply(ServerError), OK]);
    };
    run.expect(Running, 60, traffic);
    run.expect(RolledBack, 30, traffic);
}

#[test]
fn long_healthy_evidence_hides_no_late_fault() {
    let mut run = Run::without_deadline(1, 25);
    run.command(Command::Pause);
    let traffic = |run: &mut Run, fraction| {
        run.browse(0.2, [reply(ServerError); 2]);
        run.mixed(40.0, fraction, reply(ServerError));
    };
    run.expect(Running, 3600, |run| traffic(run, 0.0));
    run.expect(RolledBack, 20, |run| traffic(run, 0.2));
}

#[test]
fn build_that_is_not_up_yet_gets_a_few_probes() {
    for (ready_after, expected) in [(4, Promoted), (20, Promoted), (1000, RolledBack)] {
        let mut run = Run::new(1);
        run.expect(expected, 340, |run| {
            let is_up = run.site.second >= ready_after;
            run.browse(
                20.0,
                [
                    if is_up {
                        OK
                    } else {
                        reply(Ending::Unreachable)
                    },
                    OK,
                ],
            );
        });
        match expected {
            Promoted => assert!(run.site.failed <= 10, "{}", run.site.failed),
            _ => assert!((30..70).contains(&run.site.second), "{}", run.site.second),
        }
    }
}

#[test]
fn rollback_is_reverted_only_if_clients_are_worse_off() {
    let slow = Reply { millis: 1500, ..OK };
    for (afterwards, is_reverted) in [
        (slow, false),
        (reply(Redirect), false),
        (reply(ServerError), true),
    ] {
        let mut run = Run::of(
            1,
            Site::new(1, |spec, _| spec.rules.weight = Share::whole_percent(50)),
        );
        run.expect(RolledBack, 60, |run| {
            run.browse(50.0, [OK; 2]);
            run.send(2.0, "POST /login", [reply(Forbidden), OK]);
        });
        for _ in 0..90 {
            run.browse(50.0, [OK, afterwards]);
            run.site.tick();
        }
        assert_eq!(run.site.share() > 0.0, is_reverted, "{afterwards:?}");
    }
}
