//! Keeps what filters signal about slots, and acts on it: users go home when a canary dies after its promotion, and open
//! pages move to a candidate that has no other requests.

use ombre_release::builds::{Probing, Readiness, Signals, Slots, Usage};
use ombre_release::duration::Millis;
use tracing::warn;

use crate::evidence::outcomes::Reported;
use crate::policies::compiled::Compiled;
use crate::releases::sentences::builds as sentences;
use crate::releases::{Engine, Handle};
use crate::store::NewEntry;

/// A canary that is unreachable for less than this has only restarted.
const RESTART: Millis = Millis::from_secs(3);

impl Handle {
    pub(crate) fn signals(&self, service: &str) -> Signals {
        self.signals
            .read()
            .get(service)
            .cloned()
            .unwrap_or_default()
    }
}

impl Engine {
    pub(in crate::releases) fn hear_signals(&self, reported: Option<&Reported>) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let is_complete = reported.is_some_and(Reported::is_current);
        let mut all = self.handle.signals.write();
        for service in compiled.slots.builds.keys() {
            let heard = reported.into_iter().flat_map(|it| it.signals(service));
            all.entry(service.clone())
                .or_default()
                .observe(heard, is_complete, self.now());
        }
    }

    pub(in crate::releases) async fn act_on_signals(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let changes = compiled.slots.builds.iter().filter_map(|(service, slots)| {
            let change = self
                .evacuation(&compiled, service, slots)
                .or_else(|| Some((self.move_pages(service, slots)?, None)));
            Some((service.clone(), change?))
        });
        let changes = changes.collect();
        self.update_builds(compiled, changes).await;
    }

    fn move_pages(&self, service: &str, slots: &Slots) -> Option<Slots> {
        let member = self
            .fleet
            .member(service)
            .filter(|_| self.handle.signals(service).has_pinned())?;
        slots.with_more_moved_pages(member, self.now())
    }

    /// Probes both slots while the canary fails most requests. A canary that answers may share its fault with home.
    fn evacuation(
        &self,
        compiled: &Compiled,
        service: &str,
        slots: &Slots,
    ) -> Option<(Slots, Option<NewEntry>)> {
        let now = self.now();
        let is_deploying = match &slots.usage {
            _ if slots.job_table().holder().is_some() => true,
            Usage::Reserved(reservation) => now < reservation.until,
            _ => false,
        };
        let failing = self.handle.stable_trial(service)?.failing();
        let is_due = slots.may_evacuate()
            && !is_deploying
            && failing.is_some_and(|count| count.ratio() > 0.5)
            && self.overridden_slot(service).is_none()
            && !compiled.policy.planned_release_of(service)?.rules.sync_log;
        let probing = slots.probing.as_ref().filter(|it| it.includes_stable);
        if is_due != probing.is_some() {
            let mut slots = slots.clone();
            slots.probing = is_due.then(|| Probing::of_both(now));
            return Some((slots, None));
        }
        let probing = probing.filter(|it| now.since(it.since) >= RESTART)?;
        let signals = self.handle.signals(service);
        if !signals.is_dead(probing, &slots.stable)
            || signals.readiness(probing, &slots.spare) != Readiness::Ready
        {
            return None;
        }
        let text = format!(
            "users are back on {}, because {} is unreachable",
            slots.spare, slots.stable
        );
        warn!(service, "{text}");
        Some((
            slots.evacuated(now),
            Some(sentences::alert("taken_back", &text, now)),
        ))
    }
}
