//! Limits how often the same message is logged, so that a client or a fault that repeats does not fill the disk.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::info;

/// Messages are counted for this long.
const WINDOW: Duration = Duration::from_secs(60);
/// The number of equal messages that are logged in this time.
const MOST: u64 = 3;
/// The number of different messages that are distinguished. Those beyond count as equal.
const MOST_KINDS: usize = 100;

/// Counts the messages of one place in the code: a `static` there.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    begun: Option<Instant>,
    kinds: BTreeMap<String, u64>,
}

impl LogLimit {
    /// Nothing was logged yet.
    pub const fn new() -> Self {
        Self(Mutex::new(Window {
            begun: None,
            kinds: BTreeMap::new(),
        }))
    }

    /// Whether to log a message. `kind` is what distinguishes it from others that should not be missed, such as the
    /// error or the name of a file, and not what differs each time. The number of messages that were left out is logged
    /// with the next one.
    pub fn pass(&self, kind: &str) -> bool {
        self.pass_at(kind, Instant::now())
    }

    fn pass_at(&self, kind: &str, now: Instant) -> bool {
        let mut window = self.0.lock();
        let Window { begun, kinds } = &mut *window;
        if begun.is_none_or(|begun| now.duration_since(begun) >= WINDOW) {
            *begun = Some(now);
            for (kind, count) in mem::take(kinds) {
                if count > MOST {
                    let left_out = count - MOST;
                    info!(kind, left_out, "repeated log messages were suppressed");
                }
            }
        }
        let is_full = kinds.len() >= MOST_KINDS && !kinds.contains_key(kind);
        let kind = if is_full { "other" } else { kind };
        let count = kinds.entry(kind.to_owned()).or_default();
        *count += 1;
        *count <= MOST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_messages_are_limited_in_each_window() {
        let limit = LogLimit::new();
        let begin = Instant::now();
        let passed = |kind: &str, after| {
            let now = begin + Duration::from_secs(after);
            (0..300).filter(|_| limit.pass_at(kind, now)).count()
        };
        assert_eq!(passed("no certificate", 0), 3);
        assert_eq!(passed("expired", 1), 3, "another kind");
        assert_eq!(passed("expired", 59), 0);
        assert_eq!(passed("expired", 60), 3);
    }

    #[test]
    fn kinds_are_bounded() {
        let limit = LogLimit::new();
        let passed = (0..10_000).filter(|number| limit.pass(&number.to_string()));
        assert_eq!(passed.count(), MOST_KINDS + 3);
    }
}
