//! Runs the guards and the alerts of all versions once. It reads the releases and the policy, and stores nothing.

use std::collections::{BTreeMap, BTreeSet};

use ombre_delivery::policies::publish::ActivePolicy;
use ombre_evidence::outcomes::MISROUTE_TIMEOUT;
use ombre_release::duration::Moment;
use ombre_release::fleet::Fleet;
use ombre_release::health::{HealthSpec, Notice, Oversight, VersionRecord, VersionSpec};
use ombre_runtime::event_bus::BusEvent;
use ombre_status::health::{self as sentences, Subject};
use ombre_store::NewEntry;
use serde_json::json;
use tracing::{info, warn};

use super::Monitors;

pub(super) struct Guards<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) active: &'a ActivePolicy,
    pub(super) now: Moment,
}

/// The next record of a version.
pub(super) struct Change {
    pub(super) service: String,
    pub(super) version: String,
    pub(super) record: VersionRecord,
    notices: Vec<Notice>,
}

impl Guards<'_> {
    pub(super) fn next_records(&self, monitors: &mut Monitors) -> Vec<Change> {
        let (now, none) = (self.now, VersionRecord::default());
        let mut changes = Vec::new();
        let lasting = monitors.misroutes.lasting().into_keys();
        let unreached =
            BTreeSet::from_iter(lasting.map(|it| (it.service.clone(), it.version.clone())));
        for (service, monitored) in &mut monitors.services {
            let records = self.active.compiled.slots.health.get(service);
            for version in monitored.health.spec().versions.clone() {
                let spec = monitored.health.spec();
                let oversight = match self.oversight(service, &version.name, spec) {
                    Oversight::Own if self.is_compared(&version) => Oversight::Compared,
                    oversight => oversight,
                };
                let version = version.name;
                let stored = records.and_then(|it| it.get(&version)).unwrap_or(&none);
                let mut next = monitored.health.step(&version, stored, oversight, now);
                // What the release of a candidate asks of filters travels with its record.
                let member = self.fleet.member(service);
                let own = member.filter(|it| it.attempt.candidate == version);
                let asked = own.map(|it| (it.asked_keys(), it.reconnects()));
                let asked = asked.unwrap_or_default();
                if (&asked.0, &asked.1) != (&stored.asked_keys, &stored.reconnects) {
                    let (record, _) = next.get_or_insert_with(|| (stored.clone(), Vec::new()));
                    (record.asked_keys, record.reconnects) = asked;
                }
                let heavy_users =
                    own.map_or_else(Vec::new, |it| it.heavy_users(&stored.heavy_users));
                if heavy_users != stored.heavy_users {
                    let (record, _) = next.get_or_insert_with(|| (stored.clone(), Vec::new()));
                    record.heavy_users = heavy_users;
                }
                // After a restart, the evidence of an alerted Envoy has yet to come.
                let is_unreached = unreached.contains(&(service.clone(), version.clone()))
                    || stored.is_unreached && now.since(monitored.since) < MISROUTE_TIMEOUT;
                if is_unreached != stored.is_unreached {
                    let (record, notices) =
                        next.get_or_insert_with(|| (stored.clone(), Vec::new()));
                    record.is_unreached = is_unreached;
                    notices.extend(is_unreached.then_some(Notice::Unreached));
                }
                monitored.oversight.insert(version.clone(), oversight);
                changes.extend(next.map(|(record, notices)| Change {
                    service: service.clone(),
                    version,
                    record,
                    notices,
                }));
            }
        }
        changes
    }

    /// Whether it is a member whose release is under way, and waits for no operator.
    fn is_compared(&self, version: &VersionSpec) -> bool {
        let member = version.member.as_ref();
        let release = member
            .and_then(|it| self.fleet.member(&it.service))
            .map(|it| &it.release);
        release.is_some_and(|it| it.has_users() && !it.holds_the_next() && !it.record.stalled)
    }

    fn oversight(&self, service: &str, version: &str, spec: &HealthSpec) -> Oversight {
        let decided = self.active.decided.decisions.services.get(service);
        let is_rerouted = |version| decided.is_some_and(|it| it.degraded.contains_key(version));
        let overrides = self.active.deciders.overrides.services.get(service);
        let is_kept =
            overrides.is_some_and(|it| it.degraded.get(version).is_some_and(|to| to == version));
        let member = self
            .fleet
            .member(service)
            .filter(|it| it.release.has_users());
        let is_judged = member.is_some_and(|member| {
            // A release without a deadline looks at its stable version only when the candidate fails too.
            let judges_stable = member.terms.within.is_some()
                || member.release.shared_fault.is_some()
                || member.release.stable_failed.is_some();
            member.attempt.candidate == version || member.attempt.stable == version && judges_stable
        });
        // The failover's alert then says that its target is full, and nobody should look for a fault in it.
        let records = self.active.compiled.slots.health.get(service);
        let is_overloaded = records
            .into_iter()
            .flatten()
            .filter(|(failing, _)| spec.target_of(failing) == version)
            .filter_map(|(_, record)| record.episode())
            .any(|it| it.may_overload_stable(self.now));
        if is_judged || is_overloaded || is_rerouted(version) {
            Oversight::Other
        } else if is_kept || is_rerouted(spec.target_of(version)) {
            Oversight::Kept
        } else {
            Oversight::Own
        }
    }

    /// The alerts for the history by service, and the events of the moves that are no alert.
    pub(super) fn notices(
        &self,
        monitors: &Monitors,
        changes: &[Change],
    ) -> (BTreeMap<String, Vec<NewEntry>>, Vec<BusEvent>) {
        let (mut alerts, mut events) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        let now = self.now;
        for Change {
            service,
            version,
            notices,
            ..
        } in changes
        {
            let Some(monitored) = monitors.services.get(service) else {
                continue;
            };
            let monitor = monitored.health.monitor(version);
            let subject = Subject::new(
                (&self.active.compiled.policy, &self.active.compiled.slots),
                monitors.blame(service),
                service,
                monitored.health.spec(),
                version,
            )
            .at_envoys(monitors.failures.culprits(service, version))
            .with_refusals(monitor.and_then(|it| it.refused_moves(now)));
            for notice in notices {
                let text = match notice {
                    Notice::Unreached => monitors
                        .unreached(&self.active.compiled, service, version)
                        .join(". "),
                    _ => sentences::notice(&subject, *notice),
                };
                if let Some(alert) = sentences::alert(&subject, *notice, &text, now) {
                    warn!(service, version, "{text}");
                    alerts.entry(service.clone()).or_default().push(alert);
                } else {
                    info!(service, version, "{text}");
                    events.push(takeover_event(&subject, *notice, &text, now));
                }
            }
        }
        (alerts, events)
    }
}

fn takeover_event(subject: &Subject<'_>, notice: Notice, text: &str, at: Moment) -> BusEvent {
    let data = json!({
        "at": at,
        "service": subject.service,
        "version": subject.version,
        "is_moved": notice != Notice::Returned,
        "detail": { "text": text },
    });
    BusEvent::event("takeover", data)
}
