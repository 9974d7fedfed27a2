//! Faults at one endpoint, and differences that an operator accepts.

use ombre_plan::outcomes::Report;

use super::*;

const LOGIN: &str = "POST /admin/login/";

fn refused_logins(run: &mut Run) {
    run.browse(20.0, [OK; 2]);
    run.send(0.24, LOGIN, [reply(Forbidden), reply(Redirect)]);
}

#[test]
fn refused_logins_are_named_and_rolled_back() {
    for seed in seeds(0..10) {
        let mut run = Run::new(seed);
        run.expect(RolledBack, 300, refused_logins);
        assert_eq!(run.culprit(), LOGIN);
        let users = run
            .site
            .member()
            .affected_users(&run.findings()[0])
            .expect("users");
        assert_eq!(
            (users.candidate.hits, users.stable.hits),
            (users.candidate.trials, 0)
        );
    }
}

#[test]
fn refusals_only_hold_without_a_deadline() {
    let mut run = Run::without_deadline(1, 25);
    run.expect(Running, 1500, refused_logins);
    assert_eq!((run.culprit(), run.site.share()), (LOGIN, 25.0));
    run.command(Command::Accept);
    run.expect(Promoted, 900, refused_logins);
}

#[test]
fn only_a_named_route_takes_precedence() {
    for (route, culprit) in [("login", "login"), (SERVICE, LOGIN)] {
        let mut run = Run::new(1);
        run.expect(RolledBack, 300, |run| {
            run.site.route = "pages";
            run.browse(20.0, [OK; 2]);
            run.site.route = route;
            run.send(0.24, LOGIN, [reply(Forbidden), reply(Redirect)]);
        });
        assert_eq!(run.culprit(), culprit);
    }
}

#[test]
fn missing_section_is_named_without_its_pages() {
    for seed in seeds(0..10) {
        let mut run = Run::new(seed);
        run.expect(RolledBack, 300, |run| {
            run.browse(20.0, [OK; 2]);
            run.send(0.4, "GET /gone", [reply(NotFound); 2]);
            run.send(
                0.6,
                &format!("GET /people/{}", word(run.site.second)),
                [reply(NotFound), OK],
            );
        });
        assert_eq!(run.culprit(), "GET /people/**");
    }
}

#[test]
fn callers_without_ids_name_a_method_but_no_path() {
    for (request, expected) in [
        ("gRPC /shop.Orders/Place", "gRPC /shop.Orders/Place"),
        ("GET /private", "GET /#"),
    ] {
        let mut run = Run::new(1);
        run.expect(RolledBack, 300, |run| {
            (0..50).for_each(|_| run.site.send(None, "gRPC /shop.Orders/List", [OK; 2]));
            if run.site.second.is_multiple_of(2) {
                run.site.send(None, request, [reply(Ending::TooMany), OK]);
            }
            let stored = serde_json::to_string(&run.site.member().release).expect("JSON");
            assert!(!stored.contains("private"));
        });
        assert!(run.culprit().starts_with(expected), "{}", run.culprit());
    }
}

#[test]
fn other_differences_at_an_endpoint_stop_the_release() {
    for replies in [
        [Reply { millis: 400, ..OK }, OK],
        [Reply { millis: 3000, ..OK }, OK],
        [Reply { bytes: 0, ..OK }, OK],
        [Reply { bytes: 40, ..OK }, OK],
        [reply(Ending::Abandoned), OK],
        [reply(Redirect), OK],
        [OK, reply(Redirect)],
    ] {
        for seed in seeds(0..3) {
            let mut run = Run::new(seed);
            let verdict = run.until_end(310, |run| {
                run.browse(60.0, [OK; 2]);
                run.send(0.24, LOGIN, replies);
            });
            assert!(
                verdict >= RolledBack && run.site.highest <= 50.0,
                "{replies:?}: {verdict:?}"
            );
            assert_eq!(run.culprit(), LOGIN, "{replies:?}");
        }
    }
}

#[test]
fn broken_endpoint_of_three_callers_is_not_promoted() {
    for seed in seeds(0..10) {
        let mut run = Run::new(seed);
        run.users = 3;
        assert!(
            run.until_end(400, refused_logins) >= RolledBack,
            "seed {seed}"
        );
    }
}

#[test]
fn evidence_survives_a_restart() {
    let mut run = Run::new(1);
    let mut users = 0..;
    let mut log_in = |run: &mut Run| {
        let wants_candidate = run.site.second.is_multiple_of(10);
        let user = users.find(|user| run.site.has_candidate(*user) == wants_candidate);
        run.browse(20.0, [OK; 2]);
        run.site
            .send(user, LOGIN, [reply(Forbidden), reply(Redirect)]);
    };
    run.expect(Running, 25, &mut log_in);
    run.expect(Running, 20, |run| run.browse(20.0, [OK; 2]));
    let before = run.site.member().seen().failures.trials;
    run.site.start();
    assert!(run.site.member().seen().failures.trials > before / 2);
    run.expect(Inconclusive, 400, |run| run.browse(20.0, [OK; 2]));
    assert_eq!(run.culprit(), LOGIN);
}

#[test]
fn promotion_names_what_the_build_never_served() {
    let mut run = Run::new(1);
    for user in Vec::from_iter((0..).filter(|user| !run.site.has_candidate(*user)).take(3)) {
        run.site.send(Some(user), "POST /refunds", [OK; 2]);
        run.site.send(Some(user), "GET /gone", [reply(NotFound); 2]);
        run.site
            .send(Some(user), &format!("GET /{}", word(user)), [OK; 2]);
    }
    run.expect(Running, 100, |run| run.browse(20.0, [OK; 2]));
    run.site.start();
    run.expect(Promoted, 300, |run| run.browse(20.0, [OK; 2]));
    assert_eq!(run.site.member().seen().unserved, ["POST /refunds"]);
}

#[test]
fn acceptance_covers_only_what_was_seen() {
    let empty = Reply { bytes: 0, ..OK };
    for (fraction, accepted, later_fraction, later) in [
        (0.05, reply(Redirect), 0.2, reply(Forbidden)),
        (0.05, reply(Redirect), 0.15, reply(Redirect)),
        (0.12, reply(Redirect), 0.05, reply(Forbidden)),
        (0.1, reply(NotFound), 0.05, reply(Forbidden)),
        (0.15, empty, 0.85, empty),
        (0.2, empty, 0.15, Reply { bytes: 40, ..OK }),
    ] {
        let mut run = Run::without_deadline(1, 50);
        run.expect(Running, 60, |run| run.mixed(100.0, fraction, accepted));
        run.command(Command::Accept);
        run.expect(Running, 40, |run| run.mixed(100.0, fraction, accepted));
        assert!(!run.is_held(), "{accepted:?}: {:?}", run.findings());
        run.until_end(120, |run| {
            run.browse(100.0 * fraction, [accepted, OK]);
            run.mixed(
                100.0 * (1.0 - fraction),
                later_fraction / (1.0 - fraction),
                later,
            );
        });
        assert!(run.is_held(), "{accepted:?}, then {later:?}");
    }
}

/// The scanner is a new user each time, and may find a page at every path.
fn scanned(seconds_before: u64, paths_per_second: u64) {
    for found in [reply(NotFound), OK] {
        let mut run = Run::of(
            1,
            Site::new(1, |_, terms| terms.within = Some(Millis::from_secs(900))),
        );
        let mut paths = 0..;
        run.expect(RolledBack, 600, |run| {
            for number in paths.by_ref().take(paths_per_second as usize) {
                let request = format!("GET /{0}/{0}", word(number));
                run.site.send(Some(number + 10_000), &request, [found; 2]);
            }
            let ending = if run.site.second < seconds_before {
                Redirect
            } else {
                Forbidden
            };
            run.send(2.0, LOGIN, [reply(ending), reply(Redirect)]);
            let report = Report {
                batch: run.site.batch.clone(),
                ..Report::default()
            }
            .encode();
            assert!(report.len() < 32_000 && Report::decode(&report).is_ok());
            assert!(
                serde_json::to_vec(&run.site.member().release)
                    .expect("JSON")
                    .len()
                    < 16_000
            );
        });
        assert_eq!(run.culprit(), LOGIN);
    }
}

#[test]
fn scanner_hides_no_broken_endpoint() {
    scanned(0, 2000);
}

mod long {
    #[test]
    fn million_paths_hide_no_broken_endpoint() {
        super::scanned(200, 5000);
    }
}

#[test]
fn split_sessions_are_told_from_a_broken_build() {
    use ombre_release::machine::SplitSessions::{Possible, Seen};
    let refused = reply(Ending::ClientError);
    for (usual, rare, expected) in [
        // One session in ten has begun at the candidate.
        ([refused, OK], [OK, refused], Some(Seen)),
        ([refused, OK], [refused, OK], Some(Possible)),
        ([reply(ServerError), OK], [OK, refused], None),
        ([reply(Forbidden), OK], [OK; 2], None),
    ] {
        let mut run = Run::new(1);
        run.expect(RolledBack, 200, |run| {
            for number in 0..200 {
                run.site.send(
                    None,
                    "POST /chat",
                    if number % 10 == 0 { rare } else { usual },
                );
            }
        });
        assert_eq!(run.site.member().release.record.split_sessions, expected);
    }
}
