//! Chooses the specs with which fronts and their members fit together.
//!
//! The specs in force always fit. An edit that does not is refused, and its Release keeps its last good spec, until the
//! remaining edits fit. So Releases can be applied and deleted in any order.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::problem::{Problem, Problems};

use crate::document::{self, JointCheck, Origin};
use crate::names::Key;
use crate::settings::Settings;
use crate::spec::{Member, Mistake, Spec};

/// A spec that is valid by itself, with its warnings, or why it is refused.
pub(crate) type Checked = Result<Arc<(Spec, Vec<Problem>)>, Problems>;

/// The specs that one Release could run with.
pub(crate) struct Choice {
    pub(crate) newest: Newest,
    /// What its document in force is made from.
    pub(crate) before: Option<Arc<Origin>>,
    /// Set if its newest spec is refused for what another Release is or lacks.
    pub(crate) mismatch: Option<Mismatch>,
}

pub(crate) enum Newest {
    Spec(Checked),
    /// The Release is deleted, and its workload still has a record.
    Retained,
    Deleted,
}

/// The reasons in a status. Each may end with the next Release of the same `kubectl apply`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub(crate) enum Mismatch {
    MemberNotFound,
    MemberInUse,
    NotAMember,
    NoFront,
}

/// Remembers the last check of each front together with its members.
#[derive(Debug)]
pub(crate) struct Linker(BTreeMap<Key, (Vec<Spec>, JointCheck)>);

struct Refusal {
    key: Key,
    mismatch: Option<Mismatch>,
    mistake: Mistake,
}

/// The present choices, and the fronts that name each Release.
struct Links<'c> {
    choices: &'c BTreeMap<Key, Choice>,
    fronts: BTreeMap<Key, Vec<&'c Key>>,
}

impl Choice {
    /// The newest spec, unless that is refused.
    pub(crate) fn spec(&self) -> Option<&Spec> {
        self.accepted().or(self.last_good())
    }

    pub(crate) fn last_good(&self) -> Option<&Spec> {
        self.before.as_ref().map(|it| &it.spec)
    }

    pub(crate) fn accepted(&self) -> Option<&Spec> {
        match &self.newest {
            Newest::Spec(Ok(checked)) => Some(&checked.0),
            _ => None,
        }
    }

    const fn exists(&self) -> bool {
        matches!(self.newest, Newest::Spec(_))
    }

    fn is_edited(&self) -> bool {
        self.spec() != self.last_good()
    }

    fn members(&self) -> &[Member] {
        self.spec().map_or(&[], |it| &it.members)
    }
}

impl Linker {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Refuses the specs that do not fit, and removes the deleted Releases whose routing nothing needs.
    pub(crate) fn link(&mut self, choices: &mut BTreeMap<Key, Choice>, settings: &Settings) {
        self.0.retain(|key, _| choices.contains_key(key));
        // Each round refuses one more spec.
        while let Some(refusal) = self.next_refusal(&Links::new(choices), settings)
            && let Some(choice) = choices.get_mut(&refusal.key)
        {
            let problem = document::problem(&refusal.key, refusal.mistake);
            (choice.newest, choice.mismatch) =
                (Newest::Spec(Err(problem.into())), refusal.mismatch);
        }
        let links = Links::new(choices);
        let unneeded = Vec::from_iter(choices.keys().filter(|it| !links.is_needed(it)).cloned());
        for key in &unneeded {
            choices.remove(key);
        }
    }

    fn next_refusal(&mut self, links: &Links<'_>, settings: &Settings) -> Option<Refusal> {
        let keys = || links.choices.keys();
        keys()
            .find_map(|key| links.check_members(key))
            .or_else(|| keys().find_map(|key| self.check_together(key, links, settings)))
            .or_else(|| keys().find_map(|key| links.check_front(key)))
    }

    fn check_together(
        &mut self,
        key: &Key,
        links: &Links<'_>,
        settings: &Settings,
    ) -> Option<Refusal> {
        let members = Vec::from_iter(links.members(key));
        if members.is_empty() || !links.is_front(key) {
            return None;
        }
        let keys = [vec![key.clone()], members].concat();
        let is_edited = |key: &&Key| links.choices.get(*key).is_some_and(Choice::is_edited);
        let first_edited = keys.iter().find(is_edited)?;
        let specs = Option::<Vec<_>>::from_iter(keys.iter().map(|it| links.spec(it)))?;
        let is_known = |(known, _): &(Vec<Spec>, _)| known.iter().eq(specs.iter().copied());
        if !self.0.get(key).is_some_and(is_known) {
            let (front, members) = specs.split_first()?;
            let result = document::check_together(key, front, members, settings);
            let specs = specs.into_iter().cloned().collect();
            self.0.insert(key.clone(), (specs, result));
        }
        let (position, (path, message)) = self.0.get(key)?.1.clone().err()?;
        let (key, mistake) = match keys.get(position)? {
            own if is_edited(&own) => (own, (path, message)),
            other => {
                let name = &other.name;
                let message =
                    format!("conflicts with the Release `{name}`, whose `spec{path}` {message}");
                (first_edited, (String::new(), message))
            }
        };
        Some(Refusal {
            key: key.clone(),
            mismatch: None,
            mistake,
        })
    }
}

impl<'c> Links<'c> {
    fn new(choices: &'c BTreeMap<Key, Choice>) -> Self {
        let mut fronts = BTreeMap::<_, Vec<_>>::new();
        for (key, choice) in choices {
            for member in choice.members() {
                let own = fronts.entry(key.sibling(&member.release));
                own.or_default().push(key);
            }
        }
        Self { choices, fronts }
    }

    fn spec(&self, key: &Key) -> Option<&'c Spec> {
        self.choices.get(key)?.spec()
    }

    fn exists(&self, key: &Key) -> bool {
        self.choices.get(key).is_some_and(Choice::exists)
    }

    fn members(&self, front: &Key) -> impl Iterator<Item = Key> {
        let members = self.choices.get(front).map_or(&[][..], Choice::members);
        members.iter().map(|it| front.sibling(&it.release))
    }

    fn fronts(&self, member: &Key) -> impl Iterator<Item = &'c Key> {
        self.fronts.get(member).into_iter().flatten().copied()
    }

    /// A deleted front gives way once one of its members has routes, or another front.
    fn is_front(&self, key: &Key) -> bool {
        let is_free = |member: Key| {
            self.spec(&member).is_some_and(Spec::is_member)
                && !self.fronts(&member).any(|it| self.exists(it))
        };
        self.exists(key) || self.members(key).all(is_free)
    }

    /// A deleted front keeps its routes, and a deleted member its requests, while another part of their API remains.
    /// Otherwise the gateway's default cluster would get the clients of every version.
    fn is_needed(&self, key: &Key) -> bool {
        let remains = |key: &Key| {
            let choice = self.choices.get(key);
            choice.is_some_and(|it| !matches!(it.newest, Newest::Deleted))
        };
        let has_routes = |front: &Key| {
            self.is_front(front) && (remains(front) || self.members(front).any(|it| remains(&it)))
        };
        has_routes(key) || self.fronts(key).any(has_routes)
    }

    fn check_members(&self, key: &Key) -> Option<Refusal> {
        let choice = self.choices.get(key).filter(|it| it.exists())?;
        let mut members = choice.members().iter();
        members.find_map(|member| self.check_member((key, choice), member))
    }

    fn check_member(&self, (key, front): (&Key, &Choice), member: &Member) -> Option<Refusal> {
        let (name, own_key) = (&member.release, key.sibling(&member.release));
        let own = self.choices.get(&own_key).filter(|it| it.exists());
        let mut in_force = front.last_good().into_iter().flat_map(|it| &it.members);
        let is_new = !in_force.any(|it| it.release == *name);
        let mut others = self.fronts(&own_key).filter(|it| *it != key);
        let other = others.find(|it| is_new && self.exists(it));
        let (mismatch, message) = match (own.map(Choice::spec), other) {
            (None, _) => (
                Mismatch::MemberNotFound,
                format!(
                    "the Release `{name}` does not exist: create it in this namespace, or remove this version"
                ),
            ),
            (Some(None), _) => (
                Mismatch::MemberNotFound,
                format!("the Release `{name}` is refused: see its condition `Accepted`"),
            ),
            (Some(Some(spec)), _) if !spec.is_member() && !is_new && own?.is_edited() => {
                let message = format!(
                    "cannot be used while this is a member of the Release `{}`: remove them, or remove its version there",
                    key.name
                );
                return Some(Refusal {
                    key: own_key.clone(),
                    mismatch: Some(Mismatch::NotAMember),
                    mistake: (".routes".to_owned(), message),
                });
            }
            (Some(Some(spec)), _) if !spec.is_member() => (
                Mismatch::NotAMember,
                format!(
                    "a member needs a `workload` and no `routes`: edit the Release `{name}`, or name another"
                ),
            ),
            (_, Some(other)) => (
                Mismatch::MemberInUse,
                format!(
                    "the Release `{name}` is a member of `{}` too, and can have only one front: remove it from one of them",
                    other.name
                ),
            ),
            (_, None) => return None,
        };
        front.accepted().map(|_| Refusal {
            key: key.clone(),
            mismatch: Some(mismatch),
            mistake: (member.path(), message),
        })
    }

    fn check_front(&self, key: &Key) -> Option<Refusal> {
        let spec = self.choices.get(key)?.accepted()?;
        (spec.is_member() && !self.fronts(key).any(|it| self.is_front(it))).then(|| {
            let message = format!(
                "is missing, and no accepted Release names this one as a member: list the hosts and paths that it takes, or add a version with `release: {}` to its front",
                key.name
            );
            Refusal {
                key: key.clone(),
                mismatch: Some(Mismatch::NoFront),
                mistake: (".routes".to_owned(), message),
            }
        })
    }
}

#[cfg(test)]
mod tests;
