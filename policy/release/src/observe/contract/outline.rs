//! What one response says about a field.

use std::hash::{DefaultHasher, Hash, Hasher};

use ombre_plan::json::{Field, Kind, Step, Structure};
use ombre_plan::outcomes::EmptyFields;

use super::properties::{Form, Symptom};

/// A hash of the steps that lead to a field.
pub(super) type PathId = u32;

/// The fields of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) form: Form,
    /// Tells most outlines apart without a look at their nodes.
    digest: u32,
    /// Sorted by their paths.
    nodes: Vec<Node>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) path: PathId,
    pub(super) parent: PathId,
    pub(super) field: Field,
    pub(super) children: u8,
    /// Whether a declaration lets it be null or empty.
    may_be_blank: bool,
}

/// Whether a response has a field with a certain type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    /// Only some elements of a list have it.
    Partial,
    Absent(Symptom),
    /// Its container is missing, or was not read whole.
    Unknown,
}

impl Outline {
    /// That of a response whose fields are not compared.
    pub(super) const fn whole(form: Form) -> Self {
        Self {
            form,
            digest: 0,
            nodes: Vec::new(),
        }
    }

    pub(super) fn of(structure: &Structure, empty: &[EmptyFields]) -> Self {
        let mut nodes = Vec::<Node>::with_capacity(structure.fields().len());
        for field in structure.fields() {
            let parent = nodes.get_mut(usize::from(field.parent)).map(|it| {
                it.children = it.children.saturating_add(1);
                (it.path, it.may_be_blank)
            });
            let (parent, is_within_blank) = parent.unwrap_or_default();
            let may_be_blank = empty.contains(&EmptyFields::All)
                || match field.step {
                    Step::Key(key) => empty.contains(&EmptyFields::Key(key)),
                    _ => is_within_blank,
                };
            let mut hasher = DefaultHasher::new();
            (parent, field.step).hash(&mut hasher);
            nodes.push(Node {
                path: hasher.finish() as PathId,
                parent,
                // The position depends on the order of the keys.
                field: field.without_position(),
                children: 0,
                may_be_blank,
            });
        }
        nodes.sort_unstable_by_key(|it| it.path);
        let digest = nodes.iter().map(Node::digest).fold(0, u32::wrapping_add);
        let form = if structure.is_json() {
            Form::Sound
        } else {
            Form::Invalid
        };
        Self {
            form,
            digest,
            nodes,
        }
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(super) fn node(&self, path: PathId) -> Option<&Node> {
        let at = self.nodes.binary_search_by_key(&path, |it| it.path).ok()?;
        self.nodes.get(at)
    }

    /// Looks for what `usual` is in another response.
    pub(super) fn presence(&self, usual: &Node, kind: Kind) -> Presence {
        match self.node(usual.path) {
            Some(own) if own.field.everywhere.has(kind) => Presence::Present,
            Some(own) if own.field.anywhere.has(kind) => Presence::Partial,
            Some(own) => own.absence(own.instead_of(kind)),
            None => self
                .node(usual.parent)
                .map_or(Presence::Unknown, |it| it.without(usual.field.step)),
        }
    }

    /// Whether an envelope reports a failure at this path. `None` if it reports nothing.
    pub(super) fn reports_failure(&self, path: PathId) -> Option<bool> {
        let Field { step, anywhere, .. } = self.node(path)?.field;
        let is_code = anywhere.has(Kind::Number) && step != Step::Body;
        let is_result = is_code || anywhere.has(Kind::Success) || anywhere.has(Kind::Failure);
        is_result.then_some(!anywhere.has(Kind::Success))
    }

    /// Whether an envelope has a value at this path that no API uses for a success.
    pub(super) fn has_failure(&self, path: PathId) -> bool {
        self.node(path)
            .is_some_and(|it| it.field.anywhere.has(Kind::Failure))
    }

    /// The node of the last key on the way to this one.
    pub(super) fn last_key<'o>(&'o self, node: &'o Node) -> Option<&'o Node> {
        let parent = |it: &&Node| self.node(it.parent);
        // Two paths with the same hash could form a circle.
        let mut path = std::iter::successors(Some(node), parent).take(self.nodes.len());
        path.find(|it| matches!(it.field.step, Step::Key(_)))
    }
}

impl Node {
    /// Whether it has no data: it is null, or a container without content.
    pub(super) fn is_blank(&self) -> bool {
        let Field { anywhere, read, .. } = self.field;
        let is_filled = |kind| anywhere.has(kind) && (!read.has(kind) || self.children > 0);
        !Kind::TYPES.into_iter().any(is_filled)
    }

    /// What it is, if it is nowhere of this kind.
    fn instead_of(&self, kind: Kind) -> Symptom {
        let kinds = self.field.anywhere;
        match Kind::TYPES.into_iter().find(|it| kinds.has(*it)) {
            Some(_) if matches!(kind, Kind::Object | Kind::List) && self.is_blank() => {
                Symptom::Null
            }
            Some(found) => Symptom::Retyped { found, kind },
            None if kinds.has(Kind::Null) => Symptom::Null,
            None => Symptom::Invalid,
        }
    }

    /// What it means that this node has no child at `step`.
    fn without(&self, step: Step) -> Presence {
        let is_empty = self.children == 0;
        match step {
            _ if !self.field.read.has(container(step)) => Presence::Unknown,
            // The keys of this map may all happen to look like names.
            Step::Entry if !is_empty => Presence::Unknown,
            // A body of `{}` is the usual result of a broken serializer.
            Step::Key(_) if !is_empty || self.field.step == Step::Body => {
                Presence::Absent(Symptom::Missing)
            }
            _ => self.absence(Symptom::EmptyContainer),
        }
    }

    const fn absence(&self, symptom: Symptom) -> Presence {
        match self.may_be_blank && symptom.is_blank() {
            true => Presence::Unknown,
            false => Presence::Absent(symptom),
        }
    }

    fn digest(&self) -> u32 {
        let kinds = [self.field.anywhere, self.field.everywhere];
        let flags = kinds
            .into_iter()
            .flat_map(|kinds| Kind::TYPES.map(|it| kinds.has(it)));
        let bits = flags.fold(1, |bits, flag| bits << 1 | u32::from(flag));
        self.path.wrapping_mul(bits)
    }
}

/// The kind of the container that has this step.
pub(super) const fn container(step: Step) -> Kind {
    match step {
        Step::Element => Kind::List,
        _ => Kind::Object,
    }
}
