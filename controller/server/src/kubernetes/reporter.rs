//! Writes the status and the Events of each Release.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use futures_util::{StreamExt, stream};
use ombre_api::timestamp::short_time;
use ombre_delivery::envoys::{Envoy, Envoys};
use ombre_delivery::policies::publish::{ActivePolicy, Publisher};
use ombre_engine::{Detail, Handle, ReleaseSnapshot, ServiceView};
use ombre_kubernetes::client::{Client, Error};
use ombre_kubernetes::names::Key;
use ombre_kubernetes::objects::Release;
use ombre_kubernetes::status::{Change, Observed, Progress, Status};
use ombre_runtime::logging::LogLimit;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::source::Reconciled;
use super::workloads::{CONNECTING, Reports};

const INTERVAL: Duration = Duration::from_millis(500);
/// The time that the release loop and the Envoys usually take to follow a change.
const PAUSE: Duration = Duration::from_millis(25);
/// How long a status waits for the Envoys to run what it says. A pipeline may remove pods as soon as it reads it.
const PROPAGATION: Duration = Duration::from_secs(2);
/// The least time between two writes that change only a message.
const REWORDING: Duration = Duration::from_secs(30);
/// The time before a failed write is tried again.
const RETRY: Duration = Duration::from_secs(2);
/// The writes of one round, so that a fail-back does not wait behind the first statuses of a large fleet.
const MOST_WRITES: usize = 128;
const AT_ONCE: usize = 8;

static UNWRITTEN: LogLimit = LogLimit::new();

/// Keeps the statuses up to date while this controller leads.
pub(crate) struct Reporter {
    pub client: Client,
    pub(crate) reconciled: watch::Receiver<Option<Arc<Reconciled>>>,
    pub publisher: Arc<Publisher>,
    pub releases: Handle,
    pub envoys: Arc<Envoys>,
    pub(crate) reports: watch::Receiver<Reports>,
}

/// The last attempt to write each status.
type Attempts = HashMap<Key, Attempt>;

/// What to say of failovers, by service, and of full clusters, by document.
#[derive(Default)]
struct Notes {
    failovers: HashMap<String, String>,
    overflows: HashMap<String, String>,
}

struct Attempt {
    at: Instant,
    /// The version that it has replaced. Until the watch brings the next one, the known status is outdated.
    replaced: Option<String>,
}

/// The Releases whose status was right under one reconciliation, with what else it depended on. An idle fleet is not
/// compared again.
#[derive(Default)]
struct Verified {
    under: Weak<Reconciled>,
    releases: HashMap<Key, StatusInputs>,
}

struct StatusInputs {
    release: Arc<Release>,
    observed: Observed,
}

struct Update {
    key: Key,
    release: Arc<Release>,
    before: Status,
    status: Status,
}

impl Update {
    fn becomes_ready(&self) -> bool {
        let generation = self.status.observed_generation;
        self.status.is_ready_at(generation) && !self.before.is_ready_at(generation)
    }
}

impl Reporter {
    pub(crate) async fn run(mut self) {
        let (mut attempts, mut verified, mut has_more) =
            (Attempts::new(), Verified::default(), false);
        let (begun, mut is_late) = (Instant::now(), false);
        loop {
            if !std::mem::take(&mut has_more)
                && let Ok(Err(_)) = timeout(INTERVAL, self.reconciled.changed()).await
            {
                return;
            }
            sleep(PAUSE).await;
            let Some(reconciled) = self.reconciled.borrow_and_update().clone() else {
                continue;
            };
            attempts.retain(|_, it| it.at.elapsed() < REWORDING);
            let under = Arc::downgrade(&reconciled);
            if !verified.under.ptr_eq(&under) {
                verified = Verified {
                    under,
                    ..Verified::default()
                };
            }
            is_late = is_late && self.lacks_policy();
            let proxies = Observed {
                lacks_proxies: begun.elapsed() > CONNECTING && self.envoys.live().is_empty(),
                awaits_proxies: is_late,
                ..Observed::default()
            };
            let reports = self.reports.borrow().clone();
            let mut updates = updates(
                &reconciled,
                (&reports, &proxies),
                (&self.releases.snapshot(), &self.notes()),
                &attempts,
                &mut verified,
            );
            if updates.is_empty() || !self.publisher.leads() {
                continue;
            }
            has_more = updates.len() == MOST_WRITES;
            if timeout(PROPAGATION, self.propagation()).await.is_err() && self.lacks_policy() {
                is_late = true;
                updates.retain(|it| !it.becomes_ready());
            }
            let writes = stream::iter(updates).map(|update| self.write(update));
            attempts.extend(writes.buffer_unordered(AT_ONCE).collect::<Vec<_>>().await);
        }
    }

    fn notes(&self) -> Notes {
        let Some(active) = self.publisher.status().active else {
            return Notes::default();
        };
        let full = self
            .publisher
            .hosts()
            .full_clusters(&active.compiled.policy);
        Notes {
            failovers: self.failovers(&active),
            overflows: HashMap::from_iter(full.into_iter().map(|(file, it)| (file.to_owned(), it))),
        }
    }

    /// What to say of each service that has a version whose clients another one serves, or that is such a version.
    fn failovers(&self, active: &ActivePolicy) -> HashMap<String, String> {
        let records = &active.compiled.slots.health;
        let has_failover = |service: &str| {
            let mut own = records.get(service).into_iter().flat_map(|it| it.values());
            own.any(|it| it.episode().is_some())
        };
        let mut failovers = HashMap::<String, String>::new();
        for health in self
            .releases
            .health(&active.compiled, Detail::Current, has_failover)
        {
            for version in health.versions {
                let Some(stage) = &version.message else {
                    continue;
                };
                let message = format!("{} has failed: {stage}", version.version);
                for service in version.member.iter().chain([&health.service]) {
                    let all = failovers.entry(service.clone());
                    all.and_modify(|it| *it += &format!("; {message}"))
                        .or_insert_with(|| message.clone());
                }
            }
        }
        failovers
    }

    /// Whether an Envoy has not confirmed the newest policy. One that served before a restart counts until it is silent.
    fn lacks_policy(&self) -> bool {
        let newest = self.publisher.status().active.map(|it| it.revision);
        let envoys = self.envoys.live();
        envoys.iter().any(|it| it.applied.policy < newest)
    }

    async fn propagation(&self) {
        let Some(active) = self.publisher.status().active else {
            return;
        };
        let is_behind = |envoy: &Envoy| {
            envoy.applied.policy < Some(active.revision)
                || envoy.applied.decisions < Some(active.decisions_revision)
        };
        while self.envoys.live().iter().any(is_behind) {
            sleep(PAUSE).await;
        }
    }

    async fn write(&self, update: Update) -> (Key, Attempt) {
        let Update {
            key,
            release,
            before,
            status,
        } = update;
        let complain = |error: &Error| {
            if UNWRITTEN.pass("status") {
                warn!(release = %key, %error, "the status or an Event of a Release cannot be written");
            }
        };
        let written = self.client.write_status(&key, &release, &status).await;
        if let Some(event) = status
            .event(&before)
            .filter(|_| matches!(written, Ok(true)))
        {
            let _ = self
                .client
                .record(&key, &release, event)
                .await
                .inspect_err(complain);
        }
        let replaced = written
            .inspect_err(complain)
            .ok()
            .map(|_| release.resource_version.clone());
        let at = Instant::now();
        (key, Attempt { at, replaced })
    }
}

/// The statuses to write now, those that replace another one first.
fn updates(
    reconciled: &Reconciled,
    (reports, proxies): (&Reports, &Observed),
    (snapshot, notes): (&ReleaseSnapshot, &Notes),
    attempts: &Attempts,
    verified: &mut Verified,
) -> Vec<Update> {
    if !snapshot.policy.ptr_eq(&reconciled.policy) {
        return Vec::new();
    }
    let views: HashMap<_, _> = snapshot
        .services
        .iter()
        .map(|it| (it.service.as_str(), it))
        .collect();
    let (objects, now) = (
        reconciled.objects.borrow().clone(),
        short_time(SystemTime::now()),
    );
    let inspections = reconciled
        .inspector
        .as_ref()
        .map(|inspector| inspector.inspections());
    let updates = reconciled
        .desired
        .standings
        .iter()
        .filter_map(|(key, standing)| {
            let release = objects.releases.items.as_ref()?.get(key)?;
            let progress = views.get(key.service().as_str()).map(|it| progress(it));
            let known = verified.releases.get(key);
            let inspection = inspections.as_ref().and_then(|all| all.get(key));
            // Until the mesh is listed, a new leader would drop the fault from the status for a moment.
            if inspections.is_some() && inspection.is_none() && standing.has_document() {
                return None;
            }
            // An older report may describe the template before the one that came with this generation.
            let report = reports.get(key).filter(|it| it.0 == release.edition);
            let observed = Observed {
                progress,
                inspection: inspection.cloned(),
                workload: report.map(|(_, report)| report.clone()),
                failover: notes.failovers.get(&key.service()).cloned(),
                overflow: notes.overflows.get(&key.document()).cloned(),
                ..proxies.clone()
            };
            let is_known = known.is_some_and(|known| {
                Arc::ptr_eq(&known.release, release) && known.observed == observed
            });
            if is_known {
                return None;
            }
            let before = Status::of(release);
            let status = before.after(key, standing, &objects, &observed, &now)?;
            let is_due = match (status.change(&before), attempts.get(key)) {
                (Change::None, _) => {
                    verified.releases.insert(
                        key.clone(),
                        StatusInputs {
                            release: Arc::clone(release),
                            observed,
                        },
                    );
                    false
                }
                (_, None) => true,
                (Change::Wording, Some(_)) => false,
                (Change::Values, Some(Attempt { at, replaced })) => match replaced {
                    Some(replaced) => *replaced != release.resource_version,
                    None => at.elapsed() > RETRY,
                },
            };
            let (key, release) = (key.clone(), Arc::clone(release));
            is_due.then_some(Update {
                key,
                release,
                before,
                status,
            })
        });
    let mut updates = Vec::from_iter(updates);
    updates.sort_by_key(|it| it.before.phase.is_none());
    updates.truncate(MOST_WRITES);
    updates
}

fn progress(view: &ServiceView) -> Progress {
    Progress {
        phase: view.phase,
        share: view.share,
        build_id: view.build_id.clone(),
        waits: view.state.waits,
        is_blocked: view.state.locked.is_some() || view.state.stable_failed.is_some(),
        why: view.why.clone(),
        next: view.next.clone(),
        needs_person: view.needs_person.clone(),
    }
}
