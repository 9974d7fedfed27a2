//! Whether what a controller knows is new enough for Envoys. They must not stay with one that another has replaced or that
//! does not hear the leader, and they must find one when none can reach the database.

use std::time::{Duration, Instant};

/// A controller that could not reach the database for so long may be the only one.
const STILL: Duration = Duration::from_secs(3);
/// How long a leader in doubt keeps its Envoys beside that: by then another one leads if one can, and the health checks of
/// Envoys know it.
const HANDOVER: Duration = Duration::from_secs(3);
/// How long it keeps those that came later, because their health checks found no other one.
const STAY: Duration = Duration::from_secs(30);

/// For how long a controller can be sure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    end: Instant,
    dismissal: Instant,
}

/// Whether what a controller knows is the newest, as far as it can tell without asking the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It has read nothing yet, or has resigned.
    Nothing,
    /// It leads, or has just read what the leader has stored.
    Certain,
    /// Another controller may know more. From this time on Envoys should look for it.
    Doubtful(Instant),
}

impl Lease {
    /// That of a leader whose last change began at this time: no other one can take over before its end.
    pub(crate) fn of_leader(changed: Instant) -> Self {
        let end = changed + STILL;
        let dismissal = end + HANDOVER;
        Self { end, dismissal }
    }

    /// That of a controller which began to read at this time.
    pub(crate) fn of_follower(read: Instant) -> Self {
        let end = read + STILL;
        let dismissal = end;
        Self { end, dismissal }
    }

    /// The later one of both.
    #[must_use]
    pub(crate) fn or_later(self, other: Self) -> Self {
        match other.end > self.end {
            true => other,
            false => self,
        }
    }
}

impl Freshness {
    /// What follows from a lease.
    pub(crate) fn of(lease: Option<Lease>, now: Instant) -> Self {
        match lease {
            None => Self::Nothing,
            Some(lease) if now < lease.end => Self::Certain,
            Some(lease) => Self::Doubtful(lease.dismissal),
        }
    }

    /// Whether an Envoy that came at this time should ask again, and find a controller that knows more.
    pub fn dismisses(self, came: Instant, now: Instant) -> bool {
        match self {
            Self::Nothing => true,
            Self::Certain => false,
            Self::Doubtful(dismissal) if came < dismissal => now >= dismissal,
            Self::Doubtful(_) => now >= came + STAY,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envoys_leave_a_controller_in_doubt() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let led = Some(Lease::of_leader(at(7)));
        let follows = Some(Lease::of_follower(at(7)));
        for (name, lease, came, now, expected) in [
            ("has read nothing", None, 0, 1, true),
            ("leads", led, 0, 9, false),
            ("no other one can be ready yet", led, 0, 12, false),
            ("another one may be ready", led, 0, 13, true),
            ("came before that", led, 12, 13, true),
            ("found no other one", led, 14, 43, false),
            ("looks for another one again", led, 14, 44, true),
            ("follows", follows, 0, 9, false),
            ("does not hear the leader", follows, 0, 10, true),
            ("finds none that does", follows, 10, 39, false),
        ] {
            let freshness = Freshness::of(lease, at(now));
            assert_eq!(freshness.dismisses(at(came), at(now)), expected, "{name}");
        }
    }
}
