//! Fetches documents from the controller with two long polls, one per kind. There is one poller per Envoy.
//! It checks each document, and delivers it to the workers. Nothing restarts a poller
//! that panicked, so it must survive every response of the controller, and none at all.

use std::time::Duration;

use ombre_plan::document::{FORMAT, Kind, Revision, open, split};
use ombre_plan::plan::{Plan, slot_note};
use ombre_plan::switches::Switches;

use crate::config::{PollerConfig, Token, authority};
use crate::documents::LatestRevisions;
use crate::host::{Counters, Entropy, HttpCalls, Timer};
use crate::metrics::{FilterEvent, FilterMetrics};
use crate::startup::LastKnown;

mod poll;
mod workers;

use poll::Poll;
pub use workers::{Workers, WorkersReport};

const FIRST_TICK: Duration = Duration::from_millis(1);
const TICK_MS: u64 = 1000;
/// The time between two looks at the workers after a new document: writes may be refused until the controller
/// knows that they run it.
const LOOK_MS: u64 = 20;
/// The controller answers 304 after 30 s. After this time it is gone.
const TIMEOUT: Duration = Duration::from_secs(45);

/// The poller and its host.
#[derive(Debug)]
pub struct Poller<H, W> {
    host: H,
    config: PollerConfig,
    /// Envoy's node id. Several Envoys may have the same one.
    node: String,
    /// The active switches, in one line.
    switches: String,
    /// The policy's note on which slots are stable.
    slots: String,
    /// The value of the header, if the configuration has a token.
    authorization: Option<String>,
    /// Differs between processes with one node id, and changes when Envoy restarts.
    instance: u64,
    /// The instance of the process that this one has hot-restarted.
    predecessor: Option<u64>,
    /// The number of the last call, by which the controller sees that one has overtaken another. It begins at the time in
    /// microseconds, above those of an earlier poller.
    sequence: u64,
    metrics: FilterMetrics,
    polls: [Poll; 2],
    workers: W,
    /// The workers at the last look.
    report: WorkersReport,
    rejected: u64,
    /// The report that the controller has.
    reported: Option<WorkersReport>,
    /// The call that reports a change while both polls wait: its token, and when it was sent.
    report_call: Option<(u32, u64)>,
    refreshed_ms: u64,
    /// When the last document came. Zero when the controller knows that the workers run it.
    received_ms: u64,
    period: Duration,
    last_known: LastKnown,
}

impl<H: Timer + HttpCalls + Counters + Entropy, W: Workers<H>> Poller<H, W> {
    /// A poller that continues from the documents that the workers have. The controller gets `node`, Envoy's node
    /// id, and the active switches.
    pub fn new(host: H, workers: W, config: PollerConfig, node: &str, switches: &Switches) -> Self {
        let latest = workers.delivered(&host);
        let metrics = FilterMetrics::define(&host);
        let instance = workers.instance(&host, u128::from_le_bytes(host.entropy()) as u64);
        // Envoy first runs a new configuration in a throw-away VM and cancels its calls. That VM never
        // ticks, so the first poll waits for the first tick.
        host.tick_every(FIRST_TICK);
        let authorization = config.token.as_ref();
        let authorization = authorization.map(|Token(token)| format!("Bearer {token}"));
        Self {
            sequence: host.now_us(),
            slots: repeated_note(&workers.inherited_policy(&host).unwrap_or_default()),
            host,
            config,
            authorization,
            node: header_text(node),
            switches: header_text(&switches.describe()),
            instance,
            predecessor: None,
            metrics,
            polls: [Kind::Policy, Kind::Decisions].map(|kind| Poll::new(kind, latest.of(kind))),
            workers,
            report: WorkersReport::default(),
            rejected: 0,
            reported: None,
            report_call: None,
            refreshed_ms: 0,
            received_ms: 0,
            period: FIRST_TICK,
            last_known: LastKnown::Done,
        }
    }

    /// The same, which takes the last-known documents if it has no policy and the controller does not answer.
    #[must_use]
    pub const fn with_last_known(mut self) -> Self {
        self.last_known = LastKnown::Wanted;
        self
    }

    /// Whether the workers have got a policy.
    pub fn has_policy(&self) -> bool {
        self.polls
            .iter()
            .any(|poll| poll.kind == Kind::Policy && poll.after > Revision::default())
    }

    /// Its host.
    pub const fn host(&self) -> &H {
        &self.host
    }

    /// The time between two ticks that it asked for last.
    pub const fn period(&self) -> Duration {
        self.period
    }

    /// Sends the polls that are due, refreshes the workers, and reports changes of them.
    pub fn on_tick(&mut self) {
        let now = self.host.now_ms();
        if now.abs_diff(self.refreshed_ms) >= self.longest_wait(now) {
            self.refreshed_ms = now;
            self.report = self.workers.report(&self.host);
        }
        self.find_predecessor();
        self.send_due(now);
        self.ask_last_known(now);
        self.report_changes(now);
        self.set_timer(now);
    }

    /// Handles the response to a call. `status` is the value of `:status`, empty for a broken call.
    pub fn on_response(&mut self, token: u32, status: &[u8], body: impl FnOnce() -> Vec<u8>) {
        let now = self.host.now_ms();
        let is_report = |(reporting, _)| reporting == token;
        if self.report_call.is_some_and(is_report) {
            self.report_call = None;
            if status != b"200" {
                self.reported = None;
            }
        } else if self.last_known == LastKnown::Asked(token) {
            self.last_known = LastKnown::Done;
            if status == b"200" && !self.has_policy() {
                self.receive_last_known(&body(), now);
            }
        } else if let Some(poll) = self.polls.iter().find(|poll| poll.waits_for(token)) {
            let kind = poll.kind;
            if status == b"200" && self.receive(kind, body()) {
                self.poll(kind).repeat(now);
                self.send_due(now);
            } else if status == b"304" {
                self.poll(kind).repeat_after_wait(now);
                self.send_due(now);
            } else {
                // A call also fails when Envoy ends, and then it takes no new one. The timer sends what is due.
                self.back_off(kind, now);
            }
        }
        self.set_timer(now);
    }

    fn poll(&mut self, kind: Kind) -> &mut Poll {
        let [policy, decisions] = &mut self.polls;
        match kind {
            Kind::Policy => policy,
            Kind::Decisions => decisions,
        }
    }

    /// Nothing else tells a hot restart from a second Envoy with the same `node.id`.
    fn find_predecessor(&mut self) {
        if self.predecessor.is_none() {
            self.predecessor = self.host.inherit_gauge("ombre_instance", self.instance);
            self.reported.take_if(|_| self.predecessor.is_some());
        }
    }

    fn ask_last_known(&mut self, now: u64) {
        if self.has_policy() {
            self.last_known = LastKnown::Done;
        } else if self
            .last_known
            .is_due(now, self.polls.iter().any(Poll::has_failed))
        {
            self.last_known = LastKnown::ask(&self.host, &self.config.cluster);
        }
    }

    fn receive_last_known(&mut self, joined: &[u8], now: u64) {
        let pair = match split(joined) {
            Ok(pair) => pair,
            Err(error) => return log::warn!("the last-known documents were rejected: {error}"),
        };
        log::info!("the controller does not answer: using the last-known documents");
        self.workers.lapse(&self.host);
        for (kind, sealed) in [
            (Kind::Policy, pair.policy),
            (Kind::Decisions, pair.decisions),
        ] {
            self.receive(kind, sealed.to_vec());
            // A pending poll would return the same document again.
            if self.poll(kind).is_waiting() {
                self.poll(kind).repeat(now);
            }
        }
    }

    /// Whether the response was a newer document, which the workers now have.
    fn receive(&mut self, kind: Kind, sealed: Vec<u8>) -> bool {
        let poll = self.poll(kind);
        match open(&sealed) {
            Ok(document) if document.kind == kind && document.revision > poll.after => {
                let revision = document.revision;
                poll.after = revision;
                if kind == Kind::Policy {
                    self.slots = repeated_note(&sealed);
                }
                self.received_ms = self.host.now_ms();
                self.workers
                    .deliver(&self.host, &self.metrics, kind, revision, sealed);
                return true;
            }
            Ok(document) => poll.warn_rejected(format_args!(
                "it contains {} {}",
                document.kind.name(),
                document.revision
            )),
            Err(error) => poll.warn_rejected(format_args!("{error}")),
        }
        self.rejected += 1;
        self.metrics
            .on(&self.host)
            .event(FilterEvent::DocumentRejected);
        false
    }

    fn back_off(&mut self, kind: Kind, now: u64) {
        self.metrics.on(&self.host).event(FilterEvent::PollFailed);
        let entropy = self.host.entropy();
        if self.poll(kind).back_off(now, entropy) {
            log::warn!(
                "polling cluster `{}` for {} fails; the active documents stay, and the poller tries again",
                self.config.cluster,
                kind.name()
            );
        }
    }

    fn send_due(&mut self, now: u64) {
        for kind in [Kind::Policy, Kind::Decisions] {
            let poll = self.poll(kind);
            if poll.wait(now) > 0 {
                continue;
            }
            let after = poll.after;
            match self.send(kind, after) {
                Some(token) => self.poll(kind).sent(token, now),
                None => self.back_off(kind, now),
            }
        }
    }

    fn send(&mut self, kind: Kind, after: Revision) -> Option<u32> {
        let path = format!("/v1/delivery/{}", kind.name());
        let body = format!("{{\"after\":{after}}}");
        let length = body.len().to_string();
        let workers = self.report.count.to_string();
        let LatestRevisions { policy, decisions } = self.report.applied;
        let applied = format!("{policy}/{decisions}");
        let rejected = self
            .rejected
            .saturating_add(self.report.rejected)
            .to_string();
        self.reported = Some(self.report);
        self.sequence += 1;
        let (format, sequence) = (FORMAT.to_string(), self.sequence.to_string());
        let crashed = self.workers.crashed();
        let name = |instance: u64| format!("{instance:016x}");
        let (instance, predecessor) = (name(self.instance), self.predecessor.map(name));
        let mut headers = vec![
            (":method", "POST"),
            (":path", &path),
            (":authority", authority(&self.config.cluster)),
            ("content-type", "application/json"),
            // Without it Envoy sends the body of a module in chunks.
            ("content-length", &length),
            ("x-ombre-format", &*format),
            ("x-ombre-filter", W::FILTER.name()),
            ("x-ombre-node", self.node.as_str()),
            ("x-ombre-instance", &instance),
            ("x-ombre-sequence", &sequence),
            ("x-ombre-workers", &workers),
            ("x-ombre-applied", &applied),
            ("x-ombre-switches", &self.switches),
            ("x-ombre-rejected", &rejected),
            ("x-ombre-release", env!("CARGO_PKG_VERSION")),
            ("x-ombre-routing", "match"),
            ("x-ombre-slots", &self.slots),
        ];
        for (name, value) in [
            ("authorization", self.authorization.as_deref()),
            ("x-ombre-crashed", crashed.as_deref()),
            ("x-ombre-predecessor", predecessor.as_deref()),
        ] {
            headers.extend(value.map(|value| (name, value)));
        }
        self.host
            .send(&self.config.cluster, &headers, &body, TIMEOUT)
    }

    /// Every poll carries the state of the workers, but the next poll may be 30 s away. When that state
    /// changes in between, this sends a poll for any revision, which the controller answers at once. The
    /// document that it returns is already known.
    fn report_changes(&mut self, now: u64) {
        let is_lost = |(_, since): (u32, u64)| now.abs_diff(since) > poll::LOST_MS;
        let is_reporting = self.report_call.is_some_and(|call| !is_lost(call));
        let has_decisions = self.workers.delivered(&self.host).decisions > Revision::default();
        if is_reporting
            || !has_decisions
            || self.reported == Some(self.report)
            || !self.polls.iter().all(Poll::is_waiting)
        {
            return;
        }
        self.received_ms = 0;
        self.report_call = self
            .send(Kind::Decisions, Revision::default())
            .map(|token| (token, now));
    }

    /// The longest time until the next look at the workers.
    const fn longest_wait(&self, now: u64) -> u64 {
        let is_starting = matches!(self.last_known, LastKnown::Waiting(_));
        match is_starting || now.abs_diff(self.received_ms) < TICK_MS {
            true => LOOK_MS,
            false => TICK_MS,
        }
    }

    fn set_timer(&mut self, now: u64) {
        let wait = self
            .polls
            .iter()
            .map(|poll| poll.wait(now))
            .min()
            .unwrap_or(TICK_MS);
        let period = Duration::from_millis(wait.clamp(1, self.longest_wait(now)));
        if period != self.period {
            self.period = period;
            self.host.tick_every(period);
        }
    }
}

#[inline(never)]
fn repeated_note(policy: &[u8]) -> String {
    let note = slot_note(policy);
    note.get(..Plan::LONGEST_NOTE).unwrap_or(note).to_owned()
}

/// Replaces what a header value must not contain: a node id may contain anything.
fn header_text(text: &str) -> String {
    let replace = |c: char| {
        if c == ' ' || c.is_ascii_graphic() {
            c
        } else {
            '_'
        }
    };
    text.chars().take(256).map(replace).collect()
}

#[cfg(test)]
mod tests;
