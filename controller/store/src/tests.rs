mod audit;
mod backup;
mod console;
mod published;
mod sync_log;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Attempt;
use ombre_release::machine::{MovePolicy, Release};
use ombre_release::settings::Settings;
use ombre_tests::postgres::Postgres as Server;
use parking_lot::MutexGuard;
use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::sqlite::FILE;

/// TLS that trusts no server.
pub(crate) fn tls() -> rustls::ClientConfig {
    let roots = rustls::RootCertStore::empty();
    rustls::ClientConfig::builder_with_provider(ombre_trust::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// Runs tests on a store of either kind.
macro_rules! on_both_databases {
    ($($test:ident),+ $(,)?) => {
        mod sqlite {
            $(#[test] fn $test() { super::$test(&crate::tests::Place::sqlite()); })+
        }
        mod postgres {
            $(#[test] fn $test() { super::$test(&crate::tests::Place::postgres()); })+
        }
    };
}
pub(super) use on_both_databases;

on_both_databases!(
    releases_and_history_survive_a_restart,
    newest_thousand_of_each_kind_are_kept,
    history_is_bounded_over_all_services,
    stored_paths_are_masked_when_they_are_read,
);

/// Where the store of a test is.
pub(super) struct Place {
    pub(super) dir: TempDir,
    pub(super) server: Option<Server>,
}

impl Place {
    pub(super) fn sqlite() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { dir, server: None }
    }

    pub(super) fn postgres() -> Self {
        let place = Self {
            server: Some(Server::start().unwrap()),
            ..Self::sqlite()
        };
        Store::migrate(&place.address().unwrap()).unwrap();
        place
    }

    /// The database of a place that has a server.
    pub(super) fn address(&self) -> Option<PostgresServer> {
        let server = self.server.as_ref()?;
        let server = PostgresServer::new(&server.url(), None, tls());
        Some(server.unwrap())
    }

    pub(super) fn open(&self) -> Store {
        self.open_with(StoreSettings::default())
    }

    fn open_with(&self, settings: StoreSettings) -> Store {
        let store = match self.address() {
            None => Store::open_with(self.dir.path(), settings),
            Some(server) => Store::connect(server, self.dir.path(), settings),
        };
        let store = store.unwrap();
        store.lead().unwrap();
        store.load().unwrap();
        store
    }

    /// Opens it again after an end in order.
    fn reopen(&self, store: Store) -> Store {
        store.resign();
        drop(store);
        self.open()
    }
}

/// The connection of a store that is a file.
fn db(store: &Store) -> MutexGuard<'_, Connection> {
    match &store.database {
        Database::Sqlite(database) => database.db(),
        Database::Postgres(_) => panic!("it is no file"),
    }
}

/// The number that a statement finds.
pub(super) fn number(store: &Store, sql: &str) -> i64 {
    let found = store.read(|db| db.query_first(sql, &[], |row| row.get(0)));
    found.unwrap().unwrap()
}

const NOW: Moment = Moment::from_unix_millis(5);

/// A release of `shop` that began with this weight.
pub(super) fn record(percent: u8) -> StoredRelease {
    let policy = MovePolicy {
        weight: Share::whole_percent(percent),
        ..MovePolicy::new(&Settings::default(), Vec::new(), Millis::ZERO)
    };
    StoredRelease {
        service: "shop".to_owned(),
        attempt: Attempt {
            candidate: "v2".to_owned(),
            build_id: Some("b1".to_owned()),
            stable: "v1".to_owned(),
        },
        awaited: vec!["envoy-1".to_owned()],
        release: Release::begin(&policy, NOW),
    }
}

pub(super) fn entry(kind: EntryKind) -> NewEntry {
    NewEntry {
        at: NOW,
        kind,
        by: Some(("ann".to_owned(), "because".to_owned())),
        detail: json!({ "a": 1 }),
    }
}

fn releases(store: &Store) -> Vec<StoredRelease> {
    store.load().unwrap().releases.into_values().collect()
}

/// The history of a service, oldest first.
fn ids(store: &Store, service: &str) -> Vec<u64> {
    let query = HistoryQuery {
        kind: None,
        service: Some(service.to_owned()),
        before: None,
        limit: 99_999,
    };
    let entries = store.history(&query).unwrap().into_iter();
    let mut ids: Vec<u64> = entries.map(|entry| entry.id).collect();
    ids.reverse();
    ids
}

fn releases_and_history_survive_a_restart(place: &Place) {
    let store = place.open();
    store
        .save_release(&record(1), &[entry(EntryKind::Begun)])
        .unwrap();
    let later = [entry(EntryKind::Transition), entry(EntryKind::Alert)];
    let saved = store.save_release(&record(2), &later).unwrap();
    assert_eq!(
        saved.iter().map(|entry| entry.id).collect::<Vec<_>>(),
        [2, 3]
    );
    let store = place.reopen(store);
    assert_eq!(releases(&store), [record(2)]);
    let query = |service: &str, before| HistoryQuery {
        kind: None,
        service: Some(service.to_owned()),
        before,
        limit: 2,
    };
    let kinds = |query| {
        let entries = store.history(&query).unwrap().into_iter();
        entries.map(|entry| entry.kind).collect::<Vec<_>>()
    };
    assert_eq!(kinds(query("shop", None)), ["alert", "transition"]);
    assert_eq!(kinds(query("shop", Some(2))), ["begun"]);
    assert_eq!(
        store.last_move("shop").unwrap().map(|(at, _)| at),
        Some(NOW)
    );
    assert!(store.last_move("other").unwrap().is_none());
    let command = NewEntry {
        at: NOW.after(Millis::new(9)),
        ..entry(EntryKind::Command)
    };
    store.save_release(&record(2), &[command]).unwrap();
    assert_eq!(
        store.last_move("shop").unwrap().map(|(at, _)| at),
        Some(NOW)
    );
    assert!(kinds(query("other", None)).is_empty());
    let newest = store.history(&query("shop", None)).unwrap().remove(0);
    assert_eq!(newest.actor.as_deref(), Some("ann"));
    assert_eq!(newest.detail, json!({ "a": 1 }));
}

fn newest_thousand_of_each_kind_are_kept(place: &Place) {
    let store = place.open();
    store
        .save_entries("other", &[entry(EntryKind::Refused)])
        .unwrap();
    store
        .save_release(&record(1), &[entry(EntryKind::Transition)])
        .unwrap();
    let many = vec![entry(EntryKind::Refused); 998];
    store.save_release(&record(1), &many).unwrap();
    assert_eq!(ids(&store, "shop"), (2..=1000).collect::<Vec<_>>());
    let mixed = [
        EntryKind::Refused,
        EntryKind::Alert,
        EntryKind::Refused,
        EntryKind::Refused,
        EntryKind::Refused,
    ];
    store.save_release(&record(1), &mixed.map(entry)).unwrap();
    let kept: Vec<u64> = [2].into_iter().chain(5..=1005).collect();
    assert_eq!(ids(&store, "shop"), kept, "two refused ones are too many");
    assert_eq!(ids(&store, "other"), [1]);
}

fn stored_paths_are_masked_when_they_are_read(place: &Place) {
    let store = place.open();
    let exemplar = ombre_plan::outcomes::Exemplar {
        method: "GET".to_owned(),
        path: "/reset/9f8e7d6c5b4a39281706f5e4d3c2b1a0".to_owned(),
        status: 500,
        ending: ombre_plan::outcomes::Ending::ServerError,
        flags: String::new(),
        request_id: "r-1".to_owned(),
        trace_id: String::new(),
    };
    let stored = NewEntry {
        detail: json!({ "evidence": { "exemplars": [exemplar] } }),
        ..entry(EntryKind::Transition)
    };
    store.save_entries("shop", &[stored]).unwrap();
    let query = HistoryQuery {
        kind: None,
        service: None,
        before: None,
        limit: 1,
    };
    let read = &store.history(&query).unwrap()[0].detail["evidence"]["exemplars"][0];
    assert_eq!([&read["path"], &read["request_id"]], ["/reset/*", "r-1"]);
}

fn history_is_bounded_over_all_services(place: &Place) {
    let store = place.open();
    store
        .save_entries("shop", &[entry(EntryKind::Transition)])
        .unwrap();
    let sql = "WITH RECURSIVE name(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM name WHERE n < 50003)
        INSERT INTO history (at, service, kind, detail) SELECT 5, 'made-up-' || n, 'refused', '{}' FROM name";
    store.execute(sql).unwrap();
    store.probe().unwrap();
    let refused = number(
        &store,
        "SELECT COUNT(*) FROM history WHERE kind = 'refused'",
    );
    assert_eq!(refused, 50_000);
    assert!(ids(&store, "made-up-3").is_empty(), "the oldest go first");
    assert_eq!(ids(&store, "shop"), [1], "another kind is not driven out");
}

#[test]
fn write_ahead_log_is_cut_down() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    let size = || fs::metadata(dir.path().join("ombre.db-wal")).unwrap().len();
    let reader = Store::open_read_only(dir.path()).unwrap();
    let mut reader = db(&reader);
    let reading = reader.transaction().unwrap();
    let sql = "SELECT count(*) FROM history";
    let _: i64 = reading.query_row(sql, [], |row| row.get(0)).unwrap();
    store.save_xds_clusters(&vec![7; 20 << 20]).unwrap();
    store.probe().unwrap();
    assert!(size() > 16 << 20, "a reader still needs it");
    reading.commit().unwrap();
    store.probe().unwrap();
    assert!(size() <= 16 << 20);
    assert!(
        !store.changed_elsewhere().unwrap(),
        "the contents are the same"
    );
}

#[test]
fn unreadable_database_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE);
    let text = "not a database".repeat(99);
    fs::write(&path, &text).unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
    assert_eq!(fs::read_to_string(&path).unwrap(), text);

    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    db(&store).pragma_update(None, "user_version", 99).unwrap();
    drop(store);
    let error = Store::open(dir.path()).unwrap_err();
    assert!(
        matches!(error, StoreError::Later { found: 99, .. }),
        "{error}"
    );
}

#[test]
fn damaged_row_is_reported_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    store.save_release(&record(1), &[]).unwrap();
    let sql = "UPDATE releases SET state = '{\"phase\":'";
    db(&store).execute(sql, []).unwrap();
    let error = store.load().unwrap_err();
    assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
}

#[test]
fn full_disk_is_an_error_and_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    store.save_release(&record(1), &[]).unwrap();
    let sql = "PRAGMA page_count";
    let pages: i64 = db(&store).query_row(sql, [], |row| row.get(0)).unwrap();
    db(&store)
        .pragma_update(None, "max_page_count", pages)
        .unwrap();
    let mut large = entry(EntryKind::Alert);
    large.detail = json!("x".repeat(100_000));
    let error = store.save_release(&record(2), &[large]).unwrap_err();
    assert!(matches!(error, StoreError::Database { .. }), "{error}");
    assert_eq!(releases(&store), [record(1)]);
}

#[test]
fn two_controllers_never_share_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let held = Store::open(dir.path()).unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    assert!(matches!(error, StoreError::InUse(_)), "{error}");
    // An earlier release locks this file.
    let lock = fs::File::open(dir.path().join("state.lock")).unwrap();
    assert!(lock.try_lock().is_err());
    held.save_release(&record(1), &[]).unwrap();
    let reader = Store::open_read_only(dir.path()).unwrap();
    assert_eq!(releases(&reader), [record(1)]);
    let error = reader.save_release(&record(2), &[]).unwrap_err();
    assert!(matches!(error, StoreError::Database { .. }), "{error}");
    drop((held, reader));
    assert!(Store::open(dir.path()).is_ok());
}

#[test]
fn only_the_owner_can_read_the_state() {
    let base = tempfile::tempdir().unwrap();
    let dir = base.path().join("state");
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
    let files = [
        "ombre.db",
        "ombre.db-wal",
        "ombre.db-shm",
        "state.lock",
        "reserve",
    ];
    let all_are_private = || {
        assert_eq!(mode(&dir), 0o700);
        for file in files {
            assert_eq!(mode(&dir.join(file)), 0o600, "{file}");
        }
    };
    let store = Store::open(&dir).unwrap();
    store.save_release(&record(1), &[]).unwrap();
    all_are_private();
    // As an earlier release, or a copy by hand, left them.
    let open_to =
        |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    for file in files {
        open_to(&dir.join(file), 0o644);
    }
    open_to(&dir, 0o755);
    fs::write(dir.join("theirs"), "").unwrap();
    open_to(&dir.join("theirs"), 0o644);
    drop(store);
    let _store = Store::open(&dir).unwrap();
    all_are_private();
    assert_eq!(mode(&dir.join("theirs")), 0o644, "not ombre's file");
}

#[test]
fn empty_database_is_damage_where_something_was_published() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE);
    fs::write(&path, "").unwrap();
    drop(Store::open(dir.path()).unwrap());
    fs::remove_file(&path).unwrap();
    fs::write(&path, "").unwrap();
    fs::write(dir.path().join("policy.sealed"), "").unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
    assert_eq!(fs::metadata(&path).unwrap().len(), 0, "left alone");
    fs::remove_file(&path).unwrap();
    assert!(Store::open(dir.path()).is_ok(), "a person moved it away");
}

#[test]
fn unusable_directory_is_named_with_its_fix() {
    let base = tempfile::tempdir().unwrap();
    let file = base.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    let error = Store::open(&file.join("state")).unwrap_err();
    let error = error.to_string();
    assert!(error.contains("file/state"), "{error}");
    assert!(error.contains("--state-dir"), "{error}");
    let error = Store::open_read_only(base.path()).unwrap_err().to_string();
    assert!(error.contains("ombre.db"), "{error}");
}
