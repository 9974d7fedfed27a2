//! What one worker knows of the protected services. The workers of an Envoy share each breaker, and while all is well
//! they look at it only once in [`POLL`].

use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use super::breaker::Breaker;
use super::strain::{Baseline, Strain};
use super::{MILLISECOND, Passage, Protection, SECOND};
use crate::outcomes::{Ending, Fingerprint};

const POLL: u64 = 20 * MILLISECOND;
/// A worker asks an open breaker for a probe after so many requests at the latest.
const MOST_SKIPPED: u32 = 64;
/// The rescues that a worker can save up.
const BURST: f64 = 50.0;
/// How long rescues stay off where Envoy has no cluster for them.
const UNROUTED: u64 = 60 * SECOND;

/// What the workers of an Envoy share about a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SharedState {
    release: u64,
    breaker: Breaker,
    strain: Strain,
}

/// Keeps a [`SharedState`] for each service.
pub trait StateStore: Debug + Send {
    /// Changes one atomically. It may call `change` again if another worker was faster.
    fn update(&self, service: u64, change: &mut dyn FnMut(&mut SharedState));
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Ended {
    /// Where it was sent.
    pub passage: Passage,
    /// Whether it had a second attempt at the stable version.
    pub is_rescued: bool,
    /// How it ended; if it was rescued, at the stable version.
    pub ending: Ending,
    /// Its unit, unless the filter minted it. Requests without one count as one user.
    pub user: Option<Fingerprint>,
    /// When it began.
    pub started: u64,
    /// How long its client waited.
    pub latency: u64,
}

/// Decides the passages of one worker's requests.
#[derive(Debug)]
pub struct Protector {
    store: Box<dyn StateStore>,
    /// Sorted by service.
    watches: Vec<Watch>,
}

#[derive(Debug, Default)]
struct Watch {
    service: u64,
    release: u64,
    /// As it was at `polled`.
    shared: SharedState,
    polled: u64,
    /// The start and end of the candidate's last answer since then.
    answer: Option<(u64, u64)>,
    /// The requests that were short-circuited since then.
    skipped: u32,
    /// What the stable version's good requests have taken off its strain since then.
    relief: f64,
    baseline: Baseline,
    /// The rescues that the budget has not paid for yet.
    debt: f64,
    unrouted: Option<u64>,
}

impl SharedState {
    /// For a store of bytes.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).unwrap_or_default()
    }

    /// Anything unreadable is a closed breaker.
    pub fn decode(bytes: &[u8]) -> Self {
        postcard::from_bytes(bytes).unwrap_or_default()
    }
}

impl Protector {
    /// All workers of an Envoy have the same store.
    pub fn new(store: impl StateStore + 'static) -> Self {
        Self {
            store: Box::new(store),
            watches: Vec::new(),
        }
    }

    /// The passage of a request, given the one that the policy allows.
    pub fn admit(
        &mut self,
        protection: &Protection,
        allowed: Passage,
        now: impl FnOnce() -> u64,
    ) -> Passage {
        let Some(watch) = watch_of(&mut self.watches, protection) else {
            return allowed;
        };
        watch.release = protection.release;
        if let Some((_, rescue)) = &protection.rescue {
            watch.debt = (watch.debt - rescue.budget.fraction()).max(0.0);
        }
        if allowed == Passage::Stable {
            allowed
        } else {
            watch.admit(&*self.store, allowed, now())
        }
    }

    /// Learns from a request that it has admitted.
    pub fn observe(&mut self, protection: &Protection, ended: &Ended, now: u64) {
        let watch = watch_of(&mut self.watches, protection);
        let Some(watch) = watch.filter(|watch| watch.release == protection.release) else {
            return;
        };
        let tried_candidate = matches!(ended.passage, Passage::Candidate | Passage::Rescuable);
        let is_excused = ended.is_rescued && protection.excuses(ended.ending);
        if tried_candidate && protection.has_breaker && !is_excused {
            watch.on_candidate(&*self.store, ended, now);
        }
        if !tried_candidate || ended.is_rescued {
            watch.on_stable(&*self.store, ended, protection.slow, now);
        }
    }

    /// Charges a rescue to the budget, as soon as it is known.
    pub fn on_rescue(&mut self, protection: &Protection) {
        if let Some(watch) = watch_of(&mut self.watches, protection) {
            watch.debt += 1.0;
        }
    }

    /// Envoy did not send a rescuable request to its composite cluster. Returns whether that is news.
    pub fn on_unrouted(&mut self, protection: &Protection, now: u64) -> bool {
        watch_of(&mut self.watches, protection)
            .is_some_and(|watch| watch.unrouted.replace(now).is_none())
    }
}

fn watch_of<'w>(
    watches: &'w mut Vec<Watch>,
    &Protection { service, .. }: &Protection,
) -> Option<&'w mut Watch> {
    let at = watches
        .binary_search_by_key(&service, |watch| watch.service)
        .unwrap_or_else(|at| {
            watches.insert(
                at,
                Watch {
                    service,
                    ..Watch::default()
                },
            );
            at
        });
    watches.get_mut(at)
}

impl Watch {
    fn admit(&mut self, store: &dyn StateStore, allowed: Passage, now: u64) -> Passage {
        let mut detour = None;
        if self.is_stale(now) || self.skipped >= MOST_SKIPPED {
            let skipped = std::mem::take(&mut self.skipped);
            self.update(store, now, &mut |shared| {
                detour = shared.breaker.detour(skipped, now)
            });
        } else if self.shared.breaker.is_open() {
            self.skipped = self.skipped.saturating_add(1);
            detour = Some(Passage::ShortCircuited);
        }
        if self.shared.strain.is_full(now) {
            return Passage::Candidate;
        }
        self.unrouted
            .take_if(|since| now.abs_diff(*since) >= UNROUTED);
        let can_rescue = self.debt < BURST && self.unrouted.is_none();
        detour.unwrap_or(if can_rescue {
            allowed
        } else {
            Passage::Candidate
        })
    }

    fn on_candidate(&mut self, store: &dyn StateStore, ended: &Ended, now: u64) {
        if ended.is_rescued || is_lost(ended.ending) {
            let user = ended.user.map_or(0, Fingerprint::get);
            self.update(store, now, &mut |shared| {
                shared.breaker.on_failure(user, now)
            });
        } else if ended.ending != Ending::Stalled {
            self.answer = Some((ended.started, now));
            if self.is_stale(now) || self.shared.breaker.is_open() {
                self.update(store, now, &mut |_| {});
            }
        }
    }

    fn on_stable(&mut self, store: &dyn StateStore, ended: &Ended, slow: u64, now: u64) {
        let has_failed = is_lost(ended.ending) || ended.ending == Ending::TooMany;
        if !has_failed && !ended.ending.is_success() {
            return;
        }
        let stood_in = ended.passage != Passage::Stable;
        if stood_in {
            self.baseline.stood_in = now;
        }
        // The latency of a rescue includes the candidate's.
        let latency = (!has_failed).then_some(ended.latency);
        let excess = if ended.is_rescued && !has_failed {
            0.0
        } else {
            self.baseline.add(latency, slow, &self.shared.strain, now)
        };
        self.relief -= excess.min(0.0);
        // An open breaker is polled by the requests that may become probes.
        if excess > 0.0 || ended.is_rescued || self.is_stale(now) && !self.shared.breaker.is_open()
        {
            self.update(store, now, &mut |shared| {
                shared.strain.add(excess.max(0.0), now);
                if stood_in && shared.strain.is_full(now) {
                    shared.strain.pause(now);
                    shared.breaker = Breaker::default();
                } else if has_failed {
                    shared.breaker.on_stable_failure(now);
                } else {
                    shared.breaker.on_stable_success(ended.started);
                }
            });
        }
    }

    /// During a run of failures every request counts.
    const fn is_stale(&self, now: u64) -> bool {
        now.abs_diff(self.polled) >= POLL
            || self.shared.breaker.is_failing()
            || self.shared.release != self.release
    }

    fn update(
        &mut self,
        store: &dyn StateStore,
        now: u64,
        change: &mut dyn FnMut(&mut SharedState),
    ) {
        let (release, answer) = (self.release, self.answer.take());
        let relief = std::mem::take(&mut self.relief);
        self.polled = now;
        store.update(self.service, &mut |shared| {
            if shared.release != release {
                *shared = SharedState {
                    release,
                    ..SharedState::default()
                };
            }
            shared.strain.add(-relief, now);
            shared.breaker.expire(now);
            if let Some((started, ended)) = answer {
                shared.breaker.on_answer(started, ended);
            }
            change(shared);
            self.shared = *shared;
        });
    }
}

/// Whether the client got an error, or nothing.
fn is_lost(ending: Ending) -> bool {
    ending.is_failure() && ending != Ending::Retried || ending == Ending::Abandoned
}
