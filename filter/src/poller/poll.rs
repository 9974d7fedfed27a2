//! One long poll: when it is due, and how long it waits after a failure.

use std::fmt;

use ombre_plan::document::{Kind, Revision};

const FIRST_WAIT_MS: u64 = 50;
const LONGEST_WAIT_MS: u64 = 2000;
/// The controller should hold a poll that has no new document. If it answers sooner than this, polling
/// again at once would be a busy loop.
const SHORTEST_MS: u64 = 100;
/// Envoy drops calls without a callback when it replaces a configuration. Other calls end by their timeout
/// of 45 s.
pub(super) const LOST_MS: u64 = 60_000;

/// One of the two polls.
#[derive(Clone, Debug)]
pub(super) struct Poll {
    /// The kind of document that it asks for.
    pub(super) kind: Kind,
    /// The newest known revision.
    pub(super) after: Revision,
    phase: PollPhase,
    failures: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PollPhase {
    Due { at: u64 },
    Waiting { token: u32, since: u64 },
}

impl Poll {
    pub(super) fn new(kind: Kind, after: Revision) -> Self {
        Self {
            kind,
            after,
            phase: PollPhase::Due { at: 0 },
            failures: 0,
        }
    }

    pub(super) fn waits_for(&self, answered: u32) -> bool {
        matches!(self.phase, PollPhase::Waiting { token, .. } if token == answered)
    }

    /// Whether its last attempt failed.
    pub(super) const fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Whether it was sent and not answered yet.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.phase, PollPhase::Waiting { .. })
    }

    /// Milliseconds until the poll is due, or counts as lost.
    pub(super) fn wait(&self, now: u64) -> u64 {
        match self.phase {
            // When the clock was set back, the poll must not wait longer than the longest wait.
            PollPhase::Due { at } if at > now.saturating_add(LONGEST_WAIT_MS) => 0,
            PollPhase::Due { at } => at.saturating_sub(now),
            PollPhase::Waiting { since, .. } => LOST_MS.saturating_sub(now.abs_diff(since)),
        }
    }

    pub(super) fn sent(&mut self, token: u32, now: u64) {
        self.phase = PollPhase::Waiting { token, since: now };
    }

    /// Polls again at this time, after a success.
    pub(super) fn repeat(&mut self, at: u64) {
        self.failures = 0;
        self.phase = PollPhase::Due { at };
    }

    /// Polls again at once if the controller held this poll, else after a short wait.
    pub(super) fn repeat_after_wait(&mut self, now: u64) {
        let was_held = matches!(self.phase, PollPhase::Waiting { since, .. } if now.abs_diff(since) >= SHORTEST_MS);
        let wait = if was_held { 0 } else { SHORTEST_MS };
        self.repeat(now.saturating_add(wait));
    }

    /// Logs why a document was rejected: once, until a poll succeeds.
    pub(super) fn warn_rejected(&self, reason: fmt::Arguments<'_>) {
        if self.failures == 0 {
            let (kind, after) = (self.kind.name(), self.after);
            log::warn!("the response to the poll for {kind} after {after} was rejected: {reason}");
        }
    }

    /// Waits longer after each failure, with jitter. Returns whether this was the first failure in a row.
    pub(super) fn back_off(&mut self, now: u64, entropy: [u8; 16]) -> bool {
        let full = FIRST_WAIT_MS
            .saturating_mul(1 << self.failures.min(16))
            .min(LONGEST_WAIT_MS);
        let [random, ..] = entropy;
        let wait = full / 2 + full / 2 * u64::from(random) / 255;
        self.failures = self.failures.saturating_add(1);
        self.phase = PollPhase::Due {
            at: now.saturating_add(wait),
        };
        self.failures == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll() -> Poll {
        Poll::new(Kind::Policy, Revision::new(3))
    }

    #[test]
    fn waits_double_until_a_response_resets_them() {
        let mut poll = poll();
        let mut waits = Vec::new();
        for _ in 0..8 {
            poll.back_off(1000, [255; 16]);
            waits.push(poll.wait(1000));
        }
        assert_eq!(waits, [50, 100, 200, 400, 800, 1600, 2000, 2000]);
        poll.repeat(1000);
        assert!(poll.back_off(1000, [0; 16]), "the first failure again");
        assert_eq!(poll.wait(1000), 25, "jitter takes off up to half");
    }

    #[test]
    fn empty_response_that_came_at_once_is_followed_by_a_wait() {
        let mut poll = poll();
        poll.sent(1, 1000);
        poll.repeat_after_wait(1001);
        assert_eq!(poll.wait(1001), SHORTEST_MS);
        poll.sent(2, 2000);
        poll.repeat_after_wait(32_000);
        assert_eq!(poll.wait(32_000), 0);
    }

    #[test]
    fn lost_call_is_sent_again() {
        let mut poll = poll();
        poll.sent(1, 1000);
        assert_eq!(poll.wait(1000 + LOST_MS - 1), 1);
        assert_eq!(poll.wait(1000 + LOST_MS), 0);
    }

    #[test]
    fn clock_set_back_does_not_delay_a_poll() {
        let mut poll = poll();
        poll.back_off(1_000_000, [255; 16]);
        assert_eq!(poll.wait(1000), 0);
    }
}
