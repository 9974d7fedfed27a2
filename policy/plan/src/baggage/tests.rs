//! Cases and properties of W3C baggage.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;

/// Name, input, expected value.
type Case = (&'static str, &'static [u8], Option<&'static [u8]>);

fn merged(existing: &[&[u8]]) -> String {
    let mut out = b"left over".to_vec();
    merge(existing.iter().copied(), b"color", b"red", &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

#[test]
fn first_member_with_the_key_is_read() {
    let cases: [Case; 13] = [
        ("alone", b"color=red", Some(b"red")),
        ("second", b"a=1,color=red", Some(b"red")),
        ("spaces", b"a=1 , color = red ", Some(b"red")),
        ("properties", b"color=red;ttl=3;secret", Some(b"red")),
        (
            "property_of_another",
            b"a=1;color=blue,color=red",
            Some(b"red"),
        ),
        ("first_of_two", b"color=red,color=blue", Some(b"red")),
        ("encoded", b"color=%72ed", Some(b"%72ed")),
        ("empty_value", b"color=", Some(b"")),
        ("no_equals", b"color", None),
        ("no_equals_before_properties", b"color;a=1", None),
        ("other_case", b"Color=red", None),
        ("empty", b"", None),
        ("only_separators", b",,;=,", None),
    ];
    for (name, value, expected) in cases {
        assert_eq!(get(value, b"color"), expected, "{name}");
    }
}

#[test]
fn merged_member_is_first_and_others_are_unchanged() {
    let cases: [(&str, &[&[u8]], &str); 8] = [
        ("none", &[], "color=red"),
        ("empty", &[b""], "color=red"),
        ("others", &[b"a=1,b=2"], "color=red,a=1,b=2"),
        (
            "properties",
            &[b"a=1;p=%20; q,b = 2;r"],
            "color=red,a=1;p=%20; q,b = 2;r",
        ),
        (
            "replaced",
            &[b"a=1,color=blue;p=1,b=2"],
            "color=red,a=1,b=2",
        ),
        (
            "duplicates",
            &[b"color=blue,a=1", b"color = x,b=2"],
            "color=red,a=1,b=2",
        ),
        ("empty_members", &[b",a=1,, ,b=2,"], "color=red,a=1,b=2"),
        (
            "unreadable_member",
            &[b"a,color,b=2"],
            "color=red,a,color,b=2",
        ),
    ];
    for (name, existing, expected) in cases {
        assert_eq!(merged(existing), expected, "{name}");
    }
}

#[test]
fn keys_that_a_propagator_normalizes_are_replaced() {
    let cases: [(&str, &[u8]); 9] = [
        ("encoded", b"c%6Flor=gray"),
        ("encoded_in_lower_case", b"c%6flor=gray"),
        ("plus", b"+color=gray"),
        ("encoded_space", b"%20color%20=gray"),
        ("control_character", b"%1Fcolor=gray"),
        ("encoded_no_break_space", b"%C2%A0color=gray"),
        ("raw_no_break_space", b"\xa0color=gray"),
        ("upper_case", b"Color=gray"),
        ("properties", b"%63olor=gray;ttl=3"),
    ];
    for (name, member) in cases {
        assert_eq!(get(member, b"color"), None, "{name}");
        assert_eq!(count_spellings([member].into_iter(), b"color"), 1, "{name}");
        assert_eq!(merged(&[b"a=1", member]), "color=red,a=1", "{name}");
    }
}

#[test]
fn similar_keys_are_kept() {
    let others = "colors=1,my-color=2,colo=3,color%=4,a=color%3Dgray";
    assert_eq!(merged(&[others.as_bytes()]), format!("color=red,{others}"));
}

#[test]
fn list_is_cut_at_64_members() {
    let existing: Vec<String> = (0..70).map(|n| format!("k{n}=v")).collect();
    let list = merged(&[existing.join(",").as_bytes()]);
    assert_eq!(list.split(',').count(), 64);
    assert!(list.ends_with(",k62=v"));
}

#[test]
fn list_is_cut_at_8192_bytes_without_gaps() {
    // `color=red,a=` leaves 8180 bytes.
    let fits = format!("a={}", "x".repeat(8180));
    assert_eq!(merged(&[fits.as_bytes()]).len(), 8192);
    let too_long = format!("b={},c=1", "x".repeat(8181));
    assert_eq!(merged(&[too_long.as_bytes()]), "color=red");
}

#[cfg(not(target_arch = "wasm32"))]
mod properties {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_merged_within_the_limits(
            existing in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..6000), 0..4),
            commas in 0..100_usize,
        ) {
            let commas = "a=1,".repeat(commas);
            let mut out = Vec::new();
            let values = existing.iter().map(Vec::as_slice).chain([commas.as_bytes()]);
            merge(values, b"color", b"red", &mut out);
            prop_assert!(out.len() <= 8192 && out.split(|&byte| byte == b',').count() <= 64);
            prop_assert_eq!(get(&out, b"color"), Some(&b"red"[..]));
        }

        #[test]
        fn merging_twice_equals_merging_once(existing in "([a-c]|color)[= ;,]{0,2}[a-z0-9,;= ]{0,40}") {
            let once = merged(&[existing.as_bytes()]);
            prop_assert_eq!(merged(&[once.as_bytes()]), once);
        }

        #[test]
        fn no_spelling_of_the_key_survives(
            padding in "(\\+|%20|%09|%1F|%C2%A0|\u{a0}|\u{feff}){0,3}",
            key in "(c|C|%63)(o|%6f|%4F)(l|%6C)(o|O)(r|%72)",
        ) {
            let sent = format!("a=1,{padding}{key}{padding}=gray,b=2");
            prop_assert_eq!(merged(&[sent.as_bytes()]), "color=red,a=1,b=2");
        }

        #[test]
        fn other_members_keep_their_order(others in proptest::collection::vec("[a-f]=[a-z;= ]{0,9}[a-z]", 0..20)) {
            let list = merged(&[others.join(" , ").as_bytes()]);
            let kept: Vec<&str> = list.split(',').skip(1).collect();
            prop_assert_eq!(kept, others);
        }
    }
}
