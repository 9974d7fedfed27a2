//! A sample of a failed request.

use serde::{Deserialize, Serialize};

use super::Ending;

/// A failed request that an operator can look up in logs and traces. It has no query, body or unit, and no headers but
/// the two ids. Clients choose its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemplar {
    /// The request's method.
    pub method: String,
    /// Its path, without the query.
    pub path: String,
    /// The HTTP status; 0 without a response.
    pub status: u16,
    /// How it ended.
    pub ending: Ending,
    /// Envoy's response flags as in access logs, such as `UT`; empty without any.
    pub flags: String,
    /// Its `x-request-id`; empty without one.
    pub request_id: String,
    /// The id of its trace; empty without one.
    pub trace_id: String,
}
