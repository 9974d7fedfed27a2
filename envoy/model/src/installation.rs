//! What is particular to one installation, and the filter entry and the controller's cluster that follow from it.

use std::fmt::Write as _;

use ombre_plan::routing::{LAST_KNOWN_FILE, LAST_KNOWN_PATH};
use serde_json::{Value, json};

use crate::document::Part;
use crate::edits::Edit;
use crate::filters::{Ombre, SELECT_ROUTE};
use crate::model::{Manager, Model};

const PROTOCOL_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
const LAST_KNOWN_FILTER: &str = "ombre_last_known";

/// The paths and the secret of one installation.
#[derive(Clone, Debug, Default)]
pub struct Installation {
    /// The path of ombre.wasm.
    pub filter: String,
    /// The path of the controller's socket.
    pub socket: String,
    /// The secret that keeps clients from choosing a cluster.
    pub secret: String,
}

impl Installation {
    /// Takes over the secret and the socket that a configuration has already.
    #[must_use]
    pub fn keeping(self, model: &Model<'_>) -> Self {
        let secret = model
            .managers
            .iter()
            .filter_map(Manager::ombre)
            .find_map(Ombre::secret);
        Self {
            socket: model
                .controller()
                .and_then(socket_of)
                .map_or(self.socket, str::to_owned),
            secret: secret.map_or(self.secret, str::to_owned),
            filter: self.filter,
        }
    }

    /// The path of the file in which the controller keeps the current policy and decisions.
    pub fn last_known(&self) -> String {
        last_known(&self.socket)
    }

    pub(crate) fn entry(&self, name: &str, settings: &Value) -> Value {
        json!({ "name": name, "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm",
            "config": {
                "failure_policy": "FAIL_OPEN",
                "configuration": string_value(settings),
                "vm_config": { "vm_id": "ombre", "code": { "local": { "filename": self.filter } } },
            },
        } })
    }

    pub(crate) fn controller(&self, name: &str) -> Value {
        let endpoint = json!({ "endpoint": { "address": { "pipe": { "path": self.socket } } } });
        json!({
            "name": name,
            "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }] },
            "typed_extension_protocol_options": { PROTOCOL_OPTIONS: protocol_options(&self.socket) },
        })
    }
}

/// The module's filter. The settings of delivery belong to its poller.
pub(crate) fn module_entry(name: &str, settings: &Value) -> Value {
    let settings = Part::root(settings).without(&["cluster", "originals"]);
    json!({ "name": name, "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilter",
        "dynamic_module_config": module(),
        "filter_name": "ombre_worker",
        "filter_config": string_value(&settings.into()),
    } })
}

pub(crate) fn module_poller(settings: &Value) -> Value {
    json!({ "name": "envoy.bootstrap.dynamic_modules", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.bootstrap.dynamic_modules.v3.DynamicModuleBootstrapExtension",
        "dynamic_module_config": module(),
        "extension_name": "ombre_poller",
        "extension_config": string_value(settings),
    } })
}

fn module() -> Value {
    json!({ "name": "ombre", "do_not_close": true, "metrics_namespace": "wasmcustom" })
}

pub(crate) fn string_value(settings: &Value) -> Value {
    json!({ "@type": "type.googleapis.com/google.protobuf.StringValue", "value": settings.to_string() })
}

/// Envoy selects the route when a filter next asks for it. RBAC without rules asks, and does nothing else.
pub(crate) fn select_route() -> Value {
    json!({ "name": SELECT_ROUTE, "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC",
    } })
}

/// The Unix socket of a cluster. An abstract one has no directory.
pub(crate) fn socket_of<'v>(cluster: &Part<'v>) -> Option<&'v str> {
    let addresses = cluster.get("load_assignment")?.descendants();
    addresses
        .iter()
        .find_map(|address| address.text("pipe.path"))
        .filter(|path| !path.starts_with('@'))
}

fn last_known(socket: &str) -> String {
    let name = socket.rsplit('/').next().unwrap_or_default();
    format!(
        "{}{LAST_KNOWN_FILE}",
        socket.strip_suffix(name).unwrap_or_default()
    )
}

/// The edit that lets an existing local controller's cluster answer from the `last-known` file, if it does not yet.
///
/// Wasm cannot read files, and Envoy refuses to start without a file-based filter configuration, so a Lua filter
/// reads it. Envoy drops an immediate response to a filter's call, so the script answers the retry. Polls must skip
/// it, or Envoy crashes at shutdown.
pub(crate) fn add_last_known(cluster: &Part<'_>) -> Option<Edit> {
    let socket = socket_of(cluster)?;
    let all = cluster.entries("typed_extension_protocol_options");
    let Some((_, options)) = all.iter().find(|(name, _)| *name == PROTOCOL_OPTIONS) else {
        let mut options = protocol_options(socket);
        if let Some(http2) = cluster.get("http2_protocol_options") {
            *options.get_mut("explicit_http_config")? =
                json!({ "http2_protocol_options": http2.value });
        }
        return Some(Edit::set(
            cluster,
            &["typed_extension_protocol_options", PROTOCOL_OPTIONS],
            options,
        ));
    };
    let filters = options.items("http_filters");
    if filters
        .iter()
        .any(|filter| filter.text("name") == Some(LAST_KNOWN_FILTER))
    {
        return None;
    }
    let [reader, codec] = upstream_filters(socket);
    Some(match filters.first() {
        Some(first) => Edit::insert_before(first, vec![reader]),
        None => Edit::set(options, &["http_filters"], json!([reader, codec])),
    })
}

fn protocol_options(socket: &str) -> Value {
    json!({
        "@type": format!("type.googleapis.com/{PROTOCOL_OPTIONS}"),
        "explicit_http_config": { "http_protocol_options": {} },
        "http_filters": upstream_filters(socket),
    })
}

fn upstream_filters(socket: &str) -> [Value; 2] {
    let mut path = String::new();
    for byte in last_known(socket).bytes() {
        if (b' '..=b'~').contains(&byte) && !b"\"\\".contains(&byte) {
            path.push(byte.into());
        } else {
            let _ = write!(path, "\\{byte:03}");
        }
    }
    let code = format!(
        r#"function envoy_on_request(call)
  local headers = call:headers()
  -- Envoy drops an immediate response to a filter's call, so answer the retry.
  if not headers:get("x-ombre-retry") then return headers:add("x-ombre-retry", "1") end
  local file = io.open("{path}", "rb")
  if not file then return end
  local documents = file:read("*a")
  file:close()
  call:respond({{ [":status"] = "200" }}, documents)
end
"#
    );
    // Envoy crashes at its shutdown if a pending poll has passed the Lua filter, so other calls skip it.
    let path = json!({ "name": "path", "typed_config": {
        "@type": "type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput",
        "header_name": ":path",
    } });
    let skip = json!({ "name": "skip", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter",
    } });
    let is_read = json!({ "input": path, "value_match": { "exact": LAST_KNOWN_PATH } });
    let skips_others = json!({
        "predicate": { "not_matcher": { "single_predicate": is_read } },
        "on_match": { "action": skip },
    });
    [
        json!({ "name": LAST_KNOWN_FILTER, "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher",
            "extension_config": { "name": "lua", "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
                "default_source_code": { "inline_string": code },
            } },
            "xds_matcher": { "matcher_list": { "matchers": [skips_others] } },
        } }),
        json!({ "name": "envoy.filters.http.upstream_codec", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.upstream_codec.v3.UpstreamCodec",
        } }),
    ]
}
