//! All releases and breakers at one moment, for the API and the metrics: replaced whole after every change, read
//! at any time.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ombre_api::findings::{GuardrailView, HoldView, TriggerView};
use ombre_api::messages::Running;
use ombre_api::services::{BreakerView, ReleaseView};
use ombre_api::sources::SourceKind;
use ombre_api::sources::SourceStatus;
use ombre_api::whole::Whole;
use ombre_delivery::policies::automation::by_itself_now;
use ombre_delivery::policies::compiled::Compiled;
use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::breaker::Circuit;
use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Member};
use ombre_release::judge::Judgement;
use ombre_release::machine::{Alert, Outside, PendingEdit, Phase, PhaseName, Release, WriteOwner};
use ombre_status as sentences;
pub use ombre_status::next_step::HOLDS;
use ombre_status::next_step::{held_by, next};
use ombre_status::surroundings::Surroundings;
use ombre_store::OverrideEntry;

use super::Engine;
use super::release_metrics::ReleaseMetrics;
use super::runtime::Runtime;

/// All releases. [`ReleaseList`](ombre_api::services::ReleaseList) describes the fields.
#[derive(Clone, Debug, Default)]
pub struct ReleaseSnapshot {
    pub has_begun: bool,
    pub services: Vec<ServiceView>,
    pub clusters: Vec<BreakerView>,
    pub sources: Vec<SourceStatus>,
    pub unseen: Vec<String>,
    /// The policy that the releases follow.
    pub policy: Weak<Compiled>,
}

/// One release. [`ReleaseView`] describes the fields.
#[derive(Clone, Debug)]
pub struct ServiceView {
    pub service: String,
    pub candidate: String,
    pub build_id: Option<String>,
    pub stable: String,
    pub phase: PhaseName,
    pub share: Share,
    pub writes: WriteOwner,
    pub since: Moment,
    pub why: String,
    pub needs_person: Vec<String>,
    pub held_by: Vec<&'static str>,
    pub holds: Vec<HoldView>,
    pub next: String,
    pub by_itself: String,
    pub guarded: bool,
    pub group: Option<String>,
    pub local_breaker: Option<Circuit>,
    pub pending_edit: Option<PendingEdit>,
    pub unconfirmed: Vec<String>,
    pub judgement: Option<Judgement>,
    pub triggers: Vec<TriggerView>,
    pub guardrails: Vec<GuardrailView>,
    pub state: Release,
    /// What only the metrics show.
    pub metrics: ReleaseMetrics,
    /// The revision under which filters have its newest decision.
    pub published: Option<Revision>,
}

impl ReleaseSnapshot {
    /// The release of a service.
    pub fn service(&self, name: &str) -> Option<&ServiceView> {
        self.services.iter().find(|view| view.service == name)
    }

    /// Whether the statistics of any Envoy are read.
    pub fn has_statistics(&self) -> bool {
        self.sources
            .iter()
            .any(|source| source.envoys > 0 && source.kind() != SourceKind::Filter)
    }

    /// The stored state of a service's release.
    pub fn release(&self, service: &str) -> Option<&Release> {
        Some(&self.service(service)?.state)
    }
}

impl ServiceView {
    /// What is released.
    pub fn attempt(&self) -> Attempt {
        Attempt {
            candidate: self.candidate.clone(),
            build_id: self.build_id.clone(),
            stable: self.stable.clone(),
        }
    }

    /// The release as the API returns it.
    pub fn into_api(self, envoys: Running) -> serde_json::Result<ReleaseView> {
        Ok(ReleaseView {
            service: self.service,
            candidate: self.candidate,
            build_id: self.build_id,
            stable: self.stable,
            phase: self.phase,
            share: self.share,
            writes: self.writes,
            since: self.since,
            why: self.why,
            needs_person: self.needs_person,
            envoys,
            held_by: self.held_by.into_iter().map(str::to_owned).collect(),
            holds: self.holds,
            next: self.next,
            by_itself: self.by_itself,
            guarded: self.guarded,
            group: self.group,
            local_breaker: self.local_breaker,
            pending_edit: self.pending_edit,
            unconfirmed: self.unconfirmed,
            judgement: self.judgement.as_ref().map(Whole::of).transpose()?,
            triggers: self.triggers,
            guardrails: self.guardrails,
            state: Whole::of(&self.state)?,
        })
    }
}

impl Engine {
    /// The breaker of each cluster.
    pub(super) fn breaker_views(&self) -> impl Iterator<Item = BreakerView> {
        let breakers = self.fleet.breakers.all();
        let now = self.now();
        breakers.map(move |(name, revision, breaker)| BreakerView {
            breaker: breaker.state(name),
            state: breaker.circuit(),
            revision,
            requests: self.traffic.requests(name, now),
            idle_since: self.traffic.idle_since(name),
        })
    }

    /// Replaces the snapshot.
    pub(super) fn publish_snapshot(&self) {
        let members = self.fleet.members();
        let (blackout, problems) = (self.blackout(), self.guardrails.problems());
        let services = members.filter_map(|(service, member)| {
            let runtime = self.runtimes.get(service)?;
            let problems = problems.get(service);
            Some(self.view(service, member, runtime, blackout.as_ref(), problems))
        });
        let snapshot = ReleaseSnapshot {
            has_begun: true,
            services: services.collect(),
            clusters: self.breaker_views().collect(),
            sources: self.sources.clone(),
            unseen: self.unseen.clone(),
            policy: self
                .followed
                .as_ref()
                .map_or_else(Weak::new, |it| Arc::downgrade(&it.compiled)),
        };
        let watched = snapshot.services.iter().filter_map(|view| {
            let member = self.fleet.member(&view.service)?;
            member.watch_left(self.now(), self.blackout().is_some())?;
            Some(view.service.clone())
        });
        *self.handle.watched.write() = watched.collect();
        let unreached = self.fleet.members().filter(|(_, it)| it.awaits_traffic());
        let groups = unreached.flat_map(|own| self.fleet.peers(own.0).chain([own]));
        *self.handle.unreached.write() = groups.map(|(name, _)| name.to_owned()).collect();
        let left = self.fleet.members().filter_map(|(service, member)| {
            let ramp = member
                .time_left()
                .map(|it| it.saturating_add(member.terms.watch));
            Some((
                service.to_owned(),
                ramp.or(member.watch_left(self.now(), false))?,
            ))
        });
        *self.handle.time_left.write() = left.collect();
        let serving = || {
            self.fleet
                .members()
                .filter(|(_, it)| it.release.has_users())
        };
        let rules =
            serving().filter_map(|(name, it)| Some((name.to_owned(), sentences::rule(it)?)));
        *self.handle.rules.write() = rules.collect();
        let fixes = serving().filter(|(_, it)| it.is_needed(self.now()));
        *self.handle.fixes.write() = fixes.map(|(name, _)| name.to_owned()).collect();
        let ways_home = serving()
            .filter(|(_, it)| it.spec.rules.is_scaled)
            .filter_map(|(name, _)| {
                Some((name.to_owned(), self.fleet.way_home(name, self.now())?))
            });
        *self.handle.ways_home.write() = ways_home.collect();
        self.handle.snapshot.send_replace(Arc::new(snapshot));
    }

    pub(super) fn view(
        &self,
        service: &str,
        member: &Member,
        runtime: &Runtime,
        blackout: Option<&OverrideEntry>,
        guardrail_problems: Option<&BTreeMap<String, String>>,
    ) -> ServiceView {
        let waits = match member.release.phase {
            Phase::Freezing { .. } | Phase::Preparing { .. } => true,
            _ => member.release.unconfirmed.is_some(),
        };
        let peers = self
            .fleet
            .peers(service)
            .filter(|(_, peer)| peer.release.holds_group());
        let around = Surroundings {
            awaited_peers: peers.map(|(name, _)| name).collect(),
            now: self.now(),
            circuits: self.fleet.circuits(member),
            unseen: &self.unseen,
            bypassed: &self.bypassed,
            swap_obstacle: self.jobs().swap_obstacle(service),
            harmful_group: self.handle.harmful_groups.read().get(service).cloned(),
            fault: self
                .publisher
                .hosts()
                .fault(service)
                .map(|fault| fault.message.clone()),
            blackout,
            outside: Outside {
                capacity: self.fleet.capacity(service, member),
                ..self.outside(blackout)
            },
            guardrail_problems,
        };
        let mut view = ServiceView::of(service, member, runtime, &around);
        if waits {
            view.unconfirmed = self.unconfirmed(runtime);
            let bypassing = self.bypassing_freeze(member, runtime);
            view.unconfirmed.extend(bypassing);
        }
        view
    }
}

impl ServiceView {
    pub(super) fn of(
        service: &str,
        member: &Member,
        runtime: &Runtime,
        around: &Surroundings<'_>,
    ) -> Self {
        let release = &member.release;
        let held_by = held_by(member, around);
        let holds = sentences::holds(service, member, &held_by, around);
        let shown = held_by.iter().filter(|hold| !hold.is_routine());
        let needs = holds.iter().filter(|hold| hold.needs_person);
        let needs = needs.map(|hold| hold.text.clone());
        let settings = &member.spec.settings;
        let judgement = member.judgement.as_ref();
        let mut why = runtime.last_move.text.clone();
        if release.is_acquitted() {
            let followed = sentences::alert(
                Alert::FaultFollowed,
                service,
                member.names(),
                &release.phase,
            );
            why = format!("{why}. Then {followed}");
        }
        Self {
            service: service.to_owned(),
            candidate: member.attempt.candidate.clone(),
            build_id: member.attempt.build_id.clone(),
            stable: member.attempt.stable.clone(),
            phase: release.phase.name(),
            share: release.phase.share(),
            writes: release.phase.owner(),
            since: runtime.metrics.moved,
            why,
            needs_person: sentences::asks(service, member)
                .into_iter()
                .chain(sentences::concerns(service, member))
                .chain(needs)
                .chain(runtime.counters.blind_spot(member))
                .collect(),
            held_by: shown.map(|hold| (*hold).into()).collect(),
            holds,
            next: next(member, &held_by, runtime.confirmed, around),
            by_itself: by_itself_now(member),
            guarded: member.is_judged(),
            group: member.spec.rules.group.clone(),
            local_breaker: runtime.local_breaker(member, around.now),
            pending_edit: release.pending_edit,
            unconfirmed: Vec::new(),
            judgement: member.judgement.clone(),
            triggers: judgement.map_or_else(Vec::new, |it| sentences::triggers(it, settings)),
            guardrails: sentences::guardrails(member, around),
            state: release.clone(),
            metrics: ReleaseMetrics {
                share: release.phase.share().fraction(),
                endings: member.endings().clone(),
                ..runtime.metrics.clone()
            },
            published: runtime.published,
        }
    }
}
