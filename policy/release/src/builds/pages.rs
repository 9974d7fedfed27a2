//! A pin delays a move, and does not replace the canary. While pins leave a candidate without requests, open pages
//! follow the share, one step's users at a time.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::{Serial, Slots};
use crate::duration::{Millis, Moment};
use crate::fleet::Member;

/// Stands for the deadline of a release that has none.
const USUAL_DEADLINE: Millis = Millis::from_secs(300);
/// A shorter time without page loads may be chance.
const SHORTEST_WAIT: Millis = Millis::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MovedPages {
    serial: Serial,
    users: Share,
    at: Moment,
}

impl Slots {
    /// The users whose open pages follow the candidate's share in spite of their pins.
    #[must_use]
    pub fn moved_pages(&self) -> Option<Share> {
        self.last_move().map(|it| it.users)
    }

    /// Whether all open pages follow the share, because the stable build is out.
    #[must_use]
    pub fn are_pins_suspended(&self) -> bool {
        self.unpinned.is_some() && self.unpinned == self.serial()
    }

    /// The slots after the stable build has gone out, or has recovered. `None` if neither has happened.
    #[must_use]
    pub fn following_outage(&self, member: &Member, now: Moment) -> Option<Self> {
        self.own(Some(&member.release))
            .filter(|it| it.has_users() && member.terms.pins_pages)?;
        let suspends = member.suspends_pins(now)?;
        (suspends != self.are_pins_suspended()).then(|| Self {
            unpinned: self.serial().filter(|_| suspends),
            ..self.clone()
        })
    }

    /// The slots with more such users, if the candidate has waited long enough for a request.
    #[must_use]
    pub fn with_more_moved_pages(&self, member: &Member, now: Moment) -> Option<Self> {
        let release = self.own(Some(&member.release))?;
        let seen = member.seen();
        let traffic = seen.traffic;
        // Statistics have no samples, and so no traffic of any kind.
        let is_reached =
            traffic.candidate.real > 0 || traffic.candidate.probes == 0 && seen.failures.trials > 0;
        if release.promoted || is_reached {
            return None;
        }
        let begun = member.has_users_since?;
        let rules = &member.spec.rules;
        let deadline = member.terms.within.unwrap_or(USUAL_DEADLINE).get();
        let (users, since, wait) = match self.last_move() {
            // Its few users are too seldom active for more steps.
            last if member.is_last_chance() && last.is_none_or(|it| it.users < Share::FULL) => {
                (Share::FULL, begun, 0)
            }
            Some(last) => (
                rules.step_after(last.users, Share::FULL)?,
                last.at,
                deadline / 10,
            ),
            None if traffic.stable.real == 0 => (rules.weight, begun, deadline / 10),
            // Some users load pages, so a higher share may still bring one.
            None => (rules.weight, begun, deadline / 2),
        };
        let moved = MovedPages {
            serial: self.serial,
            users,
            at: now,
        };
        (now.since(since) >= Millis::new(wait).max(SHORTEST_WAIT)).then(|| Self {
            moved_pages: Some(moved),
            ..self.clone()
        })
    }

    fn last_move(&self) -> Option<MovedPages> {
        self.moved_pages
            .filter(|it| Some(it.serial) == self.serial())
    }
}
