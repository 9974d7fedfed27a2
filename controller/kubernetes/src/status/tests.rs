use ombre_plan::share::Share;
use ombre_release::machine::PhaseName;

use super::*;
use crate::testing::{WORKLOAD, World, key};

fn progress(phase: PhaseName, share: u8) -> Progress {
    Progress {
        phase,
        share: Share::whole_percent(share),
        build_id: None,
        waits: false,
        is_blocked: false,
        why: "it moved".to_owned(),
        next: "goes on".to_owned(),
        needs_person: Vec::new(),
    }
}

fn status(world: &mut World, before: &Status, progress: Option<&Progress>, now: &str) -> Status {
    let desired = world.settle();
    let next = before.next(
        &key(),
        &desired.standings[&key()],
        &world.objects,
        progress,
        now,
    );
    next.unwrap()
}

/// The phase, the true conditions, the reason, and the promoted image.
fn summary(status: &Status) -> String {
    let holding = status.conditions.iter().filter(|it| it.status == "True");
    let holding = Vec::from_iter(holding.map(|it| it.r#type.as_str())).join("+");
    let image = status.promoted.as_ref().and_then(|it| it.image.as_deref());
    let reason = &status.condition("Ready").unwrap().reason;
    format!(
        "{:?} {holding} {reason} {}",
        status.phase.unwrap(),
        image.unwrap_or("-")
    )
}

#[test]
fn conditions_follow_a_release() {
    use PhaseName::{FailedBack, Lowering, Ramping, Stable};
    let mut world = World::new("istio");
    world.apply("");
    for (release, expected) in [
        (None, "Progressing Accepted+Reconciling Progressing -"),
        (
            Some((Ramping, 100)),
            "Progressing Accepted+Reconciling Progressing -",
        ),
        (Some((Stable, 25)), "Progressing Accepted+Ready AtShare -"),
        (
            Some((Lowering, 5)),
            "FailingBack Accepted+Reconciling FailingBack -",
        ),
        (
            Some((FailedBack, 0)),
            "FailedBack Accepted+Stalled FailedBack -",
        ),
        (Some((Stable, 100)), "Promoted Accepted+Ready Promoted -"),
    ] {
        let progress = release.map(|(phase, share)| progress(phase, share));
        let found = status(&mut world, &Status::default(), progress.as_ref(), "");
        assert_eq!(summary(&found), expected);
    }
}

#[test]
fn whole_audience_is_no_promotion() {
    let mut world = World::new("istio");
    world.apply(
        "rollout: { candidate: candidate, weight: 100, audience: { header: x-staff, is: a } }",
    );
    let found = status(
        &mut world,
        &Status::default(),
        Some(&progress(PhaseName::Stable, 100)),
        "",
    );
    assert_eq!(summary(&found), "Progressing Accepted+Ready AtShare -");
}

#[test]
fn generation_is_observed_only_when_it_is_in_force() {
    let mut world = World::new("istio");
    world.apply("default: v9");
    let refused = status(&mut world, &Status::default(), None, "");
    assert_eq!(summary(&refused), "Refused Stalled Refused -");
    let outdated = world.desired();
    world.apply("rollout: null");
    for desired in [outdated, world.desired()] {
        assert_eq!(
            refused.next(&key(), &desired.standings[&key()], &world.objects, None, ""),
            None
        );
    }
    assert_eq!(
        status(&mut world, &refused, None, "").observed_generation,
        2
    );
    world.apply("default: v9");
    assert_eq!(
        summary(&status(&mut world, &refused, None, "")),
        "Stable Stalled Refused -"
    );
}

#[test]
fn only_new_values_are_urgent_and_give_events() {
    let mut world = World::new("istio");
    world.apply("");
    let ramping = progress(PhaseName::Ramping, 10);
    let before = status(&mut world, &Status::default(), Some(&ramping), "early");
    let later = Progress {
        next: "goes on soon".to_owned(),
        ..ramping.clone()
    };
    let misrouted = Progress {
        needs_person: vec!["add the twin".to_owned()],
        ..ramping.clone()
    };
    for (progress, change, event) in [
        (ramping, Change::None, None),
        (later, Change::Wording, None),
        (
            progress(PhaseName::Ramping, 25),
            Change::Values,
            Some((false, "the candidate is at 25%; next: goes on")),
        ),
        (misrouted, Change::Values, Some((true, "add the twin"))),
    ] {
        let after = status(&mut world, &before, Some(&progress), "late");
        assert_eq!(after.change(&before), change);
        let found = after.event(&before);
        assert_eq!(
            found.as_ref().map(|it| (it.is_warning, it.note.as_str())),
            event
        );
        assert!(
            after
                .conditions
                .iter()
                .all(|it| it.last_transition_time == "early")
        );
    }
}

#[test]
fn status_names_all_standing_changes_and_its_event_fits() {
    let changes = Vec::from_iter((0..32).map(|number| format!("/{number:0100}")));
    let mut world = World::new("istio");
    world.apply(&format!(
        "rollout: {{ candidate: candidate, weight: 5, expect: {changes:?} }}"
    ));
    let status = status(&mut world, &Status::default(), None, "now");
    let message = &status.condition("Ready").unwrap().message;
    assert!(changes.iter().all(|it| message.contains(it)), "{message}");
    let event = status.event(&Status::default()).unwrap();
    assert_eq!(event.note.len(), LONGEST_NOTE);
}

/// The status of a workload whose report has this verdict.
fn of_workload(before: &Status, verdict: (Outlook, &str), observed: Observed) -> Status {
    let mut world = World::new("istio");
    world.apply(WORKLOAD);
    let report = Report {
        verdict: Some((verdict.0, verdict.1.to_owned(), "its pods".to_owned())),
        ..Report::default()
    };
    let observed = Observed {
        workload: Some(report),
        ..observed
    };
    let desired = world.settle();
    let standing = &desired.standings[&key()];
    let next = before.after(&key(), standing, &world.objects, &observed, "now");
    next.unwrap()
}

#[test]
fn release_becomes_ready_only_when_the_proxies_have_it() {
    let stable = (Outlook::Ready, "Stable");
    let late = Observed {
        awaits_proxies: true,
        ..Observed::default()
    };
    let waiting = of_workload(&Status::default(), stable, late.clone());
    assert_eq!(
        summary(&waiting),
        "Stable Accepted+Reconciling Propagating -"
    );
    let ready = of_workload(&waiting, stable, Observed::default());
    assert_eq!(summary(&ready), "Stable Accepted+Ready Stable -");
    assert_eq!(of_workload(&ready, stable, late), ready);
}

#[test]
fn member_without_pods_is_ready_while_it_has_failed_over() {
    let (new, down) = (Status::default(), (Outlook::Reconciling, UNAVAILABLE));
    let alone = of_workload(&new, down, Observed::default());
    assert_eq!(summary(&alone), "Stable Accepted+Reconciling Unavailable -");
    let moved = Observed {
        failover: Some("v2 has failed".to_owned()),
        ..Observed::default()
    };
    let moved = of_workload(&new, down, moved);
    assert_eq!(
        summary(&moved),
        "Stable Accepted+Ready+FailedOver FailedOver -"
    );
    assert_eq!(
        moved.condition("Ready").unwrap().message,
        "its pods; v2 has failed"
    );
}
