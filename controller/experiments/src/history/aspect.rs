//! The parts of an experiment's definition.

use serde::{Deserialize, Serialize};

const GROUP: &str = "the features or version of group ";
const GOAL: &str = "the definition of goal ";

/// One part of a definition. Its serialized name is a storage format, so it never changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Aspect {
    #[serde(rename = "`audience`")]
    Audience,
    #[serde(rename = "`exposure`")]
    Exposure,
    #[serde(rename = "`min_duration`")]
    MinDuration,
    #[serde(rename = "`min_effect`")]
    MinEffect,
    #[serde(rename = "`share`")]
    Share,
    #[serde(rename = "`unit`")]
    Unit,
    #[serde(rename = "the control")]
    Control,
    #[serde(rename = "the deciding goal")]
    DecidingGoal,
    #[serde(rename = "the weights")]
    Weights,
    #[serde(untagged)]
    Named(Named),
}

/// A part that a policy can add and remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(super) enum Named {
    Goal(String),
    Group(String),
    /// Stored by another release of ombre.
    Unknown(String),
}

impl Aspect {
    /// What results call it when it has changed.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Audience => "`audience`".into(),
            Self::Exposure => "`exposure`".into(),
            Self::MinDuration => "`min_duration`".into(),
            Self::MinEffect => "`min_effect`".into(),
            Self::Share => "`share`".into(),
            Self::Unit => "`unit`".into(),
            Self::Control => "the control".into(),
            Self::DecidingGoal => "the deciding goal".into(),
            Self::Weights => "the weights".into(),
            Self::Named(Named::Goal(name)) => format!("the definition of goal {name}"),
            Self::Named(Named::Group(name)) => format!("the features or version of group {name}"),
            Self::Named(Named::Unknown(key)) => key.clone(),
        }
    }

    /// The goal or group that it defines.
    pub(super) fn owner(&self) -> Option<String> {
        match self {
            Self::Named(Named::Goal(name)) => Some(format!("goal {name}")),
            Self::Named(Named::Group(name)) => Some(format!("group {name}")),
            _ => None,
        }
    }
}

impl From<String> for Named {
    fn from(key: String) -> Self {
        if let Some(name) = key.strip_prefix(GOAL) {
            Self::Goal(name.to_owned())
        } else if let Some(name) = key.strip_prefix(GROUP) {
            Self::Group(name.to_owned())
        } else {
            Self::Unknown(key)
        }
    }
}

impl From<Named> for String {
    fn from(named: Named) -> Self {
        match named {
            Named::Goal(name) => format!("{GOAL}{name}"),
            Named::Group(name) => format!("{GROUP}{name}"),
            Named::Unknown(key) => key,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    #[test]
    fn stored_keys_are_read_and_written_unchanged() {
        for (key, aspect) in [
            ("`unit`", Aspect::Unit),
            ("the weights", Aspect::Weights),
            (
                "the definition of goal buy",
                Aspect::Named(Named::Goal("buy".into())),
            ),
            (
                "the features or version of group b",
                Aspect::Named(Named::Group("b".into())),
            ),
            ("later", Aspect::Named(Named::Unknown("later".into()))),
        ] {
            let stored = json!({ key: 1 });
            let read: BTreeMap<Aspect, u8> = serde_json::from_str(&stored.to_string()).unwrap();
            assert_eq!(read, [(aspect, 1)].into());
            assert_eq!(json!(read), stored);
        }
    }
}
