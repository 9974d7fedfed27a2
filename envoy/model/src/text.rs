//! Carries a change of a document's value over to its text, and keeps comments, layout and anchors. Removing what was
//! inserted restores the text byte for byte.

mod emit;
mod layout;

use std::ops::Range;

use serde_json::Value;

use crate::document::parse;
pub(crate) use emit::{block, scalar};
use layout::{Child, Collection, Node, Shape};

/// What to do with an alias or a merged key whose value has to change.
#[derive(Clone, Copy, PartialEq)]
enum Aliases {
    /// Nothing: its anchor may change in the same way.
    Keep,
    Expand,
    /// Also the unchanged ones beside a change: their anchors may be removed.
    ExpandNearby,
}

/// What becomes of the children of a collection.
enum Step<'v> {
    Keep,
    Change(&'v Value, &'v Value),
    Rename(&'v str, &'v Value),
    Remove,
    /// Before the next child.
    Insert(Option<&'v str>, &'v Value),
}

struct Rewriter<'t> {
    text: &'t str,
    is_json: bool,
    aliases: Aliases,
    splices: Vec<(Range<usize>, String)>,
}

/// The text that reads as `wanted`. `None` if it cannot be edited in place.
pub(crate) fn rewritten(text: &str, wanted: &Value) -> Option<String> {
    let body = text.trim_start_matches('\u{feff}');
    let attempt = |passes: &[Aliases]| {
        let mut edited = body.to_owned();
        for aliases in passes {
            let value = parse(&edited).ok()?;
            if value == *wanted {
                return Some(edited);
            }
            edited = Rewriter::run(&edited, &value, wanted, *aliases)?;
        }
        (parse(&edited).ok()? == *wanted).then_some(edited)
    };
    let edited = attempt(&[Aliases::Keep, Aliases::Expand])
        .or_else(|| attempt(&[Aliases::ExpandNearby, Aliases::Expand]))?;
    Some(text.strip_suffix(body)?.to_owned() + &edited)
}

pub(crate) fn is_json(text: &str) -> bool {
    text.trim_start_matches('\u{feff}')
        .trim_start()
        .starts_with('{')
}

impl<'t> Rewriter<'t> {
    fn run(text: &'t str, old: &Value, new: &Value, aliases: Aliases) -> Option<String> {
        let mut rewriter = Self {
            text,
            is_json: is_json(text),
            aliases,
            splices: Vec::new(),
        };
        rewriter.edit(&Node::of(text)?, old, new)?;
        rewriter
            .splices
            .sort_by_key(|(range, _)| (range.start, range.end));
        let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let (mut edited, mut copied) = (String::new(), 0);
        for (range, piece) in rewriter.splices {
            edited += text.get(copied..range.start)?;
            edited += &piece.replace('\n', line_end);
            copied = range.end;
        }
        Some(edited + text.get(copied..)?)
    }

    /// `None`, and no splice, if the node has to be replaced as a whole.
    fn edit(&mut self, node: &Node, old: &Value, new: &Value) -> Option<()> {
        let (collection, steps) = match (&node.shape, old, new) {
            (Shape::Alias, ..) => {
                let is_kept =
                    self.aliases == Aliases::Keep || self.aliases == Aliases::Expand && old == new;
                return is_kept.then_some(());
            }
            _ if old == new => return Some(()),
            (Shape::Scalar(_), Value::String(_), Value::String(text)) => {
                return self.respell(node, text);
            }
            (Shape::Collection(map), Value::Object(_), Value::Object(_)) => {
                (map, self.entry_steps(map, old, new))
            }
            (Shape::Collection(list), Value::Array(old), Value::Array(new)) => {
                (list, item_steps(old, new))
            }
            _ => return None,
        };
        steps
            .iter()
            .find(|step| !matches!(step, Step::Remove | Step::Insert(..)))?;
        let (mut at, mut has_kept) = (0, false);
        for step in steps {
            if let Step::Insert(key, value) = step {
                self.insert(node, collection, if has_kept { at } else { 0 }, key, value);
                continue;
            }
            let child = collection.children.get(at)?;
            match step {
                Step::Change(old, new) if self.edit(&child.value, old, new).is_none() => {
                    self.replace(collection, child, child.name(), new);
                }
                Step::Rename(key, value) => self.rename(collection, child, key, value),
                Step::Remove => drop(self.remove(node, collection, at, has_kept)),
                _ => {}
            }
            has_kept |= !matches!(step, Step::Remove);
            at += 1;
        }
        Some(())
    }

    fn entry_steps<'v>(&self, map: &Collection, old: &'v Value, new: &'v Value) -> Vec<Step<'v>> {
        let is_written = |key: &str| map.children.iter().any(|child| child.name() == Some(key));
        let is_added = |key: &str, value| match old.get(key) {
            Some(merged) => self.aliases != Aliases::Keep && merged != value && !is_written(key),
            None => true,
        };
        let fields = new.as_object().into_iter().flatten();
        let added = Vec::from_iter(fields.filter(|(key, value)| is_added(key, *value)));
        let step = |child: &Child| {
            let name = child.name().unwrap_or_default();
            match (old.get(name), new.get(name)) {
                (Some(old), Some(new)) => Step::Change(old, new),
                (Some(_), None) => Step::Remove,
                (None, _) => Step::Keep,
            }
        };
        let mut steps = Vec::from_iter(map.children.iter().map(step));
        let mut removed =
            Vec::from_iter(steps.iter_mut().filter(|step| matches!(step, Step::Remove)));
        match (removed.as_mut_slice(), added.as_slice()) {
            ([step], [(key, value)]) => **step = Step::Rename(key, value),
            _ => steps.extend(
                added
                    .into_iter()
                    .map(|(key, value)| Step::Insert(Some(key), value)),
            ),
        }
        steps
    }

    /// Replaces a scalar, in its style of quotes.
    fn respell(&mut self, node: &Node, text: &str) -> Option<()> {
        let piece = match self.text.get(node.start..node.end)?.chars().next()? {
            quote @ ('"' | '\'') => emit::quoted(text, quote),
            '|' | '>' => return None,
            _ if self.text.get(node.start..node.end)?.contains('\n') => return None,
            _ if is_plain(text) => text.to_owned(),
            _ => scalar(text),
        };
        self.splices.push((node.start..node.end, piece));
        Some(())
    }

    fn rename(&mut self, map: &Collection, child: &Child, key: &str, value: &Value) {
        let text = value
            .as_str()
            .filter(|_| matches!(child.value.shape, Shape::Scalar(_)));
        match (
            &child.key,
            text.and_then(|text| self.respell(&child.value, text)),
        ) {
            (Some(old), Some(())) => drop(self.respell(old, key)),
            _ => self.replace(map, child, Some(key), value),
        }
    }

    fn replace(
        &mut self,
        collection: &Collection,
        child: &Child,
        key: Option<&str>,
        value: &Value,
    ) {
        let piece = self.piece(collection, child, key, value);
        self.splices.push((child.start..child.value.end, piece));
    }

    /// A child in the style and at the column of `model`.
    fn piece(
        &self,
        collection: &Collection,
        model: &Child,
        key: Option<&str>,
        value: &Value,
    ) -> String {
        let piece = match key {
            _ if !collection.is_flow => emit::child(key, value),
            _ if self.is_json => {
                let head = key.map_or_else(String::new, |key| format!("{}: ", Value::from(key)));
                if self.begins_line(model.start) {
                    format!("{head}{value:#}")
                } else {
                    format!("{head}{value}")
                }
            }
            Some(key) => format!("{}: {}", scalar(key), emit::flow(value)),
            None => emit::flow(value),
        };
        emit::indented(&piece, self.before(model.start).chars().count())
    }

    fn insert(
        &mut self,
        node: &Node,
        collection: &Collection,
        at: usize,
        key: Option<&str>,
        value: &Value,
    ) {
        let Some(first) = collection.children.first() else {
            return;
        };
        let previous = at.checked_sub(1).and_then(|at| collection.children.get(at));
        let piece = self.piece(collection, first, key, value);
        let gap = if !collection.is_flow || self.begins_line(first.start) {
            emit::indented("\n", self.before(first.start).chars().count())
        } else {
            " ".to_owned()
        };
        let (position, piece) = match (collection.is_flow, previous, collection.children.get(at)) {
            (true, Some(previous), _) => (previous.value.end, format!(",{gap}{piece}")),
            (true, None, _) => (node.start + 1, format!("{gap}{piece},")),
            (false, _, Some(next)) => (self.above(next, previous), gap + &piece),
            (false, _, None) => (self.line_end(node.end), gap + &piece),
        };
        self.splices.push((position..position, piece));
    }

    /// `has_kept` says whether an earlier child stays.
    fn remove(
        &mut self,
        node: &Node,
        collection: &Collection,
        at: usize,
        has_kept: bool,
    ) -> Option<()> {
        let previous = at.checked_sub(1).and_then(|at| collection.children.get(at));
        let child = collection.children.get(at)?;
        let after_comma = |child: &Child| {
            Some(child.value.end + self.text.get(child.value.end..)?.find(',')? + 1)
        };
        let range = if collection.is_flow && has_kept {
            previous?.value.end..child.value.end
        } else if collection.is_flow {
            previous.map_or(Some(node.start + 1), after_comma)?..after_comma(child)?
        } else if has_kept || self.begins_line(node.start) {
            self.above(child, previous)..self.line_end(child.value.end)
        } else {
            // The first key of an item shares its line with the dash.
            child.start..collection.children.get(at + 1)?.start
        };
        self.splices.push((range, String::new()));
        Some(())
    }

    /// The text between the beginning of a line and a position in it.
    fn before(&self, position: usize) -> &'t str {
        let lines = self.text.get(..position).unwrap_or_default();
        lines.rsplit('\n').next().unwrap_or_default()
    }

    fn begins_line(&self, position: usize) -> bool {
        self.before(position).trim().is_empty()
    }

    /// The position of the line break.
    fn line_end(&self, position: usize) -> usize {
        let rest = self.text.get(position..).unwrap_or_default();
        position + rest.find(['\r', '\n']).unwrap_or(rest.len())
    }

    /// The line break above a child and its comments.
    fn above(&self, child: &Child, previous: Option<&Child>) -> usize {
        let line = child.start - self.before(child.start).len();
        let lines = self
            .text
            .get(..line)
            .unwrap_or_default()
            .split_inclusive('\n')
            .rev();
        let comments = lines.take_while(|line| line.trim_start().starts_with('#'));
        let above = self
            .text
            .get(..line - comments.map(str::len).sum::<usize>())
            .unwrap_or_default();
        let above = above
            .strip_suffix("\r\n")
            .or(above.strip_suffix('\n'))
            .unwrap_or(above);
        above
            .len()
            .max(previous.map_or(0, |previous| self.line_end(previous.value.end)))
    }
}

/// Whether a text needs no quotes in a block or in flow style, such as the cluster `outbound|80||shop`.
fn is_plain(text: &str) -> bool {
    let word = text.replace('|', "-");
    !text.starts_with('|') && scalar(&word) == word
}

/// Pairs the items of two lists by their names and matches, or else by their positions.
fn item_steps<'v>(mut old: &'v [Value], mut new: &'v [Value]) -> Vec<Step<'v>> {
    let identity = |item: &'v Value| {
        let name = item.get("extension").unwrap_or(item).get("name");
        Some((name, item.get("match"))).filter(|identity| *identity != (None, None))
    };
    let is_same = |old: &'v Value, new: &'v Value| match identity(old) {
        Some(known) => identity(new) == Some(known),
        None => old == new,
    };
    let mut steps = Vec::new();
    while let Some((first, rest)) = old.split_first() {
        let found = new.iter().position(|item| is_same(first, item));
        let found = found.or((identity(first).is_none() && old.len() == new.len()).then_some(0));
        match found.and_then(|at| new.split_at_checked(at)) {
            Some((inserted, [paired, others @ ..])) => {
                steps.extend(inserted.iter().map(|item| Step::Insert(None, item)));
                steps.push(Step::Change(first, paired));
                new = others;
            }
            _ => steps.push(Step::Remove),
        }
        old = rest;
    }
    steps.extend(new.iter().map(|item| Step::Insert(None, item)));
    steps
}
