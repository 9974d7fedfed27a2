//! The filter inside Envoy: translates proxy-wasm callbacks into calls of `ombre_plan` and performs
//! the result. One module has two roles, chosen by `root_id`: `poller`, one per Envoy, fetches
//! documents from the controller; every other root is a worker, which runs them on its requests.
//! Only `root` and `host/wasm` need Envoy. Everything else compiles and is tested natively.
//!
//! The dynamic module (`module/`) uses [`config`], [`documents`], [`metrics`], [`outcomes`], [`poller`] and [`stream`] too.

pub mod config;
pub mod documents;
pub mod host;
pub mod metrics;
pub mod outcomes;
pub mod poller;
pub mod shared_documents;
mod shared_turns;
pub mod shared_workers;
pub mod stream;
pub mod worker;
pub mod worker_registry;

#[cfg(target_arch = "wasm32")]
mod root;

#[cfg(target_arch = "wasm32")]
mod entry {
    proxy_wasm::main! {{
        proxy_wasm::set_log_level(proxy_wasm::types::LogLevel::Info);
        proxy_wasm::set_root_context(|id| Box::new(super::root::Root::new(id)));
    }}
}
