//! Good builds that differ from the stable one, or have few users.

use super::commits::COMMITS;
use super::shipment::release;
use super::*;

#[test]
fn commits_get_through_and_their_bugs_do_not() {
    let mut wrong = Vec::new();
    for (commit, seed) in COMMITS
        .iter()
        .flat_map(|it| seeds(0..2).map(move |seed| (it, seed)))
    {
        let shipment = commit.ship(seed);
        let rerun = shipment.rerun.as_ref();
        if !rerun.is_none_or(|it| commit.is_ambiguous && it.is_promoted && it.stops_errors) {
            let first = release(seed, &[commit.change], &[]);
            let changes = &first.member().release.record.changes;
            let second = release(seed, &[commit.change], changes);
            let [first, second] = [&first, &second].map(summary);
            wrong.push(format!(
                "{}, seed {seed}: {rerun:?}\n  {first}\n  {second}",
                commit.name
            ));
        }
        // This bug has the path and the status of the declared change.
        if !shipment.is_bug_stopped && commit.bug.0 != "to an empty list" {
            wrong.push(format!("{} {}, seed {seed}", commit.name, commit.bug.0));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn summary(site: &Site) -> String {
    let member = site.member();
    let findings = member.judgement.iter().flat_map(|it| &it.findings);
    let findings = Vec::from_iter(
        findings.map(|it| (it.check, &it.scope, it.level, it.symptom(), it.candidate)),
    );
    let changes = &member.release.record.changes;
    format!(
        "{:?} after {} s, {changes:?}: {findings:?}",
        site.verdict(),
        site.second
    )
}

#[test]
fn only_declared_successes_are_traffic() {
    for (own, expected) in [
        (Reply { bytes: 100, ..OK }, Promoted),
        (reply(NotFound), Inconclusive),
    ] {
        let mut run = Run::new(1);
        run.site.declare(&["GET /items".to_owned()]);
        run.expect(expected, 500, |run| run.send(20.0, "GET /items", [own, OK]));
    }
}

#[test]
fn held_build_is_promoted_once_its_change_is_declared_or_accepted() {
    let answers: [fn(&mut Run); 2] = [
        |run| run.site.declare(&["GET /list 200".to_owned()]),
        |run| run.command(Command::Accept),
    ];
    for own in [
        Reply { bytes: 100, ..OK },
        Reply { millis: 300, ..OK },
        reply(Redirect),
    ] {
        for answer in answers {
            let traffic = |run: &mut Run| {
                run.browse(17.0, [OK; 2]);
                run.send(3.0, "GET /list", [own, OK]);
            };
            let mut run = Run::new(1);
            run.expect(Running, 200, traffic);
            assert!(run.is_held());
            answer(&mut run);
            run.expect(Promoted, 400, traffic);
        }
    }
}

#[test]
fn share_rises_until_it_has_one_of_a_few_users() {
    let promoted = seeds(0..100).filter(|seed| {
        let mut run = Run {
            users: 1 + seed % 3,
            ..Run::new(*seed)
        };
        run.until_end(450, |run| run.browse(1.0 / 60.0, [OK; 2])) == Promoted
    });
    let (promoted, all) = (promoted.count(), seeds(0..100).count());
    println!("{promoted} of {all}");
    assert!(promoted * 100 >= all * 95);
}

#[test]
fn minor_changes_are_named() {
    for (name, expected) in [
        (
            "answers 204 to a write",
            "DELETE /cart/items/* answered 204 instead of a body",
        ),
        ("slows one endpoint a little", "GET /api/items took "),
    ] {
        let commit = COMMITS.iter().find(|it| it.name == name).expect("a commit");
        let site = release(1, &[commit.change], &[]);
        let changes = site.member().minor_changes();
        assert!(
            matches!(&changes[..], [only] if only.starts_with(expected)),
            "{changes:?}"
        );
        let first = &site.member().endpoints().rows[0];
        assert!(
            expected.starts_with(&first.endpoint) && first.difference.is_some(),
            "{first:?}"
        );
    }
}
