//! Tells a split that breaks sessions from a broken build. A client without a cookie is a new user with each request, so
//! it brings a session to the version that does not have it, and that happens in both directions.

use ombre_plan::outcomes::SampleLabel;
use serde::{Deserialize, Serialize};

use crate::samples::{Ending, Row};
use crate::tick::{Side, Sides};

/// The refusals that suggest anything.
const LEAST: u64 = 3;

/// How far the evidence says that the split breaks the sessions of clients without a cookie.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SplitSessions {
    /// Only such clients were refused. Too few sessions have begun at the candidate to show more.
    Possible,
    /// The stable version refuses them too.
    Seen,
}

/// The sampled requests with a newly minted unit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Strangers {
    /// Answered 400 or 404, as servers do for an unknown session.
    refused: Sides<u64>,
    served: Sides<u64>,
    /// The candidate's other errors and refusals, to any client.
    unexplained: u64,
}

impl Strangers {
    pub(super) fn add(&mut self, side: Side, row: &Row) {
        // A scanner keeps no cookie either.
        let is_known = SampleLabel::parse(&row.route).is_some_and(|it| it.is_established);
        if !is_known && row.minted && row.count(Ending::is_success) == 0 {
            return;
        }
        let is_refusal =
            |ending| row.minted && matches!(ending, Ending::ClientError | Ending::NotFound);
        self.refused[side] = self.refused[side].saturating_add(row.count(is_refusal));
        self.served[side] =
            self.served[side].saturating_add(row.count(|it| row.minted && it.is_success()));
        if side == Side::Candidate {
            let others =
                row.count(|it| (it.is_failure() || it.is_client_error()) && !is_refusal(it));
            self.unexplained = self.unexplained.saturating_add(others);
        }
    }

    pub(crate) fn verdict(&self) -> Option<SplitSessions> {
        let Sides { candidate, stable } = self.refused;
        if candidate < LEAST
            || candidate / 2 < self.unexplained
            || candidate < self.served.candidate / 3
        {
            None
        } else if stable > candidate / 10 && self.served.candidate > 0 {
            Some(SplitSessions::Seen)
        } else {
            (self.served.candidate < LEAST).then_some(SplitSessions::Possible)
        }
    }
}
