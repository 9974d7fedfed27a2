//! The probe of a job without a URL. A slot has started once it refuses no more calls than the other slot does, so a host
//! that is down for both holds no job up.
//!
//! A call that times out counts neither way: its machine may be off, or its server may never answer `GET /`.

use std::time::Duration;

use ombre_plan::outcomes::{Batch, Signal};
use ombre_plan::probe::{Probe, Shown};

use crate::host::{CallError, Uploads};

const TIMEOUT: Duration = Duration::from_secs(5);
/// With round robin, a round reaches this many hosts.
const CALLS: u32 = 32;
/// A round makes no more calls after this time.
const SENDING_MS: u64 = 2000;
/// It ends then in any case. Envoy drops calls without a callback when it replaces a configuration.
const LONGEST_MS: u64 = SENDING_MS + 6000;
/// A call waits for the one before it, but only this long.
const PATIENCE_MS: u64 = 100;
const PAUSE_MS: u64 = 500;
/// Users' requests take their turns at the other slot too, so its count is off by a few calls.
const TOLERANCE: u32 = 4;
/// A slot is partly ready for this long after a host has answered.
const ANSWERED_MS: u64 = 12_000;
/// Parts of Envoy's error for a machine that does not answer.
const MACHINE_DOWN: [&str; 2] = ["connection timeout", "No route to host"];

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) probe: Probe,
    stage: Stage,
    /// The round at the other slot, once the slot has refused a call.
    usual: Option<Counts>,
    /// The last round at the slot.
    last: Counts,
    answered_ms: Option<u64>,
    now_ms: u64,
    status: Option<u16>,
    shown: Option<Shown>,
}

#[derive(Debug)]
enum Stage {
    /// No call was made, or this Envoy lacks the cluster.
    Unknown {
        until_ms: u64,
    },
    Paused {
        until_ms: u64,
    },
    Own(Round),
    Other(Round),
    Ready,
}

#[derive(Debug, Default)]
struct Round {
    began_ms: u64,
    sent: u32,
    sent_ms: u64,
    /// The tokens of the calls that have no response yet.
    open: Vec<u32>,
    last_call: Option<u32>,
    counts: Counts,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    answered: u32,
    refused: u32,
    is_stale: bool,
}

impl Survey {
    pub(super) fn new(probe: Probe) -> Self {
        Self {
            probe,
            stage: Stage::Unknown { until_ms: 0 },
            usual: None,
            last: Counts::default(),
            answered_ms: None,
            now_ms: 0,
            status: None,
            shown: None,
        }
    }

    pub(super) fn report(&self, report: &mut Batch) {
        let id = self.probe.id;
        let is_starting = self.last.refused > 0 && self.usual.is_some_and(|it| it.answered > 0);
        let is_partly_ready = self.last.refused > 0
            && self
                .answered_ms
                .is_some_and(|at| self.now_ms.abs_diff(at) < ANSWERED_MS);
        let signals = match self.stage {
            Stage::Unknown { .. } => return,
            Stage::Ready => [Some(Signal::Ready(id)), None, None, None],
            _ => [
                Some(Signal::Unready(id)),
                self.status.map(|it| Signal::ProbeStatus(id, it)),
                is_starting.then_some(Signal::Starting(id)),
                is_partly_ready.then_some(Signal::PartlyReady(id)),
            ],
        };
        let shown = self.shown.map(|it| Signal::shown(it, id));
        for signal in signals.into_iter().flatten().chain(shown) {
            report.signal(&self.probe.service, signal);
        }
    }

    pub(super) fn on_response(&mut self, token: u32, status: &[u8], body: &dyn Fn() -> Vec<u8>) {
        let (round, is_own) = match &mut self.stage {
            Stage::Own(round) => (round, true),
            Stage::Other(round) => (round, false),
            _ => return,
        };
        if round.open.extract_if(.., |it| *it == token).count() == 0 {
            return;
        }
        let is_answer = self.probe.request.accepts(status, body);
        round.counts.answered += u32::from(is_answer);
        round.counts.refused += u32::from(!is_answer && !has_timed_out(status, body));
        if is_own && is_answer {
            self.shown = self
                .probe
                .evidence
                .as_ref()
                .and_then(|it| it.shown(&body()));
            round.counts.is_stale |= self.shown == Some(Shown::Stale);
            self.answered_ms = Some(self.now_ms);
        } else if is_own {
            self.status = str::from_utf8(status).ok().and_then(|it| it.parse().ok());
        }
    }

    /// Ends the round if its result is known, and makes the call that is due.
    pub(super) fn advance(&mut self, host: &impl Uploads) {
        let now_ms = host.now_ms();
        self.now_ms = now_ms;
        let round = || Round {
            began_ms: now_ms,
            ..Round::default()
        };
        let paused = Stage::Paused {
            until_ms: now_ms + PAUSE_MS,
        };
        match &self.stage {
            Stage::Unknown { until_ms } | Stage::Paused { until_ms } => {
                // A clock that is set back must not prolong the pause.
                if !(now_ms + 1..=now_ms + PAUSE_MS).contains(until_ms) {
                    self.stage = Stage::Own(round());
                }
            }
            Stage::Own(own) if self.has_failed(own.counts) => {
                self.last = own.counts;
                let needs_other = self.usual.is_none() && own.counts.refused > 0;
                self.stage = if needs_other {
                    Stage::Other(round())
                } else {
                    paused
                };
            }
            Stage::Own(own) if own.is_over(now_ms) || self.takes_any_answer(own.counts) => {
                self.last = own.counts;
                self.stage = match own.counts.answered {
                    0 => paused,
                    _ => Stage::Ready,
                };
            }
            Stage::Other(other) if other.is_over(now_ms) => {
                self.usual = Some(other.counts);
                self.stage = Stage::Own(round());
            }
            Stage::Own(_) | Stage::Other(_) | Stage::Ready => {}
        }
        self.call_if_due(host);
    }

    fn has_failed(&self, own: Counts) -> bool {
        let allowed = match self.usual.unwrap_or_default() {
            Counts { refused: 0, .. } | Counts { answered: 0, .. } => 0,
            usual => usual.refused * CALLS / (usual.answered + usual.refused) + TOLERANCE,
        };
        own.is_stale || own.refused > allowed && !self.takes_any_answer(own)
    }

    /// The other slot answers no call, so one answer is as good.
    fn takes_any_answer(&self, own: Counts) -> bool {
        own.answered > 0 && self.usual.is_some_and(|it| it.answered == 0)
    }

    fn call_if_due(&mut self, host: &impl Uploads) {
        let (round, cluster) = match &mut self.stage {
            Stage::Own(round) => (round, Some(&self.probe.cluster)),
            Stage::Other(round) => (round, self.probe.reference.as_ref()),
            _ => return,
        };
        let is_waiting = round.last_call.is_some_and(|it| round.open.contains(&it))
            && self.now_ms.abs_diff(round.sent_ms) < PATIENCE_MS;
        if is_waiting || !round.is_sending(self.now_ms) {
            return;
        }
        (round.sent, round.sent_ms) = (round.sent + 1, self.now_ms);
        let call = |cluster: &String| host.call(cluster, &self.probe.headers(), &[], TIMEOUT);
        match cluster.map_or(Err(CallError::NoCluster), call) {
            Ok(token) => round.open.push(*round.last_call.insert(token)),
            Err(CallError::Failed) => round.counts.refused += 1,
            Err(CallError::NoCluster) if cluster != Some(&self.probe.cluster) => round.sent = CALLS,
            Err(CallError::NoCluster) => {
                self.stage = Stage::Unknown {
                    until_ms: self.now_ms + PAUSE_MS,
                };
            }
        }
    }
}

impl Round {
    const fn is_sending(&self, now_ms: u64) -> bool {
        self.sent < CALLS && now_ms.abs_diff(self.began_ms) < SENDING_MS
    }

    /// A refusal comes at once, so the slow calls matter only until one is answered.
    const fn is_over(&self, now_ms: u64) -> bool {
        let has_answer = self.counts.answered > 0 && now_ms.abs_diff(self.sent_ms) >= PATIENCE_MS;
        let is_lost = now_ms.abs_diff(self.began_ms) >= LONGEST_MS;
        !self.is_sending(now_ms) && (self.open.is_empty() || has_answer || is_lost)
    }
}

fn has_timed_out(status: &[u8], body: &dyn Fn() -> Vec<u8>) -> bool {
    let is_machine_down = || {
        let body = body();
        let error = String::from_utf8_lossy(&body);
        MACHINE_DOWN.iter().any(|it| error.contains(it))
    };
    matches!(status, b"504" | b"") || is_machine_down()
}

#[cfg(test)]
mod tests;
