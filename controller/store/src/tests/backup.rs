//! Backups of a store that is written to, and their return.

use std::path::PathBuf;
use std::thread;

use ombre_plan::document::Revision;
use rusqlite::Connection;

use super::published::{contents, publish};
use super::*;

/// A store with contents of this revision, and a backup of it.
fn backed_up(base: &Path, revision: u64) -> (Store, PathBuf) {
    let dir = base.join("state");
    let store = Store::open(&dir).unwrap();
    publish(&store, revision).unwrap();
    store
        .save_release(&record(1), &[entry(EntryKind::Begun)])
        .unwrap();
    store.save_xds_clusters(b"clusters").unwrap();
    let file = base.join("backup");
    Store::backup(&dir, &file).unwrap();
    (store, file)
}

fn names(dir: &Path) -> Vec<String> {
    let files = fs::read_dir(dir).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn backup_is_one_state_while_the_store_is_written() {
    let base = tempfile::tempdir().unwrap();
    let (store, _) = backed_up(base.path(), 1);
    let done = std::sync::atomic::AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for revision in 2.. {
                publish(&store, revision).unwrap();
                if done.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        for number in 0..5 {
            let file = base.path().join(number.to_string());
            Store::backup(&base.path().join("state"), &file).unwrap();
            let mode = fs::metadata(&file).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
            let other = base.path().join(format!("other-{number}"));
            Store::restore(&other, &file).unwrap();
            let stored = Store::open(&other).unwrap().load().unwrap();
            // Both are written together, and differ in every change.
            assert_eq!(stored.overrides[0].value, json!(stored.revisions.last));
            assert_eq!(stored.releases.len(), 1);
        }
        done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn backup_never_overwrites() {
    let base = tempfile::tempdir().unwrap();
    let (_store, file) = backed_up(base.path(), 1);
    let before = fs::read(&file).unwrap();
    let error = Store::backup(&base.path().join("state"), &file).unwrap_err();
    assert!(error.to_string().contains("name a new file"), "{error}");
    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn running_controller_notices_a_restore() {
    let base = tempfile::tempdir().unwrap();
    let (store, file) = backed_up(base.path(), 5);
    let before = store.load().unwrap();
    publish(&store, 9).unwrap();
    store
        .save_release(&record(50), &[entry(EntryKind::Transition)])
        .unwrap();
    store.save_xds_clusters(b"newer clusters").unwrap();
    assert!(!store.changed_elsewhere().unwrap());

    Store::restore(&base.path().join("state"), &file).unwrap();
    assert!(store.changed_elsewhere().unwrap());
    let error = store.save_release(&record(50), &[]).unwrap_err();
    assert!(matches!(error, StoreError::ChangedElsewhere(_)), "{error}");
    store.probe().unwrap();
    assert!(store.changed_elsewhere().unwrap(), "not loaded yet");

    let after = store.load().unwrap();
    assert!(!store.changed_elsewhere().unwrap());
    assert_eq!(after.releases, before.releases);
    assert_eq!(after.overrides, before.overrides);
    assert_eq!(after.revisions.last, Revision::new(9), "filters have it");
    assert_eq!(after.revisions.policy, None, "published anew");
    assert_eq!(store.xds_clusters().unwrap(), b"newer clusters");
    let entries = [entry(EntryKind::Command)];
    let saved = store.save_release(&record(2), &entries).unwrap();
    assert_eq!(saved[0].id, 3, "no number twice");
}

#[test]
fn restore_fills_an_empty_directory() {
    let base = tempfile::tempdir().unwrap();
    let (store, file) = backed_up(base.path(), 5);
    let other = base.path().join("other");
    Store::restore(&other, &file).unwrap();
    assert_eq!(
        names(&other),
        [".gitignore", "ombre.db", "reserve", "state.lock"]
    );
    assert!(contents(&Store::open(&other).unwrap()) == contents(&store));
}

#[test]
fn restore_replaces_a_damaged_database() {
    let base = tempfile::tempdir().unwrap();
    let (store, file) = backed_up(base.path(), 5);
    let other = base.path().join("other");
    fs::create_dir(&other).unwrap();
    let text = "this is no database".repeat(99);
    fs::write(other.join(FILE), &text).unwrap();
    Store::restore(&other, &file).unwrap();
    assert!(contents(&Store::open(&other).unwrap()) == contents(&store));
    let aside = fs::read_to_string(other.join("ombre.db.damaged")).unwrap();
    assert_eq!(aside, text);
}

#[test]
fn restore_refuses_what_is_no_backup() {
    let base = tempfile::tempdir().unwrap();
    let (store, backup) = backed_up(base.path(), 5);
    let dir = base.path().join("state");
    let file = |name: &str| base.path().join(name);
    fs::write(file("text"), "this is no database".repeat(99)).unwrap();
    fs::write(file("empty"), "").unwrap();
    let whole = fs::read(&backup).unwrap();
    fs::write(file("cut"), &whole[..whole.len() / 2]).unwrap();
    let db = Connection::open(file("foreign")).unwrap();
    db.execute_batch("CREATE TABLE users (id)").unwrap();
    fs::copy(&backup, file("later")).unwrap();
    let db = Connection::open(file("later")).unwrap();
    db.pragma_update(None, "user_version", 99).unwrap();
    drop(schema::of_version(&file("half"), 2));
    fs::copy(&backup, file("unreadable")).unwrap();
    let db = Connection::open(file("unreadable")).unwrap();
    db.execute("UPDATE releases SET state = '{}'", []).unwrap();
    let before = (contents(&store), names(&dir));
    for (name, expected) in [
        (
            "missing",
            "No such file or directory (os error 2); name a file that",
        ),
        (
            "text",
            "is not a backup: file is not a database; nothing was changed",
        ),
        ("empty", "is not a backup: another program has written it"),
        ("cut", "is not a backup: database disk image is malformed"),
        ("foreign", "is not a backup: another program has written it"),
        ("later", "has schema 99"),
        ("unreadable", "is not a backup: a value cannot be read"),
        ("half", "`state.json`, which is not beside it"),
    ] {
        let error = Store::restore(&dir, &file(name)).unwrap_err().to_string();
        assert!(error.contains(expected), "{name}: {error}");
        assert!(error.contains(name), "{name}: {error}");
        assert!(!store.changed_elsewhere().unwrap(), "{name}");
        assert!((contents(&store), names(&dir)) == before, "{name}");
    }
}
