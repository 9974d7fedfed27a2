//! How clients move from one API version to the next.

use schemars::JsonSchema;
use serde::Deserialize;

use super::percent::Percent;

/// Moves the clients that ask for no version. A higher weight only adds users.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawMigration {
    /// Their new version.
    pub(crate) to: String,
    /// The share of the users that moves, in percent. Clients without a unit move at 100.
    pub(crate) weight: Percent,
}

/// The headers `Deprecation`, `Sunset` and `Link` of an API version's responses.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawDeprecation {
    /// When it is deprecated, like `2027-03-01` or `2027-03-01T12:00`, in UTC.
    pub(crate) since: String,
    /// When it is expected to stop answering. Only `retired` makes it stop.
    pub(crate) sunset: Option<String>,
    /// The URL of a page that tells clients what to do.
    pub(crate) link: Option<String>,
}
