//! `behind`: which services call each other, and what follows for each of them.
//!
//! A chain may span the files of several teams. So a mismatch is only a warning, at the service that wrote `behind`, and
//! no edit of one file can invalidate another.

mod graph;
mod link;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::names::check_name;
use super::sources::reads_plain_query;
use super::{Policy, Service};
use crate::raw::RawService;
use crate::report::Field;
pub(crate) use link::link;

/// The most services before or behind one service. A request may look at each of them.
const MAX_LINKED: usize = 256;

/// A service's place in its call chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chain {
    /// Its direct callers, as written.
    pub(crate) behind: Vec<String>,
    /// Whether it reads `?color=`.
    reads_plain_query: bool,
    /// Shared, because the policy is cloned for every change of the slots.
    pub(crate) links: Arc<Links>,
}

/// What a service needs to know of the others. [`link`] fills it in when all files are read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Links {
    /// Transitive, the nearest first. In a cycle, they include the service itself.
    pub(crate) callers: Vec<String>,
    /// Transitive, the nearest first.
    pub(crate) callees: Vec<String>,
    /// The colors that the services behind it map.
    pub(crate) colors_behind: BTreeSet<String>,
    /// The colors that any connected service maps, if this one assigns some.
    pub(crate) mapped_colors: BTreeSet<String>,
    /// The colors that it or a caller assigns to an audience.
    pub(crate) audience_colors: BTreeSet<String>,
    /// The colors that it or a caller assigns to a group.
    pub(crate) group_colors: BTreeSet<String>,
    pub(crate) has_exclusion_behind: bool,
    pub(crate) has_experiment_behind: bool,
    pub(crate) inherits_features: bool,
}

/// A service that calls another one, or is called by one.
#[derive(Clone, Copy, Debug)]
pub struct ChainMember<'p>(&'p Service);

impl Chain {
    pub(super) fn validate(at: &Field<'_>, raw: &RawService) -> Self {
        let count = raw.behind.len();
        if count > MAX_LINKED {
            at.error(format!("has {count} services: list at most {MAX_LINKED}"));
            return Self::default();
        }
        let mut seen = BTreeSet::new();
        for (at, name) in at.items(&raw.behind) {
            check_name(&at, name);
            if !seen.insert(name) {
                at.error("is listed twice");
            }
        }
        Self {
            behind: raw.behind.clone(),
            reads_plain_query: reads_plain_query(raw),
            links: Arc::default(),
        }
    }

    pub(crate) fn is_linked(&self) -> bool {
        !self.links.callers.is_empty() || !self.links.callees.is_empty()
    }
}

impl<'p> ChainMember<'p> {
    /// The name of the service.
    pub fn name(self) -> &'p str {
        &self.0.name
    }

    /// Its direct callers.
    pub fn behind(self) -> impl Iterator<Item = &'p String> {
        let Chain { behind, links, .. } = &self.0.chain;
        behind.iter().filter(|name| links.callers.contains(name))
    }

    /// The services that it calls, directly or not, the nearest first.
    pub fn callees(self) -> &'p [String] {
        &self.0.chain.links.callees
    }

    /// The colors that it maps, each with its version.
    pub fn colors(self) -> impl Iterator<Item = (&'p str, &'p str)> {
        let colors = self.0.colors.iter();
        colors.filter_map(|(color, version)| {
            Some((color.as_str(), self.0.version(*version)?.name.as_str()))
        })
    }

    /// Whether a color leads to this version, so that callers count its requests apart.
    pub fn is_lane(self, version: &str) -> bool {
        let is_default = self
            .0
            .version(self.0.default)
            .is_some_and(|it| it.name == version);
        let group_colors = &self.0.chain.links.group_colors;
        !is_default
            && self
                .colors()
                .any(|(color, mapped)| mapped == version && !group_colors.contains(color))
    }
}

impl Policy {
    /// The services in call chains.
    pub fn chain_members(&self) -> impl Iterator<Item = ChainMember<'_>> {
        self.services
            .iter()
            .filter(|service| service.chain.is_linked())
            .map(ChainMember)
    }

    /// The service with this name, if it is in a call chain.
    pub fn chain_member(&self, service: &str) -> Option<ChainMember<'_>> {
        self.chain_members().find(|member| member.name() == service)
    }
}
