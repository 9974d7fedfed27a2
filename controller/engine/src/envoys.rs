//! Follows which Envoys serve: names those that nothing waits for, and stores the others for the next run.

use std::collections::BTreeSet;
use std::time::Instant;

use ombre_api::history::HistoryEvent;
use ombre_delivery::envoys::{Envoy, Presence};
use ombre_evidence::outcomes::Reported;
use ombre_evidence::unseen::SeenEnvoys;
use ombre_release::machine::WriteOwner;
use ombre_release::settings::EvidenceSource;
use ombre_store::{EnvoyName, NewEntry};
use tracing::warn;

use super::Engine;

impl Engine {
    /// Expects the Envoys that served when the last run ended.
    pub(super) async fn expect_envoys(&mut self) {
        let known = self.store.read_async(|store| store.serving_envoys()).await;
        let known = known.unwrap_or_default();
        self.envoys.expect(&known, Instant::now());
        self.serving = known.into_iter().collect();
    }

    /// Finds the Envoys that serve and whose counters are not read. One that was served a tick ago may be between two
    /// polls. Reports make up for statistics unless a service asks for those.
    pub(super) fn find_unseen(
        &mut self,
        envoys: &[Envoy],
        mut seen: SeenEnvoys,
        reported: Option<&Reported>,
    ) {
        let mut sources = self
            .fleet
            .members()
            .map(|(_, it)| it.spec.settings.evidence.source);
        if let Some(reported) = reported
            && sources.all(|source| source == EvidenceSource::Filter)
        {
            seen.include(&reported.fresh);
        }
        let bypassed = envoys.iter().filter(|envoy| envoy.is_bypassed());
        self.bypassed = bypassed.map(|envoy| envoy.id.to_string()).collect();
        let grace = self.period();
        self.unseen = match self.sources.is_empty() {
            true => Vec::new(),
            false => seen.lacks(envoys.iter().filter(|envoy| envoy.is_served(grace))),
        };
    }

    /// Looks at all Envoys once in each tick.
    pub(super) async fn follow_envoys(&mut self, envoys: &[Envoy]) {
        self.name_unconfirmed(envoys);
        let serving = envoys.iter().filter(|envoy| envoy.must_be_expected());
        let serving: BTreeSet<EnvoyName> = serving
            .map(|envoy| (envoy.id.name.clone(), envoy.id.instance.clone()))
            .collect();
        if serving == self.serving || self.store.error().is_some() {
            return;
        }
        let rows: Vec<EnvoyName> = serving.iter().cloned().collect();
        let stored = self
            .store
            .write_async(move |store| store.save_serving_envoys(&rows));
        if stored.await.is_ok() {
            self.serving = serving;
        }
    }

    /// Names each Envoy that has confirmed nothing since it came: once in the log, and in the history of every fail-back
    /// that has waited for it.
    fn name_unconfirmed(&mut self, envoys: &[Envoy]) {
        let envoys = envoys.iter();
        let unconfirmed = envoys.filter(|envoy| envoy.presence == Presence::Unconfirmed);
        let unconfirmed: BTreeSet<String> = unconfirmed.map(|envoy| envoy.id.to_string()).collect();
        let new: Vec<&String> = unconfirmed.difference(&self.unconfirmed).collect();
        if !new.is_empty() {
            warn!(envoys = ?new, "these Envoys have confirmed no policy since they connected, and no release waits for them: see their logs");
            let envoys: Vec<String> = new.into_iter().cloned().collect();
            let names = envoys.join(", ");
            let text = format!("the rollback does not wait for {names}: confirmed no policy");
            let event = HistoryEvent::NotAwaited { envoys };
            let entry = NewEntry::new(self.clock.now(), None, &text, &event);
            for (service, runtime) in &mut self.runtimes {
                let member = self.fleet.member(service);
                if member.is_some_and(|member| member.release.phase.owner() == WriteOwner::None) {
                    runtime.unwritten.push(entry.clone());
                }
            }
        }
        self.unconfirmed = unconfirmed;
    }
}
