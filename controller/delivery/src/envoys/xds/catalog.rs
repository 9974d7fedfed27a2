//! What each Envoy gets over xDS: built once for all Envoys of a group, and again after each change that an
//! Envoy could see.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use ombre_plan::document::{Revision, join};
use ombre_plan::plan::Plan;
use ombre_runtime::clock::wall;
use ombre_runtime::logging::LogLimit;
use ombre_xds::node::{Node, NodeFilter};
use ombre_xds::resources::{self, Extension, FilterCode, NodeGroup};
use ombre_xds::server::Catalog;
use ombre_xds::snapshot::{Revisions, Snapshot};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use super::pods::{PodOverlay, PodWatch};
use crate::policies::compiled::Deciders;
use crate::policies::provisional::SyncedServices;
use crate::policies::publish::{ActivePolicy, Publisher};
use crate::policies::published::{PublishedDocument, SealedPair};

/// The number of replaced policies for which newer decisions can still be sent. An Envoy that waits for
/// clusters through more changes gets newer decisions only with the newest policy.
const MOST_REPLACED: usize = 8;

static EMPTY: LogLimit = LogLimit::new();

/// The catalog for one state of the publisher.
struct Offer {
    publisher: Arc<Publisher>,
    now: ActivePolicy,
    wasm: FilterCode,
    /// Made when the first Envoy needs it: most controllers serve none over xDS.
    extension: OnceLock<Extension<FilterCode>>,
    made: Mutex<HashMap<NodeGroup, Arc<Snapshot>>>,
    /// Pods change without a new offer.
    pods: Mutex<PodOverlay>,
    /// The first revision with the decisions of this moment: a new policy alone gives them a new revision.
    decided: Revision,
    /// The policies that were offered before, each with the last decisions that were offered with it.
    replaced: VecDeque<ActivePolicy>,
    /// The filters of replaced policies, with the decisions of this moment.
    interim: Mutex<BTreeMap<(NodeFilter, Revision), Arc<Snapshot>>>,
    /// Made when the first Envoy needs it.
    provisional: Mutex<BTreeMap<NodeFilter, Option<Arc<Snapshot>>>>,
}

impl Offer {
    /// The catalog after `before`.
    fn new(
        now: ActivePolicy,
        publisher: &Arc<Publisher>,
        wasm: FilterCode,
        before: Option<&Self>,
        may_run: impl Fn(Revision) -> bool,
    ) -> Self {
        let mut offer = Self {
            wasm,
            extension: OnceLock::new(),
            decided: now.decisions_revision,
            now,
            made: Mutex::default(),
            pods: Mutex::default(),
            replaced: VecDeque::new(),
            interim: Mutex::default(),
            publisher: Arc::clone(publisher),
            provisional: Mutex::default(),
        };
        if let Some(before) = before {
            // A service that is new changes nothing for the Envoys that wait with an earlier policy.
            let services = &offer.now.decided.decisions.services;
            let mut earlier = before.now.decided.decisions.services.iter();
            if earlier.all(|(name, decided)| services.get(name) == Some(decided)) {
                offer.decided = before.decided;
            }
            offer.replaced.clone_from(&before.replaced);
            if before.now.revision != offer.now.revision {
                // With its lists of ids, a policy can take tens of megabytes.
                offer.replaced.retain(|replaced| may_run(replaced.revision));
                offer.replaced.push_back(before.now.clone());
            }
            if offer.replaced.len() > MOST_REPLACED {
                offer.replaced.pop_front();
            }
        }
        offer
    }

    fn extension(&self) -> &Extension<FilterCode> {
        self.extension.get_or_init(|| {
            let now = &self.now;
            let (plan, table) = (&now.compiled.plan, &now.decided.table);
            let pair = SealedPair::new(plan, table, now.revision, now.decisions_revision);
            self.extension_with(&pair.policy, &pair.decisions)
        })
    }

    fn extension_with(
        &self,
        policy: &PublishedDocument,
        decisions: &PublishedDocument,
    ) -> Extension<FilterCode> {
        Extension {
            wasm: self.wasm.clone(),
            configuration: join(&policy.bytes, &decisions.bytes),
            revisions: Revisions {
                policy: policy.revision,
                decisions: decisions.revision,
            },
        }
    }

    /// The filter of a replaced policy with the decisions of this moment.
    fn with_new_decisions(&self, own: &NodeFilter, replaced: &ActivePolicy) -> Snapshot {
        let compiled = &replaced.compiled;
        let table = compiled.decide(&self.deciders_for(replaced), wall()).table;
        let pair = SealedPair::new(&compiled.plan, &table, replaced.revision, self.decided);
        resources::filter(&self.extension_with(&pair.policy, &pair.decisions), own)
    }

    /// Where another candidate is released now, the earlier one keeps its last decision: a candidate that has
    /// failed back must not get the weight of its policy again.
    fn deciders_for(&self, replaced: &ActivePolicy) -> Deciders {
        let mut deciders = Deciders::clone(&self.now.deciders);
        for (service, before) in &replaced.deciders.releases {
            let now = deciders.releases.get(service);
            if !now.is_some_and(|now| {
                now.attempt.is_same_candidate(&before.attempt) && now.serial == before.serial
            }) {
                deciders.releases.insert(service.clone(), before.clone());
                deciders.diversions.remove(service);
            }
        }
        deciders
    }
}

impl Catalog for Offer {
    fn snapshot(&self, node: &Node) -> Arc<Snapshot> {
        let policy = &self.now.compiled.policy;
        if policy.clusters().is_empty() && EMPTY.pass(node.id()) {
            warn!(
                "the policy has no `clusters` and `listeners`: Envoys that are served over xds have no listener"
            );
        }
        let group = NodeGroup::of(policy, node);
        let mut made = self.made.lock();
        let snapshot = made
            .entry(group)
            .or_insert_with_key(|group| Arc::new(resources::of(policy, self.extension(), group)));
        self.pods.lock().apply(Arc::clone(snapshot), policy, node)
    }

    fn note(&self) -> &str {
        let note = self.now.compiled.plan.slot_note();
        note.get(..Plan::LONGEST_NOTE).unwrap_or(note)
    }

    fn admits(&self, note: &str) -> bool {
        self.publisher.hear_notes(note, |_| true);
        // A newer offer may be on its way.
        let is_current =
            |active: ActivePolicy| active.compiled.slots.builds == self.now.compiled.slots.builds;
        !self.publisher.knows_less() && self.publisher.status().active.is_some_and(is_current)
    }

    fn interim_filter(&self, own: &NodeFilter, policy: Revision) -> Option<Arc<Snapshot>> {
        let mut made = self.interim.lock();
        if let Some(filter) = made.get(&(own.clone(), policy)) {
            return Some(Arc::clone(filter));
        }
        let mut replaced = self.replaced.iter();
        let filter = match replaced.find(|replaced| replaced.revision == policy) {
            // Only clusters or listeners have changed.
            None if policy == self.now.revision => resources::filter(self.extension(), own),
            Some(replaced) if self.decided > replaced.decisions_revision => {
                self.with_new_decisions(own, replaced)
            }
            _ => return None,
        };
        Some(Arc::clone(
            made.entry((own.clone(), policy))
                .or_insert(Arc::new(filter)),
        ))
    }

    fn provisional_filter(&self, own: &NodeFilter) -> Option<Arc<Snapshot>> {
        let mut made = self.provisional.lock();
        let filter = made.entry(own.clone()).or_insert_with(|| {
            let ActivePolicy {
                compiled, decided, ..
            } = &self.now;
            let table = SyncedServices::of(&compiled.policy).refuse_writes(decided.table.clone());
            (table != decided.table).then(|| {
                let revision = Revision::PROVISIONAL;
                let pair = SealedPair::new(&compiled.plan, &table, revision, revision);
                let extension = self.extension_with(&pair.policy, &pair.decisions);
                Arc::new(resources::filter(&extension, own))
            })
        });
        filter.clone()
    }
}

/// Offers a catalog now, and after each change until `stop` becomes true.
pub(super) async fn follow(
    publisher: Arc<Publisher>,
    wasm: impl Into<FilterCode>,
    mut pods: Option<PodWatch>,
    may_run: impl Fn(Revision) -> bool,
    offer: watch::Sender<Option<Arc<dyn Catalog>>>,
    mut stop: watch::Receiver<bool>,
) {
    let wasm = wasm.into();
    let mut changes = publisher.changes();
    let mut offered: Option<Arc<Offer>> = None;
    if let Some(pods) = &mut pods {
        pods.first_list().await;
    }
    loop {
        changes.mark_unchanged();
        let mut has_changed = false;
        if let Some(now) = publisher.status().active
            && offered
                .as_ref()
                .is_none_or(|before| differs(&before.now, &now))
        {
            pods.iter_mut().for_each(|pods| pods.follow_policy(&now));
            let next = Offer::new(now, &publisher, wasm.clone(), offered.as_deref(), &may_run);
            (offered, has_changed) = (Some(Arc::new(next)), true);
        }
        let newest = pods.as_mut().map(PodWatch::pods);
        if let Some(current) = &offered {
            has_changed |= newest.is_some_and(|pods| current.pods.lock().update(pods));
            if has_changed {
                offer.send_replace(Some(current.clone()));
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            Some(()) = async { pods.as_mut()?.changed().await } => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Whether an Envoy could see a difference. A policy in which only clusters or listeners changed keeps its
/// revision.
fn differs(before: &ActivePolicy, now: &ActivePolicy) -> bool {
    !Arc::ptr_eq(&before.compiled, &now.compiled)
        || before.revision != now.revision
        || before.decisions_revision != now.decisions_revision
}
