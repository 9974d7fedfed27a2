//! The last step of the filter's build. The SDK exports every callback there is, and Envoy makes each
//! exported callback for each request, so all but the ones that the filter needs are dropped; `ombre_on_...`
//! takes the place of the SDK's `proxy_on_...`. Code that nothing calls any more goes with them.

use std::path::Path;

use anyhow::{Result, ensure};
use walrus::{Module, passes};

/// What Envoy may call. A request causes five of them: its start, its headers, those of its response, each part of the
/// response's body, and its end.
const KEPT: [&str; 16] = [
    "memory",
    "_initialize",
    "main",
    "proxy_abi_version_0_2_1",
    "proxy_on_context_create",
    "proxy_on_vm_start",
    "proxy_on_configure",
    "proxy_on_request_headers",
    "proxy_on_response_headers",
    "proxy_on_response_body",
    "proxy_on_response_trailers",
    "proxy_on_done",
    "proxy_on_memory_allocate",
    "proxy_on_tick",
    "proxy_on_queue_ready",
    "proxy_on_http_call_response",
];

/// Writes the filter that Envoy loads.
///
/// # Errors
/// When `input` is not the compiled filter, or `output` cannot be written.
pub fn link(input: &Path, output: &Path) -> Result<()> {
    let mut module = Module::from_file(input)?;
    let exports = |module: &Module| -> Vec<_> {
        let each = module.exports.iter();
        each.map(|export| (export.id(), export.name.clone()))
            .collect()
    };
    let before = exports(&module);
    let own: Vec<String> = before
        .iter()
        .filter_map(|(_, name)| Some(format!("proxy_{}", name.strip_prefix("ombre_")?)))
        .collect();
    for (id, name) in before {
        if own.contains(&name) {
            module.exports.delete(id);
        } else if let Some(callback) = name.strip_prefix("ombre_") {
            module.exports.get_mut(id).name = format!("proxy_{callback}");
        }
    }
    for (id, name) in exports(&module) {
        if !KEPT.contains(&name.as_str()) {
            module.exports.delete(id);
        }
    }
    for due in KEPT {
        let there = module.exports.iter().any(|export| export.name == due);
        ensure!(there, "`{}` does not export `{due}`", input.display());
    }
    passes::gc::run(&mut module);
    // Envoy's backtraces show these names. Without hashes and the modules of types they are readable, and half as long.
    for name in module.funcs.iter_mut().filter_map(|it| it.name.as_mut()) {
        let demangled = format!("{:#}", rustc_demangle::demangle(name));
        *name = if demangled.starts_with("core::ptr::drop_in_place") {
            "drop".to_owned()
        } else {
            without_modules(&demangled)
        };
    }
    module.emit_wasm_file(output)
}

/// `<Root as Context>::on_done` for `<ombre_filter::root::Root as proxy_wasm::traits::Context>::on_done`.
fn without_modules(name: &str) -> String {
    let name = name.get(name.find("<impl ").unwrap_or(0)..).unwrap_or(name);
    let paths = name.split_inclusive(['<', '>', ' ', ',', '&', '(', '[']);
    paths
        .filter_map(|path| path.get(path.find(char::is_uppercase).unwrap_or(0)..))
        .collect()
}
