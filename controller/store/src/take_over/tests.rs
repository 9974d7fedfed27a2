//! State directories that the release before schema 3 wrote, see `fixtures/README.md`.

use std::env;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use ombre_language::policy::SlotTables;
use ombre_plan::document::Revision;
use ombre_release::machine::{Cause, MovedBy, Phase, ResumeTo};
use serde_json::{Value, json};

use super::*;
use crate::fault::KILL_AT;
use crate::{HistoryEntry, HistoryQuery, Store};

const DIR: &str = "OMBRE_TEST_DIR";
const RESTORE: &str = "OMBRE_TEST_RESTORE";
const AT: ombre_release::duration::Moment =
    ombre_release::duration::Moment::from_unix_millis(1_797_489_299_276);

/// A copy of a fixture.
fn directory(name: &str) -> tempfile::TempDir {
    let from = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src/fixtures")
        .join(name);
    let dir = tempfile::tempdir().unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
    }
    dir
}

fn history(store: &Store) -> Vec<HistoryEntry> {
    let query = HistoryQuery {
        kind: None,
        service: None,
        before: None,
        limit: 999,
    };
    let mut entries = store.history(&query).unwrap();
    entries.reverse();
    entries
}

/// Everything that was taken over.
fn contents(dir: &Path) -> String {
    let store = Store::open(dir).unwrap();
    let stored = store.load().unwrap();
    let pending = store.pending("shop", 0, 99, 99).unwrap();
    let backlog = store.backlog("shop").unwrap();
    let clusters = store.xds_clusters().unwrap();
    let history = history(&store);
    format!("{stored:?} {history:?} {pending:?} {backlog:?} {clusters:?}")
}

#[test]
fn releases_go_on_where_they_stood() {
    let dir = directory("decided");
    let stored = Store::open(dir.path()).unwrap().load().unwrap();
    let services: Vec<&str> = stored.releases.keys().map(String::as_str).collect();
    assert_eq!(services, ["cart", "mail", "pay", "search", "shop"]);
    for record in stored.releases.values() {
        assert_eq!(record.attempt.candidate, "v2");
        assert_eq!(record.attempt.build_id, None);
    }
    let of = |service: &str| stored.releases[service].release.clone();
    let share = |percent| ombre_plan::share::Share::percent(percent).unwrap();

    let shop = of("shop");
    let Phase::Draining {
        fail_back,
        freeze_seq: 6,
    } = shop.phase
    else {
        panic!("{shop:?}");
    };
    assert_eq!(fail_back.share, share(10.0));
    assert_eq!(fail_back.resume_to, ResumeTo::Ramping);
    assert_eq!(fail_back.cause, Cause::Command);
    assert_eq!(shop.decision_id.get(), 2);
    assert_eq!(shop.moved_by, MovedBy::Command);
    assert_eq!(shop.paused.unwrap().actor, "ann");

    let cart = of("cart");
    assert!(matches!(
        cart.phase,
        Phase::FailedBack {
            cause: Cause::Command,
            ..
        }
    ));
    assert_eq!(
        (cart.moved_by, cart.weight),
        (MovedBy::Command, share(20.0))
    );

    let search = of("search");
    assert_eq!(search.phase.share(), share(0.5), "not rounded up any more");
    assert_eq!(search.weight, share(0.5));

    // It was not judged any more, and kept its share all the same.
    let pay = of("pay");
    assert_eq!(pay.phase, Phase::Stable { share: share(30.0) });
    assert_eq!(pay.weight, share(5.0));

    // A person's weight for a service that was not released.
    let mail = of("mail");
    assert_eq!(mail.phase, Phase::Stable { share: share(40.0) });
    assert_eq!(mail.moved_by, MovedBy::Command);
}

#[test]
fn slots_revisions_and_overrides_are_taken_over() {
    let dir = directory("decided");
    let file = fs::read(dir.path().join("state.json")).unwrap();
    let file: Value = serde_json::from_slice(&file).unwrap();
    let store = Store::open(dir.path()).unwrap();
    let stored = store.load().unwrap();
    assert_eq!(
        serde_json::to_value(&stored.slots).unwrap()["tables"],
        file["slots"]["tables"]
    );
    assert!(!stored.slots.imported.is_empty());
    assert_ne!(stored.slots, SlotTables::default());
    let policy = stored.revisions.policy.unwrap();
    assert_eq!(policy.fingerprint, 8_653_560_280_755_894_392);
    assert_eq!(policy.revision, Revision::new(1_797_489_294_892));
    assert_eq!(stored.revisions.last.get(), AT.unix_millis());
    assert_eq!(stored.revisions.decisions, stored.revisions.last);

    let overrides = stored.overrides.iter().map(|entry| {
        assert_eq!((entry.actor.as_str(), entry.since), ("ombre", AT));
        assert_eq!(entry.reason, "taken over from state.json");
        let place = format!("{}.{}.{}", entry.service, entry.field, entry.name);
        (place, entry.value.clone())
    });
    let until_2100 = json!({ "until": 4_102_444_800_000_u64, "retry_after": 60 });
    let expected = [
        ("cart.disabled_routes.gifts", json!(true)),
        ("search.frozen.v1", until_2100),
        ("shop.degraded.v3", json!("v1")),
    ];
    let expected = expected.map(|(place, value)| (place.to_owned(), value));
    assert_eq!(overrides.collect::<Vec<_>>(), expected);
    let clusters = fs::read(dir.path().join("xds-clusters.imported")).unwrap();
    assert_eq!(store.xds_clusters().unwrap(), clusters);
    assert!(!clusters.is_empty());
}

#[test]
fn history_and_sync_log_are_taken_over() {
    let dir = directory("decided");
    let store = Store::open(dir.path()).unwrap();
    let entries = history(&store);
    let kinds: Vec<&str> = entries.iter().map(|entry| entry.kind.as_str()).collect();
    let begun = ["begun"; 4];
    let rest = [
        "command",
        "transition",
        "command",
        "transition",
        "command",
        "command",
        "transition",
        "transition",
    ];
    assert_eq!(kinds, [begun.as_slice(), &rest].concat());
    let first = &entries[0].detail;
    let attempt = json!({ "candidate": "v2", "build_id": null, "stable": "v1" });
    assert_eq!(first["attempt"], attempt);
    assert_eq!(first["state"]["decision_id"], 1);
    let last = &entries[11].detail;
    assert_eq!(
        last["event"],
        json!({ "frozen": { "freeze_seq": 6, "decision_id": 2 } })
    );
    assert_eq!(last["judgement"]["assessment"], "idle");
    assert_eq!(last["state"]["phase"]["fail_back"]["resume_to"], "ramping");
    assert_eq!(entries[10].detail["event"]["command"]["actor"], "ann");

    let backlog = store.backlog("shop").unwrap();
    assert_eq!((backlog.top, backlog.applied, backlog.waiting), (6, 0, 5));
    let pending = store.pending("shop", 0, 6, 9).unwrap().into_iter();
    let pending: Vec<_> = pending.map(|one| (one.seq, one.change.pk)).collect();
    let expected = [1, 3, 4, 5, 6]
        .into_iter()
        .zip(["cart/0", "cart/2", "cart/3", "cart/4", "cart/1"]);
    assert!(
        pending
            .iter()
            .map(|(seq, pk)| (*seq, pk.as_str()))
            .eq(expected),
        "{pending:?}"
    );
}

#[test]
fn directory_without_decisions_is_taken_over() {
    let dir = directory("plain");
    let store = Store::open(dir.path()).unwrap();
    let stored = store.load().unwrap();
    assert!(stored.overrides.is_empty() && stored.documents.is_none());
    assert_eq!(stored.releases.len(), 1);
    let share = stored.releases["shop"].release.phase.share();
    assert_eq!(share, ombre_plan::share::Share::whole_percent(25));
    assert!(store.xds_clusters().unwrap().is_empty());
    drop(store);
    assert!(dir.path().join("state.json.imported").exists());
}

#[test]
fn earlier_release_refuses_the_directory_afterwards() {
    let dir = directory("decided");
    let before = contents(dir.path());
    let left = dir.path().join("state.json");
    let left: Value = serde_json::from_slice(&fs::read(left).unwrap()).unwrap();
    assert_eq!(left["format"], 2, "it reads format 1 alone");
    assert!(contents(dir.path()) == before, "it is taken over once");
    fs::remove_file(dir.path().join("ombre.db")).unwrap();
    let new = Store::open(dir.path()).unwrap().load().unwrap();
    assert!(new.releases.is_empty(), "a person moved the database away");
}

/// The state file of a fixture, with one bit flipped in the second byte of this text.
fn flipped(text: &str) -> String {
    let dir = directory("decided");
    let mut bytes = fs::read(dir.path().join("state.json")).unwrap();
    let at = String::from_utf8_lossy(&bytes).find(text).unwrap();
    bytes[at + 1] ^= 1;
    String::from_utf8(bytes).unwrap()
}

#[test]
fn unreadable_state_file_changes_nothing() {
    for (name, text, expected) in [
        ("cut", "{\"format\":1,\"last\"", "is damaged"),
        ("empty", "", "is damaged"),
        ("newer", "{\"format\":2}", "has schema 2"),
        ("one bit of a name", &flipped("\"frozen\""), "is damaged"),
        (
            "one bit of a revision",
            &flipped("299276,\"policy\""),
            "is damaged",
        ),
    ] {
        let dir = directory("decided");
        let path = dir.path().join("state.json");
        let whole = fs::read(&path).unwrap();
        fs::write(&path, text).unwrap();
        for _ in 0..2 {
            let error = Store::open(dir.path()).unwrap_err().to_string();
            assert!(error.contains("state.json"), "{name}: {error}");
            assert!(error.contains(expected), "{name}: {error}");
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), text, "{name}");
        fs::write(&path, whole).unwrap();
        let expected = contents(directory("decided").path());
        assert!(contents(dir.path()) == expected, "{name}");
    }
}

#[test]
fn old_copy_is_restored_with_its_state_file() {
    let copy = directory("decided");
    let dir = tempfile::tempdir().unwrap();
    Store::restore(dir.path(), &copy.path().join("ombre.db")).unwrap();
    let restored = contents(dir.path());
    assert!(copy.path().join("state.json").exists(), "it is only read");
    assert!(restored == contents(copy.path()));
}

/// Opens or restores a store in a process of its own that is killed at this step.
fn run(dir: &Path, restore: Option<PathBuf>, kill_at: usize) -> ExitStatus {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "take_over::tests::child"])
        .env(DIR, dir)
        .env(KILL_AT, kill_at.to_string());
    if let Some(file) = restore {
        command.env(RESTORE, file);
    }
    command.output().unwrap().status
}

/// What the processes of [`run`] do; alone it is nothing.
#[test]
fn child() {
    let Some(dir) = env::var_os(DIR) else {
        return;
    };
    match env::var_os(RESTORE) {
        Some(file) => Store::restore(Path::new(&dir), Path::new(&file)).unwrap(),
        None => drop(Store::open(Path::new(&dir)).unwrap()),
    }
}

#[test]
fn everything_is_there_once_after_a_kill_at_any_step() {
    let expected = contents(directory("decided").path());
    for step in 0.. {
        let dir = directory("decided");
        let ended = run(dir.path(), None, step);
        assert!(contents(dir.path()) == expected, "killed at step {step}");
        for (file, is_there) in [
            ("state.json", true),
            ("xds-clusters", false),
            ("state.json.imported", true),
            ("xds-clusters.imported", true),
        ] {
            assert_eq!(
                dir.path().join(file).exists(),
                is_there,
                "{file}, step {step}"
            );
        }
        if ended.success() {
            let steps = crate::sqlite::schema::known() + 4;
            assert_eq!(step as i64, steps, "each step was one kill");
            break;
        }
        assert_eq!(ended.signal(), Some(9));
    }
}

#[test]
fn restore_is_whole_after_a_kill_at_any_step() {
    let backup = tempfile::tempdir().unwrap();
    let file = backup.path().join("backup");
    let source = directory("decided");
    contents(source.path());
    Store::backup(source.path(), &file).unwrap();
    let unharmed = directory("plain");
    let before = contents(unharmed.path());
    Store::restore(unharmed.path(), &file).unwrap();
    let expected = contents(unharmed.path());
    assert!(before != expected);
    for step in 0.. {
        let dir = directory("plain");
        contents(dir.path());
        let ended = run(dir.path(), Some(file.clone()), step);
        let found = contents(dir.path());
        assert!(
            found == before || found == expected,
            "killed at step {step}"
        );
        if ended.success() {
            assert!(found == expected);
            assert_eq!(step, 2, "each step was one kill");
            break;
        }
        assert_eq!(ended.signal(), Some(9));
        Store::restore(dir.path(), &file).unwrap();
        assert!(contents(dir.path()) == expected, "once more");
    }
}
