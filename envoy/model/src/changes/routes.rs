//! Decides for each route whether it follows a service's release, or stays Envoy's own.

use std::collections::BTreeSet;

use serde_json::json;

use super::specifiers::Wanted;
use super::{Comparison, Kind, Scope, table_obstacle};
use crate::edits::Edit;
use crate::marks::{Mark, clusters_of};
use crate::routes::{Action, Route};
use crate::specifier::Specifier;
use crate::target::{Target, owner};
use crate::unmanaged;

enum Verdict<'c> {
    /// It needs nothing.
    Settled,
    Adopt(&'c Target),
    Leave(String),
}

impl<'c, 'v> Comparison<'c, 'v> {
    /// Returns whether a route of the table follows the filter afterwards.
    pub(super) fn routes(&mut self, scope: &Scope<'c, 'v>) -> bool {
        let table = scope.table;
        let blocked = table_obstacle(self.model, table);
        let (mut added, mut kept) = (BTreeSet::new(), Vec::new());
        let mut is_adopted = table.routes().any(|(_, route)| table.follows_filter(route));
        for (host, route) in table.routes() {
            let place = table.place_of(host, route);
            let verdict = match &blocked {
                Some(reason) if !matches!(route.action, Action::Answer) => {
                    Verdict::Leave(reason.clone())
                }
                _ => self.verdict(scope, route),
            };
            is_adopted |= matches!(verdict, Verdict::Adopt(_));
            let target = match verdict {
                Verdict::Settled => continue,
                Verdict::Leave(reason) => {
                    self.changes.left.push(format!("{place}: {reason}"));
                    kept.push((place, route));
                    continue;
                }
                Verdict::Adopt(target) => target,
            };
            let mark = self.mark(scope, route, target);
            let current = clusters_of(table, route).find(|it| target.is_bound_to(it));
            let wanted = match mark.and_then(Mark::api) {
                Some(api) => self.marked(target, api, current.unwrap_or(&target.stable)),
                None => Wanted::of(target),
            };
            let name = self.specifier_name(scope, &wanted);
            let mut edits = route.lead_to("cluster_specifier_plugin", &name);
            edits.extend(mark.and_then(|it| it.write(&route.part)));
            edits.extend(self.add_specifier(scope, &name, &wanted, &mut added));
            let sentence = match table.specifier_of(route).and(mark) {
                Some(mark) => format!(
                    "it needs the mark `{mark}` and the cluster specifier `{name}`, or its requests may reach another API version"
                ),
                None => format!(
                    "it does not name the cluster specifier `{name}`, so releases and rollbacks do not reach it"
                ),
            };
            self.push(Kind::Route, &place, sentence, edits);
        }
        self.specifiers(scope);
        let has_filter = is_adopted
            || self
                .model
                .managers_of(table)
                .any(|manager| manager.ombre().is_some());
        for (place, route) in kept {
            // Without a filter the exemption only keeps the next run from adopting the route.
            if has_filter || blocked.is_none() && route.obstacle.is_none() {
                self.exempt(route, &place);
            }
        }
        is_adopted
    }

    fn verdict(&self, scope: &Scope<'c, 'v>, route: &'c Route<'v>) -> Verdict<'c> {
        let split = route.action.split();
        match route.action {
            Action::Answer => return Verdict::Settled,
            _ if route.is_exempt => {
                return Verdict::Leave(format!(
                    "its `typed_per_filter_config` disables `{}`",
                    self.model.filter_name
                ));
            }
            _ if let Some(specifier) = scope.table.specifier_of(route) => {
                return self.verdict_on_adopted(scope, route, specifier);
            }
            _ => {}
        }
        if let Some(reason) = route.obstacle {
            return Verdict::Leave(reason.to_owned());
        }
        let clusters = Vec::from_iter(split.keys().copied()).join("`, `");
        let Some(target) = split
            .keys()
            .find_map(|cluster| owner(self.targets, cluster))
        else {
            return Verdict::Leave(format!(
                "no service of the policy has `{clusters}`: add it with --canary or --service"
            ));
        };
        let (name, new) = (&target.name, self.new.get(target.name.as_str()));
        let is_home = |cluster: &&str| *cluster == target.stable || target.is_bound_to(cluster);
        let asks_for_version = split.len() == 1
            && self
                .mark(scope, route, target)
                .and_then(Mark::api)
                .is_some()
            && (Mark::read(&route.part).is_some() || !split.contains_key(target.stable.as_str()));
        let reason = match new {
            _ if asks_for_version => return Verdict::Adopt(target),
            None if !target.is_bound() => {
                format!("{name} has no `bind`, and the route has never followed its release")
            }
            Some(Some(leading)) if *leading == split => return Verdict::Adopt(target),
            _ if split.len() > 1 => {
                format!("its weights are not those of {name}, so a rollback does not reach it")
            }
            _ if !split.keys().all(is_home) => {
                format!(
                    "it pins its requests to `{clusters}`, a version of {name}, so a rollback does not reach it"
                )
            }
            Some(Some(_)) => format!(
                "all its requests go to `{clusters}`, and other routes of {name} have weights"
            ),
            _ => return Verdict::Adopt(target),
        };
        Verdict::Leave(reason)
    }

    /// A route that follows the filter already may need a mark, or the specifier that belongs to its mark.
    fn verdict_on_adopted(
        &self,
        scope: &Scope<'c, 'v>,
        route: &'c Route<'v>,
        specifier: &Specifier<'v>,
    ) -> Verdict<'c> {
        let [target] = self.served(specifier)[..] else {
            return Verdict::Settled;
        };
        if self.apis_of(target).is_none() {
            return Verdict::Settled;
        }
        let mark = self.mark(scope, route, target);
        let is_written = mark.is_none() || Mark::read(&route.part).is_some();
        match is_written && mark.and_then(Mark::api) == specifier.api() {
            true => Verdict::Settled,
            false => Verdict::Adopt(target),
        }
    }

    fn mark(&self, scope: &Scope<'c, 'v>, route: &Route<'v>, target: &Target) -> Option<Mark> {
        Mark::of(scope.table, route, self.apis_of(target)?)
    }

    /// Switches the filter off for a route to a bound cluster. The filter would take its requests for the service's.
    fn exempt(&mut self, route: &Route<'v>, place: &str) {
        let mut clusters = BTreeSet::from_iter(route.action.split().into_keys());
        if !matches!(route.action, Action::Forward(_)) {
            // A header or the user's specifier may name any cluster.
            clusters.extend(self.targets.iter().map(|target| target.stable.as_str()));
        }
        let mut owners = clusters
            .into_iter()
            .filter_map(|cluster| owner(self.targets, cluster));
        if route.is_exempt || !owners.any(Target::is_bound) {
            return;
        }
        let disabled = json!({ "@type": "type.googleapis.com/envoy.config.route.v3.FilterConfig", "disabled": true });
        let path = ["typed_per_filter_config", self.model.filter_name];
        let parts = [&route.part].into_iter().chain(&route.fraction);
        let mut edits = Vec::new();
        for part in parts {
            edits.push(Edit::set(part, &path, disabled.clone()));
            if unmanaged::is_marked(self.model, part) {
                edits.extend(unmanaged::forward_tokens(part));
            }
        }
        let sentence = "it can lead to a service's cluster without following the filter, so its requests count as misrouted unless it disables the filter";
        self.push(Kind::Exemption, place, sentence.to_owned(), edits);
    }
}
