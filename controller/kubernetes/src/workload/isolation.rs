//! The labels of a candidate's pods: outside all of the user's Services, and under every policy that covers stable.

use std::collections::BTreeSet;

use serde_json::Value;

use super::placement;
use super::resources::{
    CANDIDATE_OF, ISTIO_POLICIES, NAMESPACE, NETWORK_POLICY, Resources, SERVICE, TLS_POLICIES,
    candidate_of,
};
use crate::json::{Labels, at, list, text};
use crate::names::{Key, candidate_name};
use crate::selector::Selector;

/// The value of a label that keeps a candidate's pods out of a Service.
const CHANGED: &str = "ombre-candidate";
/// All combinations of so many labels are tried.
const MAX_KEYS: usize = 10;
/// The fix for most conflicts. A Service that selects on the label before its pods have it would be empty.
const ADD_A_LABEL: &str = "add a label such as `track: stable` to the pod template, roll it out with `kubectl rollout resume`, and then add it to the selector of each Service, but of nothing else";

/// What selects the pods of one Deployment.
pub(super) struct Isolation<'a> {
    deployment: &'a Key,
    /// The Deployment's own selector, by which an HPA finds pods.
    own: Selector<'a>,
    template: &'a Value,
    services: Vec<(&'a str, Selector<'a>)>,
    /// Those that cover the stable pods or the new template.
    policies: Vec<(String, Selector<'a>)>,
    /// A policy that names one of the user's Services and not the candidate's.
    attached: Option<String>,
}

/// Why a candidate's pods cannot have some labels.
#[derive(Debug, thiserror::Error)]
pub(super) enum Conflict {
    #[error("the Service `{0}` would select the candidate's pods: {ADD_A_LABEL}")]
    Selected(String),
    #[error(
        "{0} covers the stable pods, and would miss the candidate's, which must differ in a label that the Service selects on: {ADD_A_LABEL}"
    )]
    Uncovered(String),
    #[error(
        "{0} covers the stable pods, and not the new template: restore the label, or change that selector"
    )]
    Relabeled(String),
    #[error(
        "{0} covers the stable Service only: add the Service `{1}` to its `targetRefs`, or copy a DestinationRule for it"
    )]
    Attached(String, String),
}

impl<'a> Isolation<'a> {
    /// `covered` are the labels of the stable pods and of the new template.
    pub(super) fn new(
        resources: Resources<'a>,
        (deployment, object): (&'a Key, &'a Value),
        istio_root: &'a str,
        covered: [&Labels; 2],
    ) -> Self {
        let namespace = deployment.namespace.as_str();
        let covers =
            |selector: &Selector<'_>| covered.iter().any(|labels| selector.matches(labels));
        let services = resources
            .all(SERVICE, Some(namespace))
            .filter(|(_, service)| candidate_of(service).is_none());
        let services: Vec<_> = services
            .filter_map(|(key, service)| Some((key.name.as_str(), Selector::of_service(service)?)))
            .collect();
        let (mut policies, mut attached) = (Vec::new(), None);
        let home = resources
            .get(NAMESPACE, &Key::new("", namespace))
            .unwrap_or(&Value::Null);
        for (key, policy) in resources.all(NETWORK_POLICY, None) {
            let selectors = network_selectors(policy, key.namespace == namespace, home);
            policies.extend(
                selectors
                    .filter(covers)
                    .map(|selector| (format!("the NetworkPolicy `{key}`"), selector)),
            );
        }
        for kind in ISTIO_POLICIES {
            for (key, policy) in resources
                .all(kind, Some(namespace))
                .chain(resources.all(kind, Some(istio_root)))
            {
                let name = || format!("the {} `{key}`", kind.name);
                let selectors = [
                    "/spec/selector/matchLabels",
                    "/spec/workloadSelector/labels",
                ]
                .map(|pointer| Selector::of_labels(at(policy, pointer)));
                policies.extend(
                    selectors
                        .into_iter()
                        .filter(covers)
                        .map(|selector| (name(), selector)),
                );
                let targets_stable = key.namespace == namespace
                    && services
                        .iter()
                        .any(|(service, selector)| targets(policy, service) && covers(selector));
                attached = attached.or((targets_stable
                    && !targets(policy, &candidate_name(&deployment.name)))
                .then(name));
            }
        }
        let mut own = services.iter().filter(|(_, selector)| covers(selector));
        let tls = own.find_map(|(service, _)| tls_policy(resources, namespace, service));
        let attached = attached.or(tls.filter(|_| {
            tls_policy(resources, namespace, &candidate_name(&deployment.name)).is_none()
        }));
        Self {
            deployment,
            own: Selector::new(at(object, "/spec/selector")),
            template: at(object, "/spec/template"),
            services,
            policies,
            attached,
        }
    }

    /// Changes as few labels of a template as possible. If it can, it lets the pods share nodes with the stable ones, and
    /// keeps them in the HPA's view.
    pub(super) fn choose(&self, template: &Labels) -> Result<Labels, Conflict> {
        if let Some(name) = self.uncovered(template) {
            return Err(Conflict::Relabeled(name));
        }
        let selecting = self
            .services
            .iter()
            .filter(|(_, selector)| selector.matches(template));
        let keys: BTreeSet<_> = selecting
            .flat_map(|(_, selector)| selector.pairs().map(|(key, _)| key))
            .collect();
        let with = |chosen: u32| {
            let changed = keys
                .iter()
                .take(MAX_KEYS)
                .enumerate()
                .filter(|(bit, _)| chosen >> bit & 1 == 1)
                .map(|(_, key)| (*key, CHANGED));
            let changed = changed.chain([(CANDIDATE_OF, self.deployment.name.as_str())]);
            let mut labels = template.clone();
            labels.extend(changed.map(|(key, value)| (key.to_owned(), value.to_owned())));
            labels
        };
        let best = (0..1_u32 << keys.len().min(MAX_KEYS)).min_by_key(|chosen| {
            let labels = with(*chosen);
            (
                self.selected(&labels).is_some(),
                self.uncovered(&labels).is_some(),
                placement::needs_own_nodes(self.template, &labels),
                !self.is_autoscaled(&labels),
                chosen.count_ones(),
            )
        });
        let labels = with(best.unwrap_or(0));
        self.check(&labels).map(|()| labels)
    }

    pub(super) fn check(&self, labels: &Labels) -> Result<(), Conflict> {
        let attached = self
            .attached
            .clone()
            .map(|name| Conflict::Attached(name, candidate_name(&self.deployment.name)));
        let conflict = self
            .selected(labels)
            .map(Conflict::Selected)
            .or(self.uncovered(labels).map(Conflict::Uncovered));
        conflict.or(attached).map_or(Ok(()), Err)
    }

    /// Whether the user's HPA measures these pods too, and so keeps stable sized for all users.
    pub(super) fn is_autoscaled(&self, labels: &Labels) -> bool {
        self.own.matches(labels)
    }

    fn selected(&self, labels: &Labels) -> Option<String> {
        self.services
            .iter()
            .find(|(_, selector)| selector.matches(labels))
            .map(|(name, _)| (*name).to_owned())
    }

    fn uncovered(&self, labels: &Labels) -> Option<String> {
        self.policies
            .iter()
            .find(|(_, selector)| !selector.matches(labels))
            .map(|(name, _)| name.clone())
    }
}

/// The selectors of a policy that apply to a namespace: its own, and those of the peers that it admits.
fn network_selectors<'a>(
    policy: &'a Value,
    is_local: bool,
    namespace: &'a Value,
) -> impl Iterator<Item = Selector<'a>> {
    let rules = list(policy, "/spec/ingress").chain(list(policy, "/spec/egress"));
    let peers = rules
        .flat_map(|rule| list(rule, "/from").chain(list(rule, "/to")))
        .chain([at(policy, "/spec")]);
    let applying = peers.filter(move |peer| {
        peer.get("namespaceSelector").map_or(is_local, |selector| {
            Selector::new(selector).matches_at(namespace, "/metadata/labels")
        })
    });
    applying.map(|peer| Selector::new(at(peer, "/podSelector")))
}

fn tls_policy<'a>(resources: Resources<'a>, namespace: &'a str, service: &str) -> Option<String> {
    let applies = |policy: &Value| {
        let mut host = text(policy, "/spec/host").split('.');
        let is_host =
            host.next() == Some(service) && host.next().is_none_or(|own| own == namespace);
        targets(policy, service)
            || is_host
                && matches!(
                    text(policy, "/spec/trafficPolicy/tls/mode"),
                    "SIMPLE" | "MUTUAL"
                )
    };
    TLS_POLICIES.into_iter().find_map(|kind| {
        let (key, _) = resources
            .all(kind, Some(namespace))
            .find(|(_, policy)| applies(policy))?;
        Some(format!("the {} `{key}`", kind.name))
    })
}

fn targets(policy: &Value, service: &str) -> bool {
    let mut all = list(policy, "/spec/targetRefs").chain([at(policy, "/spec/targetRef")]);
    all.any(|target| text(target, "/kind") == "Service" && text(target, "/name") == service)
}
