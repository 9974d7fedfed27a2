//! The last step of `ombre init`, which works on the adopted configuration.

use std::collections::BTreeMap;

use super::{Adoption, Existing};
use crate::additions::LOCAL_NODE;
use crate::api_version::ApiVersion;
use crate::configuration::Configuration;
use crate::edits::Edit;
use crate::flags::{Flags, Unmanaged};
use crate::marks::{self, Audience, clusters_of};
use crate::model::Model;
use crate::target::owner;
use crate::{
    adjustments, bypass, canary, requirements, statistics, switches, unmanaged, version_path,
};

impl<'c> Adoption<'c> {
    /// Connects the switches, and notes what the result needs. `original` is the configuration before its
    /// [additions](crate::additions). Returns the number of routes of each service.
    pub fn complete(
        &mut self,
        original: &'c Configuration,
        existing: &Existing<'_>,
    ) -> BTreeMap<String, usize> {
        self.after = adjustments::apply(&self.after, &mut self.notes);
        let model = Model::of(&self.after);
        let targets = existing.served_today();
        let mut routes = BTreeMap::new();
        for table in &model.tables {
            for (host, route) in table.routes().filter(|(_, it)| table.follows_filter(it)) {
                let mut clusters = clusters_of(table, route);
                let Some(target) = clusters.find_map(|it| owner(&targets, it)) else {
                    continue;
                };
                *routes.entry(target.name.clone()).or_default() += 1;
                if let Some(name) = route.part.text("route.host_rewrite_literal") {
                    self.notes.push(format!(
                        "{}: `host_rewrite_literal` gives every version the Host `{name}`. If the canary needs its own, use `auto_host_rewrite: true` and DNS clusters instead",
                        table.place_of(host, route)
                    ));
                }
            }
        }
        let mut edits = switches::variables(&model);
        edits.extend(statistics::grpc_counters(&model));
        if existing.policy.needs().any(|needs| needs.reads_tag) {
            edits.extend(switches::tag_guards(&model));
        }
        edits.extend(version_path::edits(
            &model,
            existing.policy,
            &mut self.notes,
        ));
        let apis = &existing.apis;
        self.notes.extend(marks::suggestions(&model, apis));
        self.notes
            .extend(marks::notes(&model, (&targets, apis), Audience::Init));
        self.notes.extend(bypass::costs(&model, apis));
        self.notes.extend(switches::unreached(&model));
        self.notes.extend(requirements::hazards(&model));
        self.notes.push(requirements::envoy(&model));
        self.after = self.after.edited(&edits);
        self.before = original;
        routes
    }

    /// After [`Self::complete`], lets routes to no service skip the filter, as far as the flags ask and that is safe.
    pub fn skip_unmanaged(&mut self, flags: &Flags, existing: &Existing<'_>) {
        let targets = existing.served_today();
        let is_wanted = flags.unmanaged == Some(Unmanaged::Skip)
            && !unmanaged::needs_filter(existing.policy, &targets);
        self.after = self.after.edited(&unmanaged::edits(
            &Model::of(&self.after),
            &targets,
            is_wanted,
        ));
        if unmanaged::has_marks(&Model::of(&self.after)) {
            self.notes.push("routes to no service skip the filter, so DISABLE_ROUTES does not reach them: `--unmanaged filter` changes that".to_owned());
        }
    }

    /// After [`Self::remove`], removes what `rewrite_version`, `--canary` and `--api-version` have added, except for a cluster with the promoted build.
    pub fn remove_canaries(&mut self, flags: &Flags) {
        let model = Model::of(&self.after);
        let node = model.bootstrap.get("node.id").filter(|id| {
            id.value == LOCAL_NODE || flags.derived_nodes().any(|name| *id.value == name)
        });
        let mut edits = Edit::remove_from(&model.bootstrap, "node", node.as_slice());
        edits.extend(version_path::undo(&model));
        let versions = ApiVersion::all(flags).unwrap_or_default();
        let canaries = flags
            .homes()
            .map(|home| (canary::name_of(home), "the canary"));
        let versions = versions
            .iter()
            .flat_map(ApiVersion::added_clusters)
            .map(|name| (name, "that version"));
        let added = BTreeMap::from_iter(canaries.chain(versions));
        for (name, cluster) in &model.clusters {
            let mut routes = model.tables.iter().flat_map(|table| table.routes());
            let Some(subject) = added.get(*name) else {
                continue;
            };
            if routes.any(|(_, route)| route.action.split().contains_key(name)) {
                self.notes.push(format!(
                    "routes lead to `{name}`, so keep {subject} running"
                ));
            } else {
                edits.push(Edit::remove(cluster));
            }
        }
        self.after = self.after.edited(&edits);
    }

    /// The configuration that Envoy gets.
    pub const fn result(&self) -> &Configuration {
        &self.after
    }
}
