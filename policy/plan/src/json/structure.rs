//! What a report says about one body: its paths and their types. It has no value, and keys only as hashes.

use serde::{Deserialize, Serialize};

/// The paths of a body. The first is the body itself, and each other one follows its parent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Structure {
    pub(super) fields: Vec<Field>,
    /// The names of the keys that the controller has asked for.
    pub(super) names: Vec<(u32, String)>,
}

/// One path. Within a list it occurs once for each element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    /// The position of its container.
    pub parent: u8,
    /// How it is reached from there.
    pub step: Step,
    /// What it is anywhere.
    pub anywhere: Kinds,
    /// What it is in each of its containers.
    pub everywhere: Kinds,
    /// Whether all its keys as an object are known, and its elements as a list.
    pub read: Kinds,
}

/// The last part of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// The whole body.
    Body,
    /// Any element of a list.
    Element,
    /// Any key that is no [name of a field](super::is_field_name), such as an ID or an address.
    Entry,
    /// The key with this hash.
    Key(u32),
}

/// The type of a value. The field of an envelope may report a result too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `{}`.
    Object,
    /// `[]`.
    List,
    /// A text. In a [`Field`], the empty one is null.
    String,
    /// With or without a fraction.
    Number,
    /// `true` or `false`.
    Bool,
    /// `null`.
    Null,
    /// Such as `"code": 0` or `"ok": true`. The body itself is one, unless it has an `error` or is a problem of RFC 9457.
    Success,
    /// Such as `"code": 500` or `"ok": false`. Small numbers are neither, because APIs disagree about them.
    Failure,
}

/// A set of kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kinds(u8);

impl Structure {
    /// The most paths of a body.
    pub const MOST_FIELDS: usize = 256;
    /// The most keys that a controller can ask for at a time.
    pub const MOST_NAMES: usize = 16;

    /// Its paths.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// The names of the hashes that the controller has asked for.
    pub fn names(&self) -> impl Iterator<Item = (u32, &str)> {
        self.names.iter().map(|(key, name)| (*key, name.as_str()))
    }

    /// Whether the body was valid JSON. Otherwise it has only the path of the body, which is of no kind.
    pub fn is_json(&self) -> bool {
        let body = self.fields.first();
        body.is_some_and(|it| it.anywhere != Kinds::default())
    }

    /// Whether a filter can have read it.
    pub fn is_valid(&self) -> bool {
        let is_placed = |(at, field): (usize, &Field)| match field.step {
            Step::Body => at == 0,
            _ => usize::from(field.parent) < at,
        };
        (1..=Self::MOST_FIELDS).contains(&self.fields.len())
            && self.fields.iter().enumerate().all(is_placed)
            && self.names.len() <= Self::MOST_NAMES
            && self
                .names()
                .all(|(_, it)| super::is_field_name(it.as_bytes()))
    }
}

impl Field {
    /// The same without its parent, to compare it with that of another body.
    #[must_use]
    pub const fn without_position(self) -> Self {
        Self { parent: 0, ..self }
    }
}

impl Kind {
    /// The types that a client can rely on.
    pub const TYPES: [Self; 5] = [
        Self::Object,
        Self::List,
        Self::String,
        Self::Number,
        Self::Bool,
    ];
}

impl Kinds {
    /// Whether it contains this kind.
    pub const fn has(self, kind: Kind) -> bool {
        self.0 & 1 << kind as u8 != 0
    }

    /// The kinds whose flag is set, in the order of [`Kind`].
    pub(super) fn of(flags: impl DoubleEndedIterator<Item = bool>) -> Self {
        Self(flags.rfold(0, |bits, flag| bits << 1 | u8::from(flag)))
    }
}
