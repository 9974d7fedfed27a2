//! Follows the active policy: its releases begin, go on, or wait, and its clusters have breakers.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::overrides;
use ombre_evidence::statistics::ScrapeRequest;
use ombre_evidence::{serving_clusters, wanted_statistics};
use ombre_release::breaker::BreakerSet;
use ombre_release::duration::Millis;
use ombre_release::fleet::{Circumstances, Fleet, Proposal};
use ombre_release::machine::{Event, Jitter, Outside};
use ombre_status::LastMove;
use ombre_store::{OverrideEntry, StoredRelease};
use serde_json::json;
use tracing::warn;

use super::recording::{Input, Line};
use super::runtime::Runtime;
use super::tick::jitter;
use super::{Engine, confirmations};
use crate::add_sentences;

/// Clocks that differ by less show the same time.
const SAME_TIME: Millis = Millis::from_secs(1);

/// The policy that the releases follow.
pub(super) struct Followed {
    pub(super) compiled: Arc<Compiled>,
    /// The statistics that judge its releases.
    pub(super) statistics: ScrapeRequest,
    /// Whether something has to be tried again: it could not be stored, or a fail-back has to end first.
    again: bool,
}

impl Engine {
    /// Brings the releases in line with the active policy. Cheap when nothing has changed.
    pub(super) async fn reconcile(&mut self) {
        let Some(active) = self.publisher.status().active else {
            return;
        };
        let followed = self.followed.as_ref();
        let is_known = followed.is_some_and(|it| Arc::ptr_eq(&it.compiled, &active.compiled));
        if is_known && followed.is_some_and(|followed| !followed.again) {
            return;
        }
        let policy = &active.compiled.policy;
        let mut desired = policy.desired(&active.compiled.slots);
        desired.hosts = self.publisher.hosts().of(policy, &desired.specs);
        let reconciled = self.fleet.reconcile(&desired, &self.circumstances(None));
        let now = self.now();
        self.handle.monitors.write().follow(&active.compiled, now);
        self.follow_stable_slots(&active.compiled);
        self.sync_logs.retain_drains(&self.fleet).await;
        for proposal in &reconciled.proposals {
            self.prepare(proposal).await;
        }
        for target in active.compiled.policy.sync_targets() {
            if self.runtimes.contains_key(&target.service)
                && target.is_stable
                && !reconciled.waiting.contains(&target.service)
            {
                self.sync_logs.set_target(target);
            }
        }
        for service in reconciled.waiting.iter().filter(|_| !is_known) {
            warn!(%service, "policy change deferred until the rollback finishes");
        }
        let all = reconciled.proposals.len();
        let stored = self.carry_out(reconciled.proposals).await;
        if !is_known {
            let clusters = |it: Followed| serving_clusters(&it.compiled.policy);
            let before = self.followed.take().map(clusters).unwrap_or_default();
            let serving = serving_clusters(&active.compiled.policy);
            for (cluster, change) in BreakerSet::changes(&before, &serving) {
                self.update_breaker(cluster, active.revision, change);
            }
        }
        self.guardrails.follow(&desired.specs);
        self.followed = Some(Followed {
            statistics: wanted_statistics(&active.compiled.policy),
            compiled: active.compiled,
            again: stored < all || !reconciled.waiting.is_empty(),
        });
        self.publish(false).await;
    }

    /// Takes up what is in the store, when that is something else than what is known: a backup was restored, or PostgreSQL
    /// did not say whether it has stored a change.
    pub(super) async fn reload(&mut self) {
        self.sync_logs.stop().await;
        let publisher = Arc::clone(&self.publisher);
        let Ok(stored) = self.store.run(move |_| publisher.reload()).await else {
            return;
        };
        warn!(
            "the contents of the store were replaced: its releases, overrides and policies are active now"
        );
        self.restore(&stored.releases);
        self.followed = None;
        self.reconcile().await;
    }

    /// Starts with these releases; they wait until a policy has them.
    pub fn restore(&mut self, releases: &BTreeMap<String, StoredRelease>) {
        let known = releases.iter().map(|(service, record)| {
            let release = (record.attempt.clone(), record.release.clone());
            (service.clone(), release)
        });
        self.fleet = Fleet::restore(known.collect());
        let runtimes = releases.iter().map(|(service, record)| {
            let stored = Some(record.attempt.clone());
            let runtime = Runtime::new(stored, record.awaited.clone(), self.now());
            (service.clone(), runtime)
        });
        self.runtimes = runtimes.collect();
    }

    /// The circumstances of an event of this release.
    pub(super) fn circumstances(&self, service: Option<&str>) -> Circumstances {
        let member = service.and_then(|service| self.fleet.member(service));
        let runtime = service.and_then(|service| self.runtimes.get(service));
        let known = member.zip(runtime);
        Circumstances {
            now: self.now(),
            jitter: Jitter::new(jitter(self.now())),
            unseen: self.unseen.len() + self.bypassed.len(),
            outside: self.outside(self.blackout().as_ref()),
            confirmed: known.and_then(|(member, runtime)| {
                confirmations::share(&self.envoys, &self.store, member, runtime)
            }),
        }
    }

    /// What releases must know from elsewhere. Windows are those of the clock on the wall, which may be set.
    pub(super) fn outside(&self, blackout: Option<&OverrideEntry>) -> Outside {
        let (now, wall) = (self.now(), self.clock.wall());
        let is_other = now.since(wall).max(wall.since(now)) > SAME_TIME;
        Outside {
            blackout: blackout.is_some(),
            wall: is_other.then_some(wall),
            ..Outside::default()
        }
    }

    /// What keeps all releases from going forward now, if a person decided that.
    pub(super) fn blackout(&self) -> Option<OverrideEntry> {
        let active = self.publisher.status().active?;
        overrides::blackout(&active.overrides, self.clock.wall()).cloned()
    }

    /// Which build is in which slot is not in the policy, so a simulation has to learn it from the recording.
    fn record_build(&self, proposal: &Proposal) {
        let (Some(serial), Some(member)) =
            (proposal.after.serial, self.fleet.member(&proposal.service))
        else {
            return;
        };
        self.handle.events.send_recording(|| {
            let terms = &member.terms;
            let input = Input::Build {
                service: proposal.service.clone(),
                attempt: proposal.attempt.clone(),
                serial,
                declared: member.declared().iter().map(ToString::to_string).collect(),
                is_special: terms.is_urgent || terms.is_rolling || terms.is_return,
            };
            json!(Line {
                at: self.now(),
                input
            })
        });
    }

    /// Gives a release that begins or resumes its working state.
    async fn prepare(&mut self, proposal: &Proposal) {
        let service = proposal.service.clone();
        if proposal.event.is_none() {
            self.record_build(proposal);
            self.sync_logs.end_release(&service).await;
            let runtime = Runtime::new(None, Vec::new(), self.now());
            self.runtimes.insert(service, runtime);
            return;
        }
        if let Some(Event::Group(_)) = proposal.event {
            return;
        }
        let name = service.clone();
        let moved = self.store.read_async(move |store| {
            let mut entry = store.last_move_entry(&name)?;
            add_sentences(store, entry.as_mut_slice())?;
            Ok(entry)
        });
        let moved = moved.await;
        if let (Some(runtime), Ok(Some(entry))) = (self.runtimes.get_mut(&service), moved) {
            runtime.metrics.moved = entry.at;
            runtime.last_move = LastMove::of(&entry);
        }
    }
}
