//! Finds what YAML reads otherwise than its author probably expects. A note changes neither the meaning of a file nor an
//! exit code.

use std::collections::BTreeMap;

use super::damage::odd_space;
use super::extensions::is_extension;
use super::yaml_node::{Position, YamlNode, YamlValue};
use crate::problem::Problem;
use crate::report::Field;
use crate::text::is_odd_space;

/// YAML 1.1 has more words for booleans than `true` and `false`.
const TRUE: [&str; 3] = ["y", "yes", "on"];
const FALSE: [&str; 3] = ["n", "no", "off"];

/// Reports the notes of a valid document. A value that several aliases repeat gets one, where it is written.
pub(super) fn check(at: &Field<'_>, root: &YamlNode<'_>) {
    let mut walk = Walk::default();
    walk.visit(root);
    let notes = walk
        .found
        .into_iter()
        .map(|(position, (path, message))| Problem {
            line: Some(position.line.into()),
            column: Some(position.column.into()),
            ..Problem::of_field(&at.place.file, path, message)
        });
    at.report.notes.borrow_mut().extend(notes);
}

enum Step<'n> {
    Key(&'n str),
    Index(usize),
}

#[derive(Default)]
struct Walk<'n> {
    steps: Vec<Step<'n>>,
    /// Path and message.
    found: BTreeMap<Position, (String, String)>,
}

impl<'n> Walk<'n> {
    fn visit(&mut self, node: &'n YamlNode<'_>) {
        match &node.value {
            YamlValue::Map(entries) => {
                for (key, inner) in entries.iter() {
                    if !(self.steps.is_empty() && is_extension(key)) {
                        self.enter(Step::Key(key), inner);
                    }
                }
            }
            YamlValue::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.enter(Step::Index(index), item);
                }
            }
            YamlValue::Leaf(..) if self.found.len() >= super::MAX_PROBLEMS => {}
            YamlValue::Leaf(..) => {
                if let Some(message) = note(&self.steps, node) {
                    let path = self.path();
                    self.found.entry(node.at).or_insert((path, message));
                }
            }
        }
    }

    fn enter(&mut self, step: Step<'n>, node: &'n YamlNode<'_>) {
        self.steps.push(step);
        self.visit(node);
        self.steps.pop();
    }

    fn path(&self) -> String {
        let steps = self.steps.iter().map(|step| match step {
            Step::Key(key) => format!(".{key}"),
            Step::Index(index) => format!("[{index}]"),
        });
        steps.collect::<String>().trim_start_matches('.').to_owned()
    }
}

fn note(steps: &[Step<'_>], node: &YamlNode<'_>) -> Option<String> {
    let text = node.plain()?;
    let mut ends = text
        .chars()
        .next()
        .into_iter()
        .chain(text.chars().next_back());
    if let Some(space) = ends.find(|it| is_odd_space(*it)) {
        return Some(odd_space(space));
    }
    match steps {
        [.., Step::Key("features"), Step::Key(_)] => boolean(text),
        [.., Step::Key("degrade")] if node.is_null() => Some(
            "is empty, which counts as no `degrade`, so there is no automatic rollback: write `degrade: {}` for the defaults, or remove the line".to_owned(),
        ),
        [.., Step::Key(key)] if text.is_empty() => Some(format!(
            "is empty, which counts as no `{key}`: write its value, or `{{}}` for a block with its defaults, or remove the line"
        )),
        _ => None,
    }
}

fn boolean(word: &str) -> Option<String> {
    let value = is_among(word, &TRUE);
    (value || is_among(word, &FALSE)).then(|| {
        format!("YAML reads `{word}` as a boolean, so the upstream gets `{value}`: write `\"{word}\"` for the text, or `{value}`")
    })
}

/// Whether a word is a boolean or null unless it has quotes.
pub(super) fn is_keyword(word: &str) -> bool {
    let all: [&[&str]; 3] = [&TRUE, &FALSE, &["true", "false", "null", "~"]];
    all.iter().any(|words| is_among(word, words))
}

fn is_among(word: &str, words: &[&str]) -> bool {
    words.iter().any(|it| it.eq_ignore_ascii_case(word))
}
