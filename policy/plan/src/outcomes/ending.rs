//! The ways in which a request ends.

use serde::{Deserialize, Serialize};

/// How a request ended. Reports hold its position, so a new variant goes at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// A complete 2xx response, an upgrade, or a stream that the version did not break.
    Ok,
    /// 3xx other than 304.
    Redirect,
    /// 304.
    NotModified,
    /// 401, or the gRPC status UNAUTHENTICATED.
    Unauthorized,
    /// 403, or PERMISSION_DENIED.
    Forbidden,
    /// 404, or NOT_FOUND.
    NotFound,
    /// 429, or RESOURCE_EXHAUSTED.
    TooMany,
    /// Any other 4xx, or a gRPC status that blames the caller.
    ClientError,
    /// 5xx, or a gRPC status that blames the server.
    ServerError,
    /// A retry hid a failed attempt from the client.
    Retried,
    /// The version reset the request or cut its response off.
    Broken,
    /// A timeout of Envoy expired, before or after the response head.
    TimedOut,
    /// No cluster, no healthy host, or no connection.
    Unreachable,
    /// The client gave up, or is still waiting after a long time. Clients do that to healthy versions too.
    Abandoned,
    /// Envoy sent it to another cluster than that of the chosen version. It counts for no version.
    Misrouted,
    /// A stream or a gRPC call that brought no data in time, or ended without success by a timeout or a cancellation.
    /// Watch streams of healthy versions end like that too.
    Stalled,
    /// A response that the policy defines as an error.
    PolicyError,
    /// The candidate failed it, and the stable version answered the second attempt.
    Rescued,
    /// The candidate's local breaker was open, and it went to the stable version.
    ShortCircuited,
}

impl Ending {
    /// All of them, in order.
    pub const ALL: [Self; 19] = [
        Self::Ok,
        Self::Redirect,
        Self::NotModified,
        Self::Unauthorized,
        Self::Forbidden,
        Self::NotFound,
        Self::TooMany,
        Self::ClientError,
        Self::ServerError,
        Self::Retried,
        Self::Broken,
        Self::TimedOut,
        Self::Unreachable,
        Self::Abandoned,
        Self::Misrouted,
        Self::Stalled,
        Self::PolicyError,
        Self::Rescued,
        Self::ShortCircuited,
    ];

    /// Whether the version failed, whatever the other version does.
    pub const fn is_failure(self) -> bool {
        matches!(
            self,
            Self::ServerError
                | Self::Retried
                | Self::Broken
                | Self::TimedOut
                | Self::Unreachable
                | Self::PolicyError
                | Self::Rescued
                | Self::ShortCircuited
        )
    }

    /// Whether the stable version stood in, so that the kind of the failure is unknown.
    pub const fn is_covered(self) -> bool {
        matches!(self, Self::Rescued | Self::ShortCircuited)
    }

    /// Whether it came to no result. That is a failure only at a version where it is clearly more common.
    pub const fn is_unfinished(self) -> bool {
        matches!(self, Self::Abandoned | Self::Stalled)
    }

    /// The nearest ending that reports of format 1 have.
    pub(super) const fn plain(self) -> Self {
        match self {
            Self::Stalled => Self::Abandoned,
            Self::PolicyError | Self::ShortCircuited => Self::ServerError,
            Self::Rescued => Self::Retried,
            _ => self,
        }
    }

    /// Whether the version refused the request.
    pub const fn is_client_error(self) -> bool {
        matches!(
            self,
            Self::Unauthorized
                | Self::Forbidden
                | Self::NotFound
                | Self::TooMany
                | Self::ClientError
        )
    }

    /// Whether the client got what it asked for.
    pub const fn is_success(self) -> bool {
        matches!(self, Self::Ok | Self::Redirect | Self::NotModified)
    }

    /// The word in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Redirect => "redirect",
            Self::NotModified => "not_modified",
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
            Self::NotFound => "not_found",
            Self::TooMany => "too_many",
            Self::ClientError => "client_error",
            Self::ServerError => "server_error",
            Self::Retried => "retried",
            Self::Broken => "broken",
            Self::TimedOut => "timed_out",
            Self::Unreachable => "unreachable",
            Self::Abandoned => "abandoned",
            Self::Misrouted => "misrouted",
            Self::Stalled => "stalled",
            Self::PolicyError => "policy_error",
            Self::Rescued => "rescued",
            Self::ShortCircuited => "short_circuited",
        }
    }
}
