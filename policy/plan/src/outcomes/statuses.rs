//! The exact statuses of the requests that end as [`Ending::ClientError`](super::Ending::ClientError), so that a verdict
//! can name them. A report carries them as one more tally, whose routes are labels such as `426 GET /api/items`.

use super::Endpoint;

/// A status at an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatusLabel<'a> {
    /// For a gRPC call, the one that stands for its result.
    pub status: u16,
    /// Where it was given.
    pub endpoint: Endpoint<'a>,
}

impl<'a> StatusLabel<'a> {
    /// `None` for the requests whose label did not fit into the report.
    pub fn parse(label: &'a str) -> Option<Self> {
        let (status, endpoint) = label.split_once(' ')?;
        Some(Self {
            status: status.parse().ok().filter(|it| (200..500).contains(it))?,
            endpoint: Endpoint::parse(endpoint)?,
        })
    }
}
