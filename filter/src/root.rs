//! The SDK's root contexts: reads the role from `plugin_root_id`, and forwards each callback to it.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use proxy_wasm::hostcalls;
use proxy_wasm::traits::{Context, RootContext};
use proxy_wasm::types::{BufferType, MapType};

use crate::config::{ConfigError, PollerConfig, Token, WorkerConfig, switches};
use crate::host::wasm::WasmHost;
use crate::host::{Entropy, Timer};
use crate::outcomes::{self, Recorder, SharedOutcomes, Uplink};
use crate::poller::{Poller, Workers};
use crate::shared_workers::WorkerSet;
use crate::stream::{Edited, Flow};
use crate::worker::Worker;

const POLLER: &[u8] = b"poller";
/// The controller's cluster in the bootstrap of an Envoy that it serves over xDS.
const XDS_CLUSTER: &str = "ombre_xds";

thread_local! {
    /// Whether this VM runs the poller. If so it is on the main thread, and its workers serve no requests.
    static HAS_POLLER: Cell<bool> = const { Cell::new(false) };
    /// The worker of this VM, shared by its roots. There are several roots when listeners configure the
    /// filter differently, and after a configuration was replaced: the build does not export the callback
    /// by which Envoy ends a root, because Envoy would then make it for each request too.
    static WORKER: RefCell<Option<Worker<WasmHost>>> = const { RefCell::new(None) };
    static OUTCOMES: RefCell<SharedOutcomes> = RefCell::new(SharedOutcomes::new(&WasmHost));
    /// The root of the newest configuration that came over xDS.
    static NEWEST: Cell<Option<u32>> = const { Cell::new(None) };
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
    fn configured(root: u32) -> Result<Self, ConfigError> {
        let configuration = hostcalls::get_buffer(BufferType::PluginConfiguration, 0, usize::MAX);
        let configuration = configuration.ok().flatten().unwrap_or_default();
        let switches = switches();
        if property(&["plugin_root_id"]) == POLLER {
            let config = PollerConfig::parse(&configuration)?;
            HAS_POLLER.set(true);
            let node = connect(&config.cluster, config.token.clone());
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
                WorkerConfig::Documents(joined) => {
                    worker.on_documents(joined)?;
                    connect(XDS_CLUSTER, None);
                    take_over(root);
                    tick_if_counting(worker);
                }
                WorkerConfig::Poller => worker.on_configure().map_err(ConfigError::Poll)?,
            }
            Ok(Self::Worker)
        })
    }
}

/// Tells the VMs of this Envoy where reports go, and returns its `node.id`.
fn connect(cluster: &str, token: Option<Token>) -> String {
    let node = property(&["xds", "node", "id"]);
    let drawn = u128::from_le_bytes(WasmHost.entropy()) as u64;
    let uplink = Uplink {
        cluster: cluster.to_owned(),
        token,
        node: String::from_utf8_lossy(&node).into_owned(),
        instance: WorkerSet::default().instance(&WasmHost, drawn),
    };
    SharedOutcomes::connect(&WasmHost, &uplink);
    uplink.node
}

/// Stops the timer of the root that this one replaces. Envoy would keep it running after that root has ended.
fn take_over(root: u32) {
    let replaced = NEWEST.replace(Some(root)).filter(|old| *old != root);
    if replaced.is_some_and(|old| hostcalls::set_effective_context(old).is_ok()) {
        WasmHost.tick_every(Duration::ZERO);
        let _ = hostcalls::set_effective_context(root);
    }
    with_outcomes(SharedOutcomes::on_configure);
}

/// Counting needs more ticks than anything else that a worker does.
fn tick_if_counting(worker: &Worker<WasmHost>) {
    if worker.report_period().is_some() && !HAS_POLLER.get() {
        WasmHost.tick_every(outcomes::TICK);
    }
}

fn with_outcomes(call: impl FnOnce(&mut SharedOutcomes)) {
    OUTCOMES.with(|outcomes| outcomes.try_borrow_mut().map(|mut it| call(&mut it)).ok());
}

/// Calls the recorder of this VM.
pub(crate) fn record(call: impl FnOnce(&mut Recorder)) {
    with_outcomes(|outcomes| call(&mut outcomes.recorder));
}

/// Calls the worker if there is one. Callbacks do not overlap, so it is never borrowed here; if it were,
/// a skipped callback would do less harm than a panic, which ends the VM.
fn with_worker<T>(call: impl FnOnce(&mut Worker<WasmHost>) -> T) -> Option<T> {
    WORKER.with(|worker| worker.try_borrow_mut().ok()?.as_mut().map(call))
}

/// Decides the current request. Without a worker it passes.
pub(crate) fn on_request_headers(request: u32) -> Flow {
    let flow = with_worker(|worker| {
        let flow = worker.on_request_headers();
        if let Some(counted) = worker.take_counted() {
            record(|recorder| recorder.on_request(&WasmHost, request.into(), counted));
        }
        flow
    });
    flow.unwrap_or(Flow::Continue(Edited::Nothing))
}

impl Context for Root {
    fn on_http_call_response(&mut self, token: u32, headers: usize, size: usize, _: usize) {
        let Role::Poller(poller) = &mut self.role else {
            return with_outcomes(|it| it.on_response(&WasmHost, token, &status(headers)));
        };
        poller.on_response(token, &status(headers), || {
            let body = hostcalls::get_buffer(BufferType::HttpCallResponseBody, 0, size);
            body.ok().flatten().unwrap_or_default()
        });
    }
}

impl RootContext for Root {
    fn on_configure(&mut self, _: usize) -> bool {
        let role = Role::configured(self.id).inspect_err(|error| log::error!("{error}"));
        role.map(|role| self.role = role).is_ok()
    }

    fn on_tick(&mut self) {
        match &mut self.role {
            Role::Poller(poller) => poller.on_tick(),
            Role::Worker => {
                with_worker(|worker| {
                    worker.on_tick(self.id, HAS_POLLER.get());
                    let period = worker.report_period().filter(|_| !HAS_POLLER.get());
                    with_outcomes(|outcomes| outcomes.on_tick(&WasmHost, period));
                    tick_if_counting(worker);
                });
            }
            Role::Unconfigured => {}
        }
    }

    fn on_queue_ready(&mut self, queue: u32) {
        with_worker(|worker| {
            worker.on_wake(queue);
            tick_if_counting(worker);
        });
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
