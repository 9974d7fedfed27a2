//! Asks for counters beside the release loop, which never waits for an Envoy: the answer is a message.

use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::envoys::Envoys;
use ombre_evidence::collector::Collector;
use ombre_evidence::statistics::ScrapeRequest;
use ombre_runtime::clock::Clock;
use tokio::sync::mpsc;

use super::Message;

/// A tick waits at most this long for counters; later answers belong to the next one.
const PATIENCE: Duration = Duration::from_millis(400);
/// While an outage is suspected, a tick is divided into this many parts, and each has its samples.
const EARLY_SAMPLES: u32 = 4;
/// The same while filters report, which they do at once when requests fail.
const EARLY_REPORTS: u32 = 10;

/// A tick comes earlier by at most this part of the time between two, until it follows the Envoys that push. Then what they
/// have sent is judged at once.
const CLOSER: u32 = 10;

/// What the loop knows of the task that collects.
pub(super) struct Sampler {
    requests: mpsc::Sender<(ScrapeRequest, Duration)>,
    is_busy: bool,
    /// How many early samples follow before the next whole tick.
    early_left: u32,
    /// Into how many parts the present tick is divided.
    parts: u32,
    /// How long before the last whole tick the last Envoy has pushed.
    pushed: Duration,
}

impl Sampler {
    /// Starts the task. It ends with the loop.
    pub(super) fn start(
        mut collector: Collector,
        envoys: Arc<Envoys>,
        clock: Clock,
        outbox: mpsc::Sender<Message>,
    ) -> Self {
        let (requests, mut requested) = mpsc::channel::<(ScrapeRequest, Duration)>(1);
        tokio::spawn(async move {
            while let Some((request, patience)) = requested.recv().await {
                let collected = collector.collect(&request, &envoys, &clock, patience);
                let message = Message::Sampled(collected.await);
                if outbox.send(message).await.is_err() {
                    return;
                }
            }
        });
        Self {
            requests,
            is_busy: false,
            early_left: 0,
            parts: 1,
            pushed: Duration::ZERO,
        }
    }

    /// Whether an answer is pending.
    pub(super) const fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Asks for counters. `period` is the time between two ticks.
    pub(super) fn request(&mut self, request: ScrapeRequest, period: Duration) {
        let share = if self.early_left > 0 { 8 } else { 2 };
        let patience = PATIENCE.min(period / share);
        self.is_busy = self.requests.try_send((request, patience)).is_ok();
    }

    /// Takes an answer. Whether it is an early sample, between two ticks.
    pub(super) const fn answered(&mut self) -> bool {
        self.is_busy = false;
        let is_early = self.early_left > 0;
        if is_early {
            self.early_left -= 1;
        }
        is_early
    }

    /// Plans the samples after a whole tick. `pushed` is how long before it the last Envoy has pushed.
    pub(super) fn plan(
        &mut self,
        suspects_outage: bool,
        is_reported: bool,
        pushed: Option<Duration>,
    ) {
        self.pushed = pushed.unwrap_or_default();
        self.parts = match (suspects_outage, is_reported) {
            (false, _) => 1,
            (true, false) => EARLY_SAMPLES,
            (true, true) => EARLY_REPORTS,
        };
        self.early_left = self.parts - 1;
    }

    /// The time until the next samples.
    pub(super) fn pause(&self, period: Duration) -> Duration {
        let closer = self.pushed.min(period / CLOSER);
        (period - closer) / self.parts
    }
}
