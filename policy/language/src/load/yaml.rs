//! Reads YAML into raw types, and finds the place of every mistake: the path by `serde_path_to_error`, line
//! and column by the YAML parser.

use serde::de::DeserializeOwned;
use serde_saphyr::{Budget, Error, NonFiniteFloatPolicy, Options};

use super::damage::{Cause, Damage, odd_space, odd_space_near};
use super::documents::{Document, documents};
use super::extensions::Extensible;
use super::secrets::shown_path;
use super::yaml_node::{Position, YamlNode, YamlValue};
use super::{MAX_PROBLEMS, SourceFile, notes};
use crate::problem::Problem;
use crate::report::{Field, Report};
use crate::similar::similar;
use crate::text::is_odd_space;

/// The longest value that a message quotes, in characters.
const LONGEST_VALUE: usize = 60;

/// A file with the trees of its documents, which also locate the problems that validation finds.
pub(super) struct ScannedFile<'t> {
    pub(super) file: &'t SourceFile,
    documents: Result<Vec<Document<'t>>, Damage>,
}

impl<'t> ScannedFile<'t> {
    pub(super) fn new(file: &'t SourceFile) -> Self {
        Self {
            file,
            documents: documents(&file.text),
        }
    }

    /// A damaged file has none.
    pub(super) fn documents(&self) -> impl Iterator<Item = &Document<'t>> {
        self.documents.iter().flatten()
    }

    /// Returns the root and the content of each document that has no mistake.
    pub(super) fn read<'r, T: DeserializeOwned>(&self, report: &'r Report) -> Vec<(Field<'r>, T)> {
        let (read, mut mistakes) = parse(report, self);
        if let Some(first) = mistakes.first_mut() {
            blame_odd_space::<T>(first, self.file);
        }
        let problems = mistakes.into_iter().map(|it| it.problem(&self.file.name));
        report.errors.borrow_mut().extend(problems);
        read
    }

    /// Gives a problem its line and column, and hides the secrets of its document.
    pub(super) fn locate(&self, problem: &mut Problem) {
        let is_its =
            |it: &&Document<'_>| problem.line.is_none_or(|line| line == u64::from(it.line));
        let Some(document) = self.documents().find(is_its) else {
            return;
        };
        let at = document.root.locate(&problem.path);
        (problem.line, problem.column) = (Some(at.line.into()), Some(at.column.into()));
        problem.message = document.secrets.hide(&problem.message);
        if let Some(space) = problem.message.chars().find(|it| is_odd_space(*it)) {
            problem.message = format!("{}; it {}", problem.message, odd_space(space));
        }
    }
}

/// Reads a file that has one document.
pub(super) fn read_one<'r, T: DeserializeOwned>(
    report: &'r Report,
    file: &SourceFile,
) -> Option<(Field<'r>, T)> {
    let mut read = ScannedFile::new(file).read(report).into_iter();
    let first = read.next();
    if let Some((second, _)) = read.next() {
        second.error("begins another document: remove the `---`, and join the two");
    }
    first
}

/// What keeps a document from being read.
#[derive(PartialEq)]
struct Mistake {
    at: Option<Position>,
    path: String,
    message: String,
}

impl Mistake {
    fn problem(self, file: &str) -> Problem {
        Problem {
            line: self.at.map(|at| at.line.into()),
            column: self.at.map(|at| at.column.into()),
            ..Problem::of_field(file, self.path, self.message)
        }
    }
}

fn parse<'r, T: DeserializeOwned>(
    report: &'r Report,
    ScannedFile { file, documents }: &ScannedFile<'_>,
) -> (Vec<(Field<'r>, T)>, Vec<Mistake>) {
    let documents = match documents {
        Ok(documents) => documents,
        Err(damage) => return (Vec::new(), vec![damaged::<T>(damage, &file.text)]),
    };
    let (mut read, mut mistakes) = (Vec::new(), Vec::new());
    if documents.is_empty() {
        match typed("") {
            Ok(content) => read.push((report.file(&file.name), content)),
            Err((_, error)) => mistakes.push(Mistake {
                at: position(&error, 1),
                path: String::new(),
                message: message(&error, "this"),
            }),
        }
    }
    for document in documents {
        match typed(document.text) {
            Ok(content) => {
                let mut root = report.file(&file.name);
                root.place.document = (documents.len() > 1).then_some(document.line.into());
                notes::check(&root, &document.root);
                read.push((root, content));
            }
            Err(_) if mistakes.len() == MAX_PROBLEMS => break,
            Err((path, error)) => {
                let secrets = &document.secrets;
                let message = message(&error, &shown(document.root.find(named(&path))));
                mistakes.push(Mistake {
                    at: position(&error, document.line),
                    path: named(&secrets.hide(&path)).to_owned(),
                    message: secrets.hide(&message),
                });
            }
        }
    }
    (read, mistakes)
}

/// Reads one document that is within the limits. An error comes with its path.
fn typed<T: DeserializeOwned>(text: &str) -> Result<T, (String, Box<Error>)> {
    let mut path = String::new();
    let read = serde_saphyr::with_deserializer_from_str_with_options(text, options(), |yaml| {
        serde_path_to_error::deserialize(yaml).map_err(|error| {
            path = error.path().to_string();
            error.into_inner()
        })
    });
    read.map(|Extensible(content)| content)
        .map_err(|error| (path, Box::new(error)))
}

/// Where the YAML is damaged, secrets are not known: only the damage is reported, which quotes nothing.
fn damaged<T: DeserializeOwned>(damage: &Damage, text: &str) -> Mistake {
    let at = Some(damage.at);
    // Reading what exceeds a limit would cost what the limit saves.
    let is_syntax = matches!(damage.cause, Cause::Syntax(_));
    let failure = is_syntax.then(|| typed::<T>(text).err()).flatten();
    let same = failure.filter(|(_, error)| position(error, 1) == at);
    let path = same.map(|(path, _)| named(shown_path(&path)).to_owned());
    Mistake {
        at,
        path: path.unwrap_or_default(),
        message: damage.cause.message(),
    }
}

/// A character that looks like a space causes mistakes of every kind, also in later lines. It is the cause if the mistake
/// is gone with spaces in its place.
fn blame_odd_space<T: DeserializeOwned>(mistake: &mut Mistake, file: &SourceFile) {
    let text = file.text.trim_start_matches('\u{feff}');
    let near = mistake.at.and_then(|at| odd_space_near(text, at.line));
    let Some((at, space)) = near else { return };
    let cleaned = SourceFile {
        name: String::new(),
        text: text.replace(is_odd_space, if space.is_whitespace() { " " } else { "" }),
    };
    let (_, remaining) = parse::<T>(&Report::default(), &ScannedFile::new(&cleaned));
    if !remaining.contains(mistake) {
        *mistake = Mistake {
            at: Some(at),
            path: String::new(),
            message: odd_space(space),
        };
    }
}

/// The place of an error in a document that begins on this line.
fn position(error: &Error, first_line: u32) -> Option<Position> {
    let at = error.without_snippet().location()?;
    Some(Position {
        line: u32::try_from(at.line())
            .ok()?
            .saturating_add(first_line.saturating_sub(1)),
        column: u32::try_from(at.column()).ok()?,
    })
}

/// `.` is the whole document, and `?` something that has no name yet. A secret may end with either.
fn named(path: &str) -> &str {
    path.trim_end_matches('?').trim_end_matches('.')
}

/// A value, for messages.
fn shown(node: &YamlNode<'_>) -> String {
    match &node.value {
        YamlValue::Map(_) => "a map".to_owned(),
        YamlValue::List(_) => "a list".to_owned(),
        YamlValue::Leaf(text, _) if text.is_empty() => "an empty value".to_owned(),
        YamlValue::Leaf(text, _) => {
            format!("`{}`", String::from_iter(text.chars().take(LONGEST_VALUE)))
        }
    }
}

/// [`documents`] has enforced the limits, so the number of anchors, aliases and merges does not matter.
fn options() -> Options {
    let mut budget = Budget::default();
    budget.max_events = usize::MAX;
    budget.max_nodes = usize::MAX;
    budget.max_anchors = usize::MAX;
    budget.max_aliases = usize::MAX;
    budget.max_merge_keys = usize::MAX;
    budget.enforce_alias_anchor_ratio = false;
    let mut options = Options::default();
    options.budget = Some(budget);
    // An anchor may hold a build like `12e4567`. Fields that are numbers check their own range.
    options.non_finite_float_policy = NonFiniteFloatPolicy::PassThrough;
    options.with_snippet = false;
    options
}

/// The parser's message in the words of people who write policies, without the place, which the problem names itself.
fn message(error: &Error, value: &str) -> String {
    let wrong = |right: &str| format!("{value} cannot be used here: write {right}");
    match error {
        Error::AliasError { error, .. } | Error::WithSnippet { error, .. } => message(error, value),
        Error::SerdeInvalidType { expected, .. } | Error::SerdeInvalidValue { expected, .. } => {
            wrong(expected)
        }
        Error::NullIntoString { .. } => wrong("a text"),
        Error::Budget { .. } => Cause::Expansion.message(),
        Error::UnsupportedTag { .. }
        | Error::TaggedStructFieldName { .. }
        | Error::TaggedEnumMismatch { .. } => {
            "has a tag that is not supported: remove it".to_owned()
        }
        Error::SerdeUnknownField {
            field, expected, ..
        } => {
            let (hint, known) = (hint(field, expected), expected.join(", "));
            format!("unknown field `{field}`{hint}, expected one of {known}")
        }
        Error::SerdeUnknownVariant {
            variant, expected, ..
        } => {
            let (hint, known) = (hint(variant, expected), expected.join(", "));
            format!("`{variant}`{hint} is not one of {known}")
        }
        other => {
            let text = plain(&other.to_string());
            match right_form(&text) {
                Some(right) => wrong(right),
                None => text,
            }
        }
    }
}

/// What a mistyped word probably stands for.
fn hint(word: &str, known: &[&str]) -> String {
    let similar = similar(word, known);
    similar.map_or_else(String::new, |similar| {
        format!(" (did you mean `{similar}`?)")
    })
}

/// What to write instead, if that is all that a message of the parser says.
fn right_form(message: &str) -> Option<&str> {
    Some(match message {
        "expected sequence start" => "a list, like `[a, b]`",
        "expected mapping start" => "a map, like `{ key: value }`",
        "expected string scalar" => "a text",
        "invalid floating point" => "a number",
        "invalid boolean" => "`true` or `false`",
        "externally tagged enum expected scalar or mapping" => "a word",
        other => match other.strip_prefix("invalid ") {
            Some("u8" | "u16" | "u32" | "u64" | "usize") => "a whole number, not below 0",
            _ => other.strip_prefix("expected ")?,
        },
    })
}

fn plain(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let marks = [" at line ", " (line ", ", set DuplicateKeyPolicy"];
    let cut = marks.iter().filter_map(|mark| line.find(mark)).min();
    let kept = cut
        .and_then(|at| line.split_at_checked(at))
        .map_or(line, |(kept, _)| kept);
    match kept.trim_start_matches("error: ") {
        "unexpected end of input" => "the document ends too early, or is empty".to_owned(),
        other => other.to_owned(),
    }
}
