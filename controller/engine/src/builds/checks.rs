//! Whether a slot may be deployed to, or get users.

use ombre_delivery::envoys::{Envoy, Presence};
use ombre_delivery::policies::compiled::Compiled;
use ombre_plan::document::Revision;
use ombre_release::builds::{BuildCommand, BuildRequest, Slots, Usage};
use ombre_release::duration::Millis;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::jobs::Kind;
use ombre_release::machine::{HostStatus, Ramp, Release};
use ombre_status::builds as sentences;

use super::Jobs;
use super::request::{AuthorizedRequest, BuildError, Intent};

/// The most Envoys that an error names.
const MOST_NAMED: usize = 5;
/// How long deployments wait for an Envoy, from its disconnection.
const RECONNECT: Millis = Millis::from_secs(120);
/// A hotfix waits this long for requests that show whether an undo has to be reverted.
const TAKEOVER: Millis = Millis::from_secs(30);
/// A slot gets no users while its store is further behind the sync log.
const SYNC_LAG: Millis = Millis::from_secs(5);

impl Jobs<'_> {
    /// Checks a command that the slots allow against the Envoys, the overrides and the release group.
    pub(super) fn check_build(
        &self,
        compiled: &Compiled,
        (slots, after): (&Slots, &Slots),
        signed: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let AuthorizedRequest {
            service, request, ..
        } = signed;
        let spec = compiled.policy.planned_release_of(service);
        let spec = spec.ok_or_else(|| BuildError::NoSlots(service.to_owned()))?;
        let build = request.command.build();
        let is_stable = build.is_some() && build == slots.stable.build.as_deref();
        match request.command {
            BuildCommand::Reserve { .. } if request.force => Ok(()),
            // Home serves during a roll, so it is neither vacated nor drained. The release's holds keep a roll from being due.
            BuildCommand::Reserve { .. } if after.is_rolling() => Ok(()),
            BuildCommand::Reserve { .. } => {
                self.check_unused(slots, signed, is_stable)?;
                self.check_drained(slots, signed, &spec)
            }
            BuildCommand::Release { .. } if self.envoys.live().is_empty() => {
                Err(BuildError::NoEnvoy)
            }
            BuildCommand::Release { .. } => {
                if !is_stable && !request.force {
                    // The reservation was forced, or is older than the policy's `home`.
                    if !matches!(slots.usage, Usage::Reserved(_)) {
                        self.check_home(service, slots)?;
                    }
                    self.check_peers((service, &spec), slots, request)?;
                }
                let lag = SYNC_LAG.max(spec.settings.evidence.interval.saturating_mul(3));
                if !request.force
                    && self
                        .sync_logs
                        .lacks_changes(service, self.now().before(lag))
                {
                    return Err(BuildError::Unsynced(slots.spare.name.clone()));
                }
                self.check_reachable(compiled, service, &spec)?;
                self.check_overrides(service, slots)
            }
            BuildCommand::Undo if spec.rules.sync_log => Err(BuildError::SyncLog),
            BuildCommand::Undo
                if !request.force
                    && let Some(slot) = self.overridden_slot(service) =>
            {
                Err(BuildError::LeavesOverride(slot))
            }
            BuildCommand::Undo => self.check_reachable(compiled, service, &spec),
        }
    }

    /// Checks that the spare slot has no users, and is not their way back.
    fn check_unused(
        &self,
        slots: &Slots,
        signed: &AuthorizedRequest,
        is_stable: bool,
    ) -> Result<(), BuildError> {
        let service = &signed.service;
        let is_new = signed.is_new(slots);
        let is_stop = signed.intent == Intent::StopLease;
        let is_urgent = signed.options.is_urgent && !is_stop;
        let now = self.now();
        match self.check_home(service, slots) {
            _ if !is_new => {}
            // A hotfix has had the canary vacated by now, unless home cannot take its users.
            Err(BuildError::NeedsOperator(_)) if is_urgent && signed.intent == Intent::Lease => {}
            Err(BuildError::Homecoming(_)) if is_urgent && slots.is_spare_failing(now) => {}
            checked => checked?,
        }
        if is_stable
            && slots.is_spare_failing(now)
            && let Some(hotfix) = slots
                .job_table()
                .queue()
                .find(|job| job.kind != Kind::Normal)
        {
            return Err(BuildError::Ahead(hotfix.build.clone().unwrap_or_default()));
        }
        match self.check_vacated(service, slots) {
            Err(BuildError::Absent(..)) if is_urgent => {}
            checked => checked?,
        }
        if is_stop {
            self.check_peers_deployed(service)?;
        }
        let trial = self.handle.stable_trial(service).unwrap_or_default();
        let unserved = if slots.is_on_trial(self.now()) {
            trial.unserved()
        } else {
            None
        };
        if let Some(count) = trial.failing().or(unserved) {
            if is_stop {
                return Err(BuildError::NeedsOperator(sentences::failed(slots, count)));
            } else if is_stable && slots.can_undo() {
                if let Some(blame) = self.handle.blame(service) {
                    let blamed = blame.advice(&sentences::failed(slots, count));
                    return Err(BuildError::NeedsOperator(format!(
                        "{blamed}, and then rerun this job"
                    )));
                }
                return Err(BuildError::Failing(
                    sentences::failed(slots, count),
                    sentences::undo_line(service, slots),
                ));
            }
        }
        let decided = slots.changed_at().after(TAKEOVER);
        if is_urgent
            && is_new
            && slots.is_on_trial(now)
            && slots.can_undo()
            && !trial.is_proven()
            && now < decided
        {
            return Err(BuildError::Kept(slots.spare.name.clone(), decided));
        }
        let is_going_back = !is_new && !is_stable;
        match slots.kept_until(self.release(service), trial.is_proven()) {
            Some(until) if until > self.now() && !is_going_back && !is_urgent => {
                Err(BuildError::Kept(slots.spare.name.clone(), until))
            }
            _ => Ok(()),
        }
    }

    /// A smoke test starts once every Envoy knows its token. A filter that cannot monitor is too old for that, and would
    /// send the test to the stable build.
    pub(super) fn check_token_is_known(
        &self,
        revision: Option<Revision>,
    ) -> Result<(), BuildError> {
        if self.envoys.live().is_empty() {
            return Err(BuildError::NoEnvoy);
        }

        let present = [Presence::Serving, Presence::Silent];
        let names = behind(&self.envoys.list(), revision, &present).unwrap_or_else(|| {
            let monitors = self.handle.monitors.read();
            Vec::from_iter(monitors.unconfirmed().take(MOST_NAMED)).join(", ")
        });
        match names.is_empty() {
            true => Ok(()),
            false => Err(BuildError::TokenPending(names)),
        }
    }

    /// Requests that filters do not count get the whole time.
    fn check_drained(
        &self,
        slots: &Slots,
        signed: &AuthorizedRequest,
        spec: &ReleaseSpec,
    ) -> Result<(), BuildError> {
        let Some(vacated) = slots.vacated_at() else {
            return Ok(());
        };
        let until = vacated.after(signed.options.drain);
        let is_drained = spec.rules.ramp != Ramp::Unguarded
            && !slots.has_uncounted_requests()
            && self
                .handle
                .signals(&signed.service)
                .is_drained(&slots.spare, vacated);
        if is_drained || self.now().max(vacated) >= until {
            Ok(())
        } else {
            Err(BuildError::Draining(slots.spare.name.clone(), until))
        }
    }

    /// Whether the canary has users, or another job has got it or must not wait for a stop command.
    pub(super) fn is_canary_in_use(&self, signed: &AuthorizedRequest, slots: &Slots) -> bool {
        slots.is_away()
            || slots.is_rolling()
            || slots
                .job_table()
                .queue()
                .any(|job| job.kind != Kind::Normal)
            || match &slots.usage {
                Usage::Reserved(reservation) => reservation.owner != signed.request.owner,
                Usage::Candidate { .. } => !slots
                    .own(self.release(&signed.service))
                    .is_some_and(Release::is_out),
                Usage::Free | Usage::Previous => false,
            }
    }

    /// Stopping a failed build ends its release, which [`Self::check_peers`] needs while its group is being deployed.
    fn check_peers_deployed(&self, service: &str) -> Result<(), BuildError> {
        let Some(group) = self
            .fleet
            .member(service)
            .and_then(|it| it.spec.rules.group.as_deref())
        else {
            return Ok(());
        };
        let (compiled, _) = self.slots(service)?;
        for (peer, _) in compiled
            .policy
            .with_slots()
            .filter(|(_, own)| *own == Some(group))
        {
            let (_, slots) = self.slots(peer)?;
            if let Some(job) = slots.job_table().holder() {
                return Err(BuildError::leased(peer, &format!("`{peer}`"), job));
            }
        }
        Ok(())
    }

    /// Home gets no build before its promotion.
    fn check_home(&self, service: &str, slots: &Slots) -> Result<(), BuildError> {
        if !slots.is_away() {
            Ok(())
        } else if slots.can_undo() && self.runners.is_expected_home(service, slots, self.now())
            || slots.job_table().is_regrouping(self.now())
        {
            Err(BuildError::Homecoming(slots.names().stable))
        } else {
            Err(BuildError::NeedsOperator(sentences::away(service, slots)))
        }
    }

    /// An Envoy that is cut off keeps routing by its last decisions. One that has closed its connections has probably
    /// ended, but a proxy in between may have closed them.
    fn check_vacated(&self, service: &str, slots: &Slots) -> Result<(), BuildError> {
        let vacated = match slots.serial() {
            Some(_) => self
                .runtimes
                .get(service)
                .and_then(|runtime| runtime.published)
                .or(Some(Revision::new(u64::MAX))),
            None => slots.swapped,
        };
        let mut envoys = self.envoys.list();
        if let Some(names) = behind(&envoys, vacated, &[Presence::Serving, Presence::Silent]) {
            return Err(BuildError::Behind(names));
        }
        let away = |envoy: &Envoy| Millis::from_secs(envoy.last_seen.elapsed().as_secs());
        envoys.retain(|envoy| envoy.presence == Presence::Left && away(envoy) < RECONNECT);
        match behind(&envoys, vacated, &[Presence::Left]).zip(envoys.iter().map(away).min()) {
            Some((names, away)) if slots.job_table().holder().is_none() => Err(BuildError::Absent(
                names,
                self.now().before(away).after(RECONNECT),
            )),
            _ => Ok(()),
        }
    }

    fn check_reachable(
        &self,
        compiled: &Compiled,
        service: &str,
        spec: &ReleaseSpec,
    ) -> Result<(), BuildError> {
        let cluster = spec.candidate_cluster.clone();
        match self
            .publisher
            .hosts()
            .of(&compiled.policy, [(service, spec)])
            .get(service)
        {
            None | Some(HostStatus::Available) => Ok(()),
            Some(HostStatus::NoCluster) => Err(BuildError::NoCluster(cluster)),
            Some(HostStatus::NoHealthyHost | HostStatus::NoEndpoint) => {
                Err(BuildError::NoHost(cluster))
            }
        }
    }

    /// Such an override has no effect between releases, and so is easily forgotten.
    fn check_overrides(&self, service: &str, slots: &Slots) -> Result<(), BuildError> {
        let active = self.publisher.status().active;
        let own = active
            .as_ref()
            .and_then(|active| active.deciders.overrides.services.get(service));
        let found = own
            .into_iter()
            .flat_map(|own| &own.degraded)
            .find(|(_, to)| **to == slots.spare.name);
        found.map_or(Ok(()), |(from, _)| {
            Err(BuildError::Overridden(from.clone()))
        })
    }

    /// A build probably needs the one that it failed back with, and one that failed while it was being deployed.
    fn check_peers(
        &self,
        (service, spec): (&str, &ReleaseSpec),
        slots: &Slots,
        request: &BuildRequest,
    ) -> Result<(), BuildError> {
        let cause = self
            .release(service)
            .and_then(|release| release.followed.as_deref())
            .filter(|_| request.retry);
        let needed = self.fleet.members().find(|(name, peer)| {
            let is_peer = spec.rules.group.is_some() && peer.spec.rules.group == spec.rules.group;
            is_peer
                && peer
                    .release
                    .failed
                    .is_some_and(|failed| cause == Some(name) || slots.was_reserved_at(failed))
        });
        needed.map_or(Ok(()), |(peer, _)| {
            Err(BuildError::PeerOut(peer.to_owned()))
        })
    }

    /// A member's build that came after the one that is undone probably needs it. `peers` go back too.
    pub(super) fn check_later_builds(
        &self,
        compiled: &Compiled,
        service: &str,
        peers: &[&str],
    ) -> Result<(), BuildError> {
        let builds = &compiled.slots.builds;
        let mut all = compiled.policy.with_slots();
        let group = all
            .find(|(name, _)| *name == service)
            .and_then(|(_, group)| group);
        let undone = builds.get(service).filter(|it| it.usage == Usage::Previous);
        let Some(promoted) = group.and(undone).and_then(Slots::promoted_at) else {
            return Ok(());
        };
        let later = compiled.policy.with_slots().find(|(name, own)| {
            let is_later =
                |slots: &Slots| slots.testable().is_some() || slots.promoted_at() >= Some(promoted);
            *own == group
                && *name != service
                && !peers.contains(name)
                && builds.get(*name).is_some_and(is_later)
        });
        later.map_or(Ok(()), |(name, _)| {
            Err(BuildError::PeerAhead(name.to_owned()))
        })
    }
}

/// Refuses `--stop` before the job deploys anything.
pub(super) fn check_stoppable(
    compiled: &Compiled,
    signed: &AuthorizedRequest,
) -> Result<(), BuildError> {
    let policy = &compiled.policy;
    let has_sync_log = || {
        policy
            .planned_release_of(&signed.service)
            .is_some_and(|it| it.rules.sync_log)
    };
    if signed.options.stops && (!policy.has_home(&signed.service) || has_sync_log()) {
        return Err(BuildError::NeverStopped);
    }
    Ok(())
}

/// The names of the Envoys with such a presence whose decisions are older than a revision.
pub fn behind(
    envoys: &[Envoy],
    revision: Option<Revision>,
    presence: &[Presence],
) -> Option<String> {
    let behind = envoys.iter().filter(|it| {
        presence.contains(&it.presence) && !it.replaced && it.applied.decisions < revision
    });
    let names = Vec::from_iter(behind.take(MOST_NAMED).map(|envoy| envoy.id.to_string()));
    (!names.is_empty()).then(|| names.join(", "))
}
