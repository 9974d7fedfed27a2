use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// 2026-12-01 10:00 UTC.
const AT: u64 = 1_796_119_200_000;

fn dialect(zone: Option<&str>) -> Dialect {
    let clock = Clock {
        now_ms: AT + 86_400_000,
        zone: zone.map(|name| name.parse().unwrap()),
        format: None,
    };
    Dialect {
        clock,
        ..Dialect::default()
    }
}

/// Each row as `id unit value`, or as its problem.
fn rows(file: impl AsRef<[u8]>) -> String {
    let mut all = Vec::new();
    let done = read(file.as_ref(), &dialect(None), |place, row| {
        all.push(match row {
            Ok(row) => format!("{} {} {}", row.id, row.unit, row.value.unwrap_or(0.0)),
            Err(invalid) => format!("{place}: {}", invalid.error),
        });
        true
    });
    all.extend(done.err().map(|error| error.to_string()));
    all.join("|")
}

#[test]
fn every_format_gives_the_same_events() {
    let (a, b) = (
        r#"{"id":1,"event":"$buy","unit":" ann\r","value":"1259.90","currency":"EUR"}"#,
        r#"{"messageId":"2","event":"$buy","userId":null,"anonymousId":"bé","properties":{"value":-3}}"#,
    );
    let csv = "id,event,unit,value\n1,buy,ann,1259.9\n2,buy,bé,-3";
    for file in [
        format!(r#"{{"sent":1,"events":[{a},{b}]}}"#),
        format!("\u{feff} [{a},\n{b}]\n"),
        format!("{a}\r\n\r\n{b}"),
        format!("{}\n{b}", a.replace(',', ",\n")),
        csv.to_owned(), format!("// export\n{a}\n{b}\n"), format!("{}\nTotal,,,1256.9", csv.replace(",buy", ".0,buy")),
        csv.replace(',', "\t").replace('\n', "\r"),
        "\u{feff}sep=;\r\nOrders;;;\r\n\r\nEvent ID;Event;User ID;Value (EUR)\r\n1;buy;ann;1.259,90 €\r\n;;;\r\n2;buy;bé;-3,00\r\n".to_owned(),
        "id,event,unit,value,note\n=\"1\",buy, ann ,\"$1,259.90\",\"a\nb\"\nunit,id,event,value\nbé,2,buy,(3.00),,\n".to_owned(),
    ] {
        let utf16: Vec<u8> = file.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!([rows(&file), rows(utf16)], ["1 ann 1259.9|2 bé -3"; 2], "{file}");
    }
}

#[test]
fn what_is_ambiguous_or_damaged_is_named() {
    let endless = format!("id,event,unit\n1,a,\"{}", "x".repeat(MAX_ROW + 20_000));
    for (file, expected) in [
        (&b"id,event,customer\n1,a,b"[..], "no column for `unit`"),
        (b"id,event,unit,value,Value\n", "two columns"),
        (b"id,event,unit,value\n1,a,b,59,90\n2,a,b,1", "line 2: it has more cells"),
        (b"id,event,unit,value\r\n\r\n1,a,b,\"1,234\"", "line 3: `value` has a separator"),
        (b"id;event;unit;value\n1;a;b;1.234", "`value` has a separator"),
        (b"id,event,unit,value\n1,a,b,12%", "`value` is not a number"),
        (b"id,event,unit\n1,a,1.23457E+11", "`unit` was rounded"),
        (b"id,event,unit\n1,a,b\xe9", "`unit` is not UTF-8"),
        (b"id,event,unit,at\n1,a,b,", "missing field `at`"),
        (b"id,event,unit,note\n1,a,b,\"x\n2,a,b,y\n", "line 2: a quote is not closed"),
        (b"{\"id\":1,\"event\":\"a\",\"unit\":2}\n{\"id\":\n{\"id\":3,\"event\":\"a\",\"unit\":2}", "|3 2 0"),
        (b"[{\"id\":1,\"event\":\"a\",\"unit\":2},", "1 2 0|EOF"),
        (b"{\"event\":[]}", "neither the list `events`"),
        (b"PK\x03\x04", "save it as CSV"),
        (endless.as_bytes(), "longer than 4 MiB"),
    ] {
        assert!(rows(file).contains(expected), "{expected}: {}", rows(file));
    }
}

#[test]
fn time_stands_for_its_whole_resolution() {
    use time::TimeError::{Early, Invalid, NoZone};
    let read = |value: &Value, zone| dialect(zone).clock.read(value).map(|at| at.unwrap() - AT);
    for (value, zone, expected) in [
        (json!(AT / 1000), None, Ok(999)),
        (json!(AT as f64 / 1000.0 + 0.25), None, Ok(250)),
        (json!((AT + 5).to_string()), None, Ok(5)),
        (json!((AT + 5) * 1000), None, Ok(5)),
        (json!((AT + 5) * 1_000_000), None, Ok(5)),
        (
            json!("2026-12-01 10:00:00 UTC"),
            Some("Asia/Tokyo"),
            Ok(999),
        ),
        (json!("2026-12-01 11:00:00.120 +0100"), None, Ok(120)),
        (json!("2026-12-01T11:00+01:00"), None, Ok(59_999)),
        (json!("Tue, 01 Dec 2026 10:00:00 GMT"), None, Ok(999)),
        (json!("01.12.2026 11:00"), Some("Europe/Berlin"), Ok(59_999)),
        (json!("2026-12-01"), Some("UTC"), Ok(14 * 3_600_000 - 1)),
        (json!("2026-12-01 UTC"), None, Ok(14 * 3_600_000 - 1)),
        (json!("1 Dec 2026 GMT"), None, Ok(14 * 3_600_000 - 1)),
        (json!("20261201t100000Z"), None, Ok(999)),
        (json!("20261201 100000 UTC"), None, Ok(999)),
        (json!("2026-12-01 10:00:00"), None, Err(NoZone)),
        (json!("12/01/2026 10:00"), Some("UTC"), Err(Invalid)),
        (json!("46357.4"), None, Err(Early)),
    ] {
        assert_eq!(read(&value, zone), expected, "{value}");
    }
}

#[test]
fn every_spelling_of_a_date_is_the_whole_day() {
    let mut clock = dialect(Some("UTC")).clock;
    let day = clock.read(&json!("2026-10-05"));
    assert_eq!(clock.read(&json!("05-OCT-2026")), day);
    for (format, text) in [
        ("%d%b%Y", "05OCT2026"),
        ("%F %:z", "2026-10-05 +00:00"),
        ("%Y%m%d", "20261005"),
    ] {
        clock.format = Some(format.to_owned());
        assert_eq!(clock.read(&json!(text)), day, "{text}");
    }
}

#[test]
fn time_under_an_unknown_name_is_asked_for() {
    for (name, value, is_time) in [
        ("created", "1600000000", true),
        ("paid_at", "", true),
        ("Created date (UTC)", "2026-11-01 10:00", true),
        ("orderDate", "46357", true),
        ("Bezahlt", "01.11.2026", true),
        ("Paid", "11/1/26 9:00", true),
        ("when", "1796119200000", true),
        ("time_on_page", "12", false),
        ("sku", "4006381333931", false),
        ("app", "1.2.3", false),
        ("format", "", false),
    ] {
        let export = Dialect {
            is_export: true,
            ..dialect(None)
        };
        let csv = format!("id,event,unit,{name}\n1,a,b,{value}");
        let json = json!({ "id": 1, "event": "a", "unit": "b", "properties": { name: value } })
            .to_string();
        assert_eq!(rows(&json), "1 b 0", "a live event happens now");
        for file in [csv, json] {
            let found = read(file.as_bytes(), &export, |_, row| row.is_ok());
            assert_eq!(
                found.is_err_and(|error| error.to_string().contains(&format!("at={name}"))),
                is_time,
                "{file}"
            );
        }
    }
}

proptest! {
    #[test]
    fn every_line_of_a_table_is_an_event_or_a_problem(lines in prop::collection::vec("x[a-c0-9,;. é€(:+-]{0,24}", 1..8)) {
        let found = rows(format!("id,event,unit,value,at\n{}", lines.join("\n")));
        prop_assert_eq!(found.split('|').count(), lines.len());
    }

    #[test]
    fn amount_is_read_in_any_locale(thousands in 1..1000_u32, cents in 0..100_000_u32, marks in prop::sample::select(&[(",", "."), (".", ","), ("\u{a0}", ","), ("'", "."), ("", ",")])) {
        let text = format!("{thousands}{}{:03}{}{:02}", marks.0, cents / 100, marks.1, cents % 100);
        prop_assert_eq!(number::read(&json!(text), None), Ok(Some(f64::from(thousands * 100_000 + cents) / 100.0)));
    }
}
