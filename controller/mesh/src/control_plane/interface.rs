//! What ombre needs from a mesh.

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::ServiceRef;
use serde_json::Value;

use crate::args::MeshArgs;
use crate::catalog::Catalog;
use crate::claim::Claim;
use crate::istio::patch::Filters;
use crate::outcome::Outcome;
use crate::route::{Route, RouteKind};
use crate::setup::Setup;
use crate::target::Target;

/// The facts about a mesh.
pub(crate) struct Profile {
    /// The kinds with rules that it serves.
    pub(crate) routes: &'static [RouteKind],
    /// The kinds that `init` needs, beside Releases, to bring a cluster up to date.
    pub(crate) routing: &'static [Kind],
    /// The further kinds that show whether a version has endpoints.
    pub(crate) endpoints: &'static [Kind],
    /// The kind that loads the filter.
    pub(crate) plugin: Kind,
    /// Words that identify its GatewayClasses. An installation may choose its `controllerName`.
    pub(crate) class_words: &'static [&'static str],
    /// Whether a rule has a copy for each version, in place of a cluster specifier.
    pub(crate) has_twins: bool,
    pub(crate) has_sidecars: bool,
    /// What `init` can adopt, for messages.
    pub(crate) inputs: &'static str,
}

/// What new plugins are made from.
pub(crate) struct Blueprint<'a> {
    pub(crate) args: &'a MeshArgs,
    /// The secret, unless a plugin exists.
    pub(crate) secret: &'a str,
    /// The certificates of `--delivery-ca`.
    pub(crate) authority: Option<&'a str>,
    /// A policy with ombre's entry, which may be a copy that the catalog does not show.
    pub(crate) model: Option<&'a Value>,
}

/// The objects of a route while it is adopted.
pub(crate) struct Draft<'s> {
    pub(crate) route: Route,
    pub(crate) filters: Filters,
    /// As they are about to be.
    pub(crate) plugins: &'s [Value],
    pub(crate) setup: &'s Setup<'s>,
}

pub(crate) trait ControlPlane {
    fn profile(&self) -> Profile;

    /// Why a rule cannot follow the filter, and what to change.
    fn obstacle(
        &self,
        route: &Route,
        index: usize,
        target: &Target,
        setup: &Setup<'_>,
    ) -> Option<&'static str>;

    /// Whether an earlier run has adopted a rule while it led to this Service.
    fn is_marked(&self, route: &Route, rule: &str, mark: &ServiceRef, setup: &Setup<'_>) -> bool;

    /// What the operator must know when a named rule is first adopted.
    fn note(&self, route: &Route, index: usize, name: &str) -> String;

    /// Lets exactly the claimed rules follow a Release.
    fn adopt(
        &self,
        draft: &mut Draft<'_>,
        release: &Binding,
        claims: &[Claim<'_>],
        outcome: &mut Outcome,
    ) -> anyhow::Result<()>;

    /// Lets the proxies of these routes run the filter, and updates `plugins` to match.
    fn provide(
        &self,
        plugins: &mut Vec<Value>,
        routes: &[&Route],
        blueprint: &Blueprint<'_>,
        setup: &Setup<'_>,
        outcome: &mut Outcome,
    ) -> anyhow::Result<()>;

    /// Takes the filter out of all proxies.
    fn remove(&self, catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()>;
}
