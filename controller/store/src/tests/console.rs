//! What the store keeps for the console: sessions and series.

use super::*;
use SessionKind::{Browser, Link};

on_both_databases!(
    link_is_taken_once_and_is_no_session,
    sessions_are_bounded_for_each_principal,
    restore_brings_no_session_back,
    series_are_kept_for_seven_days,
    series_are_bounded_over_all_services,
);

fn minute(number: u64) -> Moment {
    Moment::from_unix_millis(number * 60_000)
}

fn session(principal: &str, expires: u64) -> StoredSession {
    StoredSession {
        principal: principal.to_owned(),
        identity: "{}".to_owned(),
        expires: minute(expires),
    }
}

fn row(service: &str, at: u64, point: u8) -> SeriesRow {
    SeriesRow {
        service: service.to_owned(),
        at: minute(at),
        point: vec![point],
    }
}

fn link_is_taken_once_and_is_no_session(place: &Place) {
    let (store, link) = (place.open(), session("ann", 5));
    store.save_session(Link, "a", &link, minute(0)).unwrap();
    assert_eq!(store.session(Browser, "a").unwrap(), None);
    assert_eq!(store.take_session(Browser, "a").unwrap(), None);
    assert_eq!(store.take_session(Link, "a").unwrap(), Some(link));
    assert_eq!(store.take_session(Link, "a").unwrap(), None);
}

fn sessions_are_bounded_for_each_principal(place: &Place) {
    let store = place.open();
    let save = |hash: &str, session| {
        store
            .save_session(Browser, hash, &session, minute(1))
            .unwrap()
    };
    save("ended", session("bob", 1));
    save("of bob", session("bob", 2));
    for number in 0..=100 {
        save(&number.to_string(), session("ann", 10 + number));
    }
    for (hash, is_kept) in [
        ("ended", false),
        ("of bob", true),
        ("0", false),
        ("1", true),
        ("100", true),
    ] {
        assert_eq!(
            store.session(Browser, hash).unwrap().is_some(),
            is_kept,
            "{hash}"
        );
    }
}

fn restore_brings_no_session_back(place: &Place) {
    let earlier = Place::sqlite();
    earlier
        .open()
        .save_session(Browser, "a", &session("ann", 5), minute(0))
        .unwrap();
    let backup = earlier.dir.path().join("backup");
    Store::backup(earlier.dir.path(), &backup).unwrap();
    let store = place.open();
    match place.address() {
        Some(server) => Store::restore_postgres(&server, &backup).unwrap(),
        None => Store::restore(place.dir.path(), &backup).unwrap(),
    }
    assert_eq!(store.session(Browser, "a").unwrap(), None);
}

fn series_are_kept_for_seven_days(place: &Place) {
    let store = place.open();
    let mut rows: Vec<_> = (0..250)
        .map(|number| row(&format!("s{number}"), 1, number))
        .collect();
    rows.push(row("s249", 2, 7));
    store.save_series(&rows, minute(2)).unwrap();
    assert_eq!(store.series("s249", minute(0)).unwrap(), [[249], [7]]);
    assert_eq!(store.series("s249", minute(1)).unwrap(), [[7]]);
    let later = 7 * 24 * 60 + 2;
    store
        .save_series(&[row("s249", later, 8)], minute(later))
        .unwrap();
    assert_eq!(store.series("s249", minute(0)).unwrap(), [[7], [8]]);
    assert!(store.series("s0", minute(0)).unwrap().is_empty());
}

fn series_are_bounded_over_all_services(place: &Place) {
    let store = place.open();
    let rows = [row("shop", 1, 1), row("shop", 2, 2), row("pay", 2, 3)];
    store.save_series(&rows, minute(2)).unwrap();
    store
        .execute("UPDATE series SET id = 1008000 WHERE service = 'pay'")
        .unwrap();
    store.save_series(&[row("pay", 3, 4)], minute(3)).unwrap();
    assert_eq!(store.series("shop", minute(0)).unwrap(), [[2]]);
}
