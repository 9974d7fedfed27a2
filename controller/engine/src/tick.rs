//! One tick: counters become samples, the fleet proposes, and what it proposes is carried out.

use std::time::Duration;

use ombre_api::sources::SourceKind;
use ombre_delivery::envoys::Envoy;
use ombre_evidence::collector::Collected;
use ombre_evidence::outcomes::Reported;
use ombre_evidence::samples::by_cluster;
use ombre_evidence::statistics::ScrapeRequest;
use ombre_plan::document::Revision;
use ombre_plan::outcomes::{SampledBody, Signal};
use ombre_release::breaker::ClusterChange;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Member, Tick};
use ombre_release::settings::{Evidence, EvidenceSource, Settings};
use ombre_runtime::clock::wall;
use ombre_store::Store;
use serde_json::{Value, json};
use tokio::time::Instant;
use tracing::info;
use xxhash_rust::xxh64::xxh64;

use super::{BusEvent, Engine, confirmations};

/// The length of a tick when no policy says otherwise.
const TICK: Duration = Duration::from_secs(1);
/// The time between two checks whether the store can be written, while all is well.
const CHECK: Duration = Duration::from_secs(2);
/// A promoted build keeps its release for this long, so that the command that promoted it can show the result.
const SHOWN: Millis = Millis::new(500);

/// Rows of each sync log that are cleared away with it.
const CLEARED: u32 = 1000;

impl Engine {
    /// Does one tick, or an early look between two ticks, and returns the time until the next samples.
    pub(super) async fn tick(&mut self, mut collected: Collected) -> Duration {
        let is_early = self.sampler.answered();
        self.sources = std::mem::take(&mut collected.sources);
        // Reports that only show how Envoy routes are no source of evidence.
        let reads_reports = self.fleet.members().any(|(_, member)| {
            member.is_judged() && member.spec.settings.evidence.source == EvidenceSource::Filter
        });
        self.sources
            .retain(|source| reads_reports || source.kind() != SourceKind::Filter);
        // Before anything is judged, so that no step is taken without a look at every Envoy.
        let envoys = self.envoys.list();
        let bodies = collected.reported.as_mut().map(Reported::take_bodies);
        let (seen, reported) = (collected.seen.clone(), collected.reported.as_ref());
        self.find_unseen(&envoys, seen, reported);
        let now = self.now();
        let mut samples = self.samples(&collected, is_early, now);
        samples.bodies = bodies.unwrap_or_default();
        self.handle.lag.write().tick(samples.interval, now);
        let line = || json!({ "at": now, "tick": samples });
        self.handle.events.send_recording(line);
        let ticked = self.fleet.tick(&samples, now);
        for change in &ticked.breakers {
            info!(cluster = %change.cluster_name, state = ?change.circuit, "breaker");
            let mut views = self.breaker_views();
            let view = views.find(|view| view.breaker.cluster_name == change.cluster_name);
            if let Value::Object(mut data) = json!(view) {
                data.insert("circuit".to_owned(), json!(change.circuit));
                let event = BusEvent::event("breaker", data.into());
                self.handle.events.send(event);
            }
        }
        self.carry_out(ticked.proposals).await;
        self.hear_signals(reported);
        self.observe_health(&collected, &samples.bodies, &envoys);
        self.follow_trials().await;
        if !is_early {
            self.guard_versions().await;
            self.handle.series.add(&self.fleet, &samples, now);
            self.watch_rolled_homes().await;
            self.follow_jobs().await;
            self.follow_terminated().await;
            self.act_on_signals().await;
            self.finish_builds(SHOWN).await;
            // Whatever of the policy could not be followed yet.
            self.reconcile().await;
            self.follow_lanes(&collected.scrapes, now).await;
            self.follow_envoys(&envoys).await;
            self.ask_gates();
            self.store_late().await;
            self.confirm_fail_backs().await;
            self.continue_sync_logs().await;
            if self.is_unpublished || self.publisher.is_due() {
                self.publish(false).await;
            }
            let suspects_outage = self.fleet.suspects_outage();
            self.sampler
                .plan(suspects_outage, reported.is_some(), collected.pushed);
        }
        self.sampler.pause(self.period())
    }

    /// Adds the requests of a tick to the health of their versions.
    fn observe_health(&mut self, collected: &Collected, bodies: &[SampledBody], envoys: &[Envoy]) {
        let (reported, now, grace) = (collected.reported.as_ref(), self.now(), self.period());
        let mut monitors = self.handle.monitors.write();
        let serving = envoys.iter().filter(|envoy| envoy.is_served(grace));
        monitors.follow_envoys(serving, reported, now);
        for (service, slot) in &mut self.stable_slots {
            slot.add_bodies(service, bodies);
            slot.add_totals(service, &mut monitors, collected, now);
        }
        monitors.observe(reported, &self.fleet, now);
    }

    /// Asks for the counters of all clusters. Without any it returns when to look again.
    pub(super) fn request_samples(&mut self) -> Option<Instant> {
        let request = self.scrape_request();
        if request.clusters.is_empty() {
            self.handle.lag.write().tick(request.interval, self.now());
            return Some(Instant::now() + TICK);
        }
        self.sampler.request(request, self.period());
        None
    }

    /// What the fleet needs to know of this tick.
    fn samples(&mut self, collected: &Collected, early: bool, now: Moment) -> Tick {
        let scrapes = &collected.scrapes;
        let circumstances = self.circumstances(None);
        let mut samples = Tick {
            interval: self.scrape_request().interval,
            jitter: jitter(now),
            unseen: circumstances.unseen,
            outside: circumstances.outside,
            guardrails: self.guardrails.take_new(),
            hosts: self.follow_hosts(scrapes),
            capacities: self.publisher.hosts().capacities.clone(),
            pods: self.publisher.hosts().pods.clone(),
            early,
            ..Tick::default()
        };
        let mut monitors = self.handle.monitors.write();
        monitors.chains.observe(collected.reported.as_ref(), now);
        for (service, member) in self.fleet.members() {
            let Some(runtime) = self.runtimes.get_mut(service) else {
                continue;
            };
            let confirmed = confirmations::share(&self.envoys, &self.store, member, runtime);
            let confirmed = confirmed.map(|share| (service.to_owned(), share));
            samples.confirmed.extend(confirmed);
            let caller = monitors.callers.failing(service);
            samples
                .failing_callers
                .extend(caller.map(|it| (service.to_owned(), it.to_owned())));
            for version in [&member.attempt.candidate, &member.attempt.stable] {
                let mut signals = collected.reported.iter().flat_map(|it| it.signals(service));
                if signals.any(|it| it == Signal::streaming(version)) {
                    let streaming = samples.streaming.entry(service.to_owned()).or_default();
                    streaming.insert(version.clone());
                }
            }
            let counters = &mut runtime.counters;
            counters.tick(
                (service, member),
                collected,
                &monitors.chains,
                &mut samples,
                now,
            );
            runtime.note_short_circuits(service, &samples, now);
        }
        if !early {
            monitors.observe_splits(&self.fleet, &samples);
            let mut settings = Settings::default();
            settings.evidence.interval = samples.interval;
            let watched = self.fleet.breakers.all().map(|(name, ..)| name);
            samples.clusters = self.clusters.tick(watched, scrapes, &settings);
            if scrapes.is_empty() {
                let counted = samples.outcomes.keys().filter_map(|service| {
                    Some((
                        &self.fleet.member(service)?.spec,
                        samples.releases.get(service)?,
                    ))
                });
                samples.clusters.extend(by_cluster(counted));
            }
            self.traffic.add(&samples.clusters, now);
        }
        samples
    }

    /// The counters that the most patient release can use; each looks at their age itself.
    pub(super) fn scrape_request(&self) -> ScrapeRequest {
        let evidence = || {
            let members = self.fleet.members();
            members.map(|(_, member): (&str, &Member)| &member.spec.settings.evidence)
        };
        // Breakers need counters also where nothing is released.
        let usual = Evidence::default();
        let statistics = self.followed.as_ref().map(|it| it.statistics.clone());
        ScrapeRequest {
            interval: evidence()
                .map(|it| it.interval)
                .min()
                .unwrap_or(usual.interval),
            stale: evidence().map(|it| it.stale).max().unwrap_or(usual.stale),
            ..statistics.unwrap_or_default()
        }
    }

    /// The time between two whole ticks.
    pub(super) fn period(&self) -> Duration {
        let members = self.fleet.members();
        let shortest = members
            .map(|(_, member)| member.spec.settings.evidence.interval.get())
            .min();
        shortest.map_or(TICK, |shortest| Duration::from_millis(shortest.max(10)))
    }

    /// Learns whether the store can be written before something must be stored, and when it can be again.
    /// A store whose contents another process replaced is read anew.
    pub(super) async fn check_store(&mut self) {
        let now = Instant::now();
        if self.store.problem().is_none() && now < self.next_check {
            return;
        }
        let at = wall();
        let checked = self.store.run(move |store| {
            store.check()?;
            // On a full disk this is refused, and is no condition for the rest.
            let _ = store.write(|store| store.forget_applied(at, CLEARED));
            store.read(Store::changed_elsewhere)
        });
        let is_replaced = checked.await == Ok(true);
        self.next_check = now
            + if self.store.problem().is_none() {
                CHECK
            } else {
                TICK
            };
        if is_replaced {
            self.reload().await;
        }
    }

    /// An Envoy runs another configuration of a cluster: its breaker begins anew. Clusters that serve no
    /// version have none.
    pub(super) async fn cluster_accepted(&mut self, cluster: &str) {
        if self.fleet.breakers.breaker(cluster).is_none() {
            return;
        }
        if let Some(revision) = self.publisher.run(|it| it.draw_revision()).await {
            self.update_breaker(cluster, revision, ClusterChange::Set);
        }
    }

    /// Begins or removes the breaker of a cluster.
    pub(super) fn update_breaker(
        &mut self,
        cluster: &str,
        revision: Revision,
        change: ClusterChange,
    ) {
        self.clusters.forget(cluster);
        let refreshed = self.fleet.breakers.update(cluster, revision, change);
        self.metrics.breaker_updates(refreshed).inc();
    }
}

/// Spreads cool-downs, 0 to 1. It follows from the time, so a run on a virtual clock can be repeated.
pub(super) fn jitter(now: Moment) -> f64 {
    let random = xxh64(&now.unix_millis().to_le_bytes(), 0) % 1000;
    random as f64 / 1000.0
}
