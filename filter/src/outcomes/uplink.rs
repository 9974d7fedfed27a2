//! The way from an Envoy to the controller that reports take.

use std::time::Duration;

use ombre_plan::outcomes::{Report, ReportHead};
use serde::{Deserialize, Serialize};

use crate::config::{Token, authority};
use crate::host::Uploads;

const TIMEOUT: Duration = Duration::from_secs(3);

/// How an Envoy reaches the controller, and under which name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uplink {
    /// The controller's Envoy cluster.
    pub cluster: String,
    /// For a controller that asks for one.
    pub token: Option<Token>,
    /// Envoy's `node.id`.
    pub node: String,
    /// Differs between processes with one `node.id`.
    pub instance: u64,
}

impl Uplink {
    /// The head of a sender's report.
    pub(super) fn head(&self, epoch: u64, sequence: u64) -> ReportHead {
        ReportHead {
            node: self.node.clone(),
            instance: self.instance,
            epoch,
            sequence,
        }
    }

    /// Sends a report, and returns the token of the call.
    pub(super) fn post(&self, host: &impl Uploads, path: &str, report: &[u8]) -> Option<u32> {
        let length = report.len().to_string();
        let token = self.token.as_ref();
        let authorization = token.map(|Token(token)| format!("Bearer {token}"));
        let mut headers = vec![
            (":method", "POST"),
            (":path", path),
            (":authority", authority(&self.cluster)),
            ("content-type", Report::MEDIA_TYPE),
            ("content-length", &length),
        ];
        headers.extend(authorization.as_deref().map(|it| ("authorization", it)));
        host.upload(&self.cluster, &headers, report, TIMEOUT)
    }
}
