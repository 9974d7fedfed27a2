//! ECDS: the filter, with the policy and the decisions as its configuration.

use envoy_types::pb::envoy::config::core::v3::async_data_source::Specifier;
use envoy_types::pb::envoy::config::core::v3::{
    AsyncDataSource, BackoffStrategy, TypedExtensionConfig, data_source,
};
use envoy_types::pb::envoy::extensions::dynamic_modules::v3::DynamicModuleConfig;
use envoy_types::pb::envoy::extensions::filters::http::dynamic_modules::v3::DynamicModuleFilter;
use envoy_types::pb::envoy::extensions::filters::http::wasm::v3::Wasm;
use envoy_types::pb::envoy::extensions::wasm::v3::plugin_config::Vm;
use envoy_types::pb::envoy::extensions::wasm::v3::{
    EnvironmentVariables, FailurePolicy, PluginConfig, ReloadConfig, VmConfig,
};
use envoy_types::pb::google::protobuf::{Any, BytesValue};
use envoy_types::util::pack_any;
use ombre_plan::filter_kind::FilterKind;
use ombre_release::duration::Millis;
use prost::Name;

use super::FilterCode;
use super::proto::{duration, file, source};
use crate::proto;

/// The name of the filter and of its resource.
pub(super) const NAME: &str = "ombre";

/// The time before a crashed VM is replaced.
const BACKOFF: Millis = Millis::new(20);

pub(super) fn message(
    code: FilterCode,
    configuration: &[u8],
    kind: FilterKind,
) -> TypedExtensionConfig {
    let documents = pack_any(proto!(BytesValue {
        value: configuration.to_vec(),
    }));
    proto!(TypedExtensionConfig {
        name: NAME.to_owned(),
        typed_config: Some(match kind {
            FilterKind::Wasm => pack_any(wasm(code, documents)),
            FilterKind::Module => pack_any(module(documents)),
        }),
    })
}

/// The type inside [`message`].
pub(super) fn type_url(kind: FilterKind) -> String {
    match kind {
        FilterKind::Wasm => Wasm::type_url(),
        FilterKind::Module => DynamicModuleFilter::type_url(),
    }
}

/// As in `envoy/native.yaml`. Each Envoy finds `libombre.so` by itself.
fn module(documents: Any) -> DynamicModuleFilter {
    proto!(DynamicModuleFilter {
        dynamic_module_config: Some(proto!(DynamicModuleConfig {
            name: NAME.to_owned(),
            do_not_close: true,
            metrics_namespace: "wasmcustom".to_owned(),
        })),
        filter_name: "ombre_worker".to_owned(),
        filter_config: Some(documents),
    })
}

fn wasm(code: FilterCode, documents: Any) -> Wasm {
    let plugin = proto!(PluginConfig {
        name: NAME.to_owned(),
        root_id: "worker".to_owned(),
        configuration: Some(documents),
        // After a crash the next request gets a new VM.
        failure_policy: FailurePolicy::FailReload.into(),
        reload_config: Some(proto!(ReloadConfig {
            backoff: Some(proto!(BackoffStrategy {
                base_interval: Some(duration(BACKOFF)),
            })),
        })),
        vm: Some(Vm::VmConfig(vm(code))),
    });
    proto!(Wasm {
        config: Some(plugin),
    })
}

/// Does not depend on the policy, so that a new one needs no new VM.
fn vm(code: FilterCode) -> VmConfig {
    let code = match code {
        FilterCode::File(path) => file(&path),
        FilterCode::Inline(bytes) => source(data_source::Specifier::InlineBytes(bytes.to_vec())),
    };
    let keys = ["ROUTE_VERSION", "ROUTE_FEATURES", "DISABLE_ROUTES"];
    proto!(VmConfig {
        vm_id: NAME.to_owned(),
        runtime: "envoy.wasm.runtime.v8".to_owned(),
        code: Some(proto!(AsyncDataSource {
            specifier: Some(Specifier::Local(code)),
        })),
        environment_variables: Some(proto!(EnvironmentVariables {
            host_env_keys: keys.map(str::to_owned).into(),
        })),
    })
}
