//! OTLP's `ExportMetricsServiceRequest`, with the metrics still encoded. Decoded at once, those of 1,000 clusters are tens
//! of thousands of allocations, and the allocator took half of the controller's time. One by one they reuse a few.

use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::bytes::Bytes;
use prost::{DecodeError, Message};

#[derive(Message)]
pub(super) struct ExportRequest {
    #[prost(message, repeated, tag = "1")]
    resource_metrics: Vec<ResourceMetrics>,
}

#[derive(Message)]
struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scope_metrics: Vec<ScopeMetrics>,
}

#[derive(Message)]
struct ScopeMetrics {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    metrics: Vec<Bytes>,
}

impl ExportRequest {
    pub(super) fn resources(&self) -> impl Iterator<Item = &Resource> {
        self.resource_metrics.iter().flat_map(|it| &it.resource)
    }

    pub(super) fn metrics(&self) -> impl Iterator<Item = Result<Metric, DecodeError>> {
        let scopes = self
            .resource_metrics
            .iter()
            .flat_map(|it| &it.scope_metrics);
        let metrics = scopes.flat_map(|scope| &scope.metrics);
        metrics.map(|encoded| Metric::decode(encoded.as_ref()))
    }

    /// A message of OTLP's own type, as it arrives.
    #[cfg(test)]
    pub(super) fn of(sent: &impl Message) -> Self {
        Self::decode(sent.encode_to_vec().as_slice()).unwrap()
    }
}
