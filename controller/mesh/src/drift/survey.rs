//! Runs `init` on the routes of one namespace, and turns what it would change into a fault with its fix.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::{CLUSTER_DOMAIN, Key, ServiceRef};
use ombre_kubernetes::status::{Fault, FaultKind};
use serde_json::Value;

use super::finding::{MeshFinding, ProxyGroup};
use crate::adoption::{self, Adoption};
use crate::catalog::GATEWAY;
use crate::istio::patch::{self, Filters};
use crate::istio::{Scope, plugin};
use crate::manifest::{described, identity, items, text};
use crate::outcome::{Change, File, Outcome};
use crate::route::Route;
use crate::setup::Setup;
use crate::{endpoints, gateway};

/// The routes of a namespace, and the plugins.
pub(super) struct Survey<'a> {
    setup: Setup<'a>,
    /// By the Release that they concern.
    routes: BTreeMap<Key, Vec<Route>>,
    plugins: &'a [Value],
    orphans: Vec<&'a Value>,
}

/// What the rules of a Release depend on.
#[derive(Default)]
struct Needs {
    /// Each as the Release names it, and as a rule leads to it.
    services: BTreeSet<[ServiceRef; 2]>,
    proxies: BTreeSet<ProxyGroup>,
    /// Those of Envoy Gateway.
    gateways: BTreeSet<Key>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(namespace: &str, setup: Setup<'a>, plugins: &'a [Value]) -> Self {
        let mut routes = Route::all(setup.mesh.profile().routes, |kind| {
            setup.catalog.within(kind, namespace)
        });
        routes.retain(|route| route.targets(&setup).is_ok());
        let defaults = adoption::default_routes(namespace, &routes, &setup, |_| false);
        routes.extend(defaults);
        let mut by_release = BTreeMap::<_, Vec<_>>::new();
        for route in &routes {
            for release in adoption::concerned(route, &setup) {
                by_release
                    .entry(release.key.clone())
                    .or_default()
                    .push(route.clone());
            }
        }
        Self {
            orphans: patch::orphans(&routes, &setup),
            setup,
            routes: by_release,
            plugins,
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = (Key, MeshFinding)> {
        let releases = self.setup.releases.iter();
        releases.map(|release| (release.key.clone(), self.finding(release)))
    }

    fn finding(&self, release: &Binding) -> MeshFinding {
        let (mut finding, mut needs) = (MeshFinding::default(), Needs::default());
        if release.bound.is_empty() {
            needs.proxies.insert(ProxyGroup::any("the mesh".to_owned()));
        } else {
            finding.inspection.fault = self.fault(release, &mut needs);
        }
        let namespace = &release.key.namespace;
        for (_, version) in &release.versions {
            let own = needs.services.iter().filter(|[named, _]| named == version);
            let mut services = own.map(|[_, served]| served).chain([version]);
            let lack =
                services.find_map(|service| endpoints::lack(namespace, service, &self.setup));
            let cluster = self.setup.cluster(namespace, version);
            finding.endpoints.push((cluster, lack.is_none()));
            let unserved = lack.map(|lack| (version.clone(), lack));
            finding.inspection.unserved.extend(unserved);
        }
        finding.proxies = needs.proxies;
        finding
    }

    fn fault(&self, release: &Binding, needs: &mut Needs) -> Option<Fault> {
        let drifted = |problem: String, options: &str| {
            let command = self.command(&release.key.namespace, options);
            Some(Fault {
                kind: FaultKind::Drifted,
                message: format!("{problem}: run `{command}`, and follow its steps"),
            })
        };
        if let Err(problem) = self.compare(release, needs) {
            return drifted(format!("{problem:#}"), "");
        }
        if needs.services.is_empty() {
            let name = &release.bound.first()?.name;
            let problem = format!("no rule that ombre can adopt leads to the Service `{name}`");
            return drifted(problem, &format!(" --service {name}"));
        }
        needs.gateways.iter().find_map(|key| {
            let mut policies = gateway::covering(key, self.setup.catalog).into_iter();
            policies.find_map(|policy| rejection(policy, key))
        })
    }

    /// Fails with the first thing that `init` would change for a Release.
    fn compare(&self, release: &Binding, needs: &mut Needs) -> anyhow::Result<()> {
        let (mut outcome, catalog) = (Outcome::default(), self.setup.catalog);
        for route in self.routes.get(&release.key).into_iter().flatten() {
            let mut adoption = Adoption::new(route.clone(), self.plugins, &self.setup);
            let services = adoption.follow(release, &mut outcome)?;
            adoption.finish(&mut outcome);
            if !services.is_empty() {
                needs.services.extend(services);
                self.add_proxies(route, needs);
            }
        }
        for key in &needs.gateways {
            gateway::check_proxy(key, catalog)?;
        }
        gateway::add_client_traffic(&needs.gateways, catalog, &mut outcome)?;
        // An edited route explains the patches that differ.
        let is_consequence = |change: &&Change| !matches!(change.file, File::Route(_));
        if let Some(change) = outcome.changes.iter().min_by_key(is_consequence) {
            bail!(difference(change));
        }
        let service = release.key.service();
        let mut stale = outcome.deleted.iter().chain(self.orphans.iter().copied());
        match stale.find(|filter| patch::services(filter).any(|own| own == service)) {
            Some(filter) => bail!(
                "{} patches rules that are gone or lead elsewhere",
                described(filter)
            ),
            None => Ok(()),
        }
    }

    fn add_proxies(&self, route: &Route, needs: &mut Needs) {
        if self.setup.mesh.profile().has_twins {
            let gateways = gateway::gateways_of(route);
            let names = gateways.iter().map(|key| format!("the Gateway `{key}`"));
            needs.proxies.extend(names.map(ProxyGroup::any));
            return needs.gateways.extend(gateways);
        }
        let mut namespaces = Vec::from_iter(Filters::of(route, &self.setup).objects.into_keys());
        if namespaces.iter().any(|namespace| namespace == plugin::ROOT) {
            namespaces.clear();
        }
        for scope in Scope::of(route, &self.setup) {
            needs.proxies.insert(ProxyGroup {
                name: scope.described(),
                node_type: Some(if scope.is_sidecars() {
                    "sidecar"
                } else {
                    "router"
                }),
                namespaces: namespaces.clone(),
            });
        }
    }

    /// `kubectl get` fails for a kind without a CRD, so it names only those that have objects.
    fn command(&self, namespace: &str, options: &str) -> String {
        let Setup {
            mesh,
            catalog,
            domain,
            ..
        } = self.setup;
        let name = |kind: &Kind| match kind.name.to_ascii_lowercase() {
            name if kind.name == GATEWAY.name => format!("{name}s.{},", kind.group),
            name => name + ",",
        };
        let has_objects = |kind: &&Kind| catalog.all(**kind).next().is_some();
        let kinds = String::from_iter(mesh.profile().routing.iter().filter(has_objects).map(name));
        let mut options = options.to_owned();
        if domain != CLUSTER_DOMAIN {
            options += &format!(" --cluster-domain {domain}");
        }
        if self.plugins.is_empty() {
            options += " --filter-url URL";
        }
        format!(
            "kubectl get {kinds}releases.ombre.dev -A -o yaml | ombre init --for {} - --namespace {namespace}{options} --out $(mktemp -d)",
            mesh.name()
        )
    }
}

fn difference(change: &Change) -> String {
    let name = described(&change.object);
    match (&change.file, &change.original) {
        (_, None) => format!("{name} is missing"),
        (File::Route(_), _) => format!(
            "a rule of {name} was edited, added or removed since `ombre init`, or the versions or their default have changed"
        ),
        (File::Plugin, _) => format!("{name} displaces the filter on its route"),
        (File::ClientTraffic, _) => format!("{name} lets clients select a twin"),
        _ => format!("{name} does not match the rules and versions any more"),
    }
}

/// Why Envoy Gateway has dropped a policy from a Gateway, as when it cannot download the filter after a restart.
fn rejection(policy: &Value, gateway: &Key) -> Option<Fault> {
    let ancestors = items(policy, "/status/ancestors")
        .iter()
        .filter(|ancestor| text(ancestor, "/ancestorRef/name") == Some(&gateway.name));
    let mut conditions = ancestors.flat_map(|ancestor| items(ancestor, "/conditions"));
    let refusal = conditions.find(|condition| {
        text(condition, "/type") == Some("Accepted") && text(condition, "/status") == Some("False")
    })?;
    let reason = text(refusal, "/reason").unwrap_or_default();
    let [.., namespace, name] = identity(policy);
    // Its message may quote the filter's URL with credentials, which a namespace's readers must not see.
    let message = format!(
        "no proxy runs the filter for the Gateway `{gateway}`, because Envoy Gateway has not accepted {} ({reason}). It may be unable to download the filter: see `kubectl describe envoyextensionpolicy {name} -n {namespace}`",
        described(policy)
    );
    Some(Fault {
        kind: FaultKind::NoProxy,
        message,
    })
}
