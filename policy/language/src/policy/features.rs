//! A group's features in the format of `x-ombre-features`: members of a JSON object in ASCII.

use std::collections::BTreeMap;

use super::names::check_name;
use crate::raw::Feature;
use crate::report::Field;

/// The most bytes of features that a group may send: they are part of every request.
const MAX_GROUP_BYTES: usize = 1024;

/// The members without the braces: those of all layers go into one object.
pub(crate) fn members(features: &BTreeMap<String, Feature>) -> String {
    member_list(features).join(",")
}

/// Each feature as `"name":value`.
pub(crate) fn member_list(features: &BTreeMap<String, Feature>) -> Vec<String> {
    let members = features.iter().map(|(name, value)| {
        let value = match value {
            Feature::Flag(flag) => flag.to_string(),
            Feature::Text(text) => json_text(text),
            Feature::Null => "null".to_owned(),
        };
        format!("{}:{value}", json_text(name))
    });
    members.collect()
}

/// Checks the names and the size of one group's features.
pub(crate) fn check_group(at: &Field<'_>, features: &BTreeMap<String, Feature>) {
    for name in features.keys() {
        check_name(&at.key(name), name);
    }
    let size = members(features).len();
    if size > MAX_GROUP_BYTES {
        at.error(format!(
            "take {size} bytes in the header: at most {MAX_GROUP_BYTES} are allowed for a group"
        ));
    }
}

fn json_text(text: &str) -> String {
    let mut out = String::from("\"");
    for unit in text.encode_utf16() {
        match char::from_u32(u32::from(unit)) {
            Some(plain @ (' '..='!' | '#'..='[' | ']'..='~')) => out.push(plain),
            _ => out.push_str(&format!("\\u{unit:04x}")),
        }
    }
    out.push('"');
    out
}
