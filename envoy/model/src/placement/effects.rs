//! What each of Envoy's filters may change in a request without clearing the route cache.

use std::collections::BTreeSet;

use super::inputs::Input;
use super::mutation_rules::MutationRules;
use crate::document::Part;
use crate::filters::{Filter, kind_of};

/// Filters that change no request, except for metadata under their own name.
pub(super) const READ_ONLY: [&str; 20] = [
    "adaptive_concurrency",
    "admission_control",
    "alternate_protocols_cache",
    "bandwidth_limit",
    "cache",
    "cache_v2",
    "cors",
    "csrf",
    "custom_response",
    "fault",
    "file_system_buffer",
    "grpc_field_extraction",
    "grpc_stats",
    "health_check",
    "kill_request",
    "on_demand",
    "original_src",
    "rbac",
    "stateful_session",
    "tap",
];

/// Further filters that clear the route cache only with `clear_route_cache: true`, if they have that setting.
const KEEP_ROUTE: [&str; 15] = [
    "api_key_auth",
    "basic_auth",
    "buffer",
    "cdn_loop",
    "compressor",
    "decompressor",
    "ext_authz",
    "grpc_web",
    "header_mutation",
    "header_to_metadata",
    "jwt_authn",
    "local_ratelimit",
    "ratelimit",
    "set_filter_state",
    "set_metadata",
];

/// Filters that look up their settings for the route before they do anything else, and so select it. The exception is
/// [`strips_claims`].
pub(super) const SELECT_FIRST: [&str; 8] = [
    "cors",
    "ext_authz",
    "ext_proc",
    "grpc_json_transcoder",
    "jwt_authn",
    "local_ratelimit",
    "lua",
    "rbac",
];

/// Headers without which a request would be one of another protocol.
const PROTOCOL: [&str; 3] = ["connection", "content-type", "upgrade"];

/// Whether this is a JWT filter that writes headers. It removes the client's copies of them before it selects the route.
pub(super) fn strips_claims(filter: &Filter<'_>) -> bool {
    let mut parts = filter.config.iter().flat_map(Part::descendants);
    filter.kind == "jwt_authn"
        && parts.any(|part| part.has("claim_to_headers") || part.has("forward_payload_header"))
}

/// Whether a filter may leave a request without a selected route.
pub(crate) fn may_clear(filter: &Filter<'_>) -> bool {
    let keeps = KEEP_ROUTE.contains(&filter.kind)
        || READ_ONLY.contains(&filter.kind) && filter.kind != "on_demand";
    let parts = filter.config.iter().flat_map(Part::descendants);
    !keeps
        || parts
            .into_iter()
            .any(|part| part.flag("clear_route_cache") == Some(true))
}

/// A filter, with all maps of its configuration and of its overrides on routes.
pub(super) struct Settings<'v> {
    pub(super) kind: &'v str,
    pub(super) config: Option<Part<'v>>,
    pub(super) parts: Vec<Part<'v>>,
    /// Whether routes have checks of their own, which a request must not escape.
    pub(super) is_strict: bool,
}

impl<'v> Settings<'v> {
    /// Those of the inputs that it can change.
    pub(super) fn changed<'i>(&self, inputs: &'i BTreeSet<Input>) -> Vec<&'i Input> {
        let effects = self.effects();
        let is_changed = |input: &&Input| {
            effects.iter().any(|effect| effect.overlaps(input))
                && !self.header_of(input).is_some_and(|name| self.keeps(name))
        };
        inputs.iter().filter(is_changed).collect()
    }

    /// The one setting with which ombre can follow a filter that changes these inputs.
    pub(super) fn remedy(&self, changed: &[&Input]) -> String {
        let headers: Option<Vec<_>> = changed.iter().map(|input| self.header_of(input)).collect();
        match self.rules().zip(headers) {
            Some((rules, headers)) => format!(
                "if it never does, set its `{}`",
                rules.setting_for(&headers)
            ),
            None if self.kind == "ext_authz" => {
                "if it never does, set its `clear_route_cache: true`".to_owned()
            }
            None => "only `--filter module` can follow it".to_owned(),
        }
    }

    fn rules(&self) -> Option<MutationRules<'v>> {
        MutationRules::of(self.kind, self.config.as_ref())
    }

    /// The header by which its server would change an input.
    fn header_of<'i>(&self, input: &'i Input) -> Option<&'i str> {
        match input {
            Input::Header(name) => name.as_deref(),
            Input::Path => Some(":path"),
            Input::Query if self.kind == "ext_proc" => Some(":path"),
            _ => None,
        }
    }

    /// Whether its server is known to leave a header alone.
    fn keeps(&self, header: &str) -> bool {
        let is_forbidden = self.rules().is_some_and(|rules| rules.forbid(header));
        let allowed = [
            "allowed_upstream_headers.patterns",
            "allowed_upstream_headers_to_append.patterns",
        ];
        let mut patterns = self
            .parts
            .iter()
            .flat_map(|part| allowed.map(|path| part.items(path)).concat());
        let may_set = patterns.any(|pattern| {
            let start = pattern
                .text("exact")
                .or(pattern.text("prefix"))
                .unwrap_or_default();
            header.starts_with(&start.to_ascii_lowercase())
        });
        let is_http = self.kind == "ext_authz" && !self.any("grpc_service");
        is_forbidden || is_http && !may_set && PROTOCOL.contains(&header)
    }

    fn effects(&self) -> Vec<Input> {
        let own = Input::Metadata(Some(format!("envoy.filters.http.{}", self.kind)));
        let headers = |names: &[&str]| Vec::from_iter(names.iter().copied().map(Input::header));
        let mut found = match self.kind {
            kind if READ_ONLY.contains(&kind) => Vec::new(),
            "ext_authz" | "ext_proc" if self.always_clears() => return Vec::new(),
            "ip_tagging" => Vec::new(),
            "buffer" => headers(&["content-length"]),
            "cdn_loop" => headers(&["cdn-loop"]),
            "compressor" | "decompressor" | "gzip" => {
                headers(&["accept-encoding", "content-encoding", "content-length"])
            }
            "grpc_web" => headers(&[
                "content-type",
                "content-length",
                "te",
                "grpc-accept-encoding",
            ]),
            "grpc_http1_bridge" => Vec::from_iter(
                self.any_flag("ignore_query_parameters")
                    .then_some(Input::Query),
            ),
            "grpc_http1_reverse_bridge" => headers(&["content-length"]),
            "grpc_json_transcoder" if !self.any_flag("match_incoming_request_route") => Vec::new(),
            "grpc_json_transcoder" => [
                headers(&[":path", ":method", "content-type", "content-length", "te"]),
                vec![Input::Query],
            ]
            .concat(),
            "connect_grpc_bridge" => {
                vec![Input::Header(None), Input::Query, Input::header(":method")]
            }
            "local_ratelimit" => self.named(&["header.key"]),
            "ratelimit" | "geoip" | "oauth2" | "credential_injector" | "gcp_authn" => {
                vec![Input::Header(None)]
            }
            "basic_auth" => self.named(&["forward_username_header"]),
            "api_key_auth" if self.any("forwarding") => vec![Input::Header(None), Input::Query],
            "api_key_auth" => Vec::new(),
            "dynamic_forward_proxy" => vec![Input::FilterState],
            "set_filter_state" => {
                Vec::from_iter((!self.any_flag("clear_route_cache")).then_some(Input::FilterState))
            }
            "set_metadata" | "json_to_metadata" | "header_to_metadata" => self.metadata(),
            "header_mutation" => self.mutations(),
            "jwt_authn" => return self.jwt(),
            "ext_authz" => self.authorization(),
            "ext_proc" => self.processing(),
            "lua" => return self.lua(),
            // Envoy clears the cache after every header edit of a plugin with the ABIs up to 0.2.1, which all SDKs have.
            "wasm" => vec![Input::Metadata(None), Input::FilterState],
            _ => self.nested().unwrap_or_else(Input::everything),
        };
        found.push(own);
        found
    }

    fn any(&self, path: &str) -> bool {
        self.parts.iter().any(|part| part.has(path))
    }

    fn any_flag(&self, path: &str) -> bool {
        self.parts.iter().any(|part| part.flag(path) == Some(true))
    }

    fn flag(&self, path: &str) -> Option<bool> {
        self.config.as_ref()?.flag(path)
    }

    /// The headers that these fields name.
    fn named(&self, paths: &[&str]) -> Vec<Input> {
        names(&self.parts, paths)
            .into_iter()
            .map(Input::header)
            .collect()
    }

    fn always_clears(&self) -> bool {
        let action = self
            .config
            .as_ref()
            .and_then(|config| config.text("route_cache_action"));
        action.is_some_and(|action| action.eq_ignore_ascii_case("CLEAR"))
            || self.flag("clear_route_cache") == Some(true)
    }

    fn metadata(&self) -> Vec<Input> {
        let namespaces = names(&self.parts, &["metadata_namespace"]).into_iter();
        let removed = self
            .parts
            .iter()
            .filter(|rule| rule.flag("remove") == Some(true));
        let namespaces = namespaces.map(|name| Input::Metadata(Some(name.to_owned())));
        namespaces
            .chain(
                removed
                    .filter_map(|rule| rule.text("header"))
                    .map(Input::header),
            )
            .collect()
    }

    fn mutations(&self) -> Vec<Input> {
        let mutations = Vec::from_iter(
            self.parts
                .iter()
                .flat_map(|part| part.items("request_mutations")),
        );
        let mut found = Vec::from_iter(
            names(&mutations, &["append.header.key", "remove"])
                .into_iter()
                .map(Input::header),
        );
        found.extend(
            mutations
                .iter()
                .any(|mutation| mutation.has("remove_on_match"))
                .then_some(Input::Header(None)),
        );
        found.extend(
            self.any("query_parameter_mutations")
                .then_some(Input::Query),
        );
        found
    }

    fn jwt(&self) -> Vec<Input> {
        let providers = self
            .config
            .iter()
            .flat_map(|config| config.entries("providers"));
        // Without a valid token the filter removes forged claim headers, and leaves the cache alone.
        let is_optional = self.any("allow_missing") || self.any("allow_missing_or_failed");
        let mut found = Vec::new();
        for (_, provider) in providers {
            let claims = provider.items("claim_to_headers");
            let clears = provider.flag("clear_route_cache") == Some(true)
                && (!claims.is_empty() || provider.has("payload_in_metadata"));
            let mut headers = Vec::new();
            if !clears || is_optional {
                headers.extend(names(&claims, &["header_name"]));
                headers.extend(provider.text("forward_payload_header"));
            }
            if !clears && provider.flag("forward") != Some(true) {
                headers.extend(names(&provider.items("from_headers"), &["name"]));
                let is_default = ["from_headers", "from_params", "from_cookies"]
                    .iter()
                    .all(|path| !provider.has(path));
                headers.extend(is_default.then_some("authorization"));
                found.extend(provider.has("from_params").then_some(Input::Query));
            }
            let writes = ["payload_in_metadata", "header_in_metadata"]
                .iter()
                .any(|path| provider.has(path));
            if writes && !clears || provider.has("failed_status_in_metadata") {
                found.push(Input::Metadata(Some(
                    "envoy.filters.http.jwt_authn".to_owned(),
                )));
            }
            found.extend(headers.into_iter().map(Input::header));
        }
        found
    }

    /// An HTTP server sets the allowed headers and may remove any. A gRPC server may set any, and the query.
    fn authorization(&self) -> Vec<Input> {
        let mut found = vec![Input::Header(None)];
        let allowed = self
            .parts
            .iter()
            .filter_map(|part| part.get("allowed_upstream_headers"));
        let patterns = Vec::from_iter(allowed.flat_map(|list| list.items("patterns")));
        found.extend(names(&patterns, &["exact"]).into_iter().map(Input::header));
        found.extend(self.any("grpc_service").then_some(Input::Query));
        if self.may_rewrite_unseen() && self.is_strict {
            found.extend([":path", ":authority", ":method"].map(Input::header));
        }
        found
    }

    /// Whether an authorization server may rewrite the path, which few do.
    pub(super) fn may_rewrite_unseen(&self) -> bool {
        let is_restricted = self.any_flag("disallow_system") || self.any_flag("disallow_all");
        self.kind == "ext_authz"
            && self.any("grpc_service")
            && !is_restricted
            && !self.keeps(":path")
            && !self.always_clears()
    }

    fn processing(&self) -> Vec<Input> {
        if self.flag("observability_mode") == Some(true) {
            return Vec::new();
        }
        let mut found = Vec::from_iter(
            self.any("receiving_namespaces")
                .then_some(Input::Metadata(None)),
        );
        // That expression overrides the other rules.
        if self.any("allow_expression") {
            found.extend([Input::Header(None), Input::Query]);
            found.extend([":path", ":authority", ":method", ":scheme"].map(Input::header));
        } else if self.flag("mutation_rules.disallow_all") != Some(true) {
            found.push(Input::Header(None));
            if self.flag("mutation_rules.disallow_system") != Some(true) {
                found.extend([Input::Path, Input::Query]);
            }
            if self.any_flag("allow_all_routing") {
                found.extend([":authority", ":method", ":scheme"].map(Input::header));
            }
        }
        found
    }

    /// A header edit clears the cache by default. A script in a file may do anything else.
    fn lua(&self) -> Vec<Input> {
        let code = names(&self.parts, &["inline_code", "inline_string"])
            .concat()
            .to_ascii_lowercase();
        let is_unseen =
            self.any("filename") || self.any("inline_bytes") || code.contains("require");
        let mentions = |words: &[&str]| is_unseen || words.iter().any(|word| code.contains(word));
        let mut found =
            Vec::from_iter(mentions(&["dynamicmetadata"]).then_some(Input::Metadata(None)));
        found.extend(mentions(&["filterstate"]).then_some(Input::FilterState));
        if self.flag("clear_route_cache") == Some(false) && mentions(&["add", "replace", "remove"])
        {
            found.push(Input::Header(None));
            found.extend(mentions(&[":path"]).then_some(Input::Query));
            let pseudo = [":path", ":authority", "host", ":method", ":scheme"].into_iter();
            found.extend(pseudo.filter(|name| mentions(&[name])).map(Input::header));
        }
        found
    }

    /// The effects of the filters inside a composite filter or a matcher, if it has any.
    fn nested(&self) -> Option<Vec<Input>> {
        let is_wrapper = self.kind == "composite" || self.config.as_ref()?.has("extension_config");
        let typed = self
            .parts
            .iter()
            .filter(|_| is_wrapper && !self.any("dynamic_config"))
            .map(Part::typed);
        let inner = typed
            .filter(|(url, _)| !["", "composite"].contains(&kind_of(url)))
            .map(|(url, config)| Self {
                kind: kind_of(url),
                parts: self.parts.clone(),
                config: Some(config),
                is_strict: self.is_strict,
            });
        inner
            .map(|inner| inner.effects())
            .reduce(|all, more| [all, more].concat())
    }
}

fn names<'v>(parts: &[Part<'v>], paths: &[&str]) -> Vec<&'v str> {
    parts
        .iter()
        .flat_map(|part| paths.iter().filter_map(|path| part.text(path)))
        .collect()
}
