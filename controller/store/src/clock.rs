//! The time at which something is stored.

use std::time::SystemTime;

use ombre_release::duration::Moment;

/// The system clock. It may be set back.
#[must_use]
pub fn wall() -> Moment {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let millis = since.map_or(0, |since| {
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    });
    Moment::from_unix_millis(millis)
}
