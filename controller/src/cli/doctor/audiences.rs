//! What a listener needs for audiences that test the client's address or claims.

use ombre_api::messages::Service;
use serde_json::Value;

use crate::cli::table::items;
use crate::envoys::config_dump::{any, is_ombre};

/// What to fix in a listener that has the filter.
pub(super) fn check(manager: &Value, services: &[Service]) -> Vec<String> {
    let mut found = Vec::new();
    let has = |field| manager.get(field).is_some_and(|it| it != false && it != 0);
    let is_chosen = [
        "use_remote_address",
        "xff_num_trusted_hops",
        "original_ip_detection_extensions",
    ]
    .into_iter()
    .any(has);
    if let Some(service) = services.iter().find(|it| it.reads_address && !is_chosen) {
        found.push(format!(
            "an audience of {} tests the address, and clients can choose their address by `x-forwarded-for`: set `use_remote_address: true`, and behind load balancers `xff_num_trusted_hops`",
            service.name
        ));
    }
    let Some(service) = services.iter().find(|it| it.reads_claims) else {
        return found;
    };
    let before = |is_meant: &dyn Fn(&Value) -> bool| {
        let filters = items(manager, "http_filters");
        filters
            .take_while(|it| !any(Some(it), &is_ombre))
            .any(|it| any(Some(it), is_meant))
    };
    let is_module = any(manager.get("http_filters"), &|it| {
        it["filter_name"] == "ombre_worker"
    });
    let missing = match before(&|it| it["payload_in_metadata"].is_string()) {
        false => "no `jwt_authn` filter with `payload_in_metadata` runs before ombre",
        true if is_module && !before(&|it| it["object_key"] == "ombre.claims") => {
            "no `set_filter_state` filter copies them to `ombre.claims` for the module"
        }
        true => return found,
    };
    let name = &service.name;
    found.push(format!(
        "an audience of {name} tests claims, and {missing}: no request has any"
    ));
    found
}
