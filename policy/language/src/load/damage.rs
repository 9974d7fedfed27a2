//! Why a text cannot be read as YAML, with the fix. No message quotes the text: the secrets of a damaged file are unknown.

use serde_json::Value;
use serde_saphyr::granit_parser::{ErrorKind, ScanError};

use super::yaml_node::Position;
use crate::text::{is_odd_space, lines};

/// Maps and lists inside each other.
pub(super) const MAX_DEPTH: usize = 64;
/// Enough for 100,000 routes, and little enough to protect the memory. A key or a value is one event, a map or a list two.
pub(super) const MAX_EVENTS: usize = 8_000_000;
/// The events that all aliases of a file stand for.
pub(super) const MAX_REPEATED: usize = 1_000_000;
/// The text of all keys and values, with what aliases stand for.
pub(super) const MAX_BYTES: usize = 64 << 20;
/// Each odd space that [`misplaced_space`] tries costs one pass over the file.
const MAX_TRIED: usize = 32;

pub(super) struct Damage {
    pub(super) at: Position,
    pub(super) cause: Cause,
}

pub(super) enum Cause {
    Syntax(Box<ScanError>),
    Depth,
    Size,
    Expansion,
    /// An alias inside its own anchor.
    Circle,
    NoAnchor,
    /// A map or a list as a key.
    Key,
}

impl Cause {
    pub(super) fn message(&self) -> String {
        match self {
            Self::Syntax(error) => syntax(error),
            Self::Depth => format!(
                "maps and lists are nested more than {MAX_DEPTH} deep: check the indentation and the brackets, or merge fewer maps in a chain"
            ),
            Self::Size => format!(
                "the file has more than {MAX_EVENTS} values or {} MiB of text, with what its aliases stand for: split it into several",
                MAX_BYTES >> 20
            ),
            Self::Expansion => format!(
                "the aliases up to here stand for more than {MAX_REPEATED} values: use fewer aliases inside anchors, or split the file"
            ),
            Self::Circle => "this alias is inside the anchor that it names, so the value would contain itself: remove the alias, or name another anchor".to_owned(),
            Self::NoAnchor => "this alias has no anchor: write `&name` before `*name` in the same document, or put a text that begins with `*` in quotes".to_owned(),
            Self::Key => "a map or a list cannot be a key: fill in a placeholder like `{{ name }}`, or put the text in quotes".to_owned(),
        }
    }
}

fn syntax(error: &ScanError) -> String {
    match error.kind() {
        ErrorKind::UnknownAnchor => Cause::NoAnchor.message(),
        ErrorKind::RecursionLimitExceeded => Cause::Depth.message(),
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabInPlainScalar => "YAML allows no tab here: write spaces".to_owned(),
        ErrorKind::MappingValueNotAllowed | ErrorKind::InvalidColonPlacement => "a `:` cannot be here: check the indentation and the space after each colon up to this line, or put a text with `: ` in quotes".to_owned(),
        ErrorKind::BomInsideDocument => "a byte order mark is inside the document, as after joining two files: remove it, or write a line `---` before it".to_owned(),
        ErrorKind::UnexpectedCharacter { character: '`' } => "YAML allows no backtick here: remove the fence of a Markdown block, or put the text in quotes".to_owned(),
        _ => error.info(),
    }
}

/// The character outside comments that looks like a space and is nearest to a line.
pub(super) fn odd_space_near(text: &str, line: u32) -> Option<(Position, char)> {
    let found = (1..).zip(lines(text)).filter_map(|(line, text)| {
        let mut characters = (1..).zip(text.chars()).take_while(|(_, it)| *it != '#');
        let (column, space) = characters.find(|(_, it)| is_odd_space(*it))?;
        Some((Position { line, column }, space))
    });
    found.min_by_key(|(at, _)| at.line.abs_diff(line))
}

/// What to do about such a character.
pub(super) fn odd_space(space: char) -> String {
    let name = match space {
        '\u{a0}' | '\u{202f}' => "a no-break space",
        _ => "an invisible character",
    };
    let code = u32::from(space);
    format!(
        "has {name} (U+{code:04X}), which YAML reads as a letter: delete it, or type an ordinary space"
    )
}

/// For any YAML: the place of a character that looks like a space and changes the structure, with the fix. Inside a text
/// or a comment it does no harm.
pub fn misplaced_space(text: &str) -> Option<String> {
    let cleaned = |text: &str| {
        let visible = text.replace(|it| is_odd_space(it) && !it.is_whitespace(), "");
        visible.replace(is_odd_space, " ")
    };
    let read = |text: String| {
        let documents: Vec<Value> = serde_saphyr::from_multiple(&text).ok()?;
        Some(cleaned(&Value::from(documents).to_string()))
    };
    let text = text.trim_start_matches('\u{feff}');
    text.find(is_odd_space)?;
    let meant = read(cleaned(text))?;
    let spaces = text.char_indices().filter(|(_, it)| is_odd_space(*it));
    spaces.take(MAX_TRIED).find_map(|(at, space)| {
        let before = text.get(..at)?;
        let after = text.get(at + space.len_utf8()..)?;
        let alone = read(format!("{}{space}{}", cleaned(before), cleaned(after)));
        let line = before.split('\n').count();
        let column = before.rsplit('\n').next()?.chars().count() + 1;
        (alone.as_ref() != Some(&meant))
            .then(|| format!("line {line}, column {column} {}", odd_space(space)))
    })
}
