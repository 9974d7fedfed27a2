//! Proposes a Release for each Service that rules lead to and that has none.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anyhow::ensure;
use ombre_envoy::placement::EDITED;
use ombre_envoy::policy::{DEGRADE, KEEPS_HEADERS, Quoted, USER_HEADER, percent, plain, users};
use ombre_envoy::routes::split;
use ombre_envoy::services::Service;
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::{ANY_PORT, API_VERSION, Key, ServiceRef};
use serde_json::json;
use xxhash_rust::xxh64::xxh64;

use crate::candidate;
use crate::claim::Claim;
use crate::route::Route;
use crate::setup::{Setup, services_of};
use crate::target::Backend;

/// The longest `NAMESPACE.NAME`: a route adds up to `.r9999`, and may have 64 characters.
const LONGEST_SERVICE: usize = 58;
const CANDIDATE: &str = "candidate";
const WORKLOAD_ROLLOUT: &str =
    "    # Each new pod template gets 10% of the users, and normally a verdict within five minutes.
    rollout: { weight: 10, within: 5m }
    degrade: {}
    # Each Envoy skips a candidate that is down, even without the controller.
    local_breaker: true
";

/// A rule that a new Release may take.
pub(crate) struct Offer {
    /// The position of its route.
    pub(crate) route: usize,
    pub(crate) index: usize,
    pub(crate) backends: Vec<Backend>,
    /// Whether the second backend is that of another rule.
    pub(crate) is_paired: bool,
}

/// A new Release.
pub(crate) struct Proposal {
    pub(crate) binding: Binding,
    /// The position of the route after which it is named.
    pub(crate) route: usize,
    pub(crate) roles: Roles,
    pub(crate) candidate: ServiceRef,
    /// The Deployment of its `workload`.
    deployment: Option<String>,
    is_named_after_service: bool,
}

/// How a rule splits its requests.
pub(crate) struct Roles {
    pub(crate) stable: ServiceRef,
    /// Missing if the rule has one backend.
    pub(crate) candidate: Option<ServiceRef>,
    /// The candidate's, in thousandths of a percent.
    pub(crate) share: u64,
}

/// The new Releases, and a sentence for each offer that gets none.
pub(crate) fn propose(
    mut offers: Vec<Offer>,
    routes: &mut [Route],
    setup: &Setup<'_>,
) -> anyhow::Result<(Vec<Proposal>, Vec<String>)> {
    // Splits choose first: only they need a Release to keep their requests where they are.
    offers.sort_by_key(|offer| {
        let serving = offer
            .backends
            .iter()
            .filter(|backend| backend.weight > 0)
            .count();
        (
            serving < 2,
            offer.backends.len() < 2,
            offer.backends.iter().all(is_named_candidate),
        )
    });
    let (mut proposals, mut left) = (Vec::<Proposal>::new(), Vec::new());
    for offer in &offers {
        let Some(route) = routes.get_mut(offer.route) else {
            continue;
        };
        let Some(roles) = roles(&offer.backends, &route.namespace, setup) else {
            continue;
        };
        let proposed = proposals.iter().map(|proposal| &proposal.binding);
        let known = setup
            .releases_in(&route.namespace)
            .chain(proposed.filter(|release| release.key.namespace == route.namespace));
        let known = Vec::from_iter(known.cloned());
        if let Some(claim) = Claim::of(offer.index, &offer.backends, known.iter()) {
            let mut own = proposals
                .iter_mut()
                .filter(|proposal| proposal.binding == *claim.release);
            if let Some(proposal) = own.find(|proposal| proposal.roles.share != roles.share) {
                proposal.except(route, offer.index);
                left.push(format!("{}: another rule splits the requests for `{}` differently, so its Release has this one in `except_rules`", route.place(offer.index), roles.stable.name));
            }
            continue;
        }
        let has_version = |release: &Binding| {
            services_of(release)
                .any(|service| offer.backends.iter().any(|backend| backend.is(service)))
        };
        if known.iter().any(has_version) {
            // Otherwise it would be adopted when that version becomes the default one.
            let own = proposals.iter_mut().find(|proposal| {
                proposal.binding.key.namespace == route.namespace && has_version(&proposal.binding)
            });
            if let Some(proposal) = own {
                proposal.except(route, offer.index);
            }
            left.push(format!(
                "{}: it leads to a version of another Release, which keeps it there",
                route.place(offer.index)
            ));
            continue;
        }
        let others = offers
            .iter()
            .flat_map(|offer| &offer.backends)
            .map(Backend::service);
        let others = others.chain(known.iter().flat_map(services_of).cloned());
        let candidate = roles
            .candidate
            .clone()
            .unwrap_or_else(|| next_to(&roles.stable, others));
        let mut proposal = Proposal::new(offer, &route.namespace, roles, candidate);
        proposal.use_workload(&known, setup);
        proposals.push(proposal);
    }
    proposals.sort_by_key(|proposal| proposal.route);
    name_all(&mut proposals, routes, setup)?;
    Ok((proposals, left))
}

fn is_named_candidate(backend: &Backend) -> bool {
    backend
        .subset
        .as_deref()
        .unwrap_or(&backend.name)
        .ends_with(CANDIDATE)
}

/// Where weights and names leave it open, the stable version is the one that `init` takes for any Envoy.
fn roles(backends: &[Backend], namespace: &str, setup: &Setup<'_>) -> Option<Roles> {
    let mut backends = Vec::from_iter(
        backends
            .iter()
            .map(|backend| (setup.cluster(namespace, &backend.service()), backend)),
    );
    let clusters = backends.clone();
    let shares =
        split(&Vec::from_iter(clusters.iter().map(
            |(cluster, backend)| (cluster.as_str(), u64::from(backend.weight)),
        )));
    let service = Service::of(&shares, &mut BTreeSet::new())?;
    backends.sort_by_key(|(cluster, backend)| {
        (
            backend.weight == 0,
            is_named_candidate(backend),
            cluster != service.stable.cluster,
        )
    });
    let candidate = backends.get(1);
    let version = candidate.and_then(|(cluster, _)| {
        service
            .versions()
            .find(|version| version.cluster == cluster)
    });
    Some(Roles {
        stable: backends.first()?.1.service(),
        candidate: candidate.map(|(_, backend)| backend.service()),
        share: version.map_or(0, |version| version.share),
    })
}

/// The candidate of a rule that has none. Each subset of a Service gets its own.
fn next_to(stable: &ServiceRef, mut others: impl Iterator<Item = ServiceRef>) -> ServiceRef {
    let mut next = stable.clone();
    match &mut next.subset {
        Some(subset)
            if others.any(|other| other.name == stable.name && other.subset != stable.subset) =>
        {
            *subset = format!("{subset:.53}-{CANDIDATE}")
        }
        Some(subset) => CANDIDATE.clone_into(subset),
        None => next.name = format!("{:.53}-{CANDIDATE}", stable.name),
    }
    next
}

/// Unless it is named after its Service, a Release has its route's name, followed by its Service's or subset's if the route has several.
fn name_all(proposals: &mut [Proposal], routes: &[Route], setup: &Setup<'_>) -> anyhow::Result<()> {
    let mut taken = BTreeSet::from_iter(setup.releases.iter().map(|release| release.key.clone()));
    let stables = Vec::from_iter(
        proposals
            .iter()
            .map(|proposal| (proposal.route, proposal.roles.stable.name.clone())),
    );
    for proposal in proposals {
        let (stable, namespace) = (&proposal.roles.stable, &proposal.binding.key.namespace);
        let route = routes
            .get(proposal.route)
            .map(|route| route.name.replace('.', "-"))
            .unwrap_or_default();
        let siblings = || stables.iter().filter(|(route, _)| *route == proposal.route);
        let shares_service = siblings().filter(|(_, name)| *name == stable.name).count() > 1;
        let part = stable
            .subset
            .as_ref()
            .filter(|_| shares_service)
            .unwrap_or(&stable.name);
        let is_alone = siblings().count() == 1 && !taken.contains(&Key::new(namespace, &route));
        let wanted = if proposal.is_named_after_service {
            stable.name.clone()
        } else if is_alone {
            route
        } else {
            format!("{route}-{part}")
        };
        let numbered = (2..).map(|number| format!("{wanted}-{number}"));
        for name in [wanted.clone()].into_iter().chain(numbered) {
            let key = Key::new(namespace, &shortened(name, namespace)?);
            if taken.insert(key.clone()) {
                proposal.binding.key = key;
                break;
            }
        }
    }
    Ok(())
}

/// A long name ends with a hash of itself.
fn shortened(name: String, namespace: &str) -> anyhow::Result<String> {
    let room = LONGEST_SERVICE.saturating_sub(namespace.len() + 1);
    if name.len() <= room {
        return Ok(name);
    }
    ensure!(
        room >= 8,
        "metadata.namespace: its name leaves no room for that of a Release; use one of at most 49 characters"
    );
    let (kept, hash) = (room - 7, xxh64(name.as_bytes(), 0) >> 40);
    Ok(format!("{name:.kept$}-{hash:06x}"))
}

impl Proposal {
    /// It gets its name when all are known.
    fn new(offer: &Offer, namespace: &str, roles: Roles, candidate: ServiceRef) -> Self {
        let stable = &roles.stable;
        let binding = Binding {
            key: Key::new(namespace, ""),
            versions: vec![
                ("stable".to_owned(), stable.clone()),
                (CANDIDATE.to_owned(), candidate.clone()),
            ],
            default: Some(stable.clone()),
            bound: vec![stable.clone()],
            except_rules: Vec::new(),
        };
        Self {
            binding,
            route: offer.route,
            roles,
            candidate,
            deployment: None,
            is_named_after_service: offer.is_paired,
        }
    }

    /// Lets ombre run the candidate, if the rule has none and no other Release has the Deployment behind it.
    fn use_workload(&mut self, known: &[Binding], setup: &Setup<'_>) {
        let stable = &self.roles.stable;
        let key = self.binding.key.clone();
        let service = ServiceRef {
            subset: None,
            ..stable.clone()
        };
        if self.roles.candidate.is_none()
            && let Some(name) = candidate::deployment(stable, &key.namespace, setup.catalog)
            && let spec = json!({ "bind": [stable], "workload": { "deployment": name, "service": service }, "rollout": {} })
            && let Ok(binding) = Binding::parse(key, &spec.to_string(), setup.mesh.proxy())
            && let Some((_, own)) = binding.versions.last()
            && known
                .iter()
                .flat_map(services_of)
                .all(|it| it.name != own.name)
        {
            self.binding = binding;
            self.deployment = Some(name.to_owned());
            self.is_named_after_service = true;
        }
    }

    fn except(&mut self, route: &mut Route, index: usize) {
        let rule = route.name_rule(index, "");
        self.binding
            .except_rules
            .push(format!("{}/{rule}", route.name));
    }

    /// `routes` are those whose rules could read a header that the filter edits.
    pub(crate) fn to_yaml(&self, routes: &[Route]) -> String {
        let Binding {
            key,
            versions,
            except_rules,
            ..
        } = &self.binding;
        let mut spec = format!(
            "    # The Release takes every request whose rule leads to this Service.\n    bind: [{}]\n",
            flow(&self.roles.stable)
        );
        if !except_rules.is_empty() {
            let rules = Vec::from_iter(except_rules.iter().map(|rule| Quoted(rule).to_string()));
            let _ = writeln!(spec, "    except_rules: [{}]", rules.join(", "));
        }
        if let (Some(name), Some(service)) = (&self.deployment, &self.binding.default) {
            let _ = writeln!(
                spec,
                "    workload:\n      deployment: {}\n      service: {}",
                plain(name),
                flow(service)
            );
        } else {
            spec += "    # After you change `default` or a version's Service, run `ombre init` again.\n    versions:\n";
            for (name, service) in versions {
                let _ = writeln!(
                    spec,
                    "      - {{ name: {name}, service: {} }}",
                    flow(service)
                );
            }
            spec += "    default: stable\n";
        }
        spec += &users(&[USER_HEADER]);
        let rules = routes
            .iter()
            .filter(|route| route.namespace == key.namespace)
            .flat_map(Route::rules);
        let rules = String::from_iter(rules.map(|rule| rule.to_string().to_ascii_lowercase()));
        if EDITED.iter().any(|name| rules.contains(name)) {
            spec += KEEPS_HEADERS;
        }
        let weight = percent(self.roles.share);
        spec += &match self.deployment {
            Some(_) => WORKLOAD_ROLLOUT.to_owned(),
            None => {
                format!("    rollout: {{ candidate: {CANDIDATE}, weight: {weight} }}\n{DEGRADE}")
            }
        };
        // The shared lines are indented for a policy file.
        let spec = String::from_iter(spec.split_inclusive('\n').filter_map(|line| line.get(2..)));
        let (name, namespace) = (plain(&key.name), plain(&key.namespace));
        format!(
            "apiVersion: {API_VERSION}\nkind: Release\nmetadata: {{ name: {name}, namespace: {namespace} }}\nspec:\n{spec}"
        )
    }

    /// What the operator has to provide for it.
    pub(crate) fn note(&self) -> Option<String> {
        if self.deployment.is_some() {
            let namespace = &self.binding.key.namespace;
            return Some(format!(
                "the controller needs `namespaces.{namespace}.workloads: true`"
            ));
        }
        let (release, name) = (&self.binding.key.name, &self.candidate.name);
        let missing = match (&self.roles.candidate, &self.candidate.subset) {
            (Some(_), _) => return None,
            (None, Some(subset)) => {
                format!("add the subset `{subset}` to the DestinationRule of `{name}`")
            }
            (None, None) => format!("create the Service `{name}`"),
        };
        Some(format!(
            "{missing} for the candidate of `{release}`. To use another one, name it in the Release and run `ombre init` again"
        ))
    }
}

fn flow(ServiceRef { name, port, subset }: &ServiceRef) -> String {
    let subset = subset
        .as_ref()
        .map(|subset| format!(", subset: {}", Quoted(subset)));
    let port = (*port != ANY_PORT).then(|| format!(", port: {port}"));
    format!(
        "{{ name: {}{}{} }}",
        plain(name),
        port.unwrap_or_default(),
        subset.unwrap_or_default()
    )
}
