//! The policy for an Envoy that has none, from a controller that may have missed a fail-back. Requests go where they went
//! last. Services with a sync log take no writes: only one of their versions may, and this controller does not know which.

use std::fs;
use std::path::{Path, PathBuf};

use ombre_language::policy::Policy;
use ombre_plan::decisions::{DecisionTable, Freeze, FreezeEnd};
use ombre_plan::document::{Kind, Revision, open};
use ombre_plan::plan::Plan;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::published::{PublishedDocument, PublishedDocuments, SealedPair};

/// Beside the sealed copies, for a start without the database.
const FILE: &str = "synced-services.json";
/// In seconds.
const RETRY_AFTER: u32 = 1;

/// The services with a sync log: the number of each in the plan, and how many versions it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SyncedServices(Vec<(usize, usize)>);

/// What a controller in doubt has for an Envoy without a policy.
#[derive(Clone, Debug)]
pub enum FirstPolicy {
    /// Nothing that is safe.
    Unknown,
    /// The published policy, because no service has a sync log.
    Published,
    /// The published policy with writes refused.
    Provisional(PublishedDocument),
}

/// Makes the provisional policy when the first Envoy needs it.
#[derive(Debug)]
pub(crate) struct ProvisionalPolicy {
    path: PathBuf,
    cache: Mutex<Cache>,
}

#[derive(Debug)]
struct Cache {
    /// With the revision of their policy.
    synced: Option<(Revision, SyncedServices)>,
    /// A published policy, and what was made of it.
    made: Option<(PublishedDocument, PublishedDocument)>,
}

impl SyncedServices {
    /// Those of a policy.
    pub(crate) fn of(policy: &Policy) -> Self {
        let releases = policy.planned_releases();
        let has_log = |name: &str| releases.get(name).is_some_and(|it| it.rules.sync_log);
        let services = policy.services().enumerate();
        let synced = services.filter(|(_, (name, _))| has_log(name));
        Self(
            synced
                .map(|(number, (_, versions))| (number, versions.len()))
                .collect(),
        )
    }

    /// These decisions with writes refused to all versions of the services.
    pub(crate) fn refuse_writes(&self, mut table: DecisionTable) -> DecisionTable {
        let freeze = |version| Freeze {
            version,
            retry_after: RETRY_AFTER,
            end: FreezeEnd::At(u64::MAX),
        };
        for &(number, versions) in &self.0 {
            let length = table.services.len().max(number + 1);
            table.services.resize_with(length, Default::default);
            if let Some(service) = table.services.get_mut(number) {
                service.frozen = (0..=u8::MAX).take(versions).map(freeze).collect();
            }
        }
        table
    }
}

impl ProvisionalPolicy {
    /// With what the last run has left in the state directory.
    pub(crate) fn new(dir: &Path) -> Self {
        let path = dir.join(FILE);
        let synced = serde_json::from_slice(&fs::read(&path).unwrap_or_default()).ok();
        let cache = Mutex::new(Cache { synced, made: None });
        Self { path, cache }
    }

    /// Notes the policy that is published. Blocks.
    pub(crate) fn follow(&self, revision: Revision, policy: &Policy) {
        let synced = Some((revision, SyncedServices::of(policy)));
        if self.cache.lock().synced == synced {
            return;
        }
        // Half a file is no JSON, and counts as none.
        if let Err(error) = fs::write(&self.path, serde_json::to_vec(&synced).unwrap_or_default()) {
            warn!(%error, path = %self.path.display(), "cannot write the cache file: if this controller restarts without the database, new Envoys get no policy from it");
        }
        *self.cache.lock() = Cache { synced, made: None };
    }

    /// What an Envoy gets of these documents.
    pub(crate) fn first(&self, documents: &PublishedDocuments) -> FirstPolicy {
        let published = documents.subscribe(Kind::Policy).borrow().clone();
        let first = published.and_then(|published| self.cache.lock().first(published));
        first.unwrap_or(FirstPolicy::Unknown)
    }
}

impl Cache {
    fn first(&mut self, published: PublishedDocument) -> Option<FirstPolicy> {
        let (_, synced) = self
            .synced
            .as_ref()
            .filter(|(of, _)| *of == published.revision)?;
        if synced.0.is_empty() {
            return Some(FirstPolicy::Published);
        }
        // The decisions inside change under the same revision.
        if let Some((from, made)) = &self.made
            && from.bytes == published.bytes
        {
            return Some(FirstPolicy::Provisional(made.clone()));
        }
        let (plan, table) = Plan::decode(open(&published.bytes).ok()?.body).ok()?;
        let revision = Revision::PROVISIONAL;
        let made = SealedPair::new(&plan, &synced.refuse_writes(table), revision, revision).policy;
        self.made = Some((published, made.clone()));
        Some(FirstPolicy::Provisional(made))
    }
}
