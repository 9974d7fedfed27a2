//! Whether a slot is ready, and whether it has drained. Filters repeat their signals in every report, so a signal that
//! has stopped while the reports go on holds for no Envoy.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{Signal, SmokeAnswer, build_tag};
use ombre_plan::probe::ProbeRequest;
use ombre_plan::smoke::SmokeToken;
use serde::{Deserialize, Serialize};

use super::slot::Slot;
use crate::duration::{Millis, Moment};
use crate::fleet::Member;

/// Every Envoy repeats a signal within this time.
const REPEATED: Millis = Millis::new(900);
const REMEMBERED: Millis = Millis::from_secs(10);

/// The probes of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probing {
    /// When they began.
    pub since: Moment,
    /// Their call.
    pub request: ProbeRequest,
    /// Whether they call the stable slot as well as the spare one.
    pub includes_stable: bool,
}

/// The result of a probe over all Envoys that have the slot's cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Readiness {
    /// None of them probes.
    #[default]
    Unknown,
    /// Not all of them have reached it.
    Unready,
    /// All have.
    Ready,
}

/// The recent signals of a service.
#[derive(Debug, Clone, Default)]
pub struct Signals {
    heard: BTreeMap<Signal, Moment>,
    /// By probe and `node.id`, when that Envoy was last unready. Kept only where several report.
    unready: BTreeMap<(u32, String), Moment>,
    /// The last tick at which reports were missing.
    incomplete: Option<Moment>,
    /// When a pin last kept a request from the candidate. On a quiet service, the next one may take minutes.
    pinned: Option<Moment>,
    ticked: Moment,
}

impl Probing {
    /// The probe after a deployment.
    #[must_use]
    pub const fn of_spare(request: ProbeRequest, since: Moment) -> Self {
        Self {
            since,
            request,
            includes_stable: false,
        }
    }

    /// The probes that tell whether the stable slot has died while the spare one lives.
    #[must_use]
    pub fn of_both(since: Moment) -> Self {
        Self {
            since,
            request: ProbeRequest::default(),
            includes_stable: true,
        }
    }

    /// The ID of a slot's probe.
    #[must_use]
    pub fn id(&self, slot: &Slot) -> u32 {
        build_tag(Some(&format!("{} {}", slot.name, self.since.unix_millis())))
    }
}

impl Signals {
    /// Adds a tick. It `is_complete` if every reporting Envoy was heard.
    pub fn observe(
        &mut self,
        signals: impl Iterator<Item = Signal>,
        is_complete: bool,
        now: Moment,
    ) {
        self.heard.retain(|_, at| now.since(*at) < REMEMBERED);
        self.heard.extend(signals.map(|signal| (signal, now)));
        if self.heard.get(&Signal::Pinned) == Some(&now) {
            self.pinned = Some(now);
        }
        if !is_complete || self.incomplete.is_none() {
            self.incomplete = Some(now);
        }
        self.ticked = now;
    }

    /// Adds which Envoy has sent each signal of the last tick.
    pub fn observe_envoys<'n>(&mut self, signals: impl Iterator<Item = (&'n str, Signal)>) {
        let now = self.ticked;
        self.unready.retain(|_, at| now.since(*at) < REMEMBERED);
        for (node, signal) in signals {
            match signal {
                Signal::Unready(id) => self.unready.insert((id, node.to_owned()), now),
                Signal::Ready(id) => self.unready.remove(&(id, node.to_owned())),
                _ => None,
            };
        }
    }

    /// Whether some Envoy finds a slot ready.
    #[must_use]
    pub fn is_ready_somewhere(&self, probing: &Probing, slot: &Slot) -> bool {
        self.is_repeated(Signal::Ready(probing.id(slot)))
    }

    /// The `node.id`s of the Envoys at which a slot is unready, if it is ready at others.
    #[must_use]
    pub fn unready_envoys(&self, probing: &Probing, slot: &Slot) -> Vec<String> {
        if !self.is_ready_somewhere(probing, slot) {
            return Vec::new();
        }
        let own = probing.id(slot);
        let unready = self.unready.keys().filter(|(id, _)| *id == own);
        unready.map(|(_, node)| node.clone()).collect()
    }

    /// Whether a slot passes its probe wherever it answers, but some Envoy or host is cut off.
    #[must_use]
    pub fn is_partly_ready(&self, probing: &Probing, slot: &Slot) -> bool {
        let own = probing.id(slot);
        let has_wrong_answer = self.heard.keys().any(|signal| {
            matches!(signal, Signal::ProbeStatus(id, status) if *id == own && !Signal::NO_ANSWER.contains(status))
                && self.is_repeated(*signal)
        });
        self.is_repeated(Signal::Unready(own))
            && (self.is_ready_somewhere(probing, slot)
                || self.is_repeated(Signal::PartlyReady(own)))
            && !has_wrong_answer
    }

    /// The result of a slot's probe.
    #[must_use]
    pub fn readiness(&self, probing: &Probing, slot: &Slot) -> Readiness {
        let unready = Signal::Unready(probing.id(slot));
        let has_succeeded = self.heard.contains_key(&Signal::Ready(probing.id(slot)));
        if has_succeeded && self.has_stopped(unready, probing.since) {
            Readiness::Ready
        } else if has_succeeded || self.heard.contains_key(&unready) {
            Readiness::Unready
        } else {
            Readiness::Unknown
        }
    }

    /// The status of the last call that failed for a slot's probe, if a filter has reported one.
    #[must_use]
    pub fn last_status(&self, probing: &Probing, slot: &Slot) -> Option<u16> {
        let own = probing.id(slot);
        let statuses = self.heard.iter().filter_map(|(signal, at)| match signal {
            Signal::ProbeStatus(id, status) if *id == own => Some((at, *status)),
            _ => None,
        });
        statuses.max().map(|(_, status)| status)
    }

    /// Whether another build than the deployed one answers at a slot.
    #[must_use]
    pub fn is_stale(&self, probing: &Probing, slot: &Slot) -> bool {
        self.is_repeated(Signal::Stale(probing.id(slot)))
    }

    /// Whether a slot refuses more calls than the other one, so that it is worth waiting for.
    #[must_use]
    pub fn is_starting(&self, probing: &Probing, slot: &Slot) -> bool {
        self.is_repeated(Signal::Starting(probing.id(slot)))
    }

    /// Whether a slot still has open streams.
    #[must_use]
    pub fn has_streams(&self, slot: &Slot) -> bool {
        self.is_repeated(Signal::streaming(&slot.name))
    }

    /// Whether no Envoy reaches a slot.
    #[must_use]
    pub fn is_dead(&self, probing: &Probing, slot: &Slot) -> bool {
        self.readiness(probing, slot) == Readiness::Unready
            && self.has_stopped(Signal::Ready(probing.id(slot)), probing.since)
    }

    /// Whether the requests of a slot have ended, which lost its users at that time.
    #[must_use]
    pub fn is_drained(&self, slot: &Slot, vacated: Moment) -> bool {
        self.has_stopped(Signal::busy(&slot.name), vacated)
    }

    /// Whether pins have kept requests from the candidate since this release got its first users.
    #[must_use]
    pub fn has_pinned_during(&self, member: &Member) -> bool {
        self.pinned > member.has_users_since
    }

    pub(super) fn smoke_answers(&self, token: &SmokeToken) -> Vec<SmokeAnswer> {
        let answers = self.heard.keys().filter_map(|signal| match signal {
            Signal::Smoke(id, answer) if *id == token.id() => Some(*answer),
            _ => None,
        });
        answers.collect()
    }

    /// Whether every Envoy has reported what happened until then.
    pub(super) fn is_complete_since(&self, since: Moment) -> bool {
        self.incomplete
            .is_some_and(|last| self.ticked.since(last.max(since)) >= REPEATED)
    }

    /// Allows for one late report.
    pub(super) fn is_repeated(&self, signal: Signal) -> bool {
        let last = self.heard.get(&signal);
        last.is_some_and(|at| self.ticked.since(*at) <= REPEATED.saturating_mul(2))
    }

    fn has_stopped(&self, signal: Signal, since: Moment) -> bool {
        let last = self.heard.get(&signal).copied().unwrap_or_default();
        self.is_complete_since(last.max(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_is_partly_ready_unless_it_answers_wrongly() {
        let slot = Slot {
            name: "canary".to_owned(),
            cluster: "shop_canary".to_owned(),
            build: None,
        };
        let probing = Probing::of_both(Moment::default());
        let id = probing.id(&slot);
        for (other, status, is_partly_ready, named) in [
            (Signal::Ready(id), 503, true, &["b"][..]),
            (Signal::Ready(id), 200, false, &["b"]),
            (Signal::PartlyReady(id), 504, true, &[]),
            (Signal::Unready(id), 503, false, &[]),
        ] {
            let heard = [
                ("a", other),
                ("b", Signal::Unready(id)),
                ("b", Signal::ProbeStatus(id, status)),
            ];
            let mut signals = Signals::default();
            signals.observe(heard.into_iter().map(|(_, it)| it), true, Moment::default());
            signals.observe_envoys(heard.into_iter());
            assert_eq!(signals.is_partly_ready(&probing, &slot), is_partly_ready);
            assert_eq!(signals.unready_envoys(&probing, &slot), named);
        }
    }

    #[test]
    fn slot_is_ready_when_no_envoy_says_otherwise() {
        let slot = Slot {
            name: "canary".to_owned(),
            cluster: "shop_canary".to_owned(),
            build: None,
        };
        let at = |second| Moment::default().after(Millis::from_secs(second));
        let probing = Probing::of_both(at(1));
        let yes = Signal::Ready(probing.id(&slot));
        let no = Signal::Unready(probing.id(&slot));
        let earlier = Signal::Ready(Probing::of_both(at(0)).id(&slot));
        let mut signals = Signals::default();
        for (second, heard, is_complete, expected, is_dead) in [
            (2, vec![earlier], true, Readiness::Unknown, false),
            (3, vec![no], true, Readiness::Unready, true),
            (4, vec![yes, no], true, Readiness::Unready, false),
            (5, vec![yes], false, Readiness::Unready, false),
            (6, vec![yes], true, Readiness::Ready, false),
        ] {
            signals.observe(heard.into_iter(), is_complete, at(second));
            assert_eq!(
                signals.readiness(&probing, &slot),
                expected,
                "at {second} s"
            );
            assert_eq!(signals.is_dead(&probing, &slot), is_dead, "at {second} s");
        }
    }
}
