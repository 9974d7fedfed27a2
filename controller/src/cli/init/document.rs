//! An Envoy's configuration as Envoy reads it, with the place of each part in its text.

use std::collections::HashMap;
use std::fmt;

use anyhow::{anyhow, ensure};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use serde_saphyr::Spanned;

/// A configuration.
pub(super) struct Document {
    pub(super) value: Value,
    /// `None` for that of a running Envoy.
    pub(super) text: Option<String>,
    /// The byte at which each part begins, by its JSON pointer.
    pub(super) starts: HashMap<String, usize>,
}

/// A part of a configuration.
#[derive(Clone, Debug)]
pub(super) struct Part<'v> {
    pub(super) value: &'v Value,
    pub(super) pointer: String,
}

enum Node {
    Map(Vec<(Spanned<String>, Spanned<Node>)>),
    List(Vec<Spanned<Node>>),
    /// Envoy keeps `1.10` as a text.
    Decimal,
    Other(Value),
}

impl Document {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let text = text.trim_start_matches('\u{feff}');
        // Without the lines around the error, which may have secrets.
        let root = serde_saphyr::from_str(text)
            .map_err(|error: serde_saphyr::Error| anyhow!("{}", error.without_snippet()))?;
        let mut starts = HashMap::new();
        let value = convert(root, text, "", &mut starts);
        let has = |key| Part::root(&value).get(key).is_some();
        ensure!(
            has("static_resources") || has("dynamic_resources"),
            "it has no `static_resources`: name the file that Envoy gets with `-c`"
        );
        let text = Some(text.to_owned());
        Ok(Self {
            value,
            text,
            starts,
        })
    }
}

fn convert(
    node: Spanned<Node>,
    text: &str,
    pointer: &str,
    starts: &mut HashMap<String, usize>,
) -> Value {
    let bytes = |count: Option<_>| {
        count
            .and_then(|it| usize::try_from(it).ok())
            .unwrap_or_default()
    };
    let span = node.defined.span();
    let start = bytes(span.byte_offset());
    starts.insert(pointer.to_owned(), start);
    match node.value {
        Node::Map(entries) => {
            let mut fields = Map::new();
            for (key, inner) in entries {
                let before = text.get(..bytes(key.defined.span().byte_offset()));
                // Such a key only holds anchors.
                if !before.is_some_and(|it| it.trim_end().ends_with("!ignore")) {
                    let inner = convert(inner, text, &child(pointer, &key.value), starts);
                    fields.insert(key.value, inner);
                }
            }
            fields.into()
        }
        Node::List(items) => {
            let items = items.into_iter().enumerate();
            items
                .map(|(at, item)| convert(item, text, &format!("{pointer}/{at}"), starts))
                .collect()
        }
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
pub(super) fn is_field(key: &str, name: &str) -> bool {
    let letters = |text: &str| text.replace('_', "").to_ascii_lowercase();
    key == name || key.contains(|it: char| it.is_ascii_uppercase()) && letters(key) == letters(name)
}

impl<'v> Part<'v> {
    pub(super) const fn root(value: &'v Value) -> Self {
        Self {
            value,
            pointer: String::new(),
        }
    }

    /// A field that is set, or one below it: `route.cluster`.
    pub(super) fn get(&self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self.clone(), |part, name| {
            let (key, value) = part.fields().find(|(key, _)| is_field(key, name))?;
            let pointer = child(&part.pointer, key);
            Some(Self { value, pointer })
        })
    }

    /// The fields that are set.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&'v String, &'v Value)> + use<'v> {
        let fields = self.value.as_object().into_iter().flatten();
        fields.filter(|(_, value)| !value.is_null())
    }

    /// The items of a list. Envoy takes a single item for a list too.
    pub(super) fn items(&self, path: &str) -> Vec<Self> {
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

    pub(super) fn text(&self, path: &str) -> Option<&'v str> {
        self.get(path)?.value.as_str()
    }

    /// The items of a list that are texts.
    pub(super) fn texts(&self, path: &str) -> Vec<&'v str> {
        let items = self.items(path).into_iter();
        items.filter_map(|it| it.value.as_str()).collect()
    }

    pub(super) fn number(&self, path: &str) -> Option<u64> {
        let value = self.get(path)?.value;
        value.as_u64().or_else(|| value.as_str()?.parse().ok())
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
