//! What `ombre doctor` finds in the configuration of a running Envoy: the changes that `ombre init` would
//! make, and the faults that `init` cannot see or fix. No sentence has the secret.

mod audiences;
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
use crate::marks::{self, Audience, clusters_of};
use crate::model::{Manager, Model, Setup, Table};
use crate::removed_setup::RemovedSetup;
use crate::target::Target;
use crate::{bypass, references, requirements};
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
        if let Some(removed) = RemovedSetup::find(&model) {
            found.fault(removed.to_string());
            return found;
        }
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
            self.fault(
                "no listener has the filter `ombre.wasm` or the module: `ombre init --envoy-config` adds it",
            );
        }
        if has(Delivery::Poller) && model.poller.is_none() {
            self.fault(
                "the module's poller is missing, so the filter gets no policy: `ombre init --filter module` adds it",
            );
        }
        // A filter entry draws a name for itself.
        let needs_node = has(Delivery::Poller) || model.poller.is_some() || is_served;
        if needs_node && model.bootstrap.text("node.id").is_none_or(str::is_empty) {
            self.fault(
                "`node.id` is missing, so releases do not wait for this Envoy: set a unique one",
            );
        }
        let polls = model.poller.is_some() || has(Delivery::Entry);
        if polls && model.controller().is_none() {
            self.fault(format!(
                "the cluster `{controller}` is missing: `ombre init --envoy-config` adds it"
            ));
        }
    }

    fn check_manager(&mut self, model: &Model<'_>, manager: &Manager<'_>, known: &Known) {
        if manager.setup() != Some(Setup::Specifier) {
            return;
        }
        let table = model.table_of(manager);
        if table.is_some_and(|table| !table.routes().any(|(_, route)| table.follows_filter(route)))
        {
            self.fault(format!(
                "no route has ombre's cluster specifier in {}: Envoy ignores the filter's routing decisions until `ombre init --envoy-config` adds it",
                manager.place
            ));
        }
        if manager.ombre().and_then(Ombre::secret) == Some(EXAMPLE_SECRET) {
            self.fault("the filter has the `secret` of the example: replace it, also in the cluster specifiers");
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
            self.fault(format!(
                "{name} has the color source `tag`, and clients can set `x-traffic-tag`: run `ombre init` again, and restart Envoy"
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
        self.faults.extend(marks::errors(model, (&targets, apis)));
        self.notes
            .extend(marks::notes(model, (&targets, apis), Audience::Doctor));
        self.notes.extend(bypass::costs(model, apis));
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
                Kind::Fallback | Kind::LastKnown | Kind::MissingController => continue,
                Kind::StaleRescue if known.services.is_empty() => continue,
                Kind::Rescue
                | Kind::MissingVersion
                | Kind::MissingCluster
                | Kind::MissingSelection
                | Kind::SecretForwarded
                | Kind::FilterSettings
                | Kind::Route
                | Kind::Exemption
                | Kind::MissingFilter
                | Kind::FilterTooLate => true,
                Kind::StaleVersion | Kind::StaleRescue | Kind::FilterEarly => false,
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
}

/// The module cannot report outcomes on Envoy 1.38.
fn can_report(model: &Model<'_>, dump: &Value) -> bool {
    let mut filters = model.managers.iter().filter_map(Manager::ombre);
    requirements::minor_version(dump) != Some(38)
        || !filters.any(|ombre| ombre.kind == FilterKind::Module)
}
