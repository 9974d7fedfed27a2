//! Releases as policy documents, beside the policy files. Only the leader watches them, from a fresh list in each term: what
//! it knew before may be older than what another leader has published.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use futures_util::future::{OptionFuture, join};
use ombre_delivery::envoys::Envoys;
use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::publish::{Publisher, PublisherStatus};
use ombre_delivery::policies::selection::Selection;
use ombre_delivery::policies::source::{FileSource, PolicySource, Selector};
use ombre_kubernetes::client::Client;
use ombre_kubernetes::mesh::{MeshObjects, Subscribers};
use ombre_kubernetes::names::DOCUMENTS;
use ombre_kubernetes::objects::Objects;
use ombre_kubernetes::reconcile::{Desired, Reconciler, Rejections};
use ombre_kubernetes::settings::Settings;
use ombre_runtime::files::NewestFile;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::task::AbortOnDropHandle;

use super::inspector::Inspector;

/// The Releases and the files.
pub(crate) struct ReleaseSource {
    files: FileSource,
    client: Client,
    settings: Settings,
    publisher: Arc<Publisher>,
    inspector: Option<Arc<Inspector>>,
    changes: watch::Receiver<()>,
    term: Option<Term>,
    reconciled: watch::Sender<Option<Arc<Reconciled>>>,
}

/// One term as leader.
struct Term {
    reloads: u32,
    objects: watch::Receiver<Objects>,
    workloads: watch::Receiver<MeshObjects>,
    _watches: AbortOnDropHandle<()>,
    reconciler: Arc<Mutex<Reconciler>>,
    inspector: Option<Arc<Inspector>>,
    /// Whether the objects have changed, or a selection was made, since the last look.
    is_dirty: bool,
    /// The active policy at that look.
    policy: Option<Weak<Compiled>>,
    /// What that look has found, until it is selected.
    found: Option<Desired>,
    /// What the last selection began with.
    tried: Desired,
    /// The documents that it has rejected although they are valid by themselves.
    contradicted: Rejections,
}

/// What has become of each Release under a policy.
pub(crate) struct Reconciled {
    pub(super) desired: Desired,
    pub(super) policy: Weak<Compiled>,
    /// Identifies the term as leader.
    pub(super) term: u32,
    pub(super) objects: watch::Receiver<Objects>,
    pub(super) workloads: watch::Receiver<MeshObjects>,
    pub(super) inspector: Option<Arc<Inspector>>,
}

impl PolicySource for ReleaseSource {
    fn notified(&mut self) -> impl Future<Output = ()> {
        let (files, changes, term) = (self.files.notified(), &mut self.changes, &mut self.term);
        async {
            tokio::select! {
                () = files => {}
                Ok(()) = changes.changed() => {}
                Some(()) = async { term.as_mut()?.becomes_dirty().await } => {}
            }
        }
    }

    async fn has_changed(&mut self) -> Result<bool, JoinError> {
        let status = self.publisher.status();
        self.follow_role(&status);
        if self.files.has_changed().await? {
            return Ok(true);
        }
        let Some(term) = &mut self.term else {
            return Ok(false);
        };
        let active = status.active.as_ref();
        let policy = active.map_or_else(Weak::new, |it| Arc::downgrade(&it.compiled));
        if !std::mem::take(&mut term.is_dirty)
            && term.policy.as_ref().is_some_and(|it| it.ptr_eq(&policy))
        {
            return Ok(false);
        }
        term.policy = Some(policy.clone());
        let mut desired = term.desired(&status, Rejections::new()).await?;
        if !desired.asks_the_same(&term.tried) {
            term.found = Some(desired);
            return Ok(true);
        }
        if !term.contradicted.is_empty() {
            desired = term.desired(&status, term.contradicted.clone()).await?;
        }
        let objects = term.objects.clone();
        let reconciled = Reconciled {
            desired,
            policy,
            objects,
            term: term.reloads,
            workloads: term.workloads.clone(),
            inspector: self.inspector.clone(),
        };
        self.reconciled.send_replace(Some(Arc::new(reconciled)));
        Ok(false)
    }

    async fn select(&mut self, selector: Selector) -> Result<Option<Selection>, JoinError> {
        let status = selector.status().clone();
        self.follow_role(&status);
        let Some(term) = &mut self.term else {
            return select(&mut self.files, selector, &Desired::default()).await;
        };
        term.tried = match term.found.take() {
            Some(found) => found,
            None => term.desired(&status, Rejections::new()).await?,
        };
        term.is_dirty = false;
        let Some(mut selection) = select(&mut self.files, selector.clone(), &term.tried).await?
        else {
            // A file is being written. The next look tries again.
            (term.tried, term.policy) = (Desired::default(), None);
            return Ok(None);
        };
        term.is_dirty = selection.loaded.is_some();
        term.contradicted = selection.rejected.clone();
        term.contradicted
            .retain(|name, _| name.starts_with(DOCUMENTS));
        if !term.contradicted.is_empty() {
            // The selector has kept their documents as they were, but their Deployments may have moved on.
            let held = term.desired(&status, term.contradicted.clone()).await?;
            if !held.is_in_force_for(&term.contradicted)
                || !held.agrees_apart_from(&term.tried, &term.contradicted)
            {
                let again =
                    select(&mut self.files, selector.without(&term.contradicted), &held).await?;
                selection = again.unwrap_or(selection);
            }
        }
        selection.rejected.extend(term.contradicted.clone());
        selection.rejected.extend(term.tried.rejected.clone());
        Ok(Some(selection))
    }

    async fn forward(&mut self, selection: &mut Selection) -> bool {
        self.files.forward(selection).await
    }
}

impl ReleaseSource {
    /// A source that watches nothing yet.
    pub(crate) fn new(
        files: FileSource,
        client: Client,
        settings: Settings,
        publisher: Arc<Publisher>,
        envoys: Arc<Envoys>,
    ) -> Self {
        Self {
            inspector: Inspector::new(&settings, Arc::clone(&publisher), envoys).map(Arc::new),
            files,
            client,
            settings,
            changes: publisher.changes(),
            publisher,
            term: None,
            reconciled: watch::Sender::default(),
        }
    }

    /// What has become of each Release, while this controller leads.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<Reconciled>>> {
        self.reconciled.subscribe()
    }

    fn follow_role(&mut self, status: &PublisherStatus) {
        let wanted = self.publisher.leads().then_some(status.reloads);
        if wanted == self.term.as_ref().map(|term| term.reloads) {
            return;
        }
        self.reconciled.send_replace(None);
        self.term = wanted.map(|reloads| {
            let (sender, objects) = watch::channel(Objects::default());
            let (workload_sender, workloads) = watch::channel(MeshObjects::default());
            let has_workloads = self.settings.has_workloads();
            let subscribers = Subscribers {
                documents: Some(sender),
                routing: self.inspector.as_deref().map(Inspector::subscribe),
                workloads: has_workloads.then(|| (self.settings.clone(), workload_sender)),
                directory: None,
            };
            let watches = self.client.clone().mirror(subscribers);
            let mesh = self.inspector.clone().map(Inspector::run);
            let watches = join(watches, OptionFuture::from(mesh)).map(drop);
            Term {
                inspector: self.inspector.clone(),
                reloads,
                objects,
                workloads,
                _watches: AbortOnDropHandle::new(tokio::spawn(watches)),
                reconciler: Arc::new(Mutex::new(Reconciler::new(self.settings.clone()))),
                is_dirty: false,
                policy: None,
                found: None,
                tried: Desired::default(),
                contradicted: Rejections::new(),
            }
        });
    }
}

impl Term {
    async fn becomes_dirty(&mut self) -> Option<()> {
        if !self.is_dirty {
            self.objects.changed().await.ok()?;
            self.is_dirty = true;
        }
        Some(())
    }

    async fn desired(
        &self,
        status: &PublisherStatus,
        refused: Rejections,
    ) -> Result<Desired, JoinError> {
        let (reconciler, objects) = (Arc::clone(&self.reconciler), self.objects.borrow().clone());
        let files = Arc::clone(status.last_good());
        let inspector = self.inspector.clone();
        spawn_blocking(move || {
            let in_force = files.iter().map(|it| (it.path.as_str(), it.text.as_str()));
            let desired =
                reconciler
                    .lock()
                    .desired(&objects, &BTreeMap::from_iter(in_force), &refused);
            if let Some(inspector) = inspector {
                inspector.inspect(Some(desired.bindings()));
            }
            desired
        })
        .await
    }
}

/// Selects among the files and these documents. While the Releases are not known, the documents in force stay.
async fn select(
    files: &mut FileSource,
    selector: Selector,
    desired: &Desired,
) -> Result<Option<Selection>, JoinError> {
    let newest = |path: &String, text: &String| NewestFile {
        path: path.clone(),
        text: Ok(text.clone()),
    };
    let in_force = selector.status().last_good();
    let own = || in_force.iter().filter(|it| it.path.starts_with(DOCUMENTS));
    let mut documents: Vec<_> = match &desired.documents {
        Some(documents) => documents
            .iter()
            .map(|it| newest(&it.name, &it.text))
            .collect(),
        // A policy of the files alone would remove the services that Releases are about to take over.
        None if own().next().is_none() => {
            let (files, rejected) = (Vec::new(), Rejections::new());
            return Ok(Some(Selection {
                loaded: None,
                files,
                rejected,
            }));
        }
        None => own().map(|it| newest(&it.path, &it.text)).collect(),
    };
    // New Releases go last. A collision is blamed on the later document, and the others keep their rows in the store.
    let places = BTreeMap::from_iter(in_force.iter().map(|it| &it.path).zip(0_usize..));
    documents.sort_by_cached_key(|it| places.get(&it.path).copied().unwrap_or(usize::MAX));
    files
        .select(selector.beside(DOCUMENTS, documents.into()))
        .await
}
