//! The compared cases. Each is the part of a listener's configuration in which it differs from the others.
//! All cases get the same requests. What stands around a case's filter is its [`Frame`].

use std::path::{Path, PathBuf};

use ombre_plan::filter_kind::FilterKind;
use serde_json::{Value, json};

pub(crate) const NONE: &str = "no filter, static route";
const NATIVE: &str = "Envoy native routes";
const FRAME: &str = "guard and cluster_header alone";
pub(crate) const RAW: &str = "no-op wasm, hand-written";
pub(crate) const SDK: &str = "no-op wasm, SDK";
pub(crate) const DEMO: &str = "ombre wasm, demo policy";
pub(crate) const LARGE: &str = "ombre wasm, 10,000 routes";
pub(crate) const MODULE: &str = "ombre module, demo policy";
pub(crate) const MODULE_LARGE: &str = "ombre module, 10,000 routes";
const MODULE_ROUTING: &str = "ombre module, routing header alone";
pub(crate) const LUA: &str = "Lua, same decisions";
pub(crate) const COUNTED: &str = "ombre wasm, counted";
pub(crate) const MODULE_COUNTED: &str = "ombre module, counted";
const EXPERIMENT: &str = "ombre wasm, experiment with goals";
const MODULE_EXPERIMENT: &str = "ombre module, experiment with goals";
pub(crate) const LUA_COUNTED: &str = "Lua, counted";
const RULES: &str = "ombre wasm, ten rules";
const MODULE_RULES: &str = "ombre module, ten rules";
const SHORT_LIST: &str = "ombre wasm, list of 10 ids";
const LONG_LIST: &str = "ombre wasm, list of 100,000 ids";
/// The start of the names of other builds.
pub(crate) const BUILD: &str = "ombre, build ";
const LUA_OWN: &str = "Lua, own 32-bit hash";
const EXT_PROC: &str = "ext_proc, same decisions";
/// The secret of the specifier, as long as that of `ombre init`.
pub(crate) const SECRET: &str = "6f1d0c7a9b3e42d58a7c1e90b4f2d365";

/// The cluster of the external processor.
pub(crate) const PROCESSOR: &str = "processor";

/// The pairs whose ratios are printed.
pub(crate) const COMPARED: [(&str, &str); 22] = [
    (RULES, DEMO),
    (MODULE_RULES, MODULE),
    (LONG_LIST, SHORT_LIST),
    (MODULE_ROUTING, NATIVE),
    (COUNTED, LUA_COUNTED),
    (MODULE_COUNTED, LUA_COUNTED),
    (COUNTED, DEMO),
    (EXPERIMENT, COUNTED),
    (MODULE_EXPERIMENT, MODULE_COUNTED),
    (MODULE_COUNTED, MODULE),
    (MODULE, LUA),
    (MODULE, DEMO),
    (MODULE_LARGE, MODULE),
    (DEMO, LUA),
    (DEMO, LUA_OWN),
    (DEMO, EXT_PROC),
    (DEMO, SDK),
    (DEMO, RAW),
    (DEMO, NONE),
    (DEMO, NATIVE),
    (LARGE, DEMO),
    (SDK, RAW),
];

/// One case.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) frame: Frame,
}

/// What a listener has beside the filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// Its own routes.
    None,
    /// For the scripts and the processor, as over xDS: the guard, which removes and sets headers before routing, one route by
    /// `x-ombre-cluster`, and the headers of the response.
    Full,
    /// So many routes that name the service's cluster specifier, as in `envoy/minimal.yaml`.
    Specifier(usize),
    /// Three such routes, each with the mark of v1.
    Marked,
    /// As [`Self::Specifier`], but the requests take a route to a cluster of no service.
    NoService,
    /// The same, and that route disables the filter, as `ombre init` writes it.
    Unmanaged,
    /// One route with `weighted_clusters`, as Flagger and Argo Rollouts write it.
    Weighted,
}

/// Another build of ombre.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Build {
    pub(crate) name: String,
    pub(crate) filter: PathBuf,
    /// The program `ombre` that makes the documents for this filter. Without one, this build's documents are used.
    pub(crate) controller: Option<PathBuf>,
}

/// How the case decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One static route.
    Nothing,
    /// Routes that match headers, and weighted clusters.
    Native,
    /// The frame alone.
    Frame,
    /// The hand-written module.
    RawNoop,
    /// The module written with the SDK.
    SdkNoop,
    /// ombre under a policy: this build, or another one.
    Ombre(Policy, Option<Build>),
    /// ombre as a dynamic module: this build, or the one in `file`.
    Module {
        policy: Policy,
        file: Option<PathBuf>,
    },
    /// The Lua script, with its own hash or with ombre's.
    Lua { own_hash: bool },
    /// The Lua script with ombre's hash, which also counts how requests end.
    CountingLua,
    /// ombre's own decisions, by an external processor.
    ExtProc,
}

/// The policy of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    Demo,
    /// The demo policy with `degrade`.
    Counted,
    /// The same, bound to its cluster.
    Bound,
    /// The same with rescue and the local breaker.
    Protected,
    /// What `ombre init --canary` writes, between releases.
    Idle,
    /// The same with half of the users on a candidate.
    Releasing,
    /// The same for an API, whose requests get 2 KiB of JSON as gzip.
    ReleasingJson,
    /// The same without `degrade.json`.
    ReleasingUnreadJson,
    /// As [`Self::Idle`], for a service with `marks`.
    IdleMarked,
    /// As [`Self::Idle`], in a member that is the default version of its front.
    IdleMember,
    /// As [`Self::Releasing`], in such a member.
    ReleasingMember,
    /// As [`Self::Idle`], at the entry of a call chain.
    FirstHop,
    /// As [`Self::Releasing`], in the middle of a call chain.
    InnerHop,
    /// The demo policy with `degrade` and the demo's experiment.
    Experiment,
    /// The demo policy with the routing header alone.
    Routing,
    Large,
    /// The demo policy with ten rules.
    Rules,
    /// The demo policy with a rule for a list of so many users.
    List(usize),
}

/// Every case, in the order of the table; other builds of the filter last.
pub(crate) fn all(builds: &[Build]) -> Vec<Case> {
    let module = |policy| Kind::Module { policy, file: None };
    let fixed = [
        (NONE, Kind::Nothing),
        (NATIVE, Kind::Native),
        (FRAME, Kind::Frame),
        (RAW, Kind::RawNoop),
        (SDK, Kind::SdkNoop),
        (DEMO, Kind::Ombre(Policy::Demo, None)),
        (LARGE, Kind::Ombre(Policy::Large, None)),
        (MODULE, module(Policy::Demo)),
        (MODULE_LARGE, module(Policy::Large)),
        (MODULE_ROUTING, module(Policy::Routing)),
        (LUA, Kind::Lua { own_hash: false }),
        (LUA_OWN, Kind::Lua { own_hash: true }),
        (COUNTED, Kind::Ombre(Policy::Counted, None)),
        (MODULE_COUNTED, module(Policy::Counted)),
        (EXPERIMENT, Kind::Ombre(Policy::Experiment, None)),
        (MODULE_EXPERIMENT, module(Policy::Experiment)),
        (LUA_COUNTED, Kind::CountingLua),
        (EXT_PROC, Kind::ExtProc),
        (RULES, Kind::Ombre(Policy::Rules, None)),
        (MODULE_RULES, module(Policy::Rules)),
        (SHORT_LIST, Kind::Ombre(Policy::List(10), None)),
        (LONG_LIST, Kind::Ombre(Policy::List(100_000), None)),
    ];
    let fixed = fixed.map(|(name, kind)| (name.to_owned(), kind));
    let builds = builds.iter().map(|build| build.case(Policy::Demo));
    let all = fixed.into_iter().chain(builds);
    let frame = |kind: &Kind| match kind {
        Kind::Nothing | Kind::Native => Frame::None,
        Kind::Frame | Kind::Lua { .. } | Kind::CountingLua | Kind::ExtProc => Frame::Full,
        Kind::RawNoop | Kind::SdkNoop | Kind::Ombre(..) | Kind::Module { .. } => {
            Frame::Specifier(1)
        }
    };
    all.map(|(name, kind)| Case {
        frame: frame(&kind),
        name,
        kind,
    })
    .collect()
}

impl Build {
    pub(crate) fn kind(&self) -> FilterKind {
        match self.filter.extension().is_some_and(|it| it == "so") {
            true => FilterKind::Module,
            false => FilterKind::Wasm,
        }
    }

    /// The name and the kind of its case.
    pub(crate) fn case(&self, policy: Policy) -> (String, Kind) {
        let kind = if self.kind() == FilterKind::Module {
            Kind::Module {
                policy,
                file: Some(self.filter.clone()),
            }
        } else {
            Kind::Ombre(policy, Some(self.clone()))
        };
        let phase = match policy {
            Policy::Idle => ", between releases",
            _ => "",
        };
        (format!("{BUILD}{}{phase}", self.name), kind)
    }
}

/// Files that the cases need.
pub(crate) struct Files<'a> {
    pub(crate) ombre: &'a Path,
    pub(crate) raw_noop: &'a Path,
    pub(crate) sdk_noop: &'a Path,
    pub(crate) lua: &'a Path,
    pub(crate) lua_own_hash: &'a Path,
    pub(crate) lua_counting: &'a Path,
}

impl Case {
    pub(crate) const fn policy(&self) -> Option<Policy> {
        match self.kind {
            Kind::Ombre(policy, _) | Kind::Module { policy, .. } => Some(policy),
            _ => None,
        }
    }

    /// The `vm_id`, which separates the VMs of this case from those of others. Also the name of its copy of the module.
    pub(crate) fn vm_id(&self) -> String {
        self.name.replace([' ', ','], "-")
    }

    /// The cluster of its fake controller.
    pub(crate) fn controller(&self) -> String {
        format!("controller-{}", self.vm_id())
    }

    /// The wasm VM of this case, if it has one.
    pub(crate) fn vm(&self, files: &Files<'_>) -> Option<Value> {
        let file = match &self.kind {
            Kind::RawNoop => files.raw_noop,
            Kind::SdkNoop => files.sdk_noop,
            Kind::Ombre(_, build) => build
                .as_ref()
                .map_or(files.ombre, |build| build.filter.as_path()),
            _ => return None,
        };
        Some(json!({
            "vm_id": self.vm_id(),
            "runtime": "envoy.wasm.runtime.v8",
            "code": { "local": { "filename": file } },
        }))
    }

    /// The HTTP filter, if there is one.
    pub(crate) fn filter(&self, files: &Files<'_>) -> Option<Value> {
        let script = match self.kind {
            Kind::Lua { own_hash: true } => Some(files.lua_own_hash),
            Kind::Lua { own_hash: false } => Some(files.lua),
            Kind::CountingLua => Some(files.lua_counting),
            _ => None,
        };
        if let Some(script) = script {
            return Some(json!({ "name": "lua", "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
                "default_source_code": { "filename": script },
            }}));
        }
        if self.kind == Kind::ExtProc {
            return Some(processor());
        }
        if let Kind::Module { .. } = self.kind {
            let options = json!({ "secret": SECRET, "specifier": true });
            return Some(json!({ "name": "module", "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilter",
                "dynamic_module_config": { "name": self.vm_id() },
                "filter_config": string_value(&options),
            }}));
        }
        let vm = self.vm(files)?;
        let entry = json!({ "cluster": self.controller(), "secret": SECRET, "specifier": true });
        Some(json!({ "name": "wasm", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm",
            "config": {
                "name": self.vm_id(),
                "configuration": string_value(&entry),
                "vm_config": vm,
                "failure_policy": "FAIL_RELOAD",
            },
        }}))
    }
}

/// Options as Envoy passes them to a filter or a poller.
pub(crate) fn string_value(options: &Value) -> Value {
    json!({ "@type": "type.googleapis.com/google.protobuf.StringValue", "value": options.to_string() })
}

/// Only request headers are sent. That takes the fewest messages: Envoy closes the stream as soon as it
/// has the answer.
fn processor() -> Value {
    json!({ "name": "ext_proc", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor",
        "grpc_service": { "envoy_grpc": { "cluster_name": PROCESSOR } },
        "failure_mode_allow": false,
        "message_timeout": "5s",
        "processing_mode": {
            "request_header_mode": "SEND",
            "response_header_mode": "SKIP",
            "request_body_mode": "NONE",
            "response_body_mode": "NONE",
            "request_trailer_mode": "SKIP",
            "response_trailer_mode": "SKIP",
        },
        // The color's header begins with `x-envoy-`.
        "mutation_rules": { "allow_envoy": true },
    }})
}
