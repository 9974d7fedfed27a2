//! Puts wasm behind the filters that enforce a rule's policies, so that they see the original rule and not a twin.

use anyhow::{Context, bail};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::manifest::{list, list_field, remove_items};

const PREFIX: &str = "envoy.filters.http.";
const WASM: &str = "wasm";
/// Envoy Gateway 1.9's default order, in three parts: what runs before wasm, what must, and the rest.
const BEFORE: &str = "custom_response health_check fault cors csrf header_mutation ext_authz api_key_auth basic_auth \
    oauth2 jwt_authn stateful_session buffer lua ext_proc";
const MOVED: &str = "dynamic_modules geoip rbac local_ratelimit ratelimit bandwidth_limit";
const AFTER: &str = "grpc_web grpc_stats credential_injector compressor dynamic_forward_proxy";
/// The filters that refuse requests.
const GUARDS: &str =
    "csrf ext_authz api_key_auth basic_auth oauth2 jwt_authn rbac local_ratelimit ratelimit";

#[derive(Deserialize)]
#[serde(expecting = "a map with `name`, and `before` or `after`")]
struct Position {
    name: String,
    before: Option<String>,
    after: Option<String>,
}

/// Envoy Gateway applies the entries in turn. ombre's come first, so that the platform's keep their effect. Each moves one
/// filter before wasm, because an entry is ignored if a listener lacks the filter that it refers to.
pub(super) fn add(proxy: &mut Value) -> anyhow::Result<()> {
    let entries = list_field(proxy, &["spec", "filterOrder"]);
    let entries = entries.context("spec.filterOrder: write a list")?;
    let mut own = own_entries();
    own.retain(|entry| !entries.contains(entry));
    entries.splice(..0, own);

    check(proxy)
}

/// Fails unless wasm runs behind every filter that refuses requests.
pub(super) fn check(proxy: &Value) -> anyhow::Result<()> {
    let spec = proxy.get("spec").unwrap_or(&Value::Null);
    let order = resulting(&list(spec, "spec", "filterOrder")?);
    let mut behind = order.into_iter().skip_while(|name| *name != WASM);
    if let Some(guard) = behind.find(|name| GUARDS.split(' ').any(|guard| guard == *name)) {
        bail!(
            "spec.filterOrder runs wasm before `{PREFIX}{guard}`, which would see a twin in place of the rule that its policy names: move wasm behind it"
        );
    }
    Ok(())
}

/// Undoes [`add`].
pub(super) fn remove(proxy: &mut Value) {
    let own = own_entries();
    remove_items(proxy, &["spec", "filterOrder"], &|entry| {
        own.contains(entry)
    });
}

fn own_entries() -> Vec<Value> {
    let entry =
        |name| json!({ "name": format!("{PREFIX}{name}"), "before": format!("{PREFIX}{WASM}") });
    MOVED.split(' ').map(entry).collect()
}

/// The order on a listener that has every filter.
fn resulting(positions: &[Position]) -> Vec<&'static str> {
    let default = [BEFORE, WASM, MOVED, AFTER];
    let mut order = Vec::from_iter(default.into_iter().flat_map(str::split_whitespace));
    for position in positions {
        let find = |order: &[&str], name: &str| {
            order
                .iter()
                .position(|known| name.strip_prefix(PREFIX) == Some(known))
        };
        let anchor = position.before.as_ref().or(position.after.as_ref());
        let Some((from, anchor)) = find(&order, &position.name).zip(anchor) else {
            continue;
        };
        let moved = order.remove(from);
        let to =
            find(&order, anchor).map_or(from, |at| at + usize::from(position.before.is_none()));
        order.insert(to, moved);
    }
    order
}
