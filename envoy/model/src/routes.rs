//! The routes of a virtual host: which requests go to which clusters, and whether a release can take that over.

mod reader;

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use serde_json::json;

use crate::document::Part;
use crate::edits::Edit;
use crate::paths::PathMatch;
pub(crate) use reader::Reader;

/// 100 % in thousandths of a percent, the finest share of a policy.
pub const ALL: u64 = Share::FULL.slots() as u64;

/// The fields of an action that choose its cluster.
const CHOICES: [&str; 5] = [
    "cluster",
    "weighted_clusters",
    "cluster_header",
    "cluster_specifier_plugin",
    "inline_cluster_specifier_plugin",
];

/// Clusters with their shares of [`ALL`].
pub type Split<'v> = BTreeMap<&'v str, u64>;

/// A route.
pub struct Route<'v> {
    /// Its configuration.
    pub part: Part<'v>,
    /// The route before it, if that takes a fixed `runtime_fraction` of the same requests and is otherwise equal.
    pub fraction: Option<Part<'v>>,
    /// Its position in its virtual host, from 1.
    pub number: usize,
    /// The paths that it matches.
    pub path: PathMatch<'v>,
    /// Whether a request needs more than its path, such as a header, to take it.
    pub is_conditional: bool,
    /// Where its requests go.
    pub action: Action<'v>,
    /// Why no release can take it over.
    pub obstacle: Option<&'static str>,
    /// Whether it, its host or its table switches ombre's filter off.
    pub is_exempt: bool,
}

/// Where the requests of a route go.
pub enum Action<'v> {
    /// Envoy answers by itself.
    Answer,
    /// To these clusters.
    Forward(Vec<Destination<'v>>),
    /// To the cluster that the specifier of this name chooses, which may be the user's own.
    Specifier(&'v str),
    /// To a cluster that a header names.
    Other,
}

/// One of the clusters of a route.
#[derive(Clone)]
pub struct Destination<'v> {
    /// Its name.
    pub cluster: &'v str,
    /// Relative to the others of the route.
    pub weight: u64,
    /// Its item of `weighted_clusters`, if that has settings of its own.
    pub settings: Option<Part<'v>>,
}

impl<'v> Action<'v> {
    /// The clusters that it names.
    pub fn destinations(&self) -> &[Destination<'v>] {
        match self {
            Self::Forward(destinations) => destinations,
            _ => &[],
        }
    }

    /// The clusters that get requests.
    pub fn split(&self) -> Split<'v> {
        let weighted = self.destinations().iter().filter(|to| to.weight > 0);
        split(&Vec::from_iter(weighted.map(|to| (to.cluster, to.weight))))
    }
}

impl Route<'_> {
    /// Lets this field of its action choose its cluster, also for the requests of its `runtime_fraction`.
    pub(crate) fn lead_to(&self, field: &str, name: &str) -> Vec<Edit> {
        let replaced = self.part.get("route").map(|old| {
            let mut action = old.without(&CHOICES);
            // An empty field stays in the text.
            let written = old.value.as_object().into_iter().flatten();
            let empty = written.filter(|(_, value)| value.is_null());
            action.extend(empty.map(|(key, value)| (key.clone(), value.clone())));
            action.insert(field.to_owned(), json!(name));
            Edit::replace(&old, action)
        });
        let fraction = self.fraction.as_ref().map(Edit::remove);
        replaced.into_iter().chain(fraction).collect()
    }
}

/// Turns weights into shares. A cluster that has requests keeps some.
pub fn split<'v>(weights: &[(&'v str, u64)]) -> Split<'v> {
    let total = weights.iter().map(|(_, weight)| weight).sum::<u64>().max(1);
    let share = |weight: u64| ((weight * ALL + total / 2) / total).max(weight.min(1));
    weights
        .iter()
        .map(|(cluster, weight)| (*cluster, share(*weight)))
        .collect()
}
