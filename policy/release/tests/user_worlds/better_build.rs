//! Users move towards the better build.

use ombre_plan::outcomes::Content;
use ombre_release::fleet::{Circumstances, Desired, Fleet, ReleaseSamples, ServiceTerms, Tick};
use ombre_release::machine::{Alert, Retry};
use ombre_release::samples::{Counts, Sample};
use ombre_release::triggers::Trigger;

use super::*;

const ERROR: Reply = reply(ServerError);

/// One second in which the stable build fails this fraction of 20 requests.
fn stable_fails(run: &mut Run, fraction: f64) {
    run.browse(20.0 * fraction, [OK, ERROR]);
    run.browse(20.0 * (1.0 - fraction), [OK; 2]);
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
    let terms = ServiceTerms {
        terms,
        ..ServiceTerms::default()
    };
    let desired = Desired {
        specs: names.clone().map(|name| (name, spec.clone())).into(),
        terms: names.clone().map(|name| (name, terms.clone())).into(),
        ..Desired::default()
    };
    let begun = fleet.reconcile(&desired, &start);
    begun.proposals.iter().for_each(|it| fleet.accept(it));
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
