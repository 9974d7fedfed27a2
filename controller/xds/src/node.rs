//! The node as an Envoy describes itself. With TLS, its id is checked against the certificate.

use std::collections::BTreeMap;

use envoy_types::pb::envoy::config::core::v3 as core;
use envoy_types::pb::google::protobuf::value::Kind;
use ombre_plan::filter_kind::{FilterKind, UnknownFilterKind};

/// The key in `node.metadata` by which an Envoy asks for a kind of filter. Without it, it gets wasm.
pub const FILTER_KEY: &str = "ombre.filter";
/// The key by which it names its own copy of `ombre.wasm`.
const WASM_KEY: &str = "ombre.wasm";

const LONGEST_NAME: usize = 256;
const MOST_METADATA: usize = 64;

/// The used parts of an Envoy's node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    id: String,
    cluster: String,
    metadata: BTreeMap<String, String>,
    filter: NodeFilter,
}

/// The filter that an Envoy asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeFilter {
    /// Wasm or the module.
    pub kind: FilterKind,
    /// The path of its own `ombre.wasm`. Envoy keeps each update while a stream uses it, so updates should not carry the code.
    pub wasm: Option<String>,
}

/// Why a node is not served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The first request of a stream has no node.
    #[error("the first request of a stream has no node; set `node.id` in Envoy's bootstrap")]
    Missing,
    /// The node has no id.
    #[error("`node.id` is empty; set it in Envoy's bootstrap")]
    NoId,
    /// A field is too long or cannot be displayed.
    #[error("`node.{0}` is longer than 256 bytes or has control characters; choose another")]
    Unfit(&'static str),
    /// It asks for a filter that does not exist.
    #[error("`{FILTER_KEY}` in `node.metadata` names no filter; {0}")]
    Filter(#[from] UnknownFilterKind),
}

impl Node {
    /// A node with this `node.id` and `node.cluster`. Metadata that is too long or too much is ignored.
    ///
    /// # Errors
    /// When the id, the cluster or the filter is not valid.
    pub fn new(
        id: &str,
        cluster: &str,
        metadata: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, NodeError> {
        if id.is_empty() {
            return Err(NodeError::NoId);
        }
        let fits = |text: &str| fit("metadata", text).is_ok();
        let metadata = metadata.into_iter();
        let metadata = metadata.filter(|(name, text)| fits(name) && fits(text));
        let mut metadata: BTreeMap<String, String> = metadata.collect();
        let kind = metadata.get(FILTER_KEY).map(|word| word.parse());
        let filter = NodeFilter {
            kind: kind.transpose()?.unwrap_or_default(),
            wasm: metadata.get(WASM_KEY).cloned(),
        };
        while metadata.len() > MOST_METADATA {
            metadata.pop_last();
        }
        Ok(Self {
            id: fit("id", id)?,
            cluster: fit("cluster", cluster)?,
            metadata,
            filter,
        })
    }

    /// Reads the node of a first request. Only strings of the metadata are used.
    ///
    /// # Errors
    /// As [`Node::new`], and when there is no node.
    pub fn read(node: Option<&core::Node>) -> Result<Self, NodeError> {
        let node = node.ok_or(NodeError::Missing)?;
        let fields = node.metadata.iter().flat_map(|metadata| &metadata.fields);
        let texts = fields.filter_map(|(name, value)| match value.kind.as_ref()? {
            Kind::StringValue(text) => Some((name.clone(), text.clone())),
            _ => None,
        });
        Self::new(&node.id, &node.cluster, texts)
    }

    /// `node.id`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// `node.cluster`. May be empty.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The filter that it asks for.
    pub const fn filter(&self) -> &NodeFilter {
        &self.filter
    }

    /// The strings in `node.metadata`.
    pub const fn metadata(&self) -> &BTreeMap<String, String> {
        &self.metadata
    }
}

fn fit(field: &'static str, text: &str) -> Result<String, NodeError> {
    if text.len() > LONGEST_NAME || text.chars().any(char::is_control) {
        return Err(NodeError::Unfit(field));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use envoy_types::pb::google::protobuf::{Struct, Value};

    use super::*;
    use crate::proto;

    fn named(id: &str) -> core::Node {
        proto!(core::Node {
            id: id.to_owned(),
            cluster: "edge".to_owned(),
        })
    }

    #[test]
    fn node_needs_a_valid_id() {
        let long = "x".repeat(257);
        for (name, node, expected) in [
            ("none", None, NodeError::Missing),
            ("empty", Some(named("")), NodeError::NoId),
            ("long", Some(named(&long)), NodeError::Unfit("id")),
            ("line break", Some(named("a\nb")), NodeError::Unfit("id")),
        ] {
            assert_eq!(Node::read(node.as_ref()), Err(expected), "{name}");
        }
        let node = Node::read(Some(&named("e1"))).unwrap();
        assert_eq!((node.id(), node.cluster()), ("e1", "edge"));
    }

    #[test]
    fn metadata_chooses_the_filter() {
        for (word, expected) in [
            (None, Ok(FilterKind::Wasm)),
            (Some("module"), Ok(FilterKind::Module)),
            (Some("native"), Err(UnknownFilterKind.into())),
        ] {
            let metadata = word.map(|word| (FILTER_KEY.to_owned(), word.to_owned()));
            let filter = Node::new("e1", "", metadata).map(|node| node.filter().kind);
            assert_eq!(filter, expected, "{word:?}");
        }
    }

    #[test]
    fn metadata_is_strings_up_to_a_limit() {
        let text = |text: &str| {
            proto!(Value {
                kind: Some(Kind::StringValue(text.to_owned())),
            })
        };
        let number = proto!(Value {
            kind: Some(Kind::NumberValue(1.0)),
        });
        let mut node = named("e1");
        let mut fields = std::collections::HashMap::new();
        fields.insert("zone".to_owned(), text("a"));
        fields.insert("number".to_owned(), number);
        fields.insert("long".to_owned(), text(&"x".repeat(257)));
        node.metadata = Some(proto!(Struct { fields }));
        let read = Node::read(Some(&node)).unwrap();
        let expected = BTreeMap::from([("zone".to_owned(), "a".to_owned())]);
        assert_eq!(read.metadata(), &expected);
        let many = (0..1000).map(|number| (number.to_string(), text("x")));
        node.metadata = Some(proto!(Struct {
            fields: many.collect(),
        }));
        let read = Node::read(Some(&node)).unwrap();
        assert_eq!(read.metadata().len(), MOST_METADATA);
    }
}
