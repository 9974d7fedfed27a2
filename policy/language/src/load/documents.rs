//! Splits a YAML file into its documents, and enforces the limits. It counts what aliases stand for without expanding
//! them, so the time depends on the length of the file alone.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_saphyr::granit_parser::{Event, Marker, Parser, ScalarStyle, Span};

use super::damage::{Cause, Damage, MAX_BYTES, MAX_DEPTH, MAX_EVENTS, MAX_REPEATED};
use super::secrets::Secrets;
use super::yaml_node::{Entry, Position, Style, YamlNode, YamlValue};

/// One document of a file.
pub(super) struct Document<'t> {
    pub(super) text: &'t str,
    /// The line of the file on which `text` begins.
    pub(super) line: u32,
    pub(super) root: YamlNode<'t>,
    pub(super) secrets: Secrets,
}

/// The documents that have content.
pub(super) fn documents(text: &str) -> Result<Vec<Document<'_>>, Damage> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut builder = Builder::default();
    let mut documents = Vec::new();
    let (mut start, mut line) = (0, 1);
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| Damage {
            at: position(error.marker()),
            cause: Cause::Syntax(Box::new(error)),
        })?;
        if !matches!(event, Event::DocumentEnd) {
            let at = position(&span.start);
            let taken = builder.take(event, span);
            taken.map_err(|cause| Damage { at, cause })?;
            continue;
        }
        // Without a `...` the event lies on what follows the document.
        let is_marked = span.slice(text) == Some("...");
        let marker = if is_marked { span.end } else { span.start };
        let end = marker.byte_offset().unwrap_or(text.len());
        if let Some(root) = builder.finish().filter(|root| !root.is_null()) {
            let text = text.get(start..end).unwrap_or_default();
            let secrets = Secrets::find(&root);
            documents.push(Document {
                text,
                line,
                root,
                secrets,
            });
        }
        (start, line) = (end, position(&marker).line);
    }
    Ok(documents)
}

fn position(marker: &Marker) -> Position {
    let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Position {
        line: number(marker.line()),
        column: number(marker.col()).saturating_add(1),
    }
}

/// The size of a node with its aliases expanded.
#[derive(Clone, Copy, Default)]
struct Size {
    events: usize,
    bytes: usize,
    depth: usize,
}

#[derive(Default)]
struct Builder<'t> {
    open: Vec<Open<'t>>,
    /// By the number that the parser gives an anchor. 0 is no anchor.
    anchors: HashMap<usize, (YamlNode<'t>, Size)>,
    root: Option<YamlNode<'t>>,
    total: Size,
    repeated: usize,
}

/// A map or a list whose end has not come yet.
struct Open<'t> {
    at: Position,
    anchor: usize,
    size: Size,
    /// In a map, keys and values in turn.
    children: Vec<YamlNode<'t>>,
    is_map: bool,
}

impl<'t> Builder<'t> {
    fn take(&mut self, event: Event<'t>, span: Span) -> Result<(), Cause> {
        let at = position(&span.start);
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let (text, style) = match (style, tag) {
                    // The parser gives `~` for a value that is left out.
                    (ScalarStyle::Plain, None) if text == "~" && span.len() != 1 => {
                        (Cow::default(), Style::Plain)
                    }
                    (ScalarStyle::Plain, None) => (text, Style::Plain),
                    _ => (text, Style::Explicit),
                };
                let size = Size {
                    events: 1,
                    bytes: text.len(),
                    depth: 0,
                };
                self.count(size)?;
                let (value, alias) = (YamlValue::Leaf(text, style), None);
                self.add(YamlNode { value, at, alias }, size, anchor);
            }
            Event::Alias(anchor) => self.alias(anchor, at)?,
            Event::MappingStart(_, anchor, _) | Event::SequenceStart(_, anchor, _) => {
                let size = Size {
                    events: 2,
                    bytes: 0,
                    depth: 1,
                };
                self.count(size)?;
                self.open.push(Open {
                    at,
                    anchor,
                    size,
                    children: Vec::new(),
                    is_map: matches!(event, Event::MappingStart(..)),
                });
            }
            Event::MappingEnd | Event::SequenceEnd => self.close(),
            _ => {}
        }
        Ok(())
    }

    fn alias(&mut self, anchor: usize, at: Position) -> Result<(), Cause> {
        let Some((node, size)) = self.anchors.get(&anchor).cloned() else {
            let is_open = self.open.iter().any(|open| open.anchor == anchor);
            return Err(if is_open {
                Cause::Circle
            } else {
                Cause::NoAnchor
            });
        };
        self.repeated += size.events;
        if self.repeated > MAX_REPEATED {
            return Err(Cause::Expansion);
        }
        self.count(size)?;
        let alias = Some(at);
        self.add(YamlNode { alias, ..node }, size, 0);
        Ok(())
    }

    fn close(&mut self) {
        let Some(open) = self.open.pop() else {
            return;
        };
        let value = match open.is_map {
            true => YamlValue::Map(entries(open.children).into()),
            false => YamlValue::List(open.children.into()),
        };
        let (at, alias) = (open.at, None);
        self.add(YamlNode { value, at, alias }, open.size, open.anchor);
    }

    fn count(&mut self, size: Size) -> Result<(), Cause> {
        self.total.events += size.events;
        self.total.bytes += size.bytes;
        let is_key = self.open.last().is_some_and(Open::expects_key);
        if self.open.len() + size.depth > MAX_DEPTH {
            Err(Cause::Depth)
        } else if self.total.events > MAX_EVENTS || self.total.bytes > MAX_BYTES {
            Err(Cause::Size)
        } else if is_key && size.depth > 0 {
            Err(Cause::Key)
        } else {
            Ok(())
        }
    }

    fn add(&mut self, node: YamlNode<'t>, size: Size, anchor: usize) {
        if anchor != 0 {
            self.anchors.insert(anchor, (node.clone(), size));
        }
        let Some(parent) = self.open.last_mut() else {
            self.root = Some(node);
            return;
        };
        parent.size.events += size.events;
        parent.size.bytes += size.bytes;
        parent.size.depth = parent.size.depth.max(size.depth + 1);
        parent.children.push(node);
    }

    /// Ends a document, and with it its anchors.
    fn finish(&mut self) -> Option<YamlNode<'t>> {
        self.anchors = HashMap::new();
        self.root.take()
    }
}

impl Open<'_> {
    const fn expects_key(&self) -> bool {
        self.is_map && self.children.len().is_multiple_of(2)
    }
}

/// Pairs keys and values. Of a repeated key the last one stays, and a map's own keys win over those of `<<`.
fn entries(children: Vec<YamlNode<'_>>) -> Vec<Entry<'_>> {
    let (mut own, mut merged) = (Vec::new(), Vec::new());
    let mut children = children.into_iter();
    while let (Some(key), Some(node)) = (children.next(), children.next()) {
        match key.value {
            _ if key.plain() == Some("<<") => merge(&node, None, &mut merged),
            YamlValue::Leaf(key, _) => own.push((key, node)),
            YamlValue::Map(_) | YamlValue::List(_) => {}
        }
    }
    own.reverse();
    own.append(&mut merged);
    own.sort_by(|one, other| one.0.cmp(&other.0));
    own.dedup_by(|later, first| later.0 == first.0);
    own
}

fn merge<'t>(source: &YamlNode<'t>, alias: Option<Position>, merged: &mut Vec<Entry<'t>>) {
    let alias = alias.or(source.alias);
    match &source.value {
        YamlValue::Map(entries) => merged.extend(entries.iter().cloned().map(|(key, node)| {
            let alias = alias.or(node.alias);
            (key, YamlNode { alias, ..node })
        })),
        YamlValue::List(maps) => maps.iter().for_each(|map| merge(map, alias, merged)),
        YamlValue::Leaf(..) => {}
    }
}
