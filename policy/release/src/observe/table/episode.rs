//! A period in which the candidate gives one answer more often than the stable version. It counts requests, and so
//! tells how large a fault is and whether it lasts. Only users can tell whose fault it is.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::tick::Sides;
use crate::wilson;

/// A burst of 3 s touches four ticks, which end within this time.
const BURST: Millis = Millis::new(3500);
/// Hits are grouped by about a second, whatever the length of a tick.
const GROUP: Millis = Millis::new(900);
const MOST_GROUPS: usize = 12;
/// A fault is over when a fifth or less of this many expected hits has come.
const EXPECTED: f64 = 9.0;
/// Fewer good requests in a row settle no doubt.
const CALM: u64 = 20;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Episode {
    pub(crate) since: Moment,
    pub(crate) requests: Sides<Count>,
    /// The affected users that an earlier run of the controller counted.
    pub(crate) earlier_users: Sides<Count>,
    /// The candidate's newest hits, oldest first.
    hits: VecDeque<(Moment, u64)>,
    /// The candidate's requests since the fault was last confirmed.
    unconfirmed: Count,
}

impl Episode {
    pub(super) fn begin(since: Moment) -> Self {
        Self {
            since,
            ..Self::default()
        }
    }

    /// Adds a tick, and returns whether the fault may still be there.
    pub(super) fn add(&mut self, new: Sides<Count>, now: Moment) -> bool {
        self.requests = Sides::of(|side| self.requests[side] + new[side]);
        self.unconfirmed = self.unconfirmed + new.candidate;
        match self.hits.back_mut() {
            _ if new.candidate.hits == 0 => {}
            Some((at, hits)) if now.since(*at) < GROUP => {
                *hits = hits.saturating_add(new.candidate.hits)
            }
            _ => self.hits.push_back((now, new.candidate.hits)),
        }
        if self.hits.len() > MOST_GROUPS {
            self.hits.pop_front();
        }
        let all = self.requests.candidate;
        let earlier_hits = all.hits.saturating_sub(self.unconfirmed.hits);
        let earlier_trials = all.trials.saturating_sub(self.unconfirmed.trials);
        let expected = wilson::lower(earlier_hits, earlier_trials) * self.unconfirmed.trials as f64;
        if self.unconfirmed.hits as f64 > expected / 5.0 {
            self.unconfirmed = Count::default();
            return true;
        }
        expected < EXPECTED
    }

    pub(crate) fn last_hit(&self) -> Moment {
        self.hits.back().map_or(self.since, |(at, _)| *at)
    }

    /// Whether so many good requests have followed the last hit that the fault is probably over.
    pub(crate) fn has_subsided(&self) -> bool {
        let before = self
            .requests
            .candidate
            .trials
            .saturating_sub(self.unconfirmed.trials);
        self.unconfirmed.hits == 0 && self.unconfirmed.trials >= before.saturating_mul(3).max(CALM)
    }

    /// Whether three of the newest hits, and a quarter of them, lie outside any single burst.
    pub(crate) fn outlasts_a_burst(&self) -> bool {
        let within = |from: Moment, span: Millis| {
            let groups = self
                .hits
                .iter()
                .filter(|(at, _)| *at >= from && at.since(from) <= span);
            groups.fold(0, |sum, (_, hits)| hits.saturating_add(sum))
        };
        let all = within(self.since, Millis::new(u64::MAX));
        let burst = self.hits.iter().map(|(at, _)| within(*at, BURST)).max();
        all.saturating_sub(burst.unwrap_or(0)) >= (all / 4).max(3)
    }

    /// The evidence of the excess in nats, if requests were independent.
    pub(crate) fn contrast(&self) -> f64 {
        wilson::contrast(self.requests.candidate.pair(), self.requests.stable.pair())
    }
}
