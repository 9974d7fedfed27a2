//! The life of a service's API versions: those that have builds of their own, the move of the default from one to the
//! next, and their end.

use serde::{Deserialize, Serialize};

use crate::hash::Seed;
use crate::share::Share;
use crate::version::{RequestedVersion, VersionNumber};

/// Precedes the name of an edit that is for the response.
pub const RESPONSE_PREFIX: &str = "x-ombre-response-";

/// The name of an edit that gives the upstream another path and query, without changing the request's route.
pub const UPSTREAM_PATH: &str = "x-ombre-upstream-path";

/// What a service says about its API versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifeCycle {
    /// The versions whose slot another service picks.
    pub members: Vec<Member>,
    /// Another default for some users.
    pub migration: Option<Migration>,
    /// The API numbers whose clients are told to move.
    pub deprecated: Vec<Deprecation>,
    /// The API numbers that get 410.
    pub retired: Vec<RequestedVersion>,
    /// Whether a version that takes a request over gets its own number in the path.
    pub rewrites_version: bool,
}

/// A version of a *front* that is a service with builds and slots of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub(crate) version: u8,
    pub(crate) service: u32,
    pub(crate) failover: MemberFailover,
}

/// What a failover at its front means for a member. It always moves the requests for the stable slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFailover {
    /// Whether the requests for the candidate move too.
    pub moves_candidate: bool,
    /// Whether repeated tries have failed, so that each moved request would have failed too.
    pub is_down: bool,
}

/// The default version of a share of the users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    pub(crate) to: u8,
    pub(crate) share: Share,
    pub(crate) seed: Seed,
}

/// The headers that the responses of an API number get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deprecation {
    number: RequestedVersion,
    /// Their names have the [`RESPONSE_PREFIX`].
    headers: Vec<(String, String)>,
}

impl LifeCycle {
    pub(crate) fn member(&self, version: u8) -> Option<&Member> {
        self.members.iter().find(|it| it.version == version)
    }

    pub(crate) fn is_retired(&self, asked: RequestedVersion) -> bool {
        self.retired.iter().any(|it| it.covers(asked))
    }

    pub(crate) fn deprecation_headers(&self, number: VersionNumber) -> &[(String, String)] {
        let found = self.deprecated.iter().find(|it| it.number.accepts(number));
        found.map_or(&[], |it| &it.headers)
    }
}

impl Member {
    /// The front's `version` has the slots of `service`.
    pub fn new(version: u8, service: u32) -> Self {
        Self {
            version,
            service,
            failover: MemberFailover::default(),
        }
    }
}

impl Migration {
    /// With one seed, a larger share contains a smaller one.
    pub const fn new(to: u8, share: Share, seed: Seed) -> Self {
        Self { to, share, seed }
    }
}

impl Deprecation {
    /// `headers` are names in lower case, and values.
    pub fn new(number: RequestedVersion, headers: Vec<(&str, String)>) -> Self {
        let prefixed = |(name, value)| ([RESPONSE_PREFIX, name].concat(), value);
        Self {
            number,
            headers: headers.into_iter().map(prefixed).collect(),
        }
    }
}
