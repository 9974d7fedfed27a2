//! `ombre init --for`: from the objects that the operator gives to those that add ombre to them, or take it out.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::Key;
use serde_json::Value;

use crate::adoption::{self, Adoption};
use crate::args::{Mesh, MeshArgs};
use crate::catalog::{Catalog, EXTENSION, RELEASE, SERVICE, VIRTUAL_SERVICE};
use crate::claim::Claim;
use crate::control_plane::Blueprint;
pub use crate::input::Source;
use crate::input::{self, Input};
use crate::istio::patch;
use crate::manifest::{described, identity, is, objects, text};
pub use crate::outcome::Outcome;
use crate::outcome::{Change, File};
use crate::plugins::{self, is_plugin};
use crate::proposal::{self, Offer};
use crate::route::Route;
use crate::setup::Setup;
use crate::target::Target;
use crate::{candidate, gateway, legacy, removal};

/// One run of `init`.
pub struct Run<'a> {
    /// The mesh.
    pub mesh: Mesh,
    /// The options.
    pub args: &'a MeshArgs,
    /// The files that the operator names.
    pub given: &'a [Source],
    /// The plugins, Releases and patches that earlier runs have left in the output directory.
    pub earlier: &'a [Source],
}

impl Run<'_> {
    /// Adds ombre. A new plugin gets `secret`. `authority` has the certificates of `--delivery-ca`.
    ///
    /// # Errors
    /// When the input is malformed, has nothing to adopt, or does not fit the options.
    pub fn adopt(&self, secret: &str, authority: Option<&str>) -> anyhow::Result<Outcome> {
        let (input, mut outcome) = (self.input()?, Outcome::default());
        let catalog = input.catalog();
        let mut setup = self.setup(&catalog)?;
        let mut routes = self.routes(&input, &setup)?;
        legacy::check_routes(&routes)?;
        let is_update = input.has_releases() && self.args.services.is_empty();
        if !is_update {
            self.propose(&mut routes, &mut setup, &mut outcome)?;
        }
        let mut claimed = Vec::new();
        for route in &routes {
            outcome.left.extend(adoption::obstacles(route, &setup)?);
            let claims = adoption::claims(route, &setup)?;
            self.note_rules(route, &claims, &setup, &mut outcome);
            claimed.extend((!claims.is_empty()).then_some(route));
        }
        if is_update && claimed.len() < routes.len() {
            outcome.note("the input has Releases, so only their rules are updated: adopt a further Service with --service".to_owned());
        }
        ensure!(
            !claimed.is_empty() || routes.is_empty() || is_update,
            "it has no rule that leads to a Service and that a Release can bind to{}",
            String::from_iter(outcome.left.iter().map(|rule| format!("; {rule}")))
        );
        let mut all = input
            .given
            .iter()
            .chain(input.earlier.iter().map(|(_, object)| object));
        let model = all.find(|object| is(EXTENSION, object) && is_plugin(object));
        let blueprint = Blueprint {
            args: self.args,
            secret,
            authority,
            model,
        };
        let plugins = plugins::provide(&claimed, &blueprint, &setup, &mut outcome)?;
        for route in &routes {
            let mut adoption = Adoption::new(route.clone(), &plugins, &setup);
            for release in adoption::concerned(route, &setup) {
                adoption.follow(release, &mut outcome)?;
            }
            adoption.finish(&mut outcome);
        }
        if input.has_releases() {
            self.delete_orphans(&routes, &setup, &mut outcome);
        }
        outcome
            .changes
            .retain(|change| !input.given.contains(&change.object));
        // A new Release must be there when its rule loses its weights.
        outcome.changes.sort_by_key(|change| change.file.clone());
        Ok(outcome)
    }

    /// Takes ombre out.
    ///
    /// # Errors
    /// When the input is malformed.
    pub fn remove(&self) -> anyhow::Result<Outcome> {
        let mut input = self.input()?;
        let notes = input.narrow_for_removal();
        let catalog = input.catalog();
        let setup = self.setup(&catalog)?;
        let has_plugin = input.given.iter().any(is_plugin);
        let routes = input::routes(self.mesh, &catalog, self.args)?;
        legacy::check_routes(&routes)?;
        let mut outcome = removal::remove(routes, has_plugin, self.args, &setup)?;
        outcome.notes.extend(notes);
        Ok(outcome)
    }

    /// Earlier files fill in only what the input does not speak of: the cluster may have lost what they have.
    fn input(&self) -> anyhow::Result<Input> {
        let mut input = Input::read(self.given, self.earlier, self.args)?;
        let has_plugin = self.args.plugin.is_none() && input.given.iter().any(is_plugin);
        let has_releases = input.has_releases();
        input.earlier.retain(|(file, _)| match file {
            File::Release(_) | File::Patch(_) => !has_releases,
            _ => !has_plugin,
        });
        if let Some(path) = &self.args.plugin {
            let kind = self.mesh.profile().plugin;
            ensure!(
                input
                    .earlier
                    .iter()
                    .any(|(_, object)| is(kind, object) && is_plugin(object)),
                "`{}` has no {} of ombre with a `secret`: name ombre's plugin. To add ombre to another one, put that into the input",
                path.display(),
                kind.name
            );
        }
        Ok(input)
    }

    pub(crate) fn setup<'a>(&'a self, catalog: &'a Catalog<'a>) -> anyhow::Result<Setup<'a>> {
        let binding = |release: &Value| {
            let [_, _, namespace, name] = identity(release);
            ensure!(
                !namespace.is_empty(),
                "{}: metadata.namespace is missing: name it with --namespace",
                described(release)
            );
            let spec = release.get("spec").unwrap_or(&Value::Null).to_string();
            Binding::parse(Key::new(namespace, name), &spec, self.mesh.proxy())
                .with_context(|| described(release))
        };
        let chosen = catalog.all(RELEASE).filter(|release| {
            text(release, "/metadata/namespace").is_none_or(|own| self.args.includes(own))
        });
        Ok(Setup {
            mesh: self.mesh,
            domain: &self.args.cluster_domain,
            catalog,
            releases: chosen.map(binding).collect::<anyhow::Result<_>>()?,
            ports: self
                .args
                .chosen_services()
                .filter_map(|(name, port)| Some((name, port?)))
                .collect(),
        })
    }

    /// The routes with rules, and the Services that get none: those that `--service` names, or all if nothing else is given.
    fn routes(&self, input: &Input, setup: &Setup<'_>) -> anyhow::Result<Vec<Route>> {
        let mut routes = input::routes(self.mesh, setup.catalog, self.args)?;
        let mut backends = BTreeSet::new();
        for route in &routes {
            let targets = route.targets(setup)?;
            backends.extend(
                targets
                    .iter()
                    .flat_map(Target::backends)
                    .map(|backend| Key::new(&route.namespace, &backend.name)),
            );
        }
        let is_wanted = |service: &Route| match self.args.services.as_slice() {
            [] => {
                routes.is_empty() && !input.has_releases() && !service.name.ends_with("-candidate")
            }
            _ => {
                self.args.chooses(&service.name)
                    && !backends.contains(&Key::new(&service.namespace, &service.name))
            }
        };
        let namespaces = setup
            .catalog
            .all(SERVICE)
            .map(|service| text(service, "/metadata/namespace").unwrap_or_default());
        let namespaces =
            BTreeSet::from_iter(namespaces.filter(|namespace| self.args.includes(namespace)));
        let mut services =
            Vec::from_iter(namespaces.iter().flat_map(|namespace| {
                adoption::default_routes(namespace, &routes, setup, is_wanted)
            }));
        if let Some(service) = services.iter().find(|service| service.namespace.is_empty()) {
            bail!(
                "{}: metadata.namespace is missing: name it with --namespace",
                described(&service.object)
            );
        }
        routes.append(&mut services);
        let profile = self.mesh.profile();
        let is_repair =
            profile.has_twins && !gateway::served(&input.given.iter().collect()).is_empty();
        if !routes.is_empty() || is_repair || input.has_releases() {
            return Ok(routes);
        }
        if !profile.routing.contains(&VIRTUAL_SERVICE)
            && setup.catalog.all(VIRTUAL_SERVICE).next().is_some()
        {
            bail!("it has no HTTPRoute: --for istio reads its VirtualService");
        }
        bail!("it has no object with {}", profile.inputs)
    }

    /// Adds Releases for the chosen Services that have none.
    fn propose(
        &self,
        routes: &mut [Route],
        setup: &mut Setup<'_>,
        outcome: &mut Outcome,
    ) -> anyhow::Result<()> {
        let (mut offers, mut found) = (Vec::new(), BTreeSet::new());
        for (position, route) in routes.iter().enumerate() {
            // An earlier run has chosen among the Services of this route.
            if self.args.services.is_empty() && !adoption::claims(route, setup)?.is_empty() {
                continue;
            }
            let targets = adoption::targets(route, setup)?;
            for (index, target) in targets.iter().enumerate() {
                let mut backends = target.backends().to_vec();
                found.extend(backends.iter().map(|backend| backend.name.clone()));
                let releases = setup.releases_in(&route.namespace);
                if backends.is_empty() || Claim::of(index, &backends, releases).is_some() {
                    continue;
                }
                backends.extend(candidate::previewed(route, &targets, index));
                if backends
                    .iter()
                    .any(|backend| self.args.chooses(&backend.name))
                {
                    offers.push(Offer {
                        route: position,
                        index,
                        is_paired: backends.len() > target.backends().len(),
                        backends,
                    });
                } else {
                    let place = route.place(index);
                    outcome
                        .left
                        .push(format!("{place}: --service does not name its backend"));
                }
            }
        }
        if let Some((name, _)) = self
            .args
            .chosen_services()
            .find(|(name, _)| !found.contains(*name))
        {
            bail!(
                "no rule that a Release can bind to leads to `{name}`: run `ombre init` without --service for details"
            );
        }
        let (proposals, left) = proposal::propose(offers, routes, setup)?;
        outcome.left.extend(left);
        for proposal in proposals {
            let text = proposal.to_yaml(routes);
            let route = routes.get(proposal.route).context("no route")?;
            outcome.changes.push(Change {
                file: File::Release(route.stem()),
                object: objects(text.as_bytes())?.pop().unwrap_or_default(),
                original: None,
                text: Some(text),
            });
            outcome.notes.extend(proposal.note());
            outcome.note(format!(
                "the controller needs `proxy: {}`",
                self.mesh.name()
            ));
            setup.releases.push(proposal.binding);
        }
        // The order of twins follows that of the Releases, which later runs read by name.
        setup.releases.sort_by_key(|release| release.key.clone());
        Ok(())
    }

    /// What the operator must know about the rules that are adopted for the first time.
    fn note_rules(
        &self,
        route: &Route,
        claims: &[Claim<'_>],
        setup: &Setup<'_>,
        outcome: &mut Outcome,
    ) {
        let suffix = patch::suffix(route);
        for claim in claims
            .iter()
            .filter(|claim| !adoption::is_adopted(route, claim, setup))
        {
            let name = route
                .rules()
                .get(claim.index)
                .and_then(|rule| text(rule, "/name"));
            let Some(name) = name.filter(|name| !name.ends_with(&suffix)) else {
                continue;
            };
            outcome.note(setup.mesh.plane().note(route, claim.index, name));
        }
        if !self.args.hosts.is_empty() {
            outcome.note(
                "--host has no effect: a Release that is bound to its Service needs no hosts"
                    .to_owned(),
            );
        }
    }

    fn delete_orphans(&self, routes: &[Route], setup: &Setup<'_>, outcome: &mut Outcome) {
        for filter in patch::orphans(routes, setup) {
            outcome.note(format!(
                "the input lacks the route of {}: keep it if the cluster has that route",
                described(filter)
            ));
            let [.., name] = identity(filter);
            let placeholders = setup.catalog.named(VIRTUAL_SERVICE, name);
            outcome
                .deleted
                .extend([filter].into_iter().chain(placeholders).cloned());
        }
    }
}

#[cfg(test)]
mod tests;
