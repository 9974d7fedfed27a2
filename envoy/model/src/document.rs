//! Reads YAML or JSON as Envoy does, and addresses the parts of the result.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use serde_saphyr::Spanned;

/// A part of a configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Part<'v> {
    /// Its content, with aliases expanded.
    pub value: &'v Value,
    /// Its JSON pointer.
    pub pointer: String,
}

/// Invalid YAML. The message omits the lines around the error, which may have secrets.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(String);

enum Node {
    Map(Vec<(Spanned<String>, Spanned<Node>)>),
    List(Vec<Spanned<Node>>),
    /// Envoy keeps `1.10` as a text.
    Decimal,
    Other(Value),
}

pub(crate) fn parse(text: &str) -> Result<Value, SyntaxError> {
    let text = text.trim_start_matches('\u{feff}');
    // Thousands of routes are usual, and so is one anchor for all of them.
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_nodes: 4_000_000, max_events: 8_000_000, enforce_alias_anchor_ratio: false },
    };
    let root = serde_saphyr::from_str_with_options(text, options)
        .map_err(|error: serde_saphyr::Error| SyntaxError(error.without_snippet().to_string()))?;
    Ok(convert(root, text))
}

fn convert(node: Spanned<Node>, text: &str) -> Value {
    let bytes = |count: Option<_>| {
        count
            .and_then(|it| usize::try_from(it).ok())
            .unwrap_or_default()
    };
    let span = node.defined.span();
    let start = bytes(span.byte_offset());
    match node.value {
        Node::Map(entries) => {
            let mut fields = Map::new();
            for (key, inner) in entries {
                let before = text.get(..bytes(key.defined.span().byte_offset()));
                // Such a key only holds anchors.
                if !before.is_some_and(|it| it.trim_end().ends_with("!ignore")) {
                    fields.insert(key.value, convert(inner, text));
                }
            }
            fields.into()
        }
        Node::List(items) => items.into_iter().map(|item| convert(item, text)).collect(),
        Node::Decimal => text
            .get(start..start + bytes(span.byte_len()))
            .map(str::trim)
            .into(),
        Node::Other(value) => value,
    }
}

/// The pointer of a field.
fn child(pointer: &str, key: &str) -> String {
    format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Whether a key names this field. Envoy also reads `routeConfig` as `route_config`.
pub(crate) fn is_field(key: &str, name: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        let kept = text.bytes().filter(|byte| *byte != b'_');
        kept.map(|byte| byte.to_ascii_lowercase())
    }
    key == name
        || key.bytes().any(|byte| byte.is_ascii_uppercase()) && letters(key).eq(letters(name))
}

impl<'v> Part<'v> {
    /// The whole of a document.
    pub const fn root(value: &'v Value) -> Self {
        Self {
            value,
            pointer: String::new(),
        }
    }

    /// A field that is set, or one below it: `route.cluster`.
    pub fn get(&self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self.clone(), |part, name| {
            let (key, value) = part.fields().find(|(key, _)| is_field(key, name))?;
            let pointer = child(&part.pointer, key);
            Some(Self { value, pointer })
        })
    }

    /// The fields that are set.
    pub fn fields(&self) -> impl Iterator<Item = (&'v String, &'v Value)> + use<'v> {
        let fields = self.value.as_object().into_iter().flatten();
        fields.filter(|(_, value)| !value.is_null())
    }

    /// The items of a list. Envoy takes a single item for a list too.
    pub fn items(&self, path: &str) -> Vec<Self> {
        let Some(list) = self.get(path) else {
            return Vec::new();
        };
        let Some(items) = list.value.as_array() else {
            return vec![list];
        };
        let item = |(at, value)| Self {
            value,
            pointer: format!("{}/{at}", list.pointer),
        };
        items.iter().enumerate().map(item).collect()
    }

    /// A field that is a text.
    pub fn text(&self, path: &str) -> Option<&'v str> {
        self.get(path)?.value.as_str()
    }

    /// The items of a list that are texts.
    pub fn texts(&self, path: &str) -> Vec<&'v str> {
        let items = self.items(path).into_iter();
        items.filter_map(|it| it.value.as_str()).collect()
    }

    /// A field that is a whole number, also in quotes or as `80.0`.
    pub fn number(&self, path: &str) -> Option<u64> {
        let value = self.get(path)?.value;
        value.as_u64().or_else(|| {
            let text = value.as_str()?;
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            whole
                .parse()
                .ok()
                .filter(|_| fraction.bytes().all(|digit| digit == b'0'))
        })
    }

    /// A field that is a Boolean, also in quotes.
    pub fn flag(&self, path: &str) -> Option<bool> {
        let value = self.get(path)?.value;
        value.as_bool().or_else(|| value.as_str()?.parse().ok())
    }

    /// Whether a field is set, and is not an empty list.
    pub fn has(&self, path: &str) -> bool {
        !self.items(path).is_empty()
    }

    /// The entries of a map whose keys are the user's, and may have dots.
    pub fn entries(&self, path: &str) -> Vec<(&'v str, Self)> {
        self.get(path).map_or_else(Vec::new, |map| map.children())
    }

    fn children(&self) -> Vec<(&'v str, Self)> {
        let entry = |(key, value): (&'v String, _)| {
            let pointer = child(&self.pointer, key);
            (key.as_str(), Self { value, pointer })
        };
        self.fields().map(entry).collect()
    }

    /// This part and all maps below it, each before its content.
    pub fn descendants(&self) -> Vec<Self> {
        let (mut found, mut pending) = (Vec::new(), vec![self.clone()]);
        while let Some(part) = pending.pop() {
            let items = part
                .value
                .as_array()
                .map_or(&[][..], Vec::as_slice)
                .iter()
                .enumerate();
            pending.extend(items.rev().map(|(at, value)| Self {
                value,
                pointer: format!("{}/{at}", part.pointer),
            }));
            pending.extend(part.children().into_iter().rev().map(|(_, inner)| inner));
            found.extend(part.value.is_object().then_some(part));
        }
        found
    }

    /// The type URL and the fields of an `Any`, also inside a `TypedStruct`.
    pub fn typed(&self) -> (&'v str, Self) {
        let url = self.text("@type").unwrap_or_default();
        match self
            .text("type_url")
            .filter(|_| url.ends_with(".TypedStruct"))
        {
            Some(inner) => (inner, self.get("value").unwrap_or_else(|| self.clone())),
            None => (url, self.clone()),
        }
    }

    /// The fields of its `typed_config`, if the name of the type ends with `name`.
    pub fn config(&self, name: &str) -> Option<Self> {
        let (url, fields) = self.get("typed_config")?.typed();
        url.ends_with(name).then_some(fields)
    }

    /// A copy of its fields, except these.
    pub(crate) fn without(&self, names: &[&str]) -> Map<String, Value> {
        let kept = self
            .fields()
            .filter(|(key, _)| !names.iter().any(|name| is_field(key, name)));
        kept.map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

macro_rules! scalars {
    ($($method:ident: $kind:ty),*) => {
        $(fn $method<E>(self, value: $kind) -> Result<Node, E> {
            Ok(Node::Other(value.into()))
        })*
    };
}

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the configuration of an Envoy")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let entries = std::iter::from_fn(|| map.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Node::Map)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
        let items = std::iter::from_fn(|| seq.next_element().transpose());
        items.collect::<Result<_, _>>().map(Node::List)
    }

    scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_str: &str);

    fn visit_f64<E>(self, _: f64) -> Result<Node, E> {
        Ok(Node::Decimal)
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Other(Value::Null))
    }
}
