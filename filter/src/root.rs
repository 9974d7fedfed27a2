//! The SDK's root contexts: reads the role from `plugin_root_id`, and forwards each callback to it.

use std::cell::{Cell, RefCell};

use proxy_wasm::hostcalls;
use proxy_wasm::traits::{Context, RootContext};
use proxy_wasm::types::{BufferType, MapType};

use crate::config::{ConfigError, PollerConfig, WorkerConfig, switches};
use crate::host::wasm::WasmHost;
use crate::poller::Poller;
use crate::shared_workers::WorkerSet;
use crate::stream::{Edited, Flow};
use crate::worker::Worker;

const POLLER: &[u8] = b"poller";

thread_local! {
    /// Whether this VM runs the poller. If so it is on the main thread, and its workers serve no requests.
    static HAS_POLLER: Cell<bool> = const { Cell::new(false) };
    /// The worker of this VM, shared by its roots. There are several roots when listeners configure the
    /// filter differently, and after a configuration was replaced: the build does not export the callback
    /// by which Envoy ends a root, because Envoy would then make it for each request too.
    static WORKER: RefCell<Option<Worker<WasmHost>>> = const { RefCell::new(None) };
}

/// A root context and its role.
pub(crate) struct Root {
    id: u32,
    role: Role,
}

enum Role {
    Unconfigured,
    Worker,
    Poller(Box<Poller<WasmHost, WorkerSet>>),
}

impl Root {
    /// The root context with this number.
    pub(crate) const fn new(id: u32) -> Self {
        Self {
            id,
            role: Role::Unconfigured,
        }
    }
}

impl Role {
    fn configured() -> Result<Self, ConfigError> {
        let configuration = hostcalls::get_buffer(BufferType::PluginConfiguration, 0, usize::MAX);
        let configuration = configuration.ok().flatten().unwrap_or_default();
        let switches = switches();
        if property(&["plugin_root_id"]) == POLLER {
            let config = PollerConfig::parse(&configuration)?;
            HAS_POLLER.set(true);
            let node = property(&["xds", "node", "id"]);
            let node = String::from_utf8_lossy(&node);
            let poller = Poller::new(
                WasmHost,
                WorkerSet::new(&WasmHost),
                config,
                &node,
                &switches,
            );
            return Ok(Self::Poller(Box::new(poller)));
        }
        let config = WorkerConfig::parse(&configuration)?;
        WORKER.with_borrow_mut(|worker| {
            let worker = worker.get_or_insert_with(|| Worker::new(WasmHost, switches));
            match config {
                WorkerConfig::Documents(joined) => worker.on_documents(joined)?,
                WorkerConfig::Poller => worker.on_configure().map_err(ConfigError::Poll)?,
            }
            Ok(Self::Worker)
        })
    }
}

/// Calls the worker if there is one. Callbacks do not overlap, so it is never borrowed here; if it were,
/// a skipped callback would do less harm than a panic, which ends the VM.
fn with_worker<T>(call: impl FnOnce(&mut Worker<WasmHost>) -> T) -> Option<T> {
    WORKER.with(|worker| worker.try_borrow_mut().ok()?.as_mut().map(call))
}

/// Decides the current request. Without a worker it passes.
pub(crate) fn on_request_headers() -> Flow {
    with_worker(Worker::on_request_headers).unwrap_or(Flow::Continue(Edited::Nothing))
}

impl Context for Root {
    fn on_http_call_response(&mut self, token: u32, headers: usize, size: usize, _: usize) {
        let Role::Poller(poller) = &mut self.role else {
            return;
        };
        poller.on_response(token, &status(headers), || {
            let body = hostcalls::get_buffer(BufferType::HttpCallResponseBody, 0, size);
            body.ok().flatten().unwrap_or_default()
        });
    }
}

impl RootContext for Root {
    fn on_configure(&mut self, _: usize) -> bool {
        let role = Role::configured().inspect_err(|error| log::error!("{error}"));
        role.map(|role| self.role = role).is_ok()
    }

    fn on_tick(&mut self) {
        match &mut self.role {
            Role::Poller(poller) => poller.on_tick(),
            Role::Worker => {
                with_worker(|worker| worker.on_tick(self.id, HAS_POLLER.get()));
            }
            Role::Unconfigured => {}
        }
    }

    fn on_queue_ready(&mut self, queue: u32) {
        with_worker(|worker| worker.on_wake(queue));
    }
}

/// The `:status` of the current response. A call that broke off has no headers, even when it broke off
/// in the middle of a response, and the SDK panics when asked for a header then.
fn status(headers: usize) -> Vec<u8> {
    if headers == 0 {
        return Vec::new();
    }
    let status = hostcalls::get_map_value_bytes(MapType::HttpCallResponseHeaders, ":status");
    status.ok().flatten().unwrap_or_default()
}

fn property(path: &[&str]) -> Vec<u8> {
    let value = hostcalls::get_property(path.to_vec());
    value.ok().flatten().unwrap_or_default()
}
