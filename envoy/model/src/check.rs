//! What `ombre doctor` finds in the configuration of a running Envoy: the changes that `ombre init` would
//! make, and the faults that `init` cannot see or fix. No sentence has the secret.

mod audiences;
mod cluster_header;
mod fallbacks;
mod module;
mod notes;
mod removals;
mod statistics;
mod summary;
#[cfg(test)]
mod tests;

use ombre_language::policy::{OWN_CLUSTER, ServiceApis};
use ombre_plan::filter_kind::FilterKind;
use serde_json::Value;

use crate::changes::{Changes, Kind};
use crate::configuration::Configuration;

use crate::filters::{Delivery, Ombre};
use crate::installation::Installation;
use crate::marks::{self, Audience, clusters_of};
use crate::model::{Manager, Model, Setup, Table};
use crate::target::Target;
use crate::{bypass, references, requirements};
use cluster_header::EARLY;
pub use notes::Notes;
pub use summary::Summary;

const EXAMPLE_SECRET: &str = "replace-this-secret";

/// What the controller says, as far as it matters for Envoys.
#[derive(Debug, Default)]
pub struct Known {
    /// The services of the policy. Empty if the controller does not answer.
    pub services: Vec<Service>,
    /// The clusters that serve versions of the policy.
    pub serving: Vec<String>,
    /// Where releases get their evidence.
    pub evidence: Evidence,
    /// Whether a release is in the shadow.
    pub has_shadow: bool,
    /// The `node.id` of each Envoy whose statistics the controller has, by whatever way.
    pub read: Vec<String>,
}

/// What the services need to know about requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Evidence {
    /// No release is judged.
    #[default]
    Nothing,
    /// The filter's reports, or statistics where it cannot report.
    Reports,
    /// Envoy's statistics.
    Statistics,
}

/// A service of the policy.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// Its name and its clusters.
    pub target: Target,
    /// The cluster of its candidate.
    pub candidate: Option<String>,
    /// Whether `tag` is one of its color sources.
    pub reads_tag: bool,
    /// Whether an audience tests the client's address.
    pub reads_address: bool,
    /// Whether an audience tests a claim.
    pub reads_claims: bool,
    /// Those claims as `PAYLOAD.NAME`, if they are known.
    pub claims: Vec<String>,
}

/// The result of a check. No sentence is repeated.
#[derive(Debug, Default)]
pub struct Findings {
    /// What has to be fixed.
    pub faults: Vec<String>,
    /// What may be intended, and has consequences.
    pub notes: Vec<String>,
    /// Whether a release depends on this Envoy's statistics.
    pub needs_statistics: bool,
}

impl Known {
    /// The part that concerns one Envoy. A bound service of which it has no cluster belongs to another one, unless that
    /// would leave it none.
    #[must_use]
    pub fn served_by(&self, model: &Model<'_>) -> Self {
        let is_own = |Service { target, .. }: &Service| {
            !target.is_bound()
                || target
                    .versions
                    .iter()
                    .chain(&target.bind)
                    .any(|cluster| model.may_have(cluster))
        };
        let has_any = self.services.iter().any(is_own);
        let (services, foreign): (Vec<_>, Vec<_>) = self
            .services
            .iter()
            .cloned()
            .partition(|service| !has_any || is_own(service));
        let mut serving = self.serving.clone();
        serving.retain(|cluster| !foreign.iter().any(|service| service.target.has(cluster)));
        Self {
            services,
            serving,
            read: self.read.clone(),
            ..*self
        }
    }
}

impl Findings {
    /// Checks the answer of `/config_dump`.
    pub fn of_dump(dump: &Value, known: &Known) -> Self {
        Self::with_apis(dump, known, &[])
    }

    /// The same, and compares its routes with the API versions and the slots of the services.
    pub fn with_apis(dump: &Value, known: &Known, apis: &[ServiceApis]) -> Self {
        let configuration = Configuration::of_dump(dump);
        let (model, mut found) = (Model::of(&configuration), Self::default());
        found.needs_statistics = match known.evidence {
            Evidence::Nothing => false,
            Evidence::Reports => !can_report(&model, dump),
            Evidence::Statistics => true,
        };
        found.faults.extend(requirements::outdated(dump));
        found.notes.extend(requirements::hazards(&model));
        found.check_delivery(&model);
        for manager in &model.managers {
            found.check_manager(&model, manager, known);
        }
        found.check_changes(&model, known, apis);
        fallbacks::check(&model, known, &mut found);
        module::check(&model, &mut found);
        for service in &known.services {
            found.notes.extend(references::to_slots(
                &configuration,
                &model,
                &service.target,
            ));
        }
        let summary = Summary::of(&model);
        found
            .faults
            .extend(summary.unknown_defaults(&known.serving));
        // With a policy, these are among the changes.
        if known.services.is_empty() {
            summary.unsafe_rescues().for_each(|text| found.fault(text));
        }
        if found.needs_statistics {
            statistics::check(&model, known, &summary, &mut found);
        }
        if known.has_shadow {
            statistics::check_mirror(&model, &mut found);
        }
        for part in &model.unread {
            found.note(format!("cannot check {part}"));
        }
        found
    }

    fn fault(&mut self, text: impl Into<String>) {
        add(&mut self.faults, text.into());
    }

    fn note(&mut self, text: String) {
        add(&mut self.notes, text);
    }

    /// Checks that a filter exists and gets policies.
    fn check_delivery(&mut self, model: &Model<'_>) {
        let filters = Vec::from_iter(model.managers.iter().filter_map(Manager::ombre));
        let has = |delivery| filters.iter().any(|ombre| ombre.delivery == delivery);
        let (controller, is_served) = (model.controller_name(), is_served(model));
        if filters.is_empty() && !is_served {
            let text = "no listener has the filter `ombre.wasm` with the `root_id` worker, or the module with the `filter_name` ombre_worker";
            self.fault(match model.poller {
                Some(_) => eight_places(5, text),
                None => "no listener has the filter `ombre.wasm` or the module: `ombre init --envoy-config` adds it".to_owned(),
            });
        }
        if has(Delivery::Poller) && model.poller.is_none() {
            self.fault(eight_places(
                2,
                "the poller is missing: the filter gets no policy",
            ));
        }
        // A filter entry draws a name for itself.
        let needs_node = has(Delivery::Poller) || model.poller.is_some() || is_served;
        if needs_node && model.bootstrap.text("node.id").is_none_or(str::is_empty) {
            self.fault(eight_places(
                1,
                "`node.id` is missing: releases do not wait for this Envoy",
            ));
        }
        let polls = model.poller.is_some() || has(Delivery::Entry);
        if polls && model.controller().is_none() {
            let text = format!("the cluster `{controller}` is missing");
            self.fault(match model.poller {
                Some(_) => eight_places(7, &text),
                None => format!("{text}: `ombre init --envoy-config` adds it"),
            });
        }
    }

    fn check_manager(&mut self, model: &Model<'_>, manager: &Manager<'_>, known: &Known) {
        let (setup, table) = (manager.setup(), model.table_of(manager));
        match setup {
            None | Some(Setup::Xds) => return,
            Some(Setup::ClusterHeader) => cluster_header::check(model, manager, known, self),
            Some(Setup::Specifier | Setup::Twins) => {
                if table.is_some_and(|table| {
                    !table.routes().any(|(_, route)| table.follows_filter(route))
                }) {
                    self.fault(format!(
                        "no route has twins or ombre's cluster specifier in {}: Envoy ignores the filter's routing decisions until `ombre init --envoy-config` adds them",
                        manager.place
                    ));
                }
            }
        }
        if manager.ombre().and_then(Ombre::secret) == Some(EXAMPLE_SECRET) {
            self.fault("the filter has the `secret` of the example: replace it, also in the cluster specifiers or twin routes");
        }
        let is_guarded = setup == Some(Setup::ClusterHeader)
            && manager
                .ombre()
                .is_some_and(|ombre| ombre.delivery == Delivery::Poller);
        if !is_guarded
            && table.map_or(0, cluster_header::routes_by_header) > 0
            && !cluster_header::removes_forged(manager)
        {
            self.fault(format!(
                "with `cluster_header`, clients can name any cluster while the filter is down: {EARLY}"
            ));
        }
        let services = known.services.iter();
        let services = Vec::from_iter(
            services.filter(|service| table.is_none_or(|table| may_serve(table, &service.target))),
        );

        if let Some(service) = services
            .iter()
            .find(|service| service.reads_tag && !manager.removes_tag())
        {
            let name = &service.target.name;
            let fix = if setup == Some(Setup::ClusterHeader) {
                EARLY
            } else {
                "run `ombre init` again, and restart Envoy"
            };
            self.fault(format!(
                "{name} has the color source `tag`, and clients can set `x-traffic-tag`: {fix}"
            ));
        }
        audiences::check(manager, &services, self);
    }

    /// Sorts what `ombre init` would change into faults and notes.
    fn check_changes(&mut self, model: &Model<'_>, known: &Known, apis: &[ServiceApis]) {
        if !model.has_filter() {
            return;
        }
        let mut targets =
            Vec::from_iter(known.services.iter().map(|service| service.target.clone()));
        if targets.is_empty() {
            targets = fallbacks::implied_targets(model);
        }
        let form = Installation::default().keeping(model).form;
        self.faults
            .extend(marks::errors(model, (&targets, apis), form));
        self.notes
            .extend(marks::notes(model, (&targets, apis), Audience::Doctor));
        self.notes.extend(bypass::costs(model, apis));
        // Earlier releases let the operator choose the routes of a service, and the filter's position.
        let is_strict = has_specifier(model) || targets.iter().any(Target::is_bound);
        let mut changes = Changes::of(model, &targets, apis).list;
        let removals = removals::all(model, known);
        for removal in &removals {
            let is_fault = changes.iter().any(|it| it.kind == Kind::FilterSettings);
            match is_fault && removal.explains(Kind::FilterSettings) {
                true => self.fault(removal.to_string()),
                false => self.note(removal.to_string()),
            }
        }
        changes.retain(|change| !removals.iter().any(|it| it.explains(change.kind)));
        for change in changes {
            let is_fault = match change.kind {
                // These have checks of their own, which know more.
                Kind::Fallback | Kind::LastKnown | Kind::MissingController | Kind::Conversion => {
                    continue;
                }
                Kind::StaleRescue if known.services.is_empty() => continue,
                Kind::Rescue
                | Kind::MissingVersion
                | Kind::MissingCluster
                | Kind::MissingSelection
                | Kind::TwinDiffers
                | Kind::SecretForwarded
                | Kind::FilterSettings => true,
                Kind::Route | Kind::Exemption | Kind::MissingFilter | Kind::FilterTooLate => {
                    is_strict
                }
                Kind::StaleVersion | Kind::StaleRescue | Kind::TwinRewrites | Kind::FilterEarly => {
                    false
                }
            };
            let fix = if change.has_edit() { FIX } else { "" };
            let list = if is_fault {
                &mut self.faults
            } else {
                &mut self.notes
            };
            add(list, format!("{change}{fix}"));
        }
    }
}

/// The end of a finding that `init` resolves.
const FIX: &str = "; `ombre init --envoy-config` fixes this";

fn add(list: &mut Vec<String>, text: String) {
    if !list.contains(&text) {
        list.push(text);
    }
}

fn eight_places(place: u8, text: &str) -> String {
    format!("{text} (place [{place}] in `ombre example eight-places`)")
}

fn has_specifier(model: &Model<'_>) -> bool {
    model.has_setup(Setup::Specifier)
}

/// Whether the controller sends the listeners. They may not have arrived yet.
fn is_served(model: &Model<'_>) -> bool {
    model.clusters.contains_key(OWN_CLUSTER)
}

/// A service without `bind` takes its requests on any route.
fn may_serve(table: &Table<'_>, target: &Target) -> bool {
    !target.is_bound()
        || table
            .routes()
            .any(|(_, it)| clusters_of(table, it).any(|cluster| target.has(cluster)))
        || cluster_header::routes_by_header(table) > 0
}

/// The module cannot report outcomes on Envoy 1.38.
fn can_report(model: &Model<'_>, dump: &Value) -> bool {
    let mut filters = model.managers.iter().filter_map(Manager::ombre);
    requirements::minor_version(dump) != Some(38)
        || !filters.any(|ombre| ombre.kind == FilterKind::Module)
}
