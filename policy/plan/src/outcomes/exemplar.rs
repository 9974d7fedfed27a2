//! A sample of a failed request.

use serde::{Deserialize, Serialize};

use super::{Ending, endpoint};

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

impl Exemplar {
    /// The most of one version in a report.
    pub const REPORTED: usize = 3;
    /// The most of one version in a sum of reports.
    pub const KEPT: usize = 8;
    pub(super) const LONGEST_PATH: usize = 200;
    pub(super) const LONGEST_WORD: usize = 64;

    /// Replaces the path, which can hold personal data, by that of its endpoint, such as `/users/*/orders`.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut name = String::new();
        let may_be_grpc = self.method == "POST" && self.status == 200;
        endpoint::write_name(&mut name, b"", self.path.as_bytes(), may_be_grpc);
        let (_, path) = name.split_once(' ').unwrap_or_default();
        Self {
            path: path.to_owned(),
            ..self.clone()
        }
    }

    /// Failures displace unfinished requests, and those displace refusals. Other requests are no exemplars.
    pub(super) const fn rank(ending: Ending) -> Option<u8> {
        match ending {
            _ if ending.is_failure() => Some(2),
            _ if ending.is_unfinished() => Some(1),
            _ if ending.is_client_error() => Some(0),
            _ => None,
        }
    }

    /// Its text reaches logs and terminals.
    pub(super) fn is_valid(&self) -> bool {
        let fits = |text: &str, most| {
            text.len() <= most && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let words = [&self.method, &self.flags, &self.request_id, &self.trace_id];
        fits(&self.path, Self::LONGEST_PATH)
            && words.iter().all(|word| fits(word, Self::LONGEST_WORD))
    }
}
