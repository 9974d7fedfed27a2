//! The filter inside Envoy: translates proxy-wasm callbacks into calls of `ombre_plan` and performs
//! the result. In each Envoy one poller fetches documents from the controller, and workers run them on
//! their requests. The poller is an elected VM of the filter entry, or a bootstrap extension.
//! Only `root`, `vm`, `shared_breakers` and `host/wasm` need Envoy. Everything else compiles and is tested natively.
//!
//! The dynamic module (`module/`) uses [`config`], [`documents`], [`entry`], [`metrics`], [`outcomes`], [`poller`] and [`stream`] too.

pub mod config;
pub mod crashes;
pub mod documents;
pub mod election;
pub mod entry;
pub mod host;
mod lease;
mod mark;
pub mod metrics;
pub mod outcomes;
pub mod poller;
mod request_table;
pub mod shared_documents;
mod shared_turns;
pub mod shared_workers;
pub mod startup;
pub mod stream;
pub mod worker;
pub mod worker_registry;

#[cfg(target_arch = "wasm32")]
mod root;
#[cfg(target_arch = "wasm32")]
mod shared_breakers;
#[cfg(target_arch = "wasm32")]
mod vm;

#[cfg(target_arch = "wasm32")]
mod start {
    proxy_wasm::main! {{
        proxy_wasm::set_log_level(proxy_wasm::types::LogLevel::Info);
        proxy_wasm::set_root_context(|id| Box::new(super::root::Root::new(id)));
    }}
}
