//! A decision about a request as data: everything that an explanation needs. The filter writes it for
//! requests with the policy's `debug` token, small enough for one response header; `ombre explain` reads it.

mod audiences;
mod text;
mod writer;

use serde::Deserialize;

use crate::verdict::{Reason, Verdict};
use crate::version::RequestedVersion;
use crate::vocabulary::Detector;
use text::FORMAT;
pub use writer::TraceWriter;

/// What happened to a request, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Trace {
    /// The decision.
    pub verdict: TracedVerdict,
    /// The request headers that were set, or removed (`None`).
    pub headers: Vec<(String, Option<String>)>,
    /// How many headers were left out, because the trace would have been too long.
    pub omitted_headers: u32,
    /// The rules and limits that were evaluated. They follow the rest, and only for a service that has some.
    #[serde(skip)]
    pub audiences: Vec<AudienceTrace>,
    /// How many of them were left out.
    #[serde(skip)]
    pub omitted_audiences: u32,
}

/// Whether a request is in the audience of a rule or a limit.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct AudienceTrace {
    /// The rule or limit, as a sentence.
    pub text: String,
    /// Whether the request is in the audience.
    pub is_member: bool,
    /// Whether this rule decided the version.
    pub decides: bool,
    /// The first conditions that say why, each with whether it holds.
    pub checks: Vec<(String, bool)>,
}

/// The decision about a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum TracedVerdict {
    /// No route matches: the request goes unchanged to Envoy's default cluster.
    #[default]
    Pass,
    /// The filter answered it.
    Refused(RefusedTrace),
    /// It goes to a version.
    Routed(Box<RoutedTrace>),
}

/// A request that the filter answered.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RefusedTrace {
    /// The HTTP status.
    pub status: u32,
    /// The word in the body's `error`.
    pub reason: String,
    /// The body.
    pub body: String,
    /// Seconds in `Retry-After`.
    pub retry_after: Option<u32>,
    /// The service whose route matched.
    pub service: Option<String>,
}

/// A request that goes to a version.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RoutedTrace {
    /// The service.
    pub service: String,
    /// The route that matched.
    pub route: String,
    /// The version that serves the request.
    pub version: String,
    /// Its Envoy cluster.
    pub cluster: String,
    /// Why this version.
    pub reason: Reason,
    /// The degraded version that this one replaces.
    pub degraded: Option<String>,
    /// The color of the request.
    pub color: String,
    /// Where the color was found, as `header` or `cookie`; `None` for the default color.
    pub color_source: Option<String>,
    /// How many sources had an invalid color.
    pub invalid_colors: u32,
    /// The version that the request asks for.
    pub requested: Option<RequestedTrace>,
    /// The unit that was bucketed.
    pub unit: UnitTrace,
    /// The labels `experiment=group`, each with the unit's slot; `None` for the default group of a
    /// request without a unit.
    pub groups: Vec<(String, Option<u32>)>,
    /// The unit's slot in the rollout if one was needed, and the number of slots that the candidate has.
    pub rollout: Option<(Option<u32>, u32)>,
}

/// The version that a request asks for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RequestedTrace {
    /// Where the request asks.
    pub detector: Detector,
    /// The version that it names.
    pub version: RequestedVersion,
    /// Whether a version serves it.
    pub is_served: bool,
}

/// The unit that was bucketed.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub enum UnitTrace {
    /// Nothing needed a unit.
    Unneeded,
    /// The request has none.
    Missing,
    /// The name of a header and its value.
    Header(String, String),
    /// The name of a cookie and its value.
    Cookie(String, String),
    /// A new unit.
    Minted(String),
    /// The name of a query parameter and its value.
    Query(String, String),
    /// The host.
    Host(String),
}

/// Why a text is not a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TraceError {
    /// It is cut off, or something else.
    #[error("this is not a complete trace: copy the whole value of the header `x-ombre-trace`")]
    Damaged,
    /// Written by a filter with another format.
    #[error(
        "the trace has format {0}, this build reads format {FORMAT}: use the `ombre` of the filter's release"
    )]
    Format(u8),
}

impl Trace {
    /// The trace of a verdict, with all headers. It goes through the encoding of the filter, so that a request
    /// has the same explanation in Envoy and outside.
    pub fn of(verdict: Verdict<'_>) -> Self {
        let mut writer = TraceWriter::with_limit(&verdict, usize::MAX);
        if let Verdict::Route(mut routed) = verdict {
            routed.write(|edit| writer.header(edit));
        }
        // INVARIANT: what the writer writes can be read. The tests of `explain` cover every field.
        Self::from_bytes(&writer.finish()).unwrap_or_default()
    }

    /// Reads the value of a response header `x-ombre-trace`.
    ///
    /// # Errors
    /// When it is not a complete trace, or has another format.
    pub fn from_text(text: &str) -> Result<Self, TraceError> {
        Self::from_bytes(&text::decode(text).ok_or(TraceError::Damaged)?)
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, TraceError> {
        match bytes.split_first() {
            None => Err(TraceError::Damaged),
            Some((&FORMAT, trace)) => Self::decode(trace).ok_or(TraceError::Damaged),
            Some((format, _)) => Err(TraceError::Format(*format)),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut trace, mut rest): (Self, _) = postcard::take_from_bytes(bytes).ok()?;
        if !rest.is_empty() {
            ((trace.audiences, trace.omitted_audiences), rest) =
                postcard::take_from_bytes(rest).ok()?;
        }
        rest.is_empty().then_some(trace)
    }
}
