//! Collects the observations of one thread, in bounded memory. Nothing leaves it before the controller has taken the last
//! report, so this is the only place where a sighting can be dropped, and each one is counted.

use std::sync::Arc;

use super::{Observations, Participation, Sighted, Sighting, Stratum};
use crate::measuring::MintedCookie;
use crate::outcomes::{Ending, Latency};
use crate::share::Share;

/// The number of recent sightings that are remembered, so that a unit's further requests report nothing.
const REMEMBERED: usize = 1 << 15;
/// A sighting is reported again after this time, in case it was lost.
const REPEAT_MS: u64 = 600_000;
/// Spreads small numbers over all bits.
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// What one thread has observed and not reported.
#[derive(Debug, Default)]
pub struct Observer {
    observed: Vec<Observations>,
    /// The number of sightings in `observed`.
    waiting: usize,
    /// A direct-mapped cache. Empty until the first sighting.
    recent: Vec<u64>,
}

impl Observer {
    /// The most sightings that wait for the controller.
    pub const CAPACITY: usize = 1 << 16;

    /// A request begins, and exposes its unit to its groups.
    pub fn on_request(&mut self, parts: &[Participation], at_ms: u64) {
        for part in parts.iter().filter(|it| it.experiment.goals.is_some()) {
            let visit = part.visit;
            if let Some([visitor, user]) = visit.link {
                self.sight(part, visitor, Sighted::SignedIn(user), at_ms);
            }
            let exposure = visit.group.filter(|_| visit.exposes).map(|group| {
                if group < part.experiment.stratum.groups.len() {
                    Sighted::Exposure(group as u8)
                } else {
                    Sighted::Withheld
                }
            });
            let cookie = visit.cookie.and_then(|cookie| match cookie {
                MintedCookie::New => exposure.and(Some(Sighted::Minted)),
                MintedCookie::Returned => Some(Sighted::Returned),
            });
            for what in exposure.into_iter().chain(cookie) {
                self.sight(part, visit.unit, what, at_ms);
            }
        }
    }

    /// A request that began at `at_ms` was answered with this status.
    pub fn on_status(&mut self, parts: &[Participation], route: &str, status: u16, at_ms: u64) {
        for part in parts {
            for goal in part.experiment.goals.iter().flatten() {
                if goal.route == route && goal.statuses.contains(&status) {
                    let is_timed = part
                        .tracking
                        .as_ref()
                        .is_some_and(|tracking| tracking.timed_goals.contains(&goal.source));
                    let what = if is_timed {
                        Sighted::TimedHit(goal.source)
                    } else if goal.counts_all {
                        Sighted::Hit(goal.source)
                    } else {
                        Sighted::Conversion(goal.source)
                    };
                    self.sight(part, part.visit.unit, what, at_ms);
                }
            }
        }
    }

    /// A request has ended, with a latency of `micros`.
    pub fn on_end(&mut self, parts: &[Participation], ending: Ending, micros: u64, now_ms: u64) {
        for part in parts {
            let (experiment, latency) = (
                &part.experiment,
                Latency::new(micros, part.experiment.limit),
            );
            if let Some(group) = part.visit.group
                && group < experiment.stratum.groups.len()
                && let Some(observed) = self.of(&experiment.stratum, now_ms)
            {
                observed.count(group, part.visit.unit, ending, latency);
            }
        }
    }

    /// Whether there is nothing to take.
    pub const fn is_empty(&self) -> bool {
        self.observed.is_empty()
    }

    /// Moves the oldest observations to `taken`, until their [size](Observations::size) has used up `room`.
    pub fn take(&mut self, taken: &mut Vec<Observations>, room: &mut usize) {
        while *room > 0 && !self.observed.is_empty() {
            let mut oldest = self.observed.remove(0);
            if oldest.sightings.len() > *room {
                let mut rest = Observations::new(Arc::clone(&oldest.stratum), oldest.since_ms);
                rest.sightings = oldest.sightings.split_off(*room);
                self.observed.push(rest);
            }
            self.waiting = self.waiting.saturating_sub(oldest.sightings.len());
            *room = room.saturating_sub(oldest.size());
            taken.push(oldest);
        }
    }

    fn sight(&mut self, part: &Participation, unit: u64, what: Sighted, at_ms: u64) {
        // An exposure does not count while its group has all slots, so it must not hide the first one that does.
        let group = match what {
            Sighted::Exposure(group) => part.experiment.stratum.groups.get(usize::from(group)),
            _ => None,
        };
        let is_void = group.is_some_and(|(_, slots)| *slots == Share::FULL.slots());
        if self.is_repeated(if is_void { !unit } else { unit }, what, at_ms) {
            return;
        }
        let has_room = self.waiting < Self::CAPACITY;
        self.waiting += usize::from(has_room);
        match self.of(&part.experiment.stratum, at_ms) {
            Some(observed) if has_room => observed.sightings.push(Sighting { unit, at_ms, what }),
            Some(observed) => observed.lost = observed.lost.saturating_add(1),
            None => {}
        }
    }

    /// Whether this sighting is a recent one. From now on it is.
    fn is_repeated(&mut self, unit: u64, what: Sighted, at_ms: u64) -> bool {
        let kind = match what {
            Sighted::Exposure(group) => u64::from(group) + 1,
            Sighted::Conversion(source) => u64::from(source) << 8,
            Sighted::Withheld => 0,
            Sighted::Returned => u64::from(u8::MAX),
            Sighted::SignedIn(user) => user,
            Sighted::Hit(_) | Sighted::TimedHit(_) | Sighted::Minted => return false,
        };
        let key = unit ^ kind.wrapping_mul(GOLDEN);
        // Each unit's period begins at another time, so that the repetitions do not come in a burst.
        let tag = key.wrapping_add(at_ms.wrapping_add(unit % REPEAT_MS) / REPEAT_MS);
        self.recent.resize(REMEMBERED, 0);
        let slot = self.recent.get_mut((key >> 32) as usize % REMEMBERED);
        slot.is_some_and(|slot| std::mem::replace(slot, tag) == tag)
    }

    fn of(&mut self, stratum: &Arc<Stratum>, now_ms: u64) -> Option<&mut Observations> {
        let known = self.observed.iter().position(|it| it.stratum == *stratum);
        let at = known.unwrap_or_else(|| {
            self.observed
                .push(Observations::new(Arc::clone(stratum), now_ms));
            self.observed.len() - 1
        });
        self.observed.get_mut(at)
    }
}
