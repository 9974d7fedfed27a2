use ombre_language::policy::SlotTables;
use ombre_plan::share::Share;
use ombre_release::machine::{MovedBy, Pause, Phase};

use super::*;
use crate::testing::reporting;

/// Where a release stands that a person has moved to this share.
fn moved(share: u8) -> impl Fn(&mut Release) {
    move |release| {
        let share = Share::whole_percent(share);
        (release.phase, release.target) = (Phase::Stable { share }, share);
        release.moved_by = MovedBy::Command;
    }
}

fn shop(default: &str, rollout: &str) -> String {
    format!(
        "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: [{{ name: shop, path: /shop }}]\n    \
         versions: [{{ name: v1, cluster: s1 }}, {{ name: v2, cluster: s2 }}, {{ name: v3, cluster: s3 }}]\n    \
         default: {default}\n    unit: [{{ header: x-user-id }}]\n{rollout}"
    )
}

fn file(path: &str, text: &str) -> PolicyFile {
    PolicyFile {
        path: path.to_owned(),
        text: text.to_owned(),
        included: Vec::new(),
        accepted_at: Moment::default(),
    }
}

/// The preview of a file for a controller whose release of `shop` was changed like this.
fn try_preview(
    before: &str,
    change: &dyn Fn(&mut Release),
    after: &[PolicyFile],
) -> Result<Preview, Problems> {
    preview_for_envoys(before, change, after, &[])
}

/// The same where Envoys report these clusters.
fn preview_for_envoys(
    before: &str,
    change: &dyn Fn(&mut Release),
    after: &[PolicyFile],
    envoys: &[&str],
) -> Result<Preview, Problems> {
    let cart = "apiVersion: ombre/v1\nservices: [{ name: cart, routes: [{ name: cart, path: /cart }], versions: [{ name: v1, cluster: c }], default: v1 }]\n";
    let files = [
        file("/etc/ombre/shop.yaml", before),
        file("/etc/ombre/cart.yaml", cart),
    ];
    let compiled = Compiled::new(StoredFiles(&files).load()?, &SlotTables::default());
    let now = wall_like();
    let specs = compiled.policy.releases();
    let releases = specs.iter().map(|(service, spec)| {
        let mut release = Release::begin(&spec.rules, now);
        change(&mut release);
        (service.clone(), (spec.attempt.clone(), release))
    });
    let in_force = InForce {
        files: &files,
        compiled: &compiled,
        releases: releases.collect(),
        overrides: Overrides::default(),
    };
    preview_with_hosts(&in_force, after, &reporting(envoys), now)
}

fn wall_like() -> Moment {
    Moment::from_unix_millis(1_800_000_000_000)
}

const V2: &str = "    rollout: { candidate: v2, weight: 10 }\n";

/// Name, where the release stands, the files, what happens, how that is said, and the percentage of users who are moved.
type Case<'a> = (
    &'a str,
    &'a dyn Fn(&mut Release),
    String,
    ReleaseEffect,
    &'a str,
    f64,
);

#[test]
fn releases_follow_the_files_as_in_the_release_loop() {
    let paused = |release: &mut Release| {
        release.paused = Some(Pause {
            actor: "ann".to_owned(),
            reason: "lunch".to_owned(),
            since: wall_like(),
        });
    };
    let v3 = V2.replace("v2", "v3");
    let edited = V2.replace("10", "25");
    let cases: [Case<'_>; 6] = [
        (
            "next",
            &|_| {},
            shop("v1", &v3),
            ReleaseEffect::Begins,
            "starts at 10%",
            20.0,
        ),
        (
            "paused",
            &paused,
            shop("v1", &v3),
            ReleaseEffect::Waits,
            "`ombre resume shop`",
            10.0,
        ),
        (
            "edit",
            &|_| {},
            shop("v1", &edited),
            ReleaseEffect::FollowsEdit,
            "weight 10% -> 25%",
            15.0,
        ),
        (
            "moved",
            &moved(50),
            shop("v1", &edited),
            ReleaseEffect::PendingEdit,
            "`ombre follow-policy shop`",
            0.0,
        ),
        (
            "end",
            &moved(50),
            shop("v1", ""),
            ReleaseEffect::Ends,
            "ends at 50%",
            50.0,
        ),
        (
            "promoted",
            &moved(100),
            shop("v2", &v3),
            ReleaseEffect::Begins,
            "starts at 10%",
            10.0,
        ),
    ];
    for (name, change, after, effect, text, other_version) in cases {
        let given = [file("repository/shop.yaml", &after)];
        let found = try_preview(&shop("v1", V2), change, &given).unwrap();
        assert!(
            found.changes && found.new_files.is_empty(),
            "{name}: {found}"
        );
        let [service] = &found.services[..] else {
            panic!("{name}: {found}");
        };
        let release = service.release.as_ref().unwrap();
        assert_eq!(release.effect, effect, "{name}: {found}");
        assert!(found.to_string().contains(text), "{name}: {found}");
        let moved = service.change.users.as_ref().unwrap().other_version;
        assert!((moved - other_version).abs() < 2.0, "{name}: {found}");
    }
}

#[test]
fn files_in_force_change_nothing() {
    let same = shop("v1", V2) + "    allow: [trailing_slash] # a comment\n";
    for name in ["shop.yaml", "other/name.yaml"] {
        let found = try_preview(&shop("v1", V2), &moved(50), &[file(name, &same)]).unwrap();
        assert!(!found.changes, "{found}");
        assert_eq!(found.to_string(), "no changes");
    }
}

#[test]
fn file_that_would_be_held_back_is_refused_with_its_fix() {
    let next = shop("v1", &V2.replace("v2", "v3"));
    let given = [file("shop.yaml", &next)];
    let problems = try_preview(&shop("v1", V2), &moved(100), &given).unwrap_err();
    assert!(
        problems.to_string().contains("write `default: v2`"),
        "{problems}"
    );
}

#[test]
fn cluster_that_envoy_lacks_is_a_warning() {
    let given = [file("shop.yaml", &shop("v1", V2))];
    let found = preview_for_envoys(&shop("v1", ""), &|_| {}, &given, &["s1=1 s3=1"]).unwrap();
    let text = found.to_string();
    assert!(
        text.contains("waits at 0% until it has a healthy"),
        "{text}"
    );
    assert_eq!(text.matches("Envoy has no cluster").count(), 1, "{text}");
    assert!(text.contains("no cluster `s2`"), "{text}");
}

#[test]
fn new_file_is_named() {
    let text = "apiVersion: ombre/v1\nservices: [{ name: pay, routes: [{ name: pay, path: /pay }], versions: [{ name: v1, cluster: p }], default: v1 }]\n";
    let found = try_preview(&shop("v1", V2), &|_| {}, &[file("pay.yaml", text)]).unwrap();
    assert_eq!(found.new_files, ["pay.yaml"]);
    let names: Vec<_> = found
        .services
        .iter()
        .map(|it| it.change.service.as_str())
        .collect();
    assert_eq!(names, ["pay"], "the others stay");
}

#[test]
fn given_files_stand_for_those_with_their_services() {
    let with = |path: &str, services: &[&str]| {
        let services = services.iter().map(|name| format!("{{ name: {name} }}"));
        let services: Vec<_> = services.collect();
        let text = format!("services: [{}]", services.join(", "));
        file(path, &text)
    };
    let (a, b) = (
        with("/a/policy.yaml", &["a"]),
        with("/b/policy.yaml", &["b"]),
    );
    let new = with("/new/policy.yaml", &["new"]);
    let both = with("/all.yaml", &["a", "b"]);
    let (more, less) = (with("/more.yaml", &["a", "b"]), with("/less.yaml", &["c"]));
    let (gave, took) = (with("/more.yaml", &["a"]), with("/less.yaml", &["c", "b"]));
    let in_force = [a.clone(), b.clone()];
    let cases = [
        (
            "same base name",
            &in_force,
            vec![new.clone()],
            vec![a, b, new],
        ),
        ("merged", &in_force, vec![both.clone()], vec![both]),
        (
            "service moves",
            &[more, less],
            vec![gave.clone(), took.clone()],
            vec![gave, took],
        ),
    ];
    for (name, in_force, given, expected) in cases {
        assert_eq!(replace(in_force, &given).0, expected, "{name}");
    }
}
