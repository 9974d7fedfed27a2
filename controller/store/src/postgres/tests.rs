//! What only PostgreSQL has: one leader of several controllers, and a server that comes and goes.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::Path;

use ombre_plan::document::Revision;
use ombre_tests::postgres::Postgres as Server;
use ombre_tests::test_ca::TestCa;
use serde_json::json;

use super::*;
use crate::tests::{Place, entry, number, record};
use crate::{
    Change, Database, EntryKind, Freshness, Owner, PublishedChange, Question, Request, Revisions,
    Store, StoreSettings, Stored,
};

/// Another controller with the same database.
fn another(place: &Place, dir: &Path) -> Store {
    let server = place.address().unwrap();
    Store::connect(server, dir, StoreSettings::default()).unwrap()
}

fn postgres(store: &Store) -> &Postgres {
    match &store.database {
        Database::Postgres(database) => database,
        Database::Sqlite(_) => panic!("it is a file"),
    }
}

fn save(store: &Store, percent: u8) -> Result<(), StoreError> {
    let entries = [entry(EntryKind::Transition)];
    store.save_release(&record(percent), &entries).map(drop)
}

/// The columns of all tables, each with its type and whether it must have a value.
fn columns(store: &Store, sql: &str) -> BTreeSet<String> {
    let row = |row: &crate::sql::Row<'_>| row.get::<String>(0);
    let found = store.read(|db| db.query(sql, &[], row)).unwrap();
    found.into_iter().collect()
}

#[test]
fn both_databases_have_the_same_columns() {
    let sqlite = "SELECT t.name || '.' || c.name || ' '
            || CASE c.type WHEN 'INTEGER' THEN 'bigint' WHEN 'BLOB' THEN 'bytea' ELSE lower(c.type) END
            || CASE WHEN c.\"notnull\" OR c.pk THEN '' ELSE ' or null' END
        FROM sqlite_schema AS t, pragma_table_info(t.name) AS c
        WHERE t.type = 'table' AND t.name NOT LIKE 'sqlite_%'";
    let postgres = "SELECT CAST(table_name || '.' || column_name || ' ' || data_type
            || CASE is_nullable WHEN 'NO' THEN '' ELSE ' or null' END AS TEXT)
        FROM information_schema.columns
        WHERE table_schema = 'public' AND table_name NOT LIKE 'experiment_%'
            AND table_name NOT IN ('access_files', 'leader', 'reports', 'requests', 'schema_version')";
    let sqlite = columns(&Place::sqlite().open(), sqlite);
    assert!(
        sqlite.contains("sync_log.ahead bigint or null"),
        "{sqlite:?}"
    );
    assert_eq!(columns(&Place::postgres().open(), postgres), sqlite);
}

#[test]
fn only_one_controller_writes() {
    let place = Place::postgres();
    let first = place.open();
    save(&first, 1).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    let error = second.lead().unwrap_err();
    assert!(matches!(error, StoreError::Standby(_)), "{error}");
    let error = save(&second, 2).unwrap_err();
    assert!(matches!(error, StoreError::Standby(_)), "{error}");
    assert_eq!(second.releases().unwrap(), first.releases().unwrap());

    // As long as the first one writes, it leads.
    let mut silent = Instant::now();
    let until = silent + Duration::from_millis(3500);
    while Instant::now() < until {
        silent = Instant::now();
        first.touch().unwrap();
        assert!(second.lead().is_err());
        sleep(Duration::from_millis(250));
    }
    while second.lead().is_err() {
        assert!(silent.elapsed() < Duration::from_secs(20), "no takeover");
        sleep(Duration::from_millis(50));
    }
    let took = silent.elapsed();
    assert!(took >= Duration::from_secs(3), "within the lease: {took:?}");
    second.load().unwrap();
    save(&second, 3).unwrap();
    for write in [save(&first, 4), first.touch(), first.probe()] {
        let error = write.unwrap_err();
        assert!(matches!(error, StoreError::Replaced), "{error}");
    }
    assert_eq!(second.releases().unwrap()["shop"], record(3));

    second.resign();
    let dir = tempfile::tempdir().unwrap();
    another(&place, dir.path()).lead().unwrap();
}

#[test]
fn controller_that_follows_reads_what_is_new() {
    let place = Place::postgres();
    let first = place.open();
    save(&first, 1).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    let follow = || {
        assert!(second.lead().is_err());
        let mut found = None;
        let publish = |stored: Stored| {
            found = stored.releases.get("shop").cloned();
            true
        };
        let is_new = second.follow(publish).unwrap();
        assert_eq!(is_new, found.is_some());
        found
    };
    assert!(second.lead().is_err());
    assert!(!second.follow(|_| false).unwrap());
    assert_eq!(second.freshness(), Freshness::Nothing, "it cannot read it");
    assert_eq!(follow(), Some(record(1)));
    assert_eq!(second.freshness(), Freshness::Certain);
    first.touch().unwrap();
    assert_eq!(follow(), None);
    save(&first, 2).unwrap();
    assert_eq!(follow(), Some(record(2)));
    let known = second.history_after(0).unwrap();
    assert_eq!(known.len(), 2);
    save(&first, 3).unwrap();
    let last = known.last().unwrap().id;
    assert_eq!(second.history_after(last).unwrap().len(), 1);
}

#[test]
fn leader_answers_what_others_ask_once() {
    let place = Place::postgres();
    let first = place.open();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    for text in ["one", "late", "two"] {
        second
            .ask_leader(text, Question::Api, text.as_bytes())
            .unwrap();
    }
    assert_eq!(second.request("one").unwrap(), Request::Waits);
    assert!(second.withdraw("late").unwrap());
    let taken = first.take_requests(Question::Api).unwrap();
    let expected = ["one", "two"].map(|text| (text.to_owned(), text.into()));
    assert_eq!(taken, expected);
    assert!(!second.withdraw("one").unwrap(), "it is taken up");
    assert_eq!(second.request("one").unwrap(), Request::TakenUp);
    first.answer("one", b"done").unwrap();
    let done = Request::Answered(b"done".to_vec());
    assert_eq!(second.request("one").unwrap(), done);
    // One that arrives after its client gave up.
    assert!(second.withdraw("slow").unwrap());
    assert!(second.ask_leader("slow", Question::Api, b"").is_err());
    assert_eq!(first.take_requests(Question::Api).unwrap(), []);

    first.resign();
    second.lead().unwrap();
    second.load().unwrap();
    assert_eq!(
        second.take_requests(Question::Api).unwrap(),
        [],
        "it may be done"
    );
    assert_eq!(second.request("two").unwrap(), Request::Unknown);
}

#[test]
fn reports_are_gone_after_a_crash() {
    let mut place = Place::postgres();
    let store = place.open();
    assert!(!store.keep_report("envoys").unwrap());
    store.report("envoys", b"a").unwrap();
    assert!(store.keep_report("envoys").unwrap());
    assert_eq!(store.reports().unwrap(), [], "its own");
    let rename = "UPDATE reports SET controller = 'b'";
    store.execute(rename).unwrap();
    let (key, age) = store.reports().unwrap().remove(0);
    assert_eq!((age.beat, age.version), (2, 1));
    assert_eq!(store.read_report(&key).unwrap(), Some(b"a".to_vec()));
    place.server.as_mut().unwrap().crash().unwrap();
    place.server.as_mut().unwrap().restart().unwrap();
    sleep(PAUSE);
    assert_eq!(store.reports().unwrap(), []);
    assert_eq!(store.read_report(&key).unwrap(), None);
}

#[test]
fn everything_moves_to_a_file_and_back() {
    let (place, other) = (Place::postgres(), Place::postgres());
    let store = place.open();
    save(&store, 40).unwrap();
    store.save_xds_clusters(b"clusters").unwrap();
    let revisions = Revisions {
        last: Revision::new(9),
        ..Revisions::default()
    };
    let published = PublishedChange {
        revisions,
        policy: None,
        overrides: None,
        decisions: b"decisions",
    };
    store.save_published(&published).unwrap();
    let change = Change {
        src_ver: "v2".to_owned(),
        dst_ver: "v1".to_owned(),
        pk: "a".to_owned(),
        payload: json!("b"),
        ts: 1,
    };
    let now = ombre_release::duration::Moment::from_unix_millis(5);
    store.log("shop", &[change], now).unwrap();
    let file = place.dir.path().join("backup");
    Store::backup_postgres(&place.address().unwrap(), &file).unwrap();
    // A file for one controller, and a database for several.
    let dir = tempfile::tempdir().unwrap();
    Store::restore(dir.path(), &file).unwrap();
    let alone = Store::open(dir.path()).unwrap();
    let before = other.open();
    save(&before, 70).unwrap();
    Store::restore_postgres(&other.address().unwrap(), &file).unwrap();
    assert!(matches!(before.touch(), Err(StoreError::Replaced)));
    let dir = tempfile::tempdir().unwrap();
    let shared = another(&other, dir.path());
    shared.lead().unwrap();
    shared.load().unwrap();
    for copy in [&alone, &shared] {
        assert_eq!(copy.releases().unwrap(), store.releases().unwrap());
        assert_eq!(copy.load().unwrap().revisions, revisions);
        assert_eq!(copy.xds_clusters().unwrap(), b"clusters");
        let (known, expected) = (copy.backlog("shop"), store.backlog("shop"));
        assert_eq!(known.unwrap(), expected.unwrap());
        assert_eq!(copy.history_after(0).unwrap().len(), 1);
        save(copy, 50).unwrap();
        assert_eq!(copy.history_after(0).unwrap().len(), 2);
    }
}

#[test]
fn nobody_leads_with_a_database_that_went_back_in_time() {
    let place = Place::postgres();
    let server = place.address().unwrap();
    let first = place.open();
    save(&first, 40).unwrap();
    assert!(Store::behind(&server).unwrap().is_none());
    // Another controller has published what the database does not know any more.
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    second.note_published(Revision::new(77));
    for _ in 0..2 {
        let error = second.lead().unwrap_err();
        assert!(matches!(error, StoreError::Behind(_)), "{error}");
    }
    first.resign();
    assert!(matches!(first.lead(), Err(StoreError::Behind(_))));
    let releases = Store::behind(&server).unwrap().unwrap();
    assert_eq!(releases["shop"], record(40));
    let owners = [("shop".to_owned(), Owner::Stable)].into();
    let now = ombre_release::duration::Moment::from_unix_millis(5);
    Store::accept(&server, &owners, ("ann", "restored"), now).unwrap();
    second.lead().unwrap();
    let stored = second.load().unwrap();
    assert_eq!(stored.revisions.last, Revision::new(77));
    let phase = stored.releases["shop"].release.phase.name();
    assert_eq!(phase.to_string(), "failed_back");
}

#[test]
fn leader_notices_that_its_changes_are_gone() {
    let place = Place::postgres();
    let store = place.open();
    for percent in 1..4 {
        save(&store, percent).unwrap();
    }
    // A replica that lacked them took over.
    store.execute("UPDATE leader SET heartbeat = 2").unwrap();
    let error = save(&store, 5).unwrap_err();
    assert!(matches!(error, StoreError::ChangedElsewhere(_)), "{error}");
    store.probe().unwrap();
    assert!(store.changed_elsewhere().unwrap());
}

#[test]
fn leader_that_stops_within_a_change_holds_nobody_up() {
    let place = Place::postgres();
    let first = place.open();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    assert!(second.lead().is_err());
    let database = postgres(&first);
    let stopped = database.commit(database.epoch(), |change| {
        let started = Instant::now();
        while second.lead().is_err() {
            assert!(started.elapsed() < Duration::from_secs(20), "no takeover");
            sleep(Duration::from_millis(100));
        }
        change.execute("DELETE FROM releases", &[])
    });
    assert!(stopped.is_err());
    second.load().unwrap();
    save(&second, 1).unwrap();
}

#[test]
fn leader_that_nobody_could_see_is_not_replaced() {
    let mut place = Place::postgres();
    let first = place.open();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    assert!(matches!(second.lead(), Err(StoreError::Standby(_))));
    place.server.as_mut().unwrap().crash().unwrap();
    let away = Instant::now();
    while away.elapsed() < Duration::from_millis(3500) {
        assert!(second.lead().is_err());
        sleep(PAUSE);
    }
    place.server.as_mut().unwrap().restart().unwrap();
    sleep(PAUSE);
    let error = second.lead().unwrap_err();
    assert!(matches!(error, StoreError::Standby(_)), "{error}");
    save(&first, 1).unwrap();
}

#[test]
fn nobody_waits_for_the_locked_row_of_the_leader() {
    let place = Place::postgres();
    let first = place.open();
    let dir = tempfile::tempdir().unwrap();
    let second = another(&place, dir.path());
    let begin = "BEGIN; UPDATE leader SET heartbeat = heartbeat + 1";
    first.execute(begin).unwrap();
    let error = loop {
        match second.lead() {
            Err(StoreError::Standby(_)) => sleep(PAUSE),
            done => break done.unwrap_err().to_string(),
        }
    };
    assert!(error.contains("timeout"), "{error}");
    let waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    assert_eq!(number(&second, waiting), 0);
    first.execute("ROLLBACK").unwrap();
    second.lead().unwrap();
}

#[test]
fn store_goes_on_when_the_server_is_back() {
    let mut place = Place::postgres();
    let store = place.open();
    save(&store, 1).unwrap();
    place.server.as_mut().unwrap().crash().unwrap();
    let error = save(&store, 2).unwrap_err();
    assert!(error.is_outage(), "{error}");
    assert!(store.load().is_err());
    place.server.as_mut().unwrap().restart().unwrap();
    sleep(PAUSE);
    store.probe().unwrap();
    assert!(!store.changed_elsewhere().unwrap());
    save(&store, 3).unwrap();
    assert_eq!(store.releases().unwrap()["shop"], record(3));
}

#[test]
fn lost_answer_to_a_commit_is_asked_for() {
    let place = Place::postgres();
    let store = place.open();
    let database = postgres(&store);
    let id = "SELECT CAST(pg_current_xact_id() AS TEXT)";
    let id = |change: &Transaction<'_>| change.query_first(id, &[], |row| row.get::<String>(0));
    let committed = database.commit(database.epoch(), id).unwrap().unwrap();
    assert_eq!(database.is_committed(&committed), Some(true));
    let mut given_up = None;
    let refused = database.commit(database.epoch(), |change| {
        given_up = id(change)?;
        change.execute("no statement", &[])
    });
    assert!(refused.is_err());
    assert_eq!(database.is_committed(&given_up.unwrap()), Some(false));
}

#[test]
fn everything_is_read_again_after_an_unknown_outcome() {
    let place = Place::postgres();
    let store = place.open();
    let database = postgres(&store);
    database.forget_epoch(database.epoch());
    assert_ne!(store.freshness(), Freshness::Nothing, "nobody else leads");
    for write in [save(&store, 1), store.touch()] {
        let error = write.unwrap_err();
        assert!(matches!(error, StoreError::ChangedElsewhere(_)), "{error}");
    }
    store.probe().unwrap();
    assert!(store.changed_elsewhere().unwrap());
    let error = save(&store, 1).unwrap_err();
    assert!(matches!(error, StoreError::ChangedElsewhere(_)), "{error}");
    store.load().unwrap();
    save(&store, 1).unwrap();
}

#[test]
fn tables_of_another_release_are_refused() {
    let place = Place::postgres();
    let server = || place.address().unwrap();
    let known = schema::known();
    assert_eq!(Store::migrate(&server()).unwrap(), (known, known));
    let store = place.open();
    store.resign();
    let open = || {
        Store::connect(
            server(),
            tempfile::tempdir().unwrap().path(),
            StoreSettings::default(),
        )
    };
    store
        .execute("UPDATE schema_version SET version = 99")
        .unwrap();
    for error in [open().unwrap_err(), Store::migrate(&server()).unwrap_err()] {
        assert!(
            matches!(error, StoreError::Later { found: 99, .. }),
            "{error}"
        );
    }
    store
        .execute("UPDATE schema_version SET version = 6")
        .unwrap();
    let error = open().unwrap_err().to_string();
    assert!(
        error.contains("run `ombre migrate --store postgres://"),
        "{error}"
    );
}

#[test]
fn value_that_postgres_refuses_is_no_outage() {
    let place = Place::postgres();
    let store = place.open();
    save(&store, 1).unwrap();
    let change = Change {
        src_ver: "v2".to_owned(),
        dst_ver: "v1".to_owned(),
        pk: "a\0b".to_owned(),
        payload: json!("a\0b"),
        ts: 1,
    };
    let now = ombre_release::duration::Moment::from_unix_millis(5);
    let error = store.log("shop", &[change], now).unwrap_err();
    assert!(!error.is_outage(), "{error}");
    let mut entry = entry(EntryKind::Command);
    entry.by = Some(("ann".to_owned(), "be\0cause".to_owned()));
    store.save_release(&record(1), &[entry]).unwrap();
    assert_eq!(number(&store, "SELECT COUNT(*) FROM audit"), 1);
}

#[test]
fn both_sides_prove_who_they_are() {
    let ca = TestCa::new().unwrap();
    let server = Server::over_tls(&ca, "sesame").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let password = |text: &str| {
        let file = dir.path().join(text.trim());
        fs::write(&file, text).unwrap();
        Some(file)
    };
    let trusting = ca.client(None).unwrap();
    let other = TestCa::new().unwrap().client(None).unwrap();
    for (name, password, tls, expected) in [
        (
            "wrong",
            password("wrong"),
            &trusting,
            "password authentication failed",
        ),
        ("none", None, &trusting, "password missing"),
        (
            "no file",
            Some("none".into()),
            &trusting,
            "`none`: No such file",
        ),
        (
            "another authority",
            password("sesame"),
            &other,
            "invalid peer certificate",
        ),
        ("all is well", password("sesame\n"), &trusting, ""),
    ] {
        let server = PostgresServer::new(&server.url(), password, tls.clone()).unwrap();
        let error = Store::migrate(&server).err().map(|error| error.to_string());
        let error = error.unwrap_or_default();
        assert_eq!(error.is_empty(), expected.is_empty(), "{name}: {error}");
        assert!(error.contains(expected), "{name}: {error}");
        assert!(!error.contains("sesame"), "{name}: {error}");
    }
}

#[test]
fn address_without_a_secret_is_taken() {
    let refused = |address: &str| {
        let server = PostgresServer::new(address, None, crate::tests::tls());
        server.err().map(|error| error.to_string())
    };
    assert_eq!(refused("postgres://ombre@db.example.com/ombre"), None);
    assert_eq!(
        refused("postgresql://ombre@%2Frun%2Fpostgresql/ombre"),
        None
    );
    for (address, expected) in [
        ("postgres://ombre:secret@db/ombre", "--store-password-file"),
        (
            "mysql://ombre@db/ombre",
            "does not begin with `postgres://`",
        ),
        ("postgres://ombre@db/ombre?sslmode=maybe", "sslmode"),
    ] {
        let error = refused(address).unwrap();
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains("secret@"), "{error}");
    }
}

mod long {
    use super::*;

    #[test]
    fn server_that_hangs_does_not_hide_the_next_one() {
        let ca = TestCa::new().unwrap();
        let server = Server::over_tls(&ca, "sesame").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let password = dir.path().join("password");
        fs::write(&password, "sesame").unwrap();
        // It accepts connections and says nothing.
        let hung = TcpListener::bind("127.0.0.1:0").unwrap();
        let both = format!("@{},", hung.local_addr().unwrap());
        let address = server.url().replace('@', &both);
        let tls = ca.client(None).unwrap();
        let server = PostgresServer::new(&address, Some(password), tls).unwrap();
        assert!((0..20).any(|_| Store::migrate(&server).is_ok()));
    }
}
