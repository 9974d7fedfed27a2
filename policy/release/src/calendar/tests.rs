//! Windows and blackouts at their edges, and where the clock on the wall is changed.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;

fn at(text: &str) -> Moment {
    moment(text.parse().unwrap())
}

fn window(days: &str, from: &str, to: &str, zone: &str) -> Window {
    Window {
        days: Days::named(&[days.to_owned()]).unwrap(),
        from: from.parse().unwrap(),
        to: to.parse().unwrap(),
        zone: zone.parse().unwrap(),
    }
}

fn calendar(windows: &[Window]) -> Calendar {
    Calendar {
        windows: windows.to_vec(),
        blackouts: Vec::new(),
    }
}

/// What a calendar says of a moment: whether it is open, and when it opens.
fn answer(calendar: &Calendar, text: &str) -> (bool, Option<String>) {
    let now = at(text);
    let opens = calendar.opens(now);
    let opens = opens.and_then(timestamp).map(|at| at.to_string());
    (calendar.closed(now).is_none(), opens)
}

#[test]
fn windows_open_by_the_clock_on_the_wall() {
    let office = window("mon-fri", "09:00", "17:00", "Europe/Berlin");
    let night = window("fri", "22:00", "06:00", "Europe/Berlin");
    let weekend = window("sat-mon", "00:00", "24:00", "UTC");
    // On 2026-03-29 the hour from 02:00 is left out, on 2026-10-25 it comes twice.
    let early = window("sun", "02:15", "02:45", "Europe/Berlin");
    let half_past = window("sun", "02:30", "04:00", "Europe/Berlin");
    for (name, window, now, is_open, opens) in [
        (
            "winter",
            &office,
            "2026-12-22T07:59:59Z",
            false,
            "2026-12-22T08:00:00Z",
        ),
        (
            "winter",
            &office,
            "2026-12-22T08:00:00Z",
            true,
            "2026-12-22T08:00:00Z",
        ),
        (
            "summer",
            &office,
            "2026-07-01T07:00:00Z",
            true,
            "2026-07-01T07:00:00Z",
        ),
        (
            "its end",
            &office,
            "2026-07-01T15:00:00Z",
            false,
            "2026-07-02T07:00:00Z",
        ),
        (
            "weekend",
            &office,
            "2026-03-27T16:00:00Z",
            false,
            "2026-03-30T07:00:00Z",
        ),
        (
            "before midnight",
            &night,
            "2026-12-25T21:00:00Z",
            true,
            "2026-12-25T21:00:00Z",
        ),
        (
            "after midnight",
            &night,
            "2026-12-26T04:59:00Z",
            true,
            "2026-12-26T04:59:00Z",
        ),
        (
            "morning",
            &night,
            "2026-12-26T05:00:00Z",
            false,
            "2027-01-01T21:00:00Z",
        ),
        (
            "the night before",
            &night,
            "2026-12-25T03:00:00Z",
            false,
            "2026-12-25T21:00:00Z",
        ),
        (
            "over the end of the week",
            &weekend,
            "2026-12-28T23:59:00Z",
            true,
            "2026-12-28T23:59:00Z",
        ),
        (
            "after it",
            &weekend,
            "2026-12-29T00:00:00Z",
            false,
            "2027-01-02T00:00:00Z",
        ),
        (
            "hour left out",
            &early,
            "2026-03-29T00:59:00Z",
            false,
            "2026-04-05T00:15:00Z",
        ),
        (
            "just after it",
            &early,
            "2026-03-29T01:00:00Z",
            false,
            "2026-04-05T00:15:00Z",
        ),
        (
            "half of it left out",
            &half_past,
            "2026-03-29T00:59:00Z",
            false,
            "2026-03-29T01:00:00Z",
        ),
        (
            "hour for the first time",
            &early,
            "2026-10-25T00:30:00Z",
            true,
            "2026-10-25T00:30:00Z",
        ),
        (
            "between both",
            &early,
            "2026-10-25T00:50:00Z",
            false,
            "2026-10-25T01:15:00Z",
        ),
        (
            "hour for the second time",
            &early,
            "2026-10-25T01:30:00Z",
            true,
            "2026-10-25T01:30:00Z",
        ),
    ] {
        let found = answer(&calendar(std::slice::from_ref(window)), now);
        assert_eq!(found, (is_open, Some(opens.to_owned())), "{name}, {now}");
    }
}

#[test]
fn blackouts_close_windows() {
    let berlin: Zone = "Europe/Berlin".parse().unwrap();
    let blackout = |from, to| {
        let (from, to) = (berlin.moment(from).unwrap(), berlin.moment(to).unwrap());
        Blackout::between(from, to, "holidays".to_owned())
    };
    let mut open = calendar(&[window("mon-fri", "09:00", "17:00", "Europe/Berlin")]);
    open.blackouts = vec![
        blackout("2026-12-24", "2027-01-03").unwrap(),
        blackout("2027-01-04T08:00", "2027-01-04T11:30").unwrap(),
    ];
    assert_eq!(open.closed(at("2026-12-23T12:00:00Z")), None);
    let holidays = Some(Closed::Blackout("holidays"));
    assert_eq!(open.closed(at("2026-12-23T23:00:00Z")), holidays);
    let (_, opens) = answer(&open, "2026-12-25T12:00:00Z");
    assert_eq!(opens.as_deref(), Some("2027-01-04T10:30:00Z"));
    assert_eq!(
        blackout("2027-01-04", "2027-01-03"),
        Err(CalendarError::Order)
    );
    assert_eq!(
        blackout("2027-01-04T08:00", "2027-01-04T08:00"),
        Err(CalendarError::Order)
    );
    let utc = blackout("2026-12-24T00:00:00Z", "2026-12-24T12:00:00+02:00").unwrap();
    assert_eq!(utc.until, at("2026-12-24T10:00:00Z"));
    // This hour comes twice: it ends with the second.
    let doubled = blackout("2026-10-25T02:15", "2026-10-25T02:30").unwrap();
    assert_eq!(doubled.from, at("2026-10-25T00:15:00Z"));
    assert_eq!(doubled.until, at("2026-10-25T01:30:00Z"));
}

#[test]
fn calendar_without_windows_is_open() {
    let always = Calendar::default();
    assert_eq!(always.closed(Moment::default()), None);
    // One that never opens has no next opening.
    let never = calendar(&[Window {
        days: Days::named(&[]).unwrap(),
        ..window("mon", "09:00", "10:00", "UTC")
    }]);
    assert_eq!(answer(&never, "2026-12-22T08:00:00Z"), (false, None));
}

#[test]
fn texts_without_a_meaning_are_refused() {
    let day = |text: &str| Days::named(&[text.to_owned()]).is_err();
    assert!(day("mo") && day("mon-") && day("") && !day("sun"));
    for text in ["9:0", "25:00", "09:60", "09:00:30", "2026-12-24T09:00", ""] {
        assert!(text.parse::<TimeOfDay>().is_err(), "{text}");
    }
    assert!("Europe/Bonn".parse::<Zone>().is_err() && "utc".parse::<Zone>().is_ok());
    for text in [
        "24.12.2026",
        "2026-13-01",
        "2026-12-24T25:00",
        "tomorrow",
        "",
    ] {
        assert!(Zone::UTC.moment(text).is_err(), "{text}");
    }
}
