//! Where each node of a YAML document stands in its text.

use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, StructureStyle};

/// The bytes of a node, without its anchor and its tag.
pub(super) struct Node {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    Scalar(String),
    Alias,
    Collection(Collection),
}

pub(super) struct Collection {
    pub(super) is_flow: bool,
    pub(super) children: Vec<Child>,
}

/// An entry of a map, or an item of a list.
pub(super) struct Child {
    /// Where its key begins, or its dash in a block.
    pub(super) start: usize,
    pub(super) key: Option<Node>,
    pub(super) value: Node,
}

type Events<'t> = std::vec::IntoIter<(Event<'t>, Range<usize>)>;

impl Node {
    /// The text has been parsed as a value before, which limits its depth.
    pub(super) fn of(text: &str) -> Option<Self> {
        let events = Parser::new_from_str(text).map(|event| {
            let (event, span) = event.ok()?;
            Some((event, span.byte_range().unwrap_or_default()))
        });
        Self::next(
            &mut events.collect::<Option<Vec<_>>>()?.into_iter(),
            text,
            0,
        )
        .ok()
    }

    /// The error is the end of the enclosing collection. An empty scalar stands at `after`.
    fn next(events: &mut Events<'_>, text: &str, after: usize) -> Result<Self, usize> {
        loop {
            let (event, span) = events.next().ok_or(text.len())?;
            let length = text.get(span.clone()).map_or(0, |own| own.trim_end().len());
            let (start, end) = (span.start, span.start + length);
            let (style, is_map) = match event {
                Event::Scalar(value, ..) => {
                    let is_written = text
                        .get(start..end)
                        .is_some_and(|own| !["", ":"].contains(&own));
                    let is_empty = !is_written || value.is_empty() && length < 2;
                    let (start, end) = if is_empty {
                        (after, after)
                    } else {
                        (start, end)
                    };
                    let shape = Shape::Scalar(value.into_owned());
                    return Ok(Self { start, end, shape });
                }
                Event::Alias(_) => {
                    let shape = Shape::Alias;
                    return Ok(Self { start, end, shape });
                }
                Event::MappingStart(style, ..) => (style, true),
                Event::SequenceStart(style, ..) => (style, false),
                Event::MappingEnd | Event::SequenceEnd => return Err(start + 1),
                _ => continue,
            };
            let mut collection = Collection {
                is_flow: style == StructureStyle::Flow,
                children: Vec::new(),
            };
            let closed = loop {
                let node = match Self::next(events, text, start) {
                    Ok(node) => node,
                    Err(closed) => break closed,
                };
                let (start, key, value) = if is_map {
                    let value = Self::next(events, text, node.end + 1)?;
                    (node.start, Some(node), value)
                } else if collection.is_flow {
                    (node.start, None, node)
                } else {
                    (dash_before(text, node.start), None, node)
                };
                collection.children.push(Child { start, key, value });
            };
            let children = &collection.children;
            let (start, end) = match children.first().zip(children.last()) {
                Some((first, last)) if !collection.is_flow => (first.start, last.value.end),
                _ => (start, closed),
            };
            let shape = Shape::Collection(collection);
            return Ok(Self { start, end, shape });
        }
    }
}

impl Child {
    pub(super) fn name(&self) -> Option<&str> {
        match &self.key.as_ref()?.shape {
            Shape::Scalar(name) => Some(name),
            _ => None,
        }
    }
}

/// An anchor, a line break and comments may stand between the dash and the item.
fn dash_before(text: &str, item: usize) -> usize {
    let mut end = item;
    for line in text
        .get(..item)
        .unwrap_or_default()
        .split_inclusive('\n')
        .rev()
    {
        if line.trim_start().starts_with('-') {
            return end - line.trim_start().len();
        }
        end -= line.len();
    }
    item
}
