//! Gives services with `degrade.rescue` their composite clusters, and takes away those that no service needs.

use std::collections::BTreeMap;

use ombre_plan::protection::RescuePair;

use super::{Comparison, Kind};
use crate::document::Part;
use crate::edits::Edit;
use crate::model::{Setup, Table};
use crate::rescue;
use crate::rescue_safety::obstacle;
use crate::target::Target;

impl<'c> Comparison<'c, '_> {
    /// The composite clusters that the filter may ask a specifier for, each with the cluster that it gets. That is the
    /// candidate where a rescue is not safe: without a key, the read would go to the fallback.
    pub(super) fn rescue_keys(
        &mut self,
        table: &Table<'_>,
        services: &[&'c Target],
    ) -> Vec<(String, String)> {
        let mut keys = Vec::new();
        for target in services.iter().filter(|target| target.is_bound()) {
            for pair in &target.rescues {
                if !self.model.may_have(&pair.candidate) || !self.model.may_have(&pair.stable) {
                    continue;
                }
                if let Some(reason) = obstacle(self.model, table, pair, |name| target.has(name)) {
                    self.refuse_rescue(
                        target,
                        &format!("{reason}: change that, or remove `rescue`"),
                    );
                    keys.push((pair.cluster(), pair.candidate.clone()));
                } else {
                    self.rescues.insert(pair);
                    keys.push((pair.cluster(), pair.cluster()));
                }
            }
        }
        keys
    }

    /// Reports the first reason of each service.
    fn refuse_rescue(&mut self, target: &Target, reason: &str) {
        let place = format!("service {}", target.name);
        let mut changes = self.changes.list.iter();
        if !changes.any(|change| change.kind == Kind::Rescue && change.place == place) {
            let sentence = format!("its reads are not rescued, because {reason}");
            self.push(Kind::Rescue, &place, sentence, Vec::new());
        }
    }

    pub(super) fn rescue_clusters(&mut self) {
        let model = self.model;
        if model.has_setup(Setup::Xds) {
            return;
        }
        self.unsupported_rescues();
        let mut wanted = BTreeMap::new();
        for pair in &self.rescues {
            let candidate = model.clusters.get(pair.candidate.as_str());
            for cluster in rescue::clusters(pair, 1, candidate) {
                wanted.insert(
                    Part::root(&cluster)
                        .text("name")
                        .unwrap_or_default()
                        .to_owned(),
                    cluster,
                );
            }
        }
        let specifiers = model.tables.iter().flat_map(|table| &table.specifiers);
        let is_orphaned = specifiers
            .into_iter()
            .any(|specifier| self.served(specifier).is_empty());
        for (name, cluster) in model.clusters.iter().filter(|_| !is_orphaned) {
            if rescue::is_own(name) && !wanted.contains_key(*name) {
                self.push(
                    Kind::StaleRescue,
                    &format!("cluster `{name}`"),
                    "no rescue of the policy needs it".to_owned(),
                    vec![Edit::remove(cluster)],
                );
            }
        }
        for (name, cluster) in wanted {
            let (sentence, edit) = match model.clusters.get(name.as_str()) {
                None => (
                    "it is missing, so failed reads are not rescued",
                    Edit::append(&model.bootstrap, "static_resources.clusters", cluster),
                ),
                Some(known) if rescue::is_like(known, &Part::root(&cluster)) => continue,
                Some(known) => (
                    "it does not match the candidate's protocol options",
                    Edit::replace(known, cluster),
                ),
            };
            self.push(
                Kind::Rescue,
                &format!("cluster `{name}`"),
                sentence.to_owned(),
                vec![edit],
            );
        }
    }

    fn unsupported_rescues(&mut self) {
        for target in self.targets {
            let is_missing = |pair: &RescuePair| {
                !self.rescues.contains(pair)
                    && [&pair.candidate, &pair.stable]
                        .iter()
                        .all(|name| self.model.clusters.contains_key(name.as_str()))
            };
            if target.rescues.iter().any(is_missing) {
                let reason = "that needs `bind`: list its default cluster there";
                self.refuse_rescue(target, reason);
            }
        }
    }
}
