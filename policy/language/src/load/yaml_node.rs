//! Any YAML, without the types of a policy. A scalar stays the text that it is in the file: `1.10` is not `1.1`.

use std::borrow::Cow;
use std::rc::Rc;

/// A node of a document. An alias shares the maps and lists of its anchor, so a clone is cheap.
#[derive(Clone)]
pub(super) struct YamlNode<'t> {
    pub(super) value: YamlValue<'t>,
    pub(super) at: Position,
    /// The alias that brings the node here, if one does.
    pub(super) alias: Option<Position>,
}

#[derive(Clone)]
pub(super) enum YamlValue<'t> {
    /// Sorted by key, with the entries of `<<` among them.
    Map(Rc<[Entry<'t>]>),
    List(Rc<[YamlNode<'t>]>),
    Leaf(Cow<'t, str>, Style),
}

pub(super) type Entry<'t> = (Cow<'t, str>, YamlNode<'t>);

/// How a scalar is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Without quotes and tag, so that YAML guesses its type.
    Plain,
    Explicit,
}

/// A place in a file, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) line: u32,
    pub(super) column: u32,
}

impl YamlNode<'_> {
    /// The text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.value {
            YamlValue::Leaf(text, _) => Some(text),
            YamlValue::Map(_) | YamlValue::List(_) => None,
        }
    }

    /// The text of a scalar without quotes and tag.
    pub(super) fn plain(&self) -> Option<&str> {
        match &self.value {
            YamlValue::Leaf(text, Style::Plain) => Some(text),
            _ => None,
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.plain(), Some("" | "~" | "null" | "Null" | "NULL"))
    }

    /// The value of a key, if this is a map.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let YamlValue::Map(entries) = &self.value else {
            return None;
        };
        let index = entries.binary_search_by(|(other, _)| other.as_ref().cmp(key));
        entries.get(index.ok()?).map(|(_, node)| node)
    }

    /// The node at a path like `services[0].routes[1].path`, or its nearest parent that exists.
    pub(super) fn find(&self, path: &str) -> &Self {
        self.along(path).last().unwrap_or(self)
    }

    /// Where that node is written, or the alias that leads to it.
    pub(super) fn locate(&self, path: &str) -> Position {
        let alias = self.along(path).find_map(|node| node.alias);
        alias.unwrap_or_else(|| self.find(path).at)
    }

    fn along(&self, path: &str) -> impl Iterator<Item = &Self> {
        let steps = path.split(['.', '[']).filter(|step| !step.is_empty());
        steps.scan(self, |node, step| {
            *node = match &node.value {
                YamlValue::List(items) => items.get(step.strip_suffix(']')?.parse::<usize>().ok()?),
                _ => node.get(step),
            }?;
            Some(*node)
        })
    }
}
