//! Tells a cold cache of persisted queries from a build that has lost its list of them. Both answer with misses, but
//! only the first gets the text of the query next, and executes it.

use std::collections::BTreeMap;

/// A version may answer nothing but misses in this many separate seconds. Counting requests would not do: a page sends
/// many calls at once, and another worker may get the resent ones.
const EXCUSED_SECONDS: u8 = 10;
/// Nothing else removes the entries of earlier builds.
const MOST_STREAKS: usize = 1024;

/// By [`CountedRequest::build_key`](ombre_plan::outcomes::CountedRequest::build_key), the misses that this thread has
/// seen since the last other result.
#[derive(Debug, Default)]
pub(in crate::outcomes) struct MissStreaks(BTreeMap<u64, Streak>);

#[derive(Debug, Default)]
struct Streak {
    seconds: u8,
    last_second: u64,
}

impl MissStreaks {
    pub(in crate::outcomes) fn extend(&mut self, build: u64, now_us: u64) {
        if self.0.len() >= MOST_STREAKS {
            self.0.clear();
        }
        let second = now_us / 1_000_000;
        let streak = self.0.entry(build).or_default();
        if streak.last_second != second {
            streak.last_second = second;
            streak.seconds = streak.seconds.saturating_add(1);
        }
    }

    pub(in crate::outcomes) fn end(&mut self, build: u64) {
        if let Some(streak) = self.0.get_mut(&build) {
            *streak = Streak::default();
        }
    }

    /// Whether the build's clients may still be resending their queries.
    pub(in crate::outcomes) fn excuses(&self, build: u64) -> bool {
        let streak = self.0.get(&build);
        streak.is_none_or(|it| it.seconds <= EXCUSED_SECONDS)
    }
}
