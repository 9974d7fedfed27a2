//! How requests end. A filter counts that for each judged service in a [`Batch`], and sends it to the controller as a
//! [`Report`]. Reports hold differences, not totals: they name only what happened, and neither side keeps a history.
//!
//! The filter therefore resends a report until it is acknowledged, and the controller deduplicates. A report names
//! its busiest and most failing units by hash, so that the analysis can exclude one bot.

mod batch;
mod body_sampler;
mod context_counts;
mod cors;
mod counted;
mod counting;
mod ending;
mod endpoint;
mod error_rule;
mod exemplar;
mod expected;
mod graphql_hint;
mod json_start;
mod latency;
mod name_cache;
mod outcome;
mod page_file;
mod preflight;
mod probe_request;
mod remark;
mod report;
mod sample;
mod shape;
mod signal;
mod statuses;
mod streams;
mod summary;
mod tally;
mod traffic;
mod users;

pub use batch::{Batch, Payload, SampledBody, StreamState, TallyKind};
pub use body_sampler::{BodySampler, SampleStep};
pub use context_counts::ContextCounts;
pub use counted::{BodyCheck, CountedRequest};
pub(crate) use counted::{HealthSample, RequestDetails};
pub(crate) use counting::CountingPlan;
pub use counting::{Comparison, CountedService, CountedVersion, CountingOptions, build_tag};
pub use ending::Ending;
pub use endpoint::Endpoint;
pub use error_rule::ErrorRule;
pub use exemplar::Exemplar;
pub use expected::{EmptyFields, ExpectedChange, ExpectedChangeError, ExpectedLinesError};
pub use latency::Latency;
pub use outcome::{Fingerprint, Origin, Outcome, OutcomeDetails};
pub use page_file::MissedFile;
pub(crate) use page_file::is_hashed_asset;
pub(crate) use probe_request::is_probe;
pub use remark::{Remark, Remarks};
pub use report::{Report, ReportError, ReportHead};
pub use sample::{SAMPLED_USERS, SampleLabel, Sampler};
pub use shape::{Content, Shape};
pub use signal::{Signal, SmokeAnswer};
pub use statuses::StatusLabel;
pub use streams::{Handshake, StreamCheck, StreamKind, StreamOrders};
pub use tally::{NamedUnits, Tally};
pub use traffic::{Flow, FlowName, SampledRequest, Traffic};
pub use users::UserSketch;
