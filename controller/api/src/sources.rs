//! A source of evidence: its kind, and how it answered.

use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const FILTER: &str = "filter";
const PUSHED: &str = "pushed";

/// Where evidence comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind<'a> {
    /// The reports of filters.
    Filter,
    /// The statistics that Envoys push.
    Pushed,
    /// The statistics at this address of an Envoy or a Prometheus.
    Polled(&'a str),
}

/// How a source answered the last time.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SourceStatus {
    /// Its address; `pushed` for what Envoys push, `filter` for what their filters report.
    pub url: String,
    /// The number of Envoys whose counters it has.
    pub envoys: usize,
    /// Their `node.id`s, as far as they are known.
    pub nodes: Vec<String>,
    /// When it was asked for the last answer that could be used.
    #[schema(value_type = Option<u64>)]
    pub answered: Option<Moment>,
    /// What is wrong with its last answer.
    pub error: Option<String>,
}

impl SourceStatus {
    /// A source that has not answered yet.
    pub fn new(kind: SourceKind<'_>) -> Self {
        let url = match kind {
            SourceKind::Filter => FILTER,
            SourceKind::Pushed => PUSHED,
            SourceKind::Polled(url) => url,
        };
        Self {
            url: url.to_owned(),
            envoys: 0,
            nodes: Vec::new(),
            answered: None,
            error: None,
        }
    }

    /// The released API has the kind in `url`.
    pub fn kind(&self) -> SourceKind<'_> {
        match self.url.as_str() {
            FILTER => SourceKind::Filter,
            PUSHED => SourceKind::Pushed,
            url => SourceKind::Polled(url),
        }
    }

    /// Whether it is configured or has sent something. Envoys need not push, and filters need not report.
    pub fn is_in_use(&self) -> bool {
        self.answered.is_some() || matches!(self.kind(), SourceKind::Polled(_))
    }
}
