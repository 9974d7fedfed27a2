//! Users move towards the better build. `bench/run scoreboard` runs these worlds with many more seeds.

use ombre_plan::outcomes::Content;
use ombre_release::fleet::{Circumstances, Fleet, ReleaseSamples, Tick};
use ombre_release::machine::{Alert, GateCall, GateMoment, GateRule, MovePolicy, OnError, Retry};
use ombre_release::samples::{Counts, Sample};
use ombre_release::triggers::Trigger;

use super::scenario::Fault::{
    Crowded, Dead, Endpoint, Form, GreedyPool, Healthy, Refusals, SlowQuery,
};
use super::scoreboard::{End, Kind, Score};
use super::*;

const ERROR: Reply = reply(ServerError);

pub(super) fn scores(kind: Kind, expected: End) -> impl Iterator<Item = Score> {
    seeds(0..3).map(move |seed| {
        let (scenario, score) = kind.play(seed, Site::new(seed, |_, _| {}));
        assert_eq!(score.end, expected, "seed {seed}: {scenario:?}");
        score
    })
}

/// One second in which the stable build fails this fraction of 20 requests.
fn stable_fails(run: &mut Run, fraction: f64) {
    run.browse(20.0 * fraction, [OK, ERROR]);
    run.browse(20.0 * (1.0 - fraction), [OK; 2]);
}

#[test]
fn fix_gets_all_users_as_soon_as_it_is_proven() {
    for (fault, seconds) in [(Dead, 30), (Endpoint, 90)] {
        let scores = scores(Kind::Steady([Healthy, fault]), End::Promoted);
        assert!(
            median(scores.filter_map(|it| it.had_all)) <= seconds,
            "{fault:?}"
        );
    }
}

#[test]
fn harm_is_rolled_back_even_beside_a_fix() {
    for faults in [
        [Endpoint, Healthy],
        [Refusals, Healthy],
        [Form, Healthy],
        [Endpoint; 2],
    ] {
        let scores = scores(Kind::Steady(faults), End::RolledBack);
        assert!(
            median(scores.map(|it| it.harmed.len() as u64)) <= 8,
            "{faults:?}"
        );
    }
}

#[test]
fn build_that_overloads_stable_is_rolled_back() {
    assert!(
        scores(Kind::Steady([Healthy, Crowded]), End::RolledBack).all(|it| it.had_all.is_none())
    );
}

#[test]
fn build_is_blamed_for_a_database_only_if_it_harms_that() {
    let slow_query = scores(Kind::Steady([SlowQuery, Healthy]), End::RolledBack);
    assert!(slow_query.map(|it| it.lost[0]).max() <= Some(800));
    assert_eq!(
        scores(Kind::Steady([GreedyPool, Healthy]), End::Stalled).count(),
        3
    );
    for seed in seeds(0..3) {
        let (scenario, score) = Kind::Flapping.play(seed, Site::new(seed, |_, _| {}));
        assert_ne!(score.end, End::RolledBack, "seed {seed}: {scenario:?}");
    }
}

/// The candidate refuses an endpoint from its last step on, while the stable build fails another one for 17 more seconds.
#[test]
fn halted_rollback_resumes_when_stable_recovers() {
    let seed = 20289;
    let (_, score) = Kind::Any(1000.0).play(seed, Site::new(seed, |_, _| {}));
    assert_eq!(score.end, End::RolledBack);
}

#[test]
fn equal_builds_are_promoted_despite_bots_and_shared_faults() {
    for kind in [Kind::OneUser, Kind::Noisy] {
        assert!(scores(kind, End::Promoted).all(|it| it.lost[0] <= it.lost[1]));
    }
}

#[test]
fn passing_faults_are_not_held_against_the_build() {
    let worlds = [
        ("shared errors at 100 %", 1306),
        ("a failing bot during a shared outage", 1074),
        ("a shared slowdown during the warm-up", 1394),
        ("a bot that leaves during its test", 1164),
    ];
    let stopped = worlds.iter().filter(|(_, seed)| {
        let (_, score) = Kind::Noisy.play(*seed, Site::new(*seed, |_, _| {}));
        score.end != End::Promoted
    });
    let stopped = Vec::from_iter(stopped);
    assert!(stopped.is_empty(), "{stopped:?}");
}

#[test]
fn step_back_for_a_shared_fault_does_not_excuse_a_later_one() {
    let mut run = Run::new(1);
    run.expect(RolledBack, 600, |run| {
        match (run.site.second, run.site.share()) {
            (50..95, _) => {
                run.browse(6.0, [ERROR; 2]);
                run.browse(14.0, [OK; 2]);
            }
            (_, 50.0..) => stable_fails(run, 0.5),
            _ => run.browse(20.0, [OK; 2]),
        }
    });
}

#[test]
fn redirects_are_no_difference_while_stable_gives_no_answer_to_compare() {
    // In one world, nobody sends the stable build a form any more. In the other, it begins to refuse one.
    for seed in [117, 802] {
        let (scenario, score) = Kind::Any(30.0).play(seed, Site::new(seed, |_, _| {}));
        assert_eq!(score.end, End::Promoted, "{scenario:?}");
    }
}

#[test]
fn every_job_ends_within_three_deadlines() {
    for seed in seeds(0..20) {
        let (scenario, score) = Kind::Any(20.0).play(seed, Site::new(seed, |_, _| {}));
        assert_ne!(score.end, End::Running, "seed {seed}: {scenario:?}");
    }
}

#[test]
fn verdict_names_the_fixed_endpoint() {
    let mut run = Run::new(1);
    run.expect(Promoted, 120, |run| {
        run.browse(18.0, [OK; 2]);
        run.send(2.0, "GET /orders/7", [OK, ERROR]);
    });
    let fault = run.site.member().stable_fault().expect("a fault");
    assert_eq!(fault.scope, Scope::Route("GET /orders/*".to_owned()));
    assert_eq!(fault.grown_from, None);
}

#[test]
fn hold_approval_and_pause_bind_a_fix() {
    let share_after = |edit: fn(&mut Run)| {
        let mut run = Run::new(1);
        edit(&mut run);
        run.until_end(30, |run| stable_fails(run, 0.72));
        run.site.share()
    };
    assert_eq!(share_after(|_| {}), 100.0);
    assert_eq!(share_after(|run| run.command(Command::Pause)), 10.0);
    assert_eq!(
        share_after(|run| run.site = Site::new(1, |_, terms| terms.has_hold = true)),
        25.0
    );
    let approval = |run: &mut Run| {
        run.site = Site::new(1, |spec, _| {
            spec.rules.approved_steps = vec![Share::whole_percent(50)]
        });
    };
    assert_eq!(share_after(approval), 50.0);
}

/// A group after so many seconds. Each member has the errors of its candidate and its stable build in 100 requests.
fn group_after(seconds: u64, errors: [[u64; 2]; 2]) -> Fleet {
    let start = Circumstances::default();
    let (_, mut spec, terms) = site::deploy(None, start.now);
    spec.rules.group = Some("store".to_owned());
    let names = ["api", "ui"].map(str::to_owned);
    let mut fleet = Fleet::default();
    let begun = fleet.reconcile(
        &names.clone().map(|name| (name, spec.clone())).into(),
        &start,
    );
    begun.proposals.iter().for_each(|it| fleet.accept(it));
    fleet.know_terms(|_| terms);
    let mut samples = Tick::default();
    for (name, errors) in names.into_iter().zip(errors) {
        let [candidate, stable] = errors.map(|errors| {
            Sample::fresh(Counts {
                requests: 100,
                errors,
                ..Counts::default()
            })
        });
        samples.releases.insert(
            name,
            ReleaseSamples {
                candidate,
                stable,
                critical: Default::default(),
            },
        );
    }
    for second in 1..=seconds {
        let ticked = fleet.tick(&samples, start.now.after(Millis::from_secs(second)));
        ticked.proposals.iter().for_each(|it| fleet.accept(it));
    }
    fleet
}

#[test]
fn group_hurries_and_stalls_together() {
    for (name, seconds, errors, percent, is_stalled) in [
        ("two fixes", 30, [[0, 100], [0, 100]], 100.0, false),
        ("one fix", 30, [[0, 30], [0, 0]], 10.0, false),
        ("one fix of an outage", 30, [[0, 100], [0, 0]], 100.0, false),
        ("one shared outage", 300, [[100, 100], [0, 0]], 10.0, true),
    ] {
        let fleet = group_after(seconds, errors);
        let found = fleet.members().map(|(_, it)| {
            (
                it.release.phase.share().as_percent(),
                it.release.record.stalled,
            )
        });
        assert_eq!(Vec::from_iter(found), [(percent, is_stalled); 2], "{name}");
    }
}

#[test]
fn build_that_corrupts_stable_is_tested_and_not_called_a_fix() {
    let mut run = Run::new(1);
    run.expect(Running, 400, |run| {
        let tests = &run.site.member().release.tests;
        assert!(run.site.share() <= 10.0 || tests.iter().any(|it| it.result.is_some()));
        stable_fails(run, (run.site.second as f64 / 200.0).min(0.5));
    });
    let fault = run.site.member().stable_fault().expect("a fault");
    assert!(fault.grown_from.is_some());
    assert!(run.site.member().release.record.is_home_held);
    assert!(
        run.site
            .alerts
            .contains(&Alert::StableFailed(Trigger::Test))
    );
}

#[test]
fn sync_log_holds_and_alerts_when_stable_gets_worse() {
    let mut run = Run::of(1, Site::new(1, |spec, _| spec.rules.sync_log = true));
    run.expect(Running, 400, |run| {
        stable_fails(run, (run.site.second as f64 / 200.0).min(0.5))
    });
    assert_eq!(run.site.highest, 10.0);
    assert!(run.site.alerts.contains(&Alert::Undecided));
}

#[test]
fn shared_outage_stalls_the_job_and_moves_nobody() {
    let mut run = Run::new(1);
    run.expect(Running, 300, |run| run.browse(20.0, [ERROR; 2]));
    assert!(run.site.member().release.record.stalled);
    assert_eq!(run.site.share(), 10.0);
    run.expect(Promoted, 900, |run| run.browse(20.0, [OK; 2]));
}

#[test]
fn empty_or_wrongly_typed_answers_are_rolled_back() {
    let json = Reply {
        content: Content::Json,
        ..OK
    };
    for broken in [OK, Reply { bytes: 0, ..json }] {
        let mut run = Run::new(1);
        run.expect(RolledBack, 120, |run| {
            run.browse(18.0, [OK; 2]);
            run.send(2.0, "GET /api/items", [broken, json]);
        });
    }
}

#[test]
fn refusal_of_six_users_is_rolled_back() {
    let mut run = Run::new(1);
    run.users = 6;
    run.expect(RolledBack, 250, |run| {
        run.browse(5.0, [OK; 2]);
        run.send(1.0, "GET /repo/info/refs", [reply(Forbidden), OK]);
    });
}

#[test]
fn short_step_is_a_baseline() {
    for seed in seeds(0..5) {
        let mut run = Run::without_deadline(seed, 5);
        run.expect(Running, 5, |run| run.browse(100.0, [OK; 2]));
        run.command(Command::Promote);
        run.expect(RolledBack, 120, |run| {
            let failing = if run.site.share() > 5.0 { 30.0 } else { 0.0 };
            run.browse(failing, [ERROR; 2]);
            run.browse(100.0 - failing, [OK; 2]);
        });
    }
}

#[test]
fn smaller_list_is_withdrawn_unless_stable_fails() {
    for (orders, expected, changes) in [
        (OK, Inconclusive, &["GET /list 200"][..]),
        (ERROR, Promoted, &[]),
    ] {
        let mut run = Run::of(
            1,
            Site::new(1, |spec, _| spec.rules.retry = Retry::Automatic),
        );
        run.expect(expected, 450, |run| {
            run.browse(16.0, [OK; 2]);
            run.send(4.0, "GET /list", [Reply { bytes: 300, ..OK }, OK]);
            run.send(2.0, "GET /orders/7", [OK, orders]);
        });
        let release = &run.site.member().release;
        assert_eq!(release.record.changes, changes);
        assert_eq!(release.trips, []);
    }
}

#[test]
fn cap_of_ten_percent_tells_equal_builds_from_broken_ones() {
    for (kind, expected) in [
        (Kind::Noisy, End::Promoted),
        (Kind::OneUser, End::Promoted),
        (Kind::Steady([Healthy, Dead]), End::Promoted),
        (Kind::Steady([Endpoint, Healthy]), End::RolledBack),
    ] {
        for seed in seeds(0..3) {
            let (scenario, score) = kind.play(seed, Site::capped(seed));
            assert_eq!(score.end, expected, "seed {seed}: {scenario:?}");
        }
    }
}

#[test]
fn whatever_holds_a_step_holds_the_verdict_at_a_cap() {
    let holds: [fn(&mut MovePolicy); 2] = [
        |rules| rules.approved_steps = vec![rules.weight],
        |rules| {
            rules.gates = vec![GateRule {
                name: "change".to_owned(),
                opens: vec![GateMoment::Promote],
                fails_back: false,
                call: GateCall {
                    url: "http://gate.test/".to_owned(),
                    timeout: Millis::from_secs(10),
                    opens_on: Vec::new(),
                    on_error: OnError::Hold,
                    namespace: String::new(),
                    metadata: [].into(),
                },
            }];
        },
    ];
    for hold in holds {
        let mut site = Site::capped(0);
        hold(&mut site.spec.rules);
        site.start();
        let (_, score) = Kind::Steady([Healthy; 2]).play(0, site);
        assert_eq!(score.end, End::Running);
    }
}
