//! Gives a route a twin for every version, equal to it, and makes the route itself lead to the stable cluster alone.

use ombre_plan::routing::route_value;

use super::specifiers::wrong_fallback;
use super::{Comparison, Kind, Scope};
use crate::edits::Edit;
use crate::routes::Route;
use crate::target::Target;
use crate::twins::{action_to, differences, is_rewrite, set_action, twin};

impl<'c, 'v> Comparison<'c, 'v> {
    pub(super) fn twins(
        &mut self,
        scope: &Scope<'c, 'v>,
        route: &'c Route<'v>,
        place: &str,
        target: &'c Target,
    ) {
        let (name, stable) = (&target.name, target.stable.as_str());
        let build = |cluster: &str, old| {
            let value = route_value(scope.secret, name, cluster).concat();
            twin(route, &value, action_to(route, cluster, stable), old)
        };
        let mut missing = self.existing(&[target]);
        for old in &route.twins {
            let Some([secret, _, cluster]) = old.key.filter(|[_, service, _]| service == name)
            else {
                continue;
            };
            missing.retain(|other| *other != cluster);
            if !target.versions.iter().any(|version| version == cluster) {
                let sentence = format!("its twin for `{cluster}` matches no version of {name}");
                self.push(
                    Kind::StaleVersion,
                    place,
                    sentence,
                    vec![Edit::remove(&old.part)],
                );
                continue;
            }
            let (rewrites, mut others): (Vec<_>, Vec<_>) = differences(route, old)
                .into_iter()
                .partition(|field| is_rewrite(field));
            others.extend((secret != scope.secret).then(|| "secret".to_owned()));
            others.extend(
                (!old.action.split().into_keys().eq([cluster])).then(|| "route.cluster".to_owned()),
            );
            let sentence = |fields: &[String]| {
                format!(
                    "its twin for `{cluster}` differs in `{}`",
                    fields.join("`, `")
                )
            };
            if !others.is_empty() {
                let edit = Edit::replace(&old.part, build(cluster, Some(old)));
                self.push(Kind::TwinDiffers, place, sentence(&others), vec![edit]);
            }
            if !rewrites.is_empty() {
                self.push(Kind::TwinRewrites, place, sentence(&rewrites), Vec::new());
            }
        }
        if !missing.is_empty() {
            let twins = missing.iter().map(|cluster| build(cluster, None)).collect();
            let edit = Edit::insert_before(route.fraction.as_ref().unwrap_or(&route.part), twins);
            let kind = if route.twins.is_empty() {
                Kind::Route
            } else {
                Kind::MissingVersion
            };
            let sentence = format!(
                "it has no twin for `{}`, whose requests take the route itself",
                missing.join("`, `")
            );
            self.push(kind, place, sentence, vec![edit]);
        }
        let clusters = Vec::from_iter(route.action.destinations().iter().map(|to| to.cluster));
        if clusters == [stable] || !self.model.may_have(stable) {
            return self.originals.extend(clusters);
        }
        self.originals.insert(stable);
        let edits = set_action(route, action_to(route, stable, stable));
        self.push(
            Kind::Fallback,
            place,
            wrong_fallback(&clusters, stable),
            edits,
        );
    }
}
