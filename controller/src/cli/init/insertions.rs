//! Adds items to the lists of a configuration, and keeps the rest of its text as it is.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::document::{Document, Part};

/// New items of a list.
#[derive(Clone, Debug)]
pub(super) struct Insertion {
    /// The pointer of the item that follows them, or of the map that gets the list.
    at: String,
    /// The name of the list, if the map has none.
    new_list: Option<&'static str>,
    items: Vec<Value>,
}

impl Insertion {
    pub(super) fn before(item: &Part<'_>, items: Vec<Value>) -> Self {
        Self {
            at: item.pointer.clone(),
            new_list: None,
            items,
        }
    }

    /// At the beginning of a list, which may be missing.
    pub(super) fn first(map: &Part<'_>, list: &'static str, item: Value) -> Self {
        let items = vec![item];
        match (map.items(list).first(), map.get(list)) {
            (Some(first), _) => Self::before(first, items),
            (None, Some(empty)) => Self {
                at: format!("{}/0", empty.pointer),
                new_list: None,
                items,
            },
            (None, None) => Self {
                at: map.pointer.clone(),
                new_list: Some(list),
                items,
            },
        }
    }

    fn apply(&self, root: &mut Value) -> Option<()> {
        if let Some(list) = self.new_list {
            let map = root.pointer_mut(&self.at)?.as_object_mut()?;
            map.insert(list.to_owned(), self.items.clone().into());
            return Some(());
        }
        let (parent, last) = self.at.rsplit_once('/')?;
        if let Value::Array(list) = root.pointer_mut(parent)? {
            let at = last.parse::<usize>().ok()?.min(list.len());
            list.splice(at..at, self.items.clone());
        } else {
            let single = root.pointer_mut(&self.at)?;
            *single = self.items.iter().cloned().chain([single.take()]).collect();
        }
        Some(())
    }

    /// Where to insert what.
    fn in_text(&self, document: &Document, text: &str) -> Option<(usize, String)> {
        let start = *document.starts.get(&self.at)?;
        let (before, after) = text.split_at_checked(start)?;
        if let Some(list) = self.new_list {
            if after.starts_with('{') {
                return Some((start + 1, format!(" \"{list}\": {},", json!(self.items))));
            }
            let line = line_start(before);
            return Some((line, block(&json!({ list: self.items }), start - line)?));
        }
        // The dash may be followed by an anchor, or by a line break.
        let is_anchor = |word: &&str| word.starts_with('&');
        let last_word = before.split_whitespace().next_back();
        let before = last_word
            .filter(is_anchor)
            .map_or(Some(before), |it| before.trim_end().strip_suffix(it))?;
        let Some(before) = before.trim_end().strip_suffix('-') else {
            let items = self.items.iter().map(|item| format!("{item}, "));
            return Some((before.len(), items.collect()));
        };
        let line = line_start(before);
        // Comments stay with the item below them.
        let above = text.get(..line)?.split_inclusive('\n').rev();
        let comments = above.take_while(|line| line.trim_start().starts_with('#'));
        let at = line - comments.map(str::len).sum::<usize>();
        Some((at, block(&json!(self.items), before.len() - line)?))
    }
}

fn line_start(before: &str) -> usize {
    before.rfind('\n').map_or(0, |at| at + 1)
}

fn block(value: &Value, indent: usize) -> Option<String> {
    let text = serde_saphyr::to_string(value).ok()?;
    Some(
        text.lines()
            .map(|line| format!("{:indent$}{line}\n", ""))
            .collect(),
    )
}

/// The configuration with the new items. They are in the order of the configuration.
pub(super) fn applied(document: &Document, insertions: &[Insertion]) -> Value {
    let mut value = document.value.clone();
    // From the end, so that the pointers of the others still hold.
    for insertion in insertions.iter().rev() {
        insertion.apply(&mut value);
    }
    value
}

/// The same in the original text. `None` unless that reads as `expected`: an alias may stand for a list that changes.
pub(super) fn applied_to_text(
    document: &Document,
    insertions: &[Insertion],
    expected: &Value,
) -> Option<String> {
    let original = document.text.as_deref()?;
    let pieces = insertions.iter().map(|it| it.in_text(document, original));
    let pieces: BTreeSet<(usize, String)> = pieces.collect::<Option<_>>()?;
    let line_end = if original.contains("\r\n") {
        "\r\n"
    } else {
        "\n"
    };
    let (mut text, mut copied) = (String::new(), 0);
    for (at, piece) in pieces {
        text += original.get(copied..at)?;
        text += &piece.replace('\n', line_end);
        copied = at;
    }
    text += original.get(copied..)?;
    (Document::parse(&text).ok()?.value == *expected).then_some(text)
}
