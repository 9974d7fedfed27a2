//! The values of `ROUTE_VERSION` that the serving Envoys report.

use std::collections::BTreeMap;

use ombre_language::policy::Policy;

use super::Envoys;

/// Each value, or the lack of one, with an Envoy that has it.
pub struct RouteVersions(BTreeMap<Option<String>, String>);

impl RouteVersions {
    pub fn of(envoys: &Envoys) -> Self {
        let all = envoys.live().into_iter();
        let values = all.map(|envoy| (envoy.switches.as_deref().and_then(value), envoy.id.name));
        Self(values.collect())
    }

    /// The value that all Envoys have.
    pub fn common(&self) -> Option<&str> {
        match self.0.first_key_value() {
            Some((value, _)) if self.0.len() == 1 => value.as_deref(),
            _ => None,
        }
    }

    /// A sentence for each value that has no effect, or that only some Envoys have.
    pub fn problems(&self, policy: &Policy) -> Vec<String> {
        let found = self.0.iter().filter_map(|(value, envoy)| {
            let value = value.as_deref()?;
            let effect = if !policy.has_route_version(value) {
                "which names no version and is ignored: correct it, and restart that Envoy"
            } else if self.common().is_none() {
                "unlike other Envoys, so it may serve another default version than this status shows"
            } else {
                return None;
            };
            Some(format!("{envoy} has ROUTE_VERSION={value}, {effect}"))
        });
        found.collect()
    }
}

/// Reads the line of [`ombre_plan::switches::Switches::describe`].
fn value(switches: &str) -> Option<String> {
    let field = |name| switches.split(' ').find_map(|it| it.strip_prefix(name));
    let number = field("route_version=").filter(|it| *it != "none");
    field("route_name=").or(number).map(str::to_owned)
}
