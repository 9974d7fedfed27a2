//! `rollout.within`, and the pace of a ramp without it.

use ombre_release::machine::Serial;

use super::*;

#[test]
fn good_build_is_promoted_by_the_deadline() {
    for (seconds, rate, users) in [
        (300, 20.0, 5000),
        (90, 20.0, 5000),
        (300, 1.0 / 3.0, 5000),
        (300, 3.0, 3),
    ] {
        for seed in seeds(0..10) {
            let site = Site::new(seed, |spec, terms| {
                terms.within = Some(Millis::from_secs(seconds));
                spec.rules.hold = Millis::new(seconds * 1000 / 12);
            });
            let mut run = Run {
                users,
                ..Run::of(seed, site)
            };
            run.expect(Promoted, seconds, |run| run.browse(rate, [OK; 2]));
            assert!(run.site.second > seconds - 15);
        }
    }
}

#[test]
fn share_rises_until_a_caller_is_in_it() {
    let mut run = Run::new(1);
    let callers = Vec::from_iter((0..).filter(|user| !run.site.has_candidate(*user)).take(3));
    run.expect(Running, 90, |run| {
        callers
            .iter()
            .for_each(|user| run.site.send(Some(*user), "GET /", [OK; 2]))
    });
    assert!(run.site.member().seen().failures.trials > 0);
}

#[test]
fn unreached_build_is_withdrawn_unless_the_policy_passes_it() {
    for (passes, expected, highest) in [(false, Inconclusive, 50.0), (true, Promoted, 100.0)] {
        let mut run = Run::of(
            1,
            Site::new(1, |_, terms| terms.promotes_unreached = passes),
        );
        run.expect(expected, 305, |_| {});
        assert_eq!(run.site.highest, highest);
    }
}

#[test]
fn doubtful_build_is_withdrawn_and_can_be_retried() {
    for (others, hits, ending) in [
        (0.0, 4, ServerError),
        (0.3, 4, ServerError),
        (20.0, 2, ServerError),
        (2.0, 1, ServerError),
        (2.0, 2, Forbidden),
        (0.3, 5, Forbidden),
        (20.0, 5, Forbidden),
    ] {
        let mut run = Run::new(1);
        let (own, stable): (Vec<_>, Vec<_>) =
            (0..200).partition(|user| run.site.has_candidate(*user));
        let mut users = stable[..2].iter().chain(&own[..hits]);
        run.expect(Inconclusive, 305, |run| {
            run.browse(others, [OK; 2]);
            if run.site.second.is_multiple_of(15)
                && let Some(user) = users.next()
            {
                run.site
                    .send(Some(*user), "POST /login", [reply(ending), reply(Redirect)]);
            }
        });
        assert!(run.site.highest <= 50.0 && run.site.member().release.is_out());
        run.command(Command::Promote);
        run.expect(Promoted, 310, |run| run.browse(20.0, [OK; 2]));
    }
}

#[test]
fn waiting_for_others_stops_the_clock() {
    let waits: [fn(&mut Run); 4] = [
        |run| {
            run.command(Command::Pause);
            run.expect(Running, 900, |run| run.browse(20.0, [OK; 2]));
            run.command(Command::Resume);
        },
        |run| {
            run.site.second += 900;
            run.site.start();
        },
        |run| {
            run.expect(Running, 900, |run| {
                run.browse(20.0, [reply(ServerError); 2])
            })
        },
        |run| {
            run.site.spec.rules.approved_steps = vec![Share::whole_percent(25)];
            run.site.start();
            run.expect(Running, 900, |run| run.browse(20.0, [OK; 2]));
            run.command(Command::Approve);
        },
    ];
    for (number, wait) in waits.into_iter().enumerate() {
        let mut run = Run::new(1);
        run.expect(Running, 90, |run| run.browse(20.0, [OK; 2]));
        wait(&mut run);
        let left = run
            .site
            .member()
            .time_left()
            .expect("a deadline")
            .as_secs_f64();
        assert!((150.0..=225.0).contains(&left), "case {number}: {left} s");
        run.expect(Promoted, 400, |run| run.browse(20.0, [OK; 2]));
    }
}

#[test]
fn steps_share_the_evidence_of_their_build() {
    let mut run = Run::without_deadline(1, 10);
    run.expect(Promoted, 5 * 3600, |run| run.browse(1.0 / 3.0, [OK; 2]));
    assert!(run.site.member().seen().failures.trials >= 1077);
}

#[test]
fn return_to_a_home_in_doubt_ends_after_three_minutes() {
    let site = Site::new(1, |spec, terms| {
        spec.rules.serial = Some(Serial::default());
        terms.within = Some(Millis::from_secs(30));
        terms.is_return = true;
    });
    let mut run = Run::of(1, site);
    let traffic = |run: &mut Run| run.browse(100.0, [Reply { bytes: 300, ..OK }, OK]);
    run.expect(Running, 170, traffic);
    run.until_end(40, traffic);
    assert!(run.site.member().release.is_out());
}

#[test]
fn build_that_gets_all_users_by_a_command_is_promoted_only_if_it_serves() {
    for (answer, is_promoted) in [(OK, true), (reply(Forbidden), false)] {
        let mut run = Run::new(1);
        run.command(Command::SetWeight(Share::FULL));
        run.until_end(30, |run| run.browse(20.0, [answer, OK]));
        assert_eq!(run.site.verdict() == Promoted, is_promoted);
    }
}

#[test]
fn dead_build_leaves_its_watch_although_few_callers_reach_the_probe() {
    for (window, answers) in [(60, 0), (60, 1), (6, 0), (6, 1)] {
        let site = Site::new(1, |spec, _| {
            let evidence = &mut spec.settings.evidence;
            evidence.window = Millis::from_secs(window);
            evidence.short = evidence.short.min(evidence.window);
        });
        let mut run = Run::of(1, site);
        let callers = Vec::from_iter((0..).filter(|user| run.site.has_candidate(*user)).take(50));
        run.expect(Promoted, 300, |run| run.browse(20.0, [OK; 2]));

        let mut left = answers;
        for _ in 0..45 {
            for user in &callers {
                run.site
                    .send(Some(*user), "GET /", [reply(ServerError), OK]);
            }
            let moved = (0..1000).find(|user| !run.site.has_candidate(*user));
            if moved.is_some() && left > 0 {
                run.site.send(moved, "GET /", [OK; 2]);
                left -= 1;
            }
            run.site.tick();
        }
        assert_eq!(
            run.site.share(),
            0.0,
            "a window of {window} s, {answers} answers"
        );
    }
}
