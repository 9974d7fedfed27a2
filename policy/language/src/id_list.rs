//! Reads lists of ids: one a line, as editors, shells and spreadsheets save them. It splits no columns and removes no
//! quotes, because an id may contain both; it reports them.

use std::fmt;

use ombre_plan::hash::is_unit;

use crate::text::{is_comment, lines, trim};

/// An id of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Id<'t> {
    /// Its line, counted from 1.
    pub line: u64,
    /// The id, without spaces around it.
    pub text: &'t str,
}

/// A line that cannot be an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} has {}", describe(*character))]
pub(crate) struct IdError {
    /// The line, counted from 1.
    pub line: u64,
    /// The character that no id has.
    pub character: char,
}

/// Why a line is probably not the id that requests carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// It is longer than the id of a request may be.
    Long,
    /// It begins with `#`, and no space follows.
    Hash,
    /// It has `,` or `;`, like a row of CSV.
    Columns,
    /// It is in quotes.
    Quotes,
    /// It begins with `=`, like a formula of a spreadsheet.
    Formula,
    /// It looks like `1.23E+11`, which a spreadsheet makes of a long number.
    Rounded,
    /// It is the first line, and looks like the name of a column.
    Header,
}

/// The doubts about a list: one entry for each kind, however long the list is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Doubts(Vec<DoubtfulLines>);

/// The lines with one kind of doubt. It prints as a sentence with cause and fix, which quotes no id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DoubtfulLines {
    /// The kind.
    pub doubt: Doubt,
    /// The first of the lines.
    pub line: u64,
    /// How many there are.
    pub count: u64,
}

/// The ids of a text, in its order and with repetitions. Empty lines and comments are skipped. A comment begins with
/// `#` and a space, or has only `#`: `#1001` is an id.
pub(crate) fn ids(text: &str) -> impl Iterator<Item = Result<Id<'_>, IdError>> {
    let numbered = (1..).zip(lines(text));
    numbered.filter_map(|(line, text)| Id::of_line(line, text).transpose())
}

impl<'t> Id<'t> {
    pub(crate) fn of_line(line: u64, text: &'t str) -> Result<Option<Self>, IdError> {
        let text = trim(text);
        if text.is_empty() || is_comment(text) {
            return Ok(None);
        }
        let is_refused = |it: &char| it.is_control() || *it == char::REPLACEMENT_CHARACTER;
        match text.chars().find(is_refused) {
            Some(character) => Err(IdError { line, character }),
            None => Ok(Some(Self { line, text })),
        }
    }

    /// Why this is probably not the id that requests carry.
    pub fn doubt(&self) -> Option<Doubt> {
        let text = self.text;
        let is_in = |(open, close): (char, char)| text.starts_with(open) && text.ends_with(close);
        Some(match text {
            _ if !is_unit(text.as_bytes()) => Doubt::Long,
            _ if text.starts_with('#') => Doubt::Hash,
            _ if text.contains([',', ';']) => Doubt::Columns,
            _ if [('"', '"'), ('\'', '\''), ('“', '”')]
                .into_iter()
                .any(is_in) =>
            {
                Doubt::Quotes
            }
            _ if text.starts_with('=') => Doubt::Formula,
            _ if text.contains("E+") && text.parse::<f64>().is_ok() => Doubt::Rounded,
            _ if self.line == 1 && is_column_name(text) => Doubt::Header,
            _ => return None,
        })
    }
}

fn is_column_name(text: &str) -> bool {
    let name = text.to_ascii_lowercase().replace(['_', '-', ' '], "");
    let subject = name.strip_suffix("id").or_else(|| name.strip_suffix("ids"));
    let subjects = [
        "", "u", "uu", "user", "tenant", "customer", "account", "org",
    ];
    subject.is_some_and(|subject| subjects.contains(&subject))
}

fn describe(character: char) -> String {
    match character {
        '\t' => {
            "a tab, like a row of a table: keep only the column of the ids (`cut -f1`)".to_owned()
        }
        '\0' | char::REPLACEMENT_CHARACTER => {
            "bytes that are not UTF-8 text: save the list as UTF-8".to_owned()
        }
        other => format!(
            "the control character U+{:04X}, which no id has: remove it",
            u32::from(other)
        ),
    }
}

impl Doubts {
    /// Takes note of the doubt about an id, if there is one.
    pub fn check(&mut self, id: &Id<'_>) {
        let Some(doubt) = id.doubt() else { return };
        match self.0.iter_mut().find(|lines| lines.doubt == doubt) {
            Some(lines) => lines.count += 1,
            None => self.0.push(DoubtfulLines {
                doubt,
                line: id.line,
                count: 1,
            }),
        }
    }

    /// The kinds, in the order of their first lines.
    pub fn iter(&self) -> impl Iterator<Item = &DoubtfulLines> {
        self.0.iter()
    }
}

impl fmt::Display for DoubtfulLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        if self.count > 1 {
            write!(f, " (and {} more)", self.count - 1)?;
        }
        f.write_str(match self.doubt {
            Doubt::Long => " is longer than the 256 bytes of an id: write one id a line",
            Doubt::Hash => " begins with `#` and counts as an id: for a comment, write a space after the `#`",
            Doubt::Columns => " looks like CSV, and the whole line counts as the id: keep only the column of the ids",
            Doubt::Quotes => " is in quotes, which count as part of the id: remove them unless requests carry them",
            Doubt::Formula => " looks like a formula of a spreadsheet, and counts as the id: export the values",
            Doubt::Rounded => " looks like a number that a spreadsheet has rounded: export the column as text",
            Doubt::Header => " looks like the name of a column, and counts as an id: remove it",
        })
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn ids_have_their_lines_and_no_stray_spaces() {
        let text = "\u{feff}# testers\r\n\r\nann \r\n\t007\u{a0}\n  \n####\n#1001\rvan dijk";
        let found: Vec<_> = ids(text).flatten().map(|id| (id.line, id.text)).collect();
        assert_eq!(
            found,
            [(3, "ann"), (4, "007"), (7, "#1001"), (8, "van dijk")]
        );
    }

    #[test]
    fn control_characters_are_refused_with_the_line() {
        for (line, expected) in [
            ("ann\tDE", "line 2 has a tab"),
            ("\u{1b}[31mann", "line 2 has the control character U+001B"),
            ("a\u{9b}n", "line 2 has the control character U+009B"),
            ("a\0n", "line 2 has bytes that are not UTF-8"),
        ] {
            let error = ids(&format!("bob\n{line}")).find_map(Result::err).unwrap();
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn what_looks_like_csv_is_a_doubt() {
        for (text, expected) in [
            ("ann,DE", Some(Doubt::Columns)),
            ("ann;", Some(Doubt::Columns)),
            ("\"ann\"", Some(Doubt::Quotes)),
            ("'ann'", Some(Doubt::Quotes)),
            ("=1+1", Some(Doubt::Formula)),
            ("1.23E+11", Some(Doubt::Rounded)),
            ("User ID", Some(Doubt::Header)),
            ("#ann", Some(Doubt::Hash)),
            (&"x".repeat(257), Some(Doubt::Long)),
            ("auth0|5f7c", None),
            ("o'brien@example.com", None),
            ("david", None),
            ("1e3", None),
        ] {
            assert_eq!(Id { line: 1, text }.doubt(), expected, "{text}");
        }
    }

    #[test]
    fn doubts_of_one_kind_make_one_sentence() {
        let mut doubts = Doubts::default();
        ids("ann\na,1\nb,2\nc,3")
            .flatten()
            .for_each(|id| doubts.check(&id));
        let said: Vec<_> = doubts.iter().map(ToString::to_string).collect();
        assert!(matches!(&*said, [only] if only.starts_with("line 2 (and 2 more) looks like CSV")));
    }

    #[cfg(not(target_arch = "wasm32"))]
    proptest::proptest! {
        #[test]
        fn an_id_is_a_list_of_itself(text in "(.|[\r\n\t #]){0,40}") {
            for id in ids(&text).flatten() {
                assert_eq!(ids(id.text).collect::<Vec<_>>(), [Ok(Id { line: 1, ..id })]);
            }
        }
    }
}
