//! A sample of a failed request.

use serde::{Deserialize, Serialize};

use super::{Ending, endpoint};

/// A failed request that an operator can look up in logs and traces. It has no query, body or unit, and no headers but
/// the two ids. Clients choose its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemplar {
    /// The request's method.
    pub method: String,
    /// The path of its endpoint, such as `/reset/*`.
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

    /// Replaces a whole path, as filters before 0.8.0 have reported and controllers have stored it, by that of its endpoint.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let may_be_grpc = self.method == "POST" && self.status == 200;
        // Only a path that is redacted already has these.
        let is_redacted = self.path.contains('#') || self.path == endpoint::HASHED_FILES;
        Self {
            path: match is_redacted {
                true => self.path.clone(),
                false => Self::path_of(self.path.as_bytes(), may_be_grpc),
            },
            ..self.clone()
        }
    }

    /// A path can hold a token or personal data, so only that of its endpoint is kept, such as `/users/*/orders`.
    pub(super) fn path_of(target: &[u8], is_grpc: bool) -> String {
        let mut name = String::new();
        endpoint::write_name(&mut name, b"", target, is_grpc);
        let (_, path) = name.split_once(' ').unwrap_or_default();
        path.chars().take(Self::LONGEST_PATH).collect()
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
