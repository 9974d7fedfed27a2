//! The SDK's root contexts: each finds its role in its configuration, and forwards callbacks to it.

use std::time::Duration;

use proxy_wasm::hostcalls;
use proxy_wasm::traits::{Context, RootContext};
use proxy_wasm::types::{BufferType, MapType};

use crate::config::{ConfigError, DOCUMENTS, EntryConfig, Token, WorkerConfig, switches};
use crate::election::Candidate;
use crate::entry::Form;
use crate::host::wasm::WasmHost;
use crate::host::{Entropy, Timer};
use crate::outcomes::{self, SharedOutcomes, Uplink};
use crate::poller::Workers;
use crate::shared_workers::WorkerSet;
use crate::stream::Flow;
use crate::vm::{HeldRequest, Vm, with_vm};
use crate::worker::FIRST_TICK;

/// The controller's cluster in the bootstrap of an Envoy that it serves over xDS.
const XDS_CLUSTER: &str = "ombre_xds";

/// A root context and its role.
pub(crate) struct Root {
    id: u32,
    role: Role,
}

enum Role {
    Unconfigured,
    /// Decides requests by the documents of its configuration.
    Worker,
    /// Decides requests, and polls when it is elected.
    Entry(Box<Candidate<WasmHost>>),
}

impl Root {
    /// The root context with this number.
    pub(crate) const fn new(id: u32) -> Self {
        Self {
            id,
            role: Role::Unconfigured,
        }
    }

    /// Worker and poller each set the one timer of this root. The shorter period must win.
    fn set_timer(&self) {
        let counting = with_vm(|vm| match vm.is_holding() {
            true => Some(outcomes::TICK),
            false => vm.report_period().map(outcomes::tick_for),
        });
        let counting = counting.flatten();
        let polling = match &self.role {
            Role::Entry(candidate) => Some(candidate.period()),
            Role::Worker => None,
            Role::Unconfigured => return,
        };
        if let Some(period) = counting.into_iter().chain(polling).min() {
            WasmHost.tick_every(period);
        }
    }

    /// Decides the requests that waited for the first policy, if the wait is over.
    fn resume_held(&self) {
        for HeldRequest { root, id } in with_vm(Vm::release).unwrap_or_default() {
            if hostcalls::set_effective_context(id).is_ok()
                && with_vm(|vm| vm.on_request_headers(root, id.into())) != Some(Flow::Answered)
            {
                let _ = hostcalls::resume_http_request();
            }
            let _ = hostcalls::set_effective_context(self.id);
        }
    }

    fn follow_streams(&self) {
        for stream in with_vm(Vm::follow_streams).unwrap_or_default() {
            stream.close();
            let _ = hostcalls::set_effective_context(self.id);
        }
    }

    fn stop(&mut self) {
        if let Role::Entry(candidate) = &mut self.role {
            candidate.resign();
        }
        WasmHost.tick_every(Duration::ZERO);
    }
}

impl Role {
    fn configured(root: u32) -> Result<Self, ConfigError> {
        let configuration = hostcalls::get_buffer(BufferType::PluginConfiguration, 0, usize::MAX);
        let configuration = configuration.ok().flatten().unwrap_or_default();
        let node = String::from_utf8_lossy(&property(&["xds", "node", "id"])).into_owned();
        let add = |form, config| with_vm(|vm| vm.add_root(root, form, config)).unwrap_or(Ok(()));
        if configuration.starts_with(DOCUMENTS) {
            add(Form::Listener, WorkerConfig::Documents(&configuration))?;
            connect(XDS_CLUSTER, None, &node);
            return Ok(Self::Worker);
        }
        let config = EntryConfig::parse(&configuration)?;
        add(Form::of(&config), WorkerConfig::Poller)?;
        if config.backend_header {
            with_vm(|vm| vm.use_backend_header(root));
        }
        let node = match node.is_empty() {
            true => format!("envoy-{:08x}", instance() as u32),
            false => node,
        };
        connect(&config.cluster, config.token.clone(), &node);
        let candidate = Candidate::new(WasmHost, config, node, switches());
        Ok(Self::Entry(Box::new(candidate)))
    }
}

/// Tells the VMs of this Envoy where reports go.
fn connect(cluster: &str, token: Option<Token>, node: &str) {
    let uplink = Uplink {
        cluster: cluster.to_owned(),
        token,
        node: node.to_owned(),
        instance: instance(),
    };
    SharedOutcomes::locate(&WasmHost, &property(&["xds", "node", "locality", "zone"]));
    SharedOutcomes::connect(&WasmHost, &uplink);
}

/// The random number of this Envoy process.
fn instance() -> u64 {
    let drawn = u128::from_le_bytes(WasmHost.entropy()) as u64;
    WorkerSet::default().instance(&WasmHost, drawn)
}

impl Context for Root {
    fn on_http_call_response(&mut self, token: u32, headers: usize, size: usize, _: usize) {
        let status = status(headers);
        let body = || {
            let body = hostcalls::get_buffer(BufferType::HttpCallResponseBody, 0, size);
            body.ok().flatten().unwrap_or_default()
        };
        with_vm(|vm| vm.outcomes.on_response(&WasmHost, token, &status));
        with_vm(|vm| vm.outcomes.on_probed(&WasmHost, token, &status, &body));
        match &mut self.role {
            Role::Entry(candidate) => {
                candidate.on_response(token, &status, body);
                self.set_timer();
            }
            Role::Worker | Role::Unconfigured => {}
        }
    }

    /// Envoy would keep the timer of this root running.
    fn on_done(&mut self) -> bool {
        self.stop();
        let successor = with_vm(|vm| vm.remove_root(self.id)).flatten();
        if successor.is_some_and(|root| hostcalls::set_effective_context(root).is_ok()) {
            WasmHost.tick_every(FIRST_TICK);
            let _ = hostcalls::set_effective_context(self.id);
        }
        true
    }
}

impl RootContext for Root {
    fn on_configure(&mut self, _: usize) -> bool {
        match Role::configured(self.id) {
            Ok(role) => self.role = role,
            Err(error) => {
                log::error!("{error}");
                return false;
            }
        }
        // An entry keeps the early first tick of its worker.
        if matches!(self.role, Role::Worker) {
            self.set_timer();
        }
        true
    }

    fn on_tick(&mut self) {
        if with_vm(|vm| vm.on_tick(self.id)) == Some(false) {
            return self.stop();
        }
        if let Role::Entry(candidate) = &mut self.role {
            candidate.on_tick();
        }
        self.follow_streams();
        self.resume_held();
        self.set_timer();
    }

    fn on_queue_ready(&mut self, queue: u32) {
        with_vm(|vm| vm.on_wake(queue));
        self.resume_held();
        self.set_timer();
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
