//! Routes that ask for an API version: Envoy's by a mark in their metadata, and the policy's by `api`.

use serde::{Deserialize, Serialize};

use crate::targeting::Client;
use crate::version::RequestedVersion;

/// The mark of a route whose requests choose their version themselves.
pub const NEUTRAL_MARK: &str = "any";

/// The API versions that the routes of one service ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteApis {
    /// Set if Envoy's routes have marks. Each cluster has the version for the routes to it that lack one, as in an Envoy
    /// that has not been restarted yet.
    pub marks: Option<Vec<(String, RequestedVersion)>>,
    /// The policy's routes with `api`, sorted by their numbers.
    pub routes: Vec<(u32, RequestedVersion)>,
}

/// What the route of a request says about its version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RouteRequest {
    #[default]
    Neutral,
    /// By a mark, so its cluster specifier has [other keys](crate::routing::MARKED_SUFFIX).
    Marked(RequestedVersion),
    /// By `api`, or by its cluster.
    Unmarked(RequestedVersion),
}

impl RouteApis {
    /// `route` is the number of the policy's route. `None` if the mark is malformed, or names a version that the service
    /// neither has nor has retired: such a request stays with the cluster of its route.
    #[inline(never)]
    pub(crate) fn request(
        &self,
        route: Option<u32>,
        client: &dyn Client,
        buffer: &mut Vec<u8>,
        is_known: impl FnOnce(RequestedVersion) -> bool,
    ) -> Option<RouteRequest> {
        let mut of_cluster = None;
        if let Some(marks) = &self.marks {
            client.route_mark(buffer);
            if buffer.is_empty() {
                let mut marks = marks.iter();
                of_cluster = marks.find(|(cluster, _)| cluster.as_bytes() == client.cluster());
            } else if buffer != NEUTRAL_MARK.as_bytes() {
                let version = RequestedVersion::parse_short(buffer)?;
                return is_known(version).then_some(RouteRequest::Marked(version));
            }
        }
        let of_route = route.and_then(|route| self.of_route(route));
        let version = of_route.or(of_cluster.map(|(_, version)| *version));
        Some(version.map_or(RouteRequest::Neutral, RouteRequest::Unmarked))
    }

    fn of_route(&self, route: u32) -> Option<RequestedVersion> {
        let at = self.routes.binary_search_by_key(&route, |it| it.0).ok()?;
        Some(self.routes.get(at)?.1)
    }
}

impl RouteRequest {
    pub(crate) const fn version(self) -> Option<RequestedVersion> {
        match self {
            Self::Neutral => None,
            Self::Marked(version) | Self::Unmarked(version) => Some(version),
        }
    }
}
