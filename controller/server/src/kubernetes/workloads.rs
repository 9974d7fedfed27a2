//! Runs the operator of workloads while this controller leads: it gathers the operator's inputs, and sends its writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use ombre_delivery::envoys::{Envoys, Presence};
use ombre_delivery::policies::publish::{ActivePolicy, Publisher};
use ombre_engine::{Handle, ReleaseSnapshot, ServiceView};
use ombre_kubernetes::client::Client;
use ombre_kubernetes::mesh::MeshObjects;
use ombre_kubernetes::names::Key;
use ombre_kubernetes::objects::Edition;
use ombre_kubernetes::settings::Settings;
use ombre_kubernetes::status::Report;
use ombre_kubernetes::workload::{Claims, Inputs, Operator, Pass, Provisional, Traffic, Verdict};
use ombre_plan::document::Revision;
use ombre_release::duration::Millis;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::machine::{Hold, Phase};
use ombre_runtime::clock::wall;
use ombre_runtime::logging::LogLimit;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::source::Reconciled;

const INTERVAL: Duration = Duration::from_millis(100);
/// Proxies find a new leader within this time. Until then, an unknown one may run anything.
pub(super) const CONNECTING: Duration = Duration::from_secs(10);
/// A proxy that has been silent for longer has gone with its node.
const SILENT: Duration = Duration::from_secs(300);
/// Within this time, the release loop takes back an automatic fail-back that made things worse.
const REVERSIBLE: Millis = Millis::from_secs(60);
/// When both builds have failed for this long, a sync ends so that the next commit can be applied. The build is not failed.
const BOTH_FAIL: Millis = Millis::from_secs(20);
const AT_ONCE: usize = 8;

static UNWRITTEN: LogLimit = LogLimit::new();

/// The report of each Release with a workload, and the generation that it was made under.
pub(crate) type Reports = Arc<BTreeMap<Key, (Edition, Report)>>;

pub(crate) struct Workloads {
    pub client: Client,
    pub settings: Settings,
    pub(crate) reconciled: watch::Receiver<Option<Arc<Reconciled>>>,
    pub publisher: Arc<Publisher>,
    pub releases: Handle,
    pub envoys: Arc<Envoys>,
    pub(crate) reports: watch::Sender<Reports>,
}

/// One term as leader, which begins with fresh lists.
struct Term {
    number: u32,
    begun: Instant,
    objects: watch::Receiver<MeshObjects>,
    operator: Operator,
    /// The inputs of the last pass.
    reconciled: Option<Arc<Reconciled>>,
    claims: Claims,
    traffic: BTreeMap<String, Traffic>,
    provisional: BTreeMap<String, Provisional>,
}

impl Workloads {
    pub(crate) async fn run(self) {
        let (this, mut term) = (Arc::new(self), None::<Term>);
        while this.reconciled.has_changed().is_ok() {
            sleep(INTERVAL).await;
            let reconciled = this
                .reconciled
                .borrow()
                .clone()
                .filter(|_| this.publisher.leads());
            if term
                .take_if(|term| {
                    reconciled
                        .as_ref()
                        .is_none_or(|new| new.term != term.number)
                })
                .is_some()
            {
                this.share(&mut Pass::default(), None);
            }
            if let Some(reconciled) = reconciled {
                let current = term.unwrap_or_else(|| this.begin(&reconciled));
                term = this.round(current, reconciled).await;
            }
        }
    }

    fn begin(&self, reconciled: &Reconciled) -> Term {
        Term {
            number: reconciled.term,
            begun: Instant::now(),
            objects: reconciled.workloads.clone(),
            operator: Operator::new(self.settings.clone()),
            reconciled: None,
            claims: Claims::default(),
            traffic: BTreeMap::new(),
            provisional: BTreeMap::new(),
        }
    }

    async fn round(self: &Arc<Self>, mut term: Term, reconciled: Arc<Reconciled>) -> Option<Term> {
        let (this, begun) = (Arc::clone(self), Instant::now());
        let (pass, mut term) = spawn_blocking(move || (this.decide(&mut term, reconciled), term))
            .await
            .ok()?;
        let (Some(mut pass), took) = (pass, begun.elapsed()) else {
            return Some(term);
        };
        self.share(&mut pass, term.reconciled.as_deref());
        let writes = stream::iter(pass.requests)
            .map(|(key, request)| async move { (key, self.client.write(&request).await) });
        for (key, written) in writes.buffer_unordered(AT_ONCE).collect::<Vec<_>>().await {
            if let Err(error) = written {
                if UNWRITTEN.pass("workload") {
                    warn!(deployment = %key, %error, "a workload cannot be written");
                }
                term.operator.note_error(&key, error.to_string());
            }
        }
        // In a large cluster some object always changes. This keeps passes to a fifth of a core.
        sleep(4 * took).await;
        Some(term)
    }

    /// `None` if nothing has changed, and while the policy, the Releases and the release loop disagree. Blocks.
    fn decide(&self, term: &mut Term, reconciled: Arc<Reconciled>) -> Option<Pass> {
        // In this order, the revisions are at least those of the snapshot.
        let (snapshot, active) = (self.releases.snapshot(), self.publisher.status().active?);
        let policy = Arc::downgrade(&active.compiled);
        if !snapshot.policy.ptr_eq(&policy)
            || !reconciled.policy.ptr_eq(&policy)
            || reconciled.desired.documents.is_none()
        {
            return None;
        }
        let is_new = term
            .reconciled
            .as_ref()
            .is_none_or(|last| !Arc::ptr_eq(last, &reconciled));
        if is_new {
            let documents = active
                .files
                .iter()
                .map(|file| (file.path.as_str(), file.text.as_str()));
            term.claims = Claims::of(documents, |key| {
                reconciled.desired.standings.contains_key(key)
            });
            term.reconciled = Some(reconciled);
        }
        let before = std::mem::replace(&mut term.traffic, self.traffic(&snapshot, &active));
        let provisional = std::mem::replace(&mut term.provisional, self.provisional(&snapshot));
        if !is_new
            && before == term.traffic
            && provisional == term.provisional
            && term.operator.is_at_rest()
            && !term.objects.has_changed().unwrap_or_default()
        {
            return None;
        }
        let (objects, now) = (
            term.objects.borrow_and_update().clone(),
            term.begun.elapsed(),
        );
        let published = [active.revision, active.decisions_revision];
        let applied = if now < CONNECTING {
            Default::default()
        } else {
            self.applied(published)
        };
        let inputs = Inputs {
            objects: &objects,
            claims: &term.claims,
            traffic: &term.traffic,
            provisional: &term.provisional,
            stable: &|service| self.releases.stable_pods(service),
            published,
            applied,
            now,
        };
        Some(term.operator.pass(&inputs))
    }

    fn traffic(
        &self,
        snapshot: &ReleaseSnapshot,
        active: &ActivePolicy,
    ) -> BTreeMap<String, Traffic> {
        let hosts = self.publisher.hosts();
        let ways_home = self.releases.ways_home.read();
        let builds = snapshot
            .services
            .iter()
            .filter(|view| view.state.serial.is_some());
        let all = builds.map(|view| {
            let spec = active.compiled.policy.release_of(&view.service);
            let upcoming = spec
                .as_ref()
                .map(|spec| view.state.upcoming_share(&spec.rules));
            let traffic = Traffic {
                build: view.build_id.clone().unwrap_or_default(),
                share: view.share,
                upcoming: upcoming
                    .max(hosts.requested.get(&view.service).copied())
                    .unwrap_or_default(),
                on_trial: view.state.pods_on_trial(),
                way_home: ways_home.get(&view.service).copied(),
                verdict: spec.map_or(Verdict::Open, |spec| verdict(view, &spec, snapshot)),
            };
            (view.service.clone(), traffic)
        });
        all.collect()
    }

    fn provisional(&self, snapshot: &ReleaseSnapshot) -> BTreeMap<String, Provisional> {
        let watched = self.releases.watched.read();
        let unreached = self.releases.unreached.read();
        let (fixes, now) = (self.releases.fixes.read(), self.releases.now());
        let all = snapshot.services.iter().filter_map(|view| {
            let provisional = match view.state.phase {
                Phase::FailedBack { .. } => Provisional::FailBack(view.why.clone()),
                _ if watched.contains(&view.service) && view.state.promoted => {
                    Provisional::Promotion
                }
                _ if view.state.promoted => return None,
                _ if unreached.contains(&view.service) => Provisional::NoTraffic,
                _ if view
                    .state
                    .shared_fault
                    .is_some_and(|at| now.since(at) >= BOTH_FAIL)
                    && !fixes.contains(&view.service) =>
                {
                    Provisional::Undecided
                }
                _ if !view.state.record.stalled => {
                    fixes.get(&view.service).map(|_| Provisional::Fix)?
                }
                _ if view.state.record.is_home_held => Provisional::Held,
                _ if lacks_evidence(view) => Provisional::NoEvidence,
                _ => Provisional::Undecided,
            };
            Some((view.service.clone(), provisional))
        });
        all.collect()
    }

    fn applied(&self, published: [Revision; 2]) -> [Revision; 2] {
        let envoys = self.envoys.list().into_iter();
        let serving = envoys.filter(|envoy| {
            envoy.presence == Presence::Serving
                || envoy.presence == Presence::Silent && envoy.last_seen.elapsed() < SILENT
        });
        serving.fold(published, |[policy, decisions], envoy| {
            [
                policy.min(envoy.applied.policy.unwrap_or_default()),
                decisions.min(envoy.applied.decisions.unwrap_or_default()),
            ]
        })
    }

    /// Hands the reports to the reporter, and the capacities to the release loop.
    fn share(&self, pass: &mut Pass, reconciled: Option<&Reconciled>) {
        let reports = std::mem::take(&mut pass.reports).into_iter();
        let reports = reports.filter_map(|(key, report)| {
            let edition = reconciled?.desired.standings.get(&key)?.edition();
            Some((key, (edition.clone(), report)))
        });
        self.reports.send_replace(Arc::new(reports.collect()));
        self.publisher.know_hosts(|hosts| {
            hosts
                .requested
                .retain(|service, _| pass.capacities.contains_key(service));
            hosts.capacities = std::mem::take(&mut pass.capacities);
            hosts.pods = std::mem::take(&mut pass.pods);
        });
    }
}

/// A member of a release group is promoted with the others, because they fail back together.
fn verdict(view: &ServiceView, spec: &ReleaseSpec, snapshot: &ReleaseSnapshot) -> Verdict {
    let mut peers = snapshot
        .services
        .iter()
        .filter(|peer| peer.group.is_some() && peer.group == view.group);
    match view.state.phase {
        Phase::FailedBack { since, origin, .. }
            if origin.is_none() || wall().since(since) >= REVERSIBLE =>
        {
            Verdict::Failed(view.why.clone())
        }
        _ if view.state.is_checking_way_back() => Verdict::Promoted,
        _ if view.state.is_complete()
            && !spec.is_limited
            && peers.all(|peer| peer.state.promoted || peer.state.has_ended()) =>
        {
            Verdict::Promoted
        }
        _ => Verdict::Open,
    }
}

fn lacks_evidence(view: &ServiceView) -> bool {
    [
        Hold::UnknownEvidence,
        Hold::UnseenEnvoys,
        Hold::TooFewEnvoys,
    ]
    .into_iter()
    .any(|hold| view.held_by.contains(&hold.into()))
}
