//! Keeps what filters signal about slots, and acts on it: users go home when a canary dies after its promotion, and open
//! pages move to a candidate that has no other requests.

use ombre_api::new_entry::{BuildDetail, Evacuation};
use ombre_evidence::outcomes::Reported;
use ombre_release::builds::{Probing, Readiness, Signals, Slots, Usage};
use ombre_release::duration::Millis;
use ombre_release::jobs::Stage;
use ombre_status::builds as sentences;
use ombre_store::NewEntry;
use tracing::warn;

use super::{AuthorizedRequest, BuildError, Intent, Jobs};
use crate::{Engine, Handle};

/// A canary that is unreachable for less than this has only restarted.
const RESTART: Millis = Millis::from_secs(3);

/// The same for a canary that still answers.
const LASTING: Millis = Millis::from_secs(10);

impl Handle {
    pub(crate) fn signals(&self, service: &str) -> Signals {
        self.signals
            .read()
            .get(service)
            .cloned()
            .unwrap_or_default()
    }
}

impl Jobs<'_> {
    fn move_pages(&self, service: &str, slots: &Slots) -> Option<Slots> {
        let (member, now) = (self.fleet.member(service)?, self.now());
        let has_pinned = self.handle.signals(service).has_pinned_during(member);
        slots
            .following_outage(member, now)
            .or_else(|| has_pinned.then(|| slots.with_more_moved_pages(member, now))?)
    }

    /// Probes both slots while the canary fails most requests. A canary that answers may share its fault with home, so it
    /// keeps its users, unless a job is about to bring them home anyway.
    fn evacuation(&self, service: &str, slots: &Slots) -> Option<(Slots, Option<NewEntry>)> {
        let now = self.now();
        let table = slots.job_table();
        let is_deploying = table
            .holder()
            .is_some_and(|job| job.stage == Stage::Deploying && job.build == slots.stable.build);
        let is_reserved = match &slots.usage {
            _ if table.holder().is_some() => true,
            Usage::Reserved(reservation) => now < reservation.until,
            _ => false,
        };
        let failing = self.handle.stable_trial(service)?.failing();
        let is_due = (slots.may_evacuate() || slots.is_home_early())
            && (is_deploying || !is_reserved)
            && failing.is_some_and(|count| count.ratio() > 0.5)
            && self.may_swap(service);
        let probing = slots.probing.as_ref().filter(|it| it.includes_stable);
        if is_due != probing.is_some() {
            let mut slots = slots.clone();
            slots.probing = is_due.then(|| Probing::of_both(now));
            return Some((slots, None));
        }
        let probing = probing.filter(|it| now.since(it.since) >= RESTART)?;
        let signals = self.handle.signals(service);
        let is_dead = signals.is_dead(probing, &slots.stable);
        let fault = match is_dead {
            true => "is unreachable",
            false if is_deploying && now.since(probing.since) >= LASTING => "fails most requests",
            false => return None,
        };
        // An Envoy that reaches neither slot must not keep the users of the others on a dead one.
        let is_better = signals.readiness(probing, &slots.spare) == Readiness::Ready
            || is_dead && signals.is_ready_somewhere(probing, &slots.spare);
        if !is_better {
            return None;
        }
        let text = format!(
            "users are back on {}, because {} {fault}",
            slots.spare, slots.stable
        );
        warn!(service, "{text}");
        let alert = sentences::alert("taken_back", &text, now);
        if is_deploying {
            return Some((slots.crossed_over(now), Some(alert)));
        }
        let outcome = if slots.stable.build == slots.spare.build {
            Evacuation::Arrived
        } else {
            Evacuation::Undone
        };
        let detail = BuildDetail {
            evacuation: slots.stable.build.clone().map(outcome),
            ..BuildDetail::default()
        };
        Some((slots.evacuated(now), Some(detail.added_to(alert))))
    }
}

impl Engine {
    pub(crate) fn hear_signals(&self, reported: Option<&Reported>) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let is_complete = reported.is_some_and(Reported::is_current);
        let mut all = self.handle.signals.write();
        for service in compiled.slots.builds.keys() {
            let heard = reported.into_iter().flat_map(|it| it.signals(service));
            let signals = all.entry(service.clone()).or_default();
            signals.observe(heard, is_complete, self.now());
            signals.observe_envoys(
                reported
                    .into_iter()
                    .flat_map(|it| it.signals_by_envoy(service)),
            );
        }
    }

    pub(crate) async fn act_on_signals(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let changes = compiled.slots.builds.iter().filter_map(|(service, slots)| {
            let change = self
                .jobs()
                .evacuation(service, slots)
                .or_else(|| Some((self.jobs().move_pages(service, slots)?, None)))
                .or_else(|| {
                    Some((
                        slots.with_shown_build(self.handle.signals.read().get(service)?)?,
                        None,
                    ))
                });
            Some((service.clone(), change?))
        });
        let changes = changes.collect();
        self.update_builds(compiled, changes).await;
    }

    /// Users who have returned early go back to the canary if home is not ready after its deployment. The usual return
    /// then decides.
    pub(super) async fn leave_unready_home(
        &mut self,
        request: &AuthorizedRequest,
    ) -> Result<(), BuildError> {
        let (_, slots) = self.jobs().slots(&request.service)?;
        let signals = self.handle.signals(&request.service);
        let is_unready =
            |(probing, _)| signals.readiness(&probing, slots.deployed()) == Readiness::Unready;
        if request.intent == Intent::Attended
            && slots.is_home_early()
            && slots.probe().is_some_and(is_unready)
        {
            self.store_slots(&request.service, slots.crossed_over(self.now()))
                .await?;
        }
        Ok(())
    }
}
