//! Compares the objects of a mesh with what each Release needs, while this controller leads. The release loop holds a
//! share by the result, and the reporter writes it into the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::envoys::Envoys;
use ombre_delivery::policies::hosts::MeshState;
use ombre_delivery::policies::publish::Publisher;
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::mesh::{Kind, MeshObjects};
use ombre_kubernetes::names::Key;
use ombre_kubernetes::settings::Settings;
use ombre_kubernetes::status::Inspection;
use ombre_mesh::drift::{MeshCheck, MeshFinding};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(250);
/// A proxy whose last poll ended longer ago does not run the filter. A filter polls again within two seconds.
const AWAY: Duration = Duration::from_secs(5);

/// The inspection of each Release.
pub(crate) type Inspections = Arc<BTreeMap<Key, Inspection>>;

pub(super) struct Inspector {
    mesh: MeshCheck,
    publisher: Arc<Publisher>,
    envoys: Arc<Envoys>,
    state: Mutex<State>,
    inspections: watch::Sender<Inspections>,
}

#[derive(Default)]
struct State {
    objects: Option<watch::Receiver<MeshObjects>>,
    bindings: Vec<Binding>,
    findings: BTreeMap<Key, MeshFinding>,
}

impl Inspector {
    /// `None` without a mesh.
    pub(super) fn new(
        settings: &Settings,
        publisher: Arc<Publisher>,
        envoys: Arc<Envoys>,
    ) -> Option<Self> {
        Some(Self {
            mesh: MeshCheck::new(settings)?,
            publisher,
            envoys,
            state: Mutex::default(),
            inspections: watch::Sender::default(),
        })
    }

    pub(super) fn inspections(&self) -> Inspections {
        self.inspections.borrow().clone()
    }

    /// Begins a term, and returns what the mirror has to keep up to date for it.
    pub(super) fn subscribe(&self) -> (Vec<Kind>, watch::Sender<MeshObjects>) {
        let (sender, objects) = watch::channel(MeshObjects::default());
        self.state.lock().objects = Some(objects);
        (self.mesh.kinds(), sender)
    }

    /// Inspects the mesh as it changes, and never returns.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            let (inspector, begun) = (Arc::clone(&self), Instant::now());
            let _ = spawn_blocking(move || inspector.inspect(None)).await;
            // In a large cluster some pod always changes. This keeps inspections to a fifth of a core.
            sleep(INTERVAL.max(4 * begun.elapsed())).await;
        }
    }

    /// Inspects these Releases, or else the same as before. Call it before their documents are published, so that a new
    /// candidate does not begin in spite of a fault. Blocks.
    pub(super) fn inspect(&self, bindings: Option<Vec<Binding>>) {
        let state = &mut *self.state.lock();
        let has_new_releases = bindings
            .is_some_and(|new| std::mem::replace(&mut state.bindings, new) != state.bindings);
        if let Some(objects) = &mut state.objects
            && (has_new_releases || objects.has_changed().unwrap_or_default())
        {
            let objects = objects.borrow_and_update().clone();
            state.findings = self.mesh.inspect(&state.bindings, &objects);
        }
        let mut envoys = self.envoys.live();
        envoys.retain(|envoy| !envoy.left || envoy.last_seen.elapsed() < AWAY);
        let nodes = Vec::from_iter(envoys.iter().map(|envoy| envoy.id.name.as_str()));
        let (mut mesh, mut inspections) = (MeshState::default(), BTreeMap::new());
        for (key, finding) in &state.findings {
            let inspection = finding.with_proxies(&nodes);
            mesh.faults.insert(key.service(), inspection.fault.clone());
            mesh.endpoints.extend(finding.endpoints().iter().cloned());
            inspections.insert(key.clone(), inspection);
        }
        self.publisher
            .know_hosts(|hosts| hosts.mesh = Arc::new(mesh));
        self.inspections.send_replace(Arc::new(inspections));
    }
}
