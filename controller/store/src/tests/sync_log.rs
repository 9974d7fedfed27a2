//! Logs of one release after the other, and the rows that stay of them.

use super::*;

on_both_databases!(
    newest_change_of_a_key_wins_in_any_order,
    change_between_other_versions_is_refused,
    each_release_has_its_own_log,
    two_way_log_has_a_cursor_for_each_version,
    ended_logs_go_at_once_and_applied_rows_after_a_day,
    release_between_other_versions_has_another_log,
    full_log_takes_nothing_new_until_changes_are_applied,
    sync_logs_have_a_common_quota,
    size_of_a_log_follows_its_rows,
    wrong_clock_of_a_writer_hides_no_later_change,
);

const DAY: u64 = 86_400_000;
const NOW: Moment = Moment::from_unix_millis(1_000_000);

/// Logs a batch, and returns how many of its changes were new.
fn log(store: &Store, service: &str, batch: &[Change], at: Moment) -> Option<u64> {
    let logged = store.log(service, batch, at).unwrap();
    logged.map(|logged| logged.news)
}

pub(super) fn change(pk: &str, ts: u64, payload: Value) -> Change {
    Change {
        src_ver: "v2".to_owned(),
        dst_ver: "v1".to_owned(),
        pk: pk.to_owned(),
        payload,
        ts,
    }
}

/// Releases of two services.
fn released(place: &Place) -> Store {
    let store = place.open();
    for service in ["shop", "other"] {
        let record = StoredRelease {
            service: service.to_owned(),
            ..record(1)
        };
        store
            .save_release(&record, &[entry(EntryKind::Begun)])
            .unwrap();
    }
    store
}

fn waiting(store: &Store, service: &str) -> Vec<Value> {
    let Backlog { top, applied, .. } = store.backlog(service).unwrap();
    let pending = store.pending(service, applied, top, 99).unwrap();
    pending.into_iter().map(|p| p.change.payload).collect()
}

fn two_way_log_has_a_cursor_for_each_version(place: &Place) {
    let store = released(place);
    let back = |change: Change| Change {
        src_ver: "v1".to_owned(),
        dst_ver: "v2".to_owned(),
        ..change
    };
    for (case, change, news) in [
        ("candidate", change("a", 5, 1.into()), 1),
        ("echo", back(change("a", 5, 1.into())), 0),
        ("echo with a new time", back(change("a", 6, 1.into())), 0),
        (
            "earlier write of the other store",
            back(change("a", 4, 2.into())),
            0,
        ),
        ("later one", back(change("a", 7, 3.into())), 1),
        ("another key", change("b", 1, 4.into()), 1),
    ] {
        assert_eq!(
            store.log_two_way("shop", &[change], NOW).unwrap().news,
            news,
            "{case}"
        );
    }
    for seq in [3, 1] {
        store.advance("shop", Some("v1"), seq).unwrap();
    }
    let next = StoredRelease {
        service: "shop".to_owned(),
        ..record(2)
    };
    store
        .save_release(&next, &[entry(EntryKind::Begun)])
        .unwrap();
    let cursors = [Some("v1"), Some("v2"), None].map(|it| store.cursor("shop", it).unwrap());
    assert_eq!(cursors, [3, 0, 0]);
    assert_eq!(store.backlog("shop").unwrap().waiting, 1);
    assert_eq!(waiting(&store, "shop"), [3, 4]);
}

fn rows(store: &Store) -> i64 {
    number(store, "SELECT COUNT(*) FROM sync_log")
}

fn newest_change_of_a_key_wins_in_any_order(place: &Place) {
    let store = released(place);
    let batch = [
        change("a", 2, json!("a2")),
        change("b", 1, json!("b1")),
        change("a", 1, json!("a1")),
        change("a", 2, json!("a2")),
    ];
    assert_eq!(log(&store, "shop", &batch, NOW), Some(2));
    assert_eq!(log(&store, "shop", &batch, NOW), Some(0), "again");
    store.applied("shop", 1).unwrap();
    assert_eq!(log(&store, "shop", &batch, NOW), Some(0), "and again");
    let newer = [change("a", 3, json!("a3"))];
    assert_eq!(log(&store, "shop", &newer, NOW), Some(1));
    let others = [change("a", 9, json!(0))];
    assert_eq!(log(&store, "other", &others, NOW), Some(1));
    assert_eq!(waiting(&store, "shop"), [json!("b1"), json!("a3")]);
    let backlog = store.backlog("shop").unwrap();
    assert_eq!((backlog.top, backlog.applied, backlog.waiting), (3, 1, 2));
    assert_eq!(store.log_top("shop").unwrap(), 3);
    store.applied("shop", 3).unwrap();
    store.applied("shop", 2).unwrap();
    assert_eq!(store.backlog("shop").unwrap().waiting, 0, "never back");
    assert_eq!(store.backlog("unknown").unwrap(), Backlog::default());
}

fn change_between_other_versions_is_refused(place: &Place) {
    let store = released(place);
    let good = change("a", 1, json!(1));
    let mut backwards = good.clone();
    backwards.src_ver = "v1".to_owned();
    let batch = [good.clone(), backwards];
    assert_eq!(log(&store, "shop", &batch, NOW), None);
    assert_eq!(log(&store, "unknown", &[good], NOW), None);
    assert_eq!(rows(&store), 0);
}

fn each_release_has_its_own_log(place: &Place) {
    let store = released(place);
    let old = [change("a", 900, json!("old")), change("b", 901, json!(0))];
    for service in ["shop", "other"] {
        assert_eq!(log(&store, service, &old, NOW), Some(2));
    }
    // A command or a transition of the same release leaves its log alone.
    store
        .save_release(&record(2), &[entry(EntryKind::Transition)])
        .unwrap();
    assert_eq!(store.backlog("shop").unwrap().waiting, 2);
    store
        .save_release(&record(3), &[entry(EntryKind::Begun)])
        .unwrap();
    assert_eq!(store.backlog("shop").unwrap().waiting, 0);
    let new = [change("a", 1, json!("new"))];
    assert_eq!(log(&store, "shop", &new, NOW), Some(1), "anew");
    assert_eq!(log(&store, "shop", &new, NOW), Some(0));
    assert_eq!(waiting(&store, "shop"), [json!("new")]);
    assert_eq!(store.log_top("shop").unwrap(), 3, "numbers are not reused");
    assert_eq!(waiting(&store, "other"), [json!("old"), json!(0)]);
}

fn ended_logs_go_at_once_and_applied_rows_after_a_day(place: &Place) {
    let store = released(place);
    let at = |millis| Moment::from_unix_millis(millis);
    let keys = ["a", "b", "c", "d", "e"];
    let batch = keys.map(|key| change(key, 1, json!(key)));
    log(&store, "shop", &batch, at(1));
    assert_eq!(store.forget_applied(at(9 * DAY), 99).unwrap(), 0, "needed");
    store
        .save_release(&record(1), &[entry(EntryKind::Begun)])
        .unwrap();
    let batch = ["c", "x", "y", "z"].map(|key| change(key, 1, json!(key)));
    log(&store, "shop", &batch, at(2));
    assert_eq!(store.forget_applied(at(3), 3).unwrap(), 3, "a batch");
    assert_eq!(store.forget_applied(at(3), 3).unwrap(), 1, "c is new");
    store
        .applied("shop", store.log_top("shop").unwrap() - 1)
        .unwrap();
    for _ in 0..2 {
        assert_eq!(store.forget_applied(at(DAY), 99).unwrap(), 0, "fresh");
        assert_eq!(log(&store, "shop", &batch, at(DAY)), Some(0));
    }
    assert_eq!(store.forget_applied(at(DAY + 3), 99).unwrap(), 3);
    assert_eq!(waiting(&store, "shop"), [json!("z")]);
    assert_eq!(rows(&store), 1);
}

#[test]
fn first_schema_keeps_only_the_log_of_its_release() {
    let dir = tempfile::tempdir().unwrap();
    let db = schema::of_version(&dir.path().join(FILE), 1);
    let release = json!({
        "phase": { "phase": "stable", "share": 100 }, "target": 100, "turn": 1, "trips": [],
        "paused": null, "locked": null, "shared_fault": null, "unknown": null, "unknown_told": false,
        "observe_until": null,
    });
    db.execute(
        "INSERT INTO releases VALUES ('shop', 'v3', 'v2', 10, '[]', ?1)",
        [release.to_string()],
    )
    .unwrap();
    db.execute_batch(
        "INSERT INTO sync_log VALUES
            ('shop', 'a', 1, 900, 'v2', 'v1', '\"old\"', 1),
            ('shop', 'b', 2, 1, 'v3', 'v2', '\"applied\"', 1),
            ('shop', 'c', 3, 2, 'v3', 'v2', '\"waits\"', 1),
            ('gone', 'a', 1, 1, 'v2', 'v1', '\"gone\"', 1);
         INSERT INTO sync_state VALUES ('shop', 3, 2), ('gone', 1, 0);",
    )
    .unwrap();
    drop(db);
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(releases(&store).len(), 1);
    assert_eq!(waiting(&store, "shop"), [json!("waits")]);
    assert_eq!(rows(&store), 2);
    let change = |pk: &str, ts| Change {
        src_ver: "v3".to_owned(),
        dst_ver: "v2".to_owned(),
        ..change(pk, ts, json!("new"))
    };
    let batch = [change("a", 1), change("c", 1), change("d", 3)];
    assert_eq!(log(&store, "shop", &batch, NOW), Some(2));
    assert_eq!(store.log_top("shop").unwrap(), 5);
    drop(store);
    assert!(Store::open(dir.path()).is_ok(), "opening it again");
}

fn release_between_other_versions_has_another_log(place: &Place) {
    let store = released(place);
    log(&store, "shop", &[change("a", 1, json!(1))], NOW);
    let mut moved = record(1);
    moved.attempt.build_id = None;
    store.save_release(&moved, &[]).unwrap();
    assert_eq!(waiting(&store, "shop"), [json!(1)], "the same versions");
    moved.attempt.stable = "v0".to_owned();
    store.save_release(&moved, &[]).unwrap();
    assert!(waiting(&store, "shop").is_empty());
}

fn full_log_takes_nothing_new_until_changes_are_applied(place: &Place) {
    let settings = StoreSettings {
        sync_log_entries: 10,
        sync_log_bytes: 10_000,
        ..StoreSettings::default()
    };
    released(place).resign();
    let store = place.open_with(settings);
    let full = |service, batch: &[Change]| {
        let error = store.log(service, batch, NOW).unwrap_err();
        assert!(matches!(error, StoreError::SyncLogFull { .. }), "{error}");
        error.to_string()
    };
    let batch: Vec<Change> = (0..10)
        .map(|key| change(&key.to_string(), 1, json!(0)))
        .collect();
    assert_eq!(log(&store, "shop", &batch, NOW), Some(10));
    let next = [change("next", 1, json!(0))];
    let error = full("shop", &next);
    assert!(error.contains("the sync log of `shop`"), "{error}");
    assert_eq!(log(&store, "shop", &batch, NOW), Some(0), "sent again");
    assert_eq!(rows(&store), 10, "nothing of the refused batch is there");
    store.applied("shop", 1).unwrap();
    assert_eq!(log(&store, "shop", &next, NOW), Some(1));
    let large = [change("large", 1, json!("x".repeat(9_999)))];
    full("other", &large);
    let small = [change("large", 1, json!("x".repeat(9_000)))];
    assert_eq!(log(&store, "other", &small, NOW), Some(1));
}

fn largest_log_makes_room_when_it_is_applied(place: &Place) {
    let store = released(place);
    let fill =
        "WITH RECURSIVE name(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM name WHERE n < 100000)
        INSERT INTO sync_log (service, pk, seq, ts, src_ver, dst_ver, payload, received)
        SELECT 'shop', 'old-' || n, n, 1, 'v2', 'v1', '0', 5 FROM name";
    store.execute(fill).unwrap();
    let state = "INSERT INTO sync_state (service, top, applied) VALUES ('shop', 100000, 100000)";
    store.execute(state).unwrap();
    let next = [change("next", 1, json!(0))];
    assert_eq!(log(&store, "shop", &next, NOW), Some(1));
    assert_eq!(rows(&store), 1);
}

fn sync_logs_have_a_common_quota(place: &Place) {
    let settings = StoreSettings {
        sync_log_entries: 2,
        ..StoreSettings::default()
    };
    let store = place.open_with(settings);
    let batch = [change("a", 1, json!(0)), change("b", 1, json!(0))];
    for number in 0..5 {
        let service = format!("shop-{number}");
        let record = StoredRelease {
            service: service.clone(),
            ..record(1)
        };
        store.save_release(&record, &[]).unwrap();
        let logged = store.log(&service, &batch, NOW);
        assert_eq!(logged.is_ok(), number < 4, "{service}: {logged:?}");
    }
}

fn size_of_a_log_follows_its_rows(place: &Place) {
    let store = released(place);
    let size = || {
        let sum = |column| {
            let sql = format!("SELECT CAST(COALESCE(SUM({column}), 0) AS BIGINT) FROM sync_size");
            number(&store, &sql)
        };
        (sum("entries"), sum("bytes"))
    };
    log(&store, "shop", &[change("a", 1, json!("x"))], NOW);
    log(&store, "shop", &[change("a", 2, json!("xxx"))], NOW);
    log(&store, "shop", &[change("b", 2, json!("x"))], NOW);
    assert_eq!(size(), (2, 200 + 2 + 5 + 3));
    store.applied("shop", 99).unwrap();
    assert_eq!(
        store
            .forget_applied(NOW.after(Millis::from_secs(99_999)), 99)
            .unwrap(),
        2
    );
    assert_eq!(size(), (0, 0));
}

fn wrong_clock_of_a_writer_hides_no_later_change(place: &Place) {
    let store = released(place);
    let now = |later| NOW.after(Millis::new(later));
    let wrong = [change("a", u64::MAX, json!("wrong clock"))];
    let logged = store.log("shop", &wrong, now(0)).unwrap().unwrap();
    let expected = Logged {
        news: 1,
        ahead: vec!["a".to_owned()],
    };
    assert_eq!(logged, expected);
    let right = [change("a", now(7).unix_millis(), json!("right"))];
    assert_eq!(log(&store, "shop", &right, now(8)), Some(1));
    // The first writer did not get its answer.
    assert_eq!(log(&store, "shop", &wrong, now(9)), Some(0));
    assert_eq!(waiting(&store, "shop"), [json!("right")]);
    // The controller's clock is set back.
    let back = NOW.before(Millis::new(600_000));
    let later = [change("a", now(20).unix_millis(), json!("later"))];
    assert_eq!(log(&store, "shop", &later, back), Some(1));
    assert_eq!(waiting(&store, "shop"), [json!("later")]);
}

mod long {
    use super::*;

    on_both_databases!(largest_log_makes_room_when_it_is_applied);
}
