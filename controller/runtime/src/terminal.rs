//! Text from others in a terminal or a log. A line break or an escape sequence in it could forge a line, and a character
//! that changes the direction of writing could hide one.

pub mod exemplar;

use std::borrow::Cow;

/// Whether a character has an effect instead of a shape.
pub fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        )
}

/// The text in one line, with `\u{1b}` for ESC.
pub fn escaped(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_invisible) {
        return text.into();
    }
    let mut shown = String::new();
    for character in text.chars() {
        match is_invisible(character) {
            true => shown.extend(character.escape_unicode()),
            false => shown.push(character),
        }
    }
    shown.into()
}

/// Several lines, or JSON, with `\u001b` for ESC. JSON stays JSON. CI runners execute `##[…]` anywhere in a line, so that is
/// escaped too.
pub fn escaped_lines(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character != '\n' && is_invisible(character) {
            true => shown.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => shown.push(character),
        }
    }
    shown
        .replace("##[", r"#\u0023[")
        .replace("##vso[", r"#\u0023vso[")
        .replace("##teamcity[", r"#\u0023teamcity[")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_json_stays_json() {
        let value = serde_json::json!({ "a": "\u{9b}2J\u{7f}\u{202e}\u{1b}[2J\nö" });
        let shown = escaped_lines(&serde_json::to_string_pretty(&value).unwrap());
        assert!(!shown.replace('\n', "").contains(is_invisible), "{shown}");
        let read: serde_json::Value = serde_json::from_str(&shown).unwrap();
        assert_eq!(read, value);
    }

    #[test]
    fn commands_of_ci_runners_stay_text() {
        let text = "a ###[error]b ##vso[task.complete]";
        let shown = escaped_lines(&serde_json::to_string(text).unwrap());
        assert!(
            !shown.contains("##[") && !shown.contains("##vso["),
            "{shown}"
        );
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
    }

    #[test]
    fn only_characters_without_a_shape_are_escaped() {
        for (text, expected) in [
            ("Zoë: 20 % → 50 %, 好", "Zoë: 20 % → 50 %, 好"),
            ("a\nb\tc\r", "a\\u{a}b\\u{9}c\\u{d}"),
            ("\x1b[31mred\u{9b}0m", "\\u{1b}[31mred\\u{9b}0m"),
            ("abc\u{202e}cba", "abc\\u{202e}cba"),
        ] {
            assert_eq!(escaped(text), expected);
        }
    }
}
