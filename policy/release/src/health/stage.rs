//! The stages of a failover, and what each means for the filters.

use ombre_plan::monitoring::Kept;
use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::moves::Setback;
use super::throttle::{State, Throttle, rest_of};
use super::tries::Reach;

/// Where the requests of a failing version are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The stable version gets some clients: the first few, or as many as it has room for. This share stays.
    Moving(Share),
    /// The stable version has them all.
    Degraded,
    /// A few requests try the version.
    Trying {
        /// The share of the clients that may send them.
        clients: Share,
        /// The answers so far. Each renews the quota.
        answers: u32,
        /// Whether writes take part, because no read has come.
        has_writes: bool,
    },
    /// This share of the clients is back.
    Returning(Share),
    /// The move was taken back, and the version has them all.
    Reverted(Setback),
}

impl Stage {
    pub(super) const fn trying(reach: Reach, answers: u32) -> Self {
        Self::Trying {
            clients: reach.clients,
            answers,
            has_writes: reach.has_writes,
        }
    }

    pub(super) fn allowed_by(throttle: Option<Throttle>) -> Self {
        match throttle.map(|it| (it.state, it.setback)) {
            None | Some((State::Moving(Share::FULL), _)) => Self::Degraded,
            Some((State::Moving(share), _)) => Self::Moving(rest_of(share)),
            Some((State::Stopped(_), setback)) => Self::Reverted(setback),
        }
    }

    /// The requests that the version keeps, unless it keeps them all. The salt chooses their clients.
    pub(super) fn kept(self, salt: u32) -> Option<Kept> {
        let of_clients = |clients| Kept::of_clients(clients, salt);
        match self {
            Self::Returning(Share::FULL) | Self::Reverted(_) => None,
            Self::Degraded => Some(Kept::default()),
            Self::Moving(clients) | Self::Returning(clients) => Some(of_clients(clients)),
            Self::Trying {
                clients,
                answers,
                has_writes,
            } => Some(of_clients(clients).with_quota(answers, has_writes)),
        }
    }
}
