//! Label selectors.

use serde_json::Value;

use crate::json::{Labels, at, labels, list, text};

/// A label selector in JSON. An empty one matches everything.
#[derive(Clone, Copy, Debug)]
pub struct Selector<'a> {
    labels: &'a Value,
    expressions: &'a Value,
}

impl<'a> Selector<'a> {
    /// Reads `matchLabels` and `matchExpressions`.
    pub fn new(selector: &'a Value) -> Self {
        Self {
            labels: at(selector, "/matchLabels"),
            expressions: at(selector, "/matchExpressions"),
        }
    }

    /// Reads a plain map of labels.
    pub const fn of_labels(labels: &'a Value) -> Self {
        Self {
            labels,
            expressions: &Value::Null,
        }
    }

    /// The selector of a Service. A Service without one selects nothing.
    pub fn of_service(service: &'a Value) -> Option<Self> {
        Some(Self::of_labels(at(service, "/spec/selector")))
            .filter(|selector| selector.pairs().next().is_some())
    }

    /// Whether it matches the map of labels at `pointer`.
    pub fn matches_at(self, object: &Value, pointer: &str) -> bool {
        self.matches(&labels(object, pointer))
    }

    pub(crate) fn matches(self, labels: &Labels) -> bool {
        let holds = |expression: &Value| {
            let value = labels.get(text(expression, "/key"));
            let is_listed = value
                .is_some_and(|value| list(expression, "/values").any(|listed| listed == value));
            match text(expression, "/operator") {
                "In" => is_listed,
                "NotIn" => !is_listed,
                "Exists" => value.is_some(),
                "DoesNotExist" => value.is_none(),
                _ => false,
            }
        };
        self.pairs()
            .all(|(key, wanted)| labels.get(key).is_some_and(|value| wanted == value))
            && list(self.expressions, "").all(holds)
    }

    pub(crate) fn pairs(self) -> impl Iterator<Item = (&'a str, &'a Value)> {
        self.labels
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.as_str(), value))
    }
}
