//! Critical routes: Envoy counts their requests by version, so that the candidate can be judged by each of them.

use std::collections::BTreeMap;

use ombre_release::fleet::CriticalRoute;

use super::names::Unique;
use super::{Policy, Service};
use crate::report::{Field, Place};

/// The requests of one critical route that one version serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteStatistic {
    /// The `stat_prefix` under which Envoy counts them: `purchases@v2`.
    pub name: String,
    /// What their header `x-ombre-decision` begins with.
    pub decision: String,
}

impl Policy {
    /// Whether any release begins in the shadow: then Envoys copy requests.
    #[must_use]
    pub fn has_shadows(&self) -> bool {
        let mut rollouts = self
            .services
            .iter()
            .flat_map(|it| it.rollout.iter().chain(&it.slot_rollout));
        rollouts.any(|rollout| rollout.shadow.is_some())
    }

    /// The critical routes of all releases, each for the candidate and for the stable version.
    pub fn route_statistics(&self) -> Vec<RouteStatistic> {
        let services = self.services.iter();
        services.flat_map(Service::route_statistics).collect()
    }
}

impl Service {
    /// The names of its critical routes in Envoy's statistics.
    pub(super) fn critical_routes(&self) -> BTreeMap<String, CriticalRoute> {
        let Some((candidate, stable)) = self.released() else {
            return BTreeMap::new();
        };
        let routes = self.routes.iter().filter(|route| route.critical);
        let routes = routes.map(|route| {
            let statistics = CriticalRoute {
                candidate: statistic(&route.name, candidate),
                stable: statistic(&route.name, stable),
            };
            (route.name.clone(), statistics)
        });
        routes.collect()
    }

    fn route_statistics(&self) -> Vec<RouteStatistic> {
        let mut versions = self.released().map(<[&str; 2]>::from);
        // Envoy's routes stay as they are when the slots swap.
        if let (Some(slots), Some(_)) = (&mut versions, &self.slot_rollout) {
            slots.sort_unstable();
        }
        let versions = versions.into_iter().flatten();
        let of_version = |version| {
            let routes = self.routes.iter().filter(|route| route.critical);
            routes.map(move |route| RouteStatistic {
                name: statistic(&route.name, version),
                decision: format!("route={};version={version};", route.name),
            })
        };
        versions.flat_map(of_version).collect()
    }

    /// The names of the candidate and of the stable version.
    fn released(&self) -> Option<(&str, &str)> {
        let (candidate, stable) = (
            self.version(self.planned_rollout()?.candidate)?,
            self.stable()?,
        );
        Some((&candidate.name, &stable.name))
    }
}

fn statistic(route: &str, version: &str) -> String {
    format!("{}@{}", statistic_part(route), statistic_part(version))
}

/// Checks that no other critical route has the same name in statistics.
pub(super) fn check_name(at: &Field<'_>, name: &str, known: &mut Unique) {
    let statistic = statistic_part(name);
    if let Some(Place { file, path, .. }) = known.0.get(&statistic) {
        at.error(format!(
            "Envoy counts `{name}` as `{statistic}`, like the critical route at {path} in {file}: rename one of them"
        ));
    } else {
        known.0.insert(statistic, at.place.clone());
    }
}

/// A name without dots: to Envoy they separate the parts of a statistic's name.
fn statistic_part(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use crate::load::load_text;

    const SHOP: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: shop.buy, path: /buy, critical: true }, { name: rest, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }, { name: v2.3, cluster: c }]
    default: v1
";

    #[test]
    fn critical_routes_are_counted_at_both_versions_of_a_release() {
        let rollout = "    rollout: { candidate: v2.3, weight: 1 }\n";
        let fallback = "    degrade: { fallback: v2 }\n";
        for (name, more, expected) in [
            ("no release", String::new(), vec![]),
            (
                "a release",
                rollout.to_owned(),
                vec![
                    ("shop_buy@v2_3", "route=shop.buy;version=v2.3;"),
                    ("shop_buy@v1", "route=shop.buy;version=v1;"),
                ],
            ),
            (
                "another stable version",
                format!("{rollout}{fallback}"),
                vec![
                    ("shop_buy@v2_3", "route=shop.buy;version=v2.3;"),
                    ("shop_buy@v2", "route=shop.buy;version=v2;"),
                ],
            ),
        ] {
            let policy = load_text(&format!("{SHOP}{more}")).unwrap().policy;
            let statistics = policy.route_statistics();
            let found = statistics.iter();
            let found: Vec<_> = found.map(|it| (&*it.name, &*it.decision)).collect();
            assert_eq!(found, expected, "{name}");
            let releases = policy.releases();
            let critical = releases
                .get("shop")
                .and_then(|it| it.critical.get("shop.buy"));
            let of_release = critical.map(|it| vec![&*it.candidate, &*it.stable]);
            let names = expected.iter().map(|(name, _)| *name).collect::<Vec<_>>();
            assert_eq!(of_release.unwrap_or_default(), names, "{name}");
        }
    }
}
