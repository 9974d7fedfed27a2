//! What the filter needs from Envoy for the switches in its environment, and for the color source `tag`.

use ombre_plan::switches::{DISABLE_ROUTES, ROUTE_FEATURES, ROUTE_VERSION};
use serde_json::json;

use crate::edits::Edit;
use crate::installation::socket_of;
use crate::model::{Manager, Model, Setup};

/// Envoy hides its environment from a wasm filter, except for listed variables.
pub(crate) fn variables(model: &Model<'_>) -> Vec<Edit> {
    let mut names = vec![ROUTE_VERSION, ROUTE_FEATURES, DISABLE_ROUTES];
    if model.controller().and_then(socket_of).is_none() {
        names.push("OMBRE_ENVOY_TOKEN");
    }
    let chains = adopted(model).flat_map(|manager| &manager.chains);
    let vms = chains
        .flat_map(|chain| chain.own_filters())
        .filter_map(|filter| filter.config.as_ref()?.get("config.vm_config"));
    let mut edits = Vec::new();
    for vm in vms {
        let list = "environment_variables.host_env_keys";
        let is_missing = |name: &&&str| {
            !vm.texts(list).contains(name)
                && !vm.has(&format!("environment_variables.key_values.{name}"))
        };
        edits.extend(
            names
                .iter()
                .filter(is_missing)
                .map(|name| Edit::append(&vm, list, json!(name))),
        );
    }
    edits
}

/// Removes a client's tag before the filter that may set one.
pub(crate) fn tag_guards(model: &Model<'_>) -> Vec<Edit> {
    let guard = json!({ "name": "ombre_guard", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation",
        "mutations": [{ "remove": "x-traffic-tag" }],
    } });
    let open = adopted(model).filter(|manager| !manager.removes_tag());
    open.map(|manager| {
        Edit::append(
            &manager.part,
            "early_header_mutation_extensions",
            guard.clone(),
        )
    })
    .collect()
}

/// Names the listeners and routes on which the filter does not run.
pub(crate) fn unreached(model: &Model<'_>) -> Option<String> {
    let mut places = Vec::new();
    for manager in &model.managers {
        if manager.ombre().is_none() {
            places.push(manager.place.clone());
        } else if let Some(table) = model.table_of(manager) {
            let exempt = table.routes().filter(|(_, route)| route.is_exempt);
            places.extend(exempt.map(|(host, route)| table.place_of(host, route)));
        }
    }
    let places = places.join(", ");
    (!places.is_empty()).then(|| {
        format!(
            "switches such as {DISABLE_ROUTES} do not reach {places}, where the filter does not run"
        )
    })
}

fn adopted<'m, 'v>(model: &'m Model<'v>) -> impl Iterator<Item = &'m Manager<'v>> {
    model
        .managers
        .iter()
        .filter(|it| it.setup() == Some(Setup::Specifier))
}
