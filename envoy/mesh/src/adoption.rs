//! From a mesh's route to the same route with twins, and its Releases.

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::args::{Mesh, MeshArgs};
use crate::manifest::{self, field};
use crate::releases::{self, Release};
use crate::route::{MeshRoute, Rule, Target};
use crate::{http_route, virtual_service};
use ombre_envoy::paths::policy_host;

const HEAD: &str = "# Written by `ombre init`: every request goes where it went before.\n";

/// The result.
pub struct MeshAdoption {
    pub(crate) route: Value,
    pub(crate) releases: String,
    /// The rules that stay the mesh's own.
    pub left: Vec<String>,
    /// What the operator has to do beside applying the files.
    pub notes: Vec<String>,
}

impl MeshAdoption {
    /// The texts of the route and of its Releases.
    ///
    /// # Errors
    /// When the route cannot be written as YAML.
    pub fn texts(&self) -> anyhow::Result<[String; 2]> {
        let route = manifest::to_yaml(std::slice::from_ref(&self.route))?;
        Ok([&route, &self.releases].map(|text| format!("{HEAD}{text}")))
    }

    /// Adds twins with this secret.
    ///
    /// # Errors
    /// When a Release can take over no rule.
    pub fn of(route: &MeshRoute, secret: &str, args: &MeshArgs) -> anyhow::Result<Self> {
        let (list, mut rules) = match route.mesh {
            Mesh::Istio => (virtual_service::RULES, virtual_service::rules(route)?),
            Mesh::EnvoyGateway => (http_route::RULES, http_route::rules(route)?),
        };
        choose(&mut rules, &args.services)?;
        let (releases, left) = releases::find(route, &rules)?;
        ensure!(
            !releases.is_empty(),
            "spec.{list} has no rule that leads to a Service and that a Release can take over{}",
            String::from_iter(left.iter().map(|it| format!("; {it}")))
        );
        let backends = match route.mesh {
            Mesh::Istio => "route",
            Mesh::EnvoyGateway => "backendRefs",
        };
        for release in &releases {
            let [stable, _] = &release.versions;
            let own = rules
                .iter_mut()
                .enumerate()
                .filter(|(at, _)| release.rules.contains(at));
            own.for_each(|(_, rule)| rule.settle(backends, &stable.service));
        }
        let hosts = hosts(route, &args.hosts)?;
        let mut object = route.object.clone();
        *field(&mut object, &["spec", list]).context("spec: write a map")? = match route.mesh {
            Mesh::Istio => virtual_service::with_twins(&rules, &releases, secret)?.into(),
            Mesh::EnvoyGateway => http_route::with_twins(route, &rules, &releases, secret)?.into(),
        };
        let texts = Vec::from_iter(releases.iter().map(|it| it.to_yaml(route, &hosts)));
        Ok(Self {
            route: object,
            releases: texts.join("---\n"),
            left,
            notes: notes(route, &rules, &releases, &hosts),
        })
    }
}

/// Leaves the rules to the mesh that lead to none of these Services.
fn choose(rules: &mut [Rule], services: &[String]) -> anyhow::Result<()> {
    let leads_to =
        |rule: &Rule, name: &String| rule.backends().iter().any(|it| it.service.name == *name);
    for name in services {
        ensure!(
            rules.iter().any(|rule| leads_to(rule, name)),
            "no rule that a Release can take over leads to `{name}`: without --service, `ombre init` says why"
        );
    }
    for rule in rules
        .iter_mut()
        .filter(|it| !services.is_empty() && !it.backends().is_empty())
    {
        if !services.iter().any(|name| leads_to(rule, name)) {
            rule.target = Target::Left("--service does not name its backend".to_owned());
        }
    }
    Ok(())
}

fn hosts(route: &MeshRoute, given: &[String]) -> anyhow::Result<Vec<String>> {
    let (place, named) = match route.mesh {
        _ if !given.is_empty() => ("--host", given.to_vec()),
        Mesh::Istio => ("spec.hosts", virtual_service::hosts(route)?),
        Mesh::EnvoyGateway => (
            "spec.hostnames",
            manifest::list(&route.spec, "spec", "hostnames")?,
        ),
    };
    let fix = "a Release needs the hosts that clients send, so name each with --host";
    ensure!(!named.is_empty(), "{place} is empty: {fix}");
    let mut hosts = Vec::new();
    for name in named {
        let host = policy_host(&name)
            .with_context(|| format!("{place}: `{name}` is not a host name: {fix}"))?;
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

fn notes(route: &MeshRoute, rules: &[Rule], releases: &[Release], hosts: &[String]) -> Vec<String> {
    let mut notes = Vec::new();
    for release in releases.iter().filter(|it| it.is_candidate_new) {
        let [_, candidate] = &release.versions;
        let name = &candidate.service.name;
        let missing = match &candidate.service.subset {
            Some(subset) => format!("add the subset `{subset}` to the DestinationRule of `{name}`"),
            None => format!("create the Service `{name}`"),
        };
        notes.push(format!(
            "{missing} for the candidate of `{}`. To use another one, add it to the rules with `weight: 0`",
            release.name
        ));
    }
    for release in releases.iter().filter(|release| release.share > 0) {
        let [stable, _] = &release.versions;
        notes.push(format!(
            "the weights of `{}` have moved to its Release: `{}` gets all requests until the filter has that, so it needs the capacity",
            release.name, stable.cluster
        ));
    }
    let (namespace, mesh) = (&route.namespace, route.mesh.name());
    let own = [
        format!(".{namespace}.svc"),
        format!(".{namespace}.svc.{}", route.cluster_domain),
    ];
    let foreign = hosts
        .iter()
        .filter(|host| !own.iter().any(|it| host.ends_with(it)));
    let foreign = Vec::from_iter(foreign.map(String::as_str)).join("`, `");
    notes.push(match foreign.is_empty() {
        true => format!("the controller needs `proxy: {mesh}`"),
        false => format!("the controller needs `proxy: {mesh}`, and `{foreign}` in `namespaces.{namespace}.hosts`"),
    });
    let twinned = releases
        .iter()
        .flat_map(|it| &it.rules)
        .filter_map(|at| rules.get(*at));
    let named = twinned.filter(|_| route.mesh == Mesh::EnvoyGateway);
    notes.extend(named.filter_map(|rule| {
        let name = manifest::text(&rule.value, "/name")?;
        Some(format!(
            "{}: the retries, timeouts and other upstream settings of a BackendTrafficPolicy with `sectionName: {name}` miss the twins, so add them to its `targetRefs`",
            rule.place
        ))
    }));
    notes
}
