//! What the objects of a mesh show about one Release, and which proxies must run the filter for it.

use std::collections::BTreeSet;

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::status::{Fault, FaultKind, Inspection};

use crate::setup::TOKEN_VARIABLE;

/// What the objects show about one Release.
#[derive(Debug, Default)]
pub struct MeshFinding {
    pub(super) inspection: Inspection,
    pub(super) endpoints: Vec<(String, bool)>,
    pub(super) proxies: BTreeSet<ProxyGroup>,
}

/// Proxies of which one must run the filter. Istio's `node.id` is `TYPE~IP~POD.NAMESPACE~NAMESPACE.svc.DOMAIN`. Envoy
/// Gateway's is the name of a pod, which need not show its Gateway.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProxyGroup {
    /// For messages.
    pub(super) name: String,
    pub(super) node_type: Option<&'static str>,
    /// Empty if they may be in any.
    pub(super) namespaces: Vec<String>,
}

impl MeshFinding {
    /// A Release that is not bound works without these objects.
    pub(super) fn unreadable(release: &Binding, failure: &str) -> Self {
        let message = format!(
            "the controller cannot read the mesh's objects ({failure}): give it the ClusterRole of this version's chart"
        );
        let mut finding = Self::default();
        finding.inspection.fault = (!release.bound.is_empty()).then_some(Fault {
            kind: FaultKind::Unreadable,
            message,
        });
        finding
    }

    /// For the cluster of each version, whether it has a ready endpoint.
    pub fn endpoints(&self) -> &[(String, bool)] {
        &self.endpoints
    }

    /// The result while the proxies with these `node.id`s run the filter.
    pub fn with_proxies(&self, nodes: &[&str]) -> Inspection {
        let mut inspection = self.inspection.clone();
        let is_missing = |group: &&ProxyGroup| !nodes.iter().any(|node| group.contains(node));
        inspection.fault = inspection.fault.or_else(|| {
            let ProxyGroup { name, .. } = self.proxies.iter().find(is_missing)?;
            let message = format!(
                "no proxy runs the filter for {name}. It may be unable to download the filter, lack {TOKEN_VARIABLE}, or not reach the controller: look for `wasm` in its log, and compare with `ombre envoys`"
            );
            Some(Fault { kind: FaultKind::NoProxy, message })
        });
        inspection
    }
}

impl ProxyGroup {
    pub(super) const fn any(name: String) -> Self {
        Self {
            name,
            node_type: None,
            namespaces: Vec::new(),
        }
    }

    fn contains(&self, node: &str) -> bool {
        let namespace = node
            .rsplit('~')
            .next()
            .and_then(|domain| domain.split('.').next());
        let is_inside = self
            .namespaces
            .iter()
            .any(|own| Some(own.as_str()) == namespace);
        (is_inside || self.namespaces.is_empty())
            && self
                .node_type
                .is_none_or(|own| node.split('~').next() == Some(own))
    }
}
