//! Messages as Envoy's sink for OTLP sends them.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, Sum, number_data_point,
};
use opentelemetry_proto::tonic::resource::v1::Resource;

/// When the Envoy of a message started, unless it says another time, in nanoseconds since the Unix epoch.
pub const START: u64 = 1_767_225_600_000_000_000;

/// The bounds of latencies in milliseconds, as `ombre init --statistics` writes them.
pub const BOUNDS: [f64; 13] = [
    1.0, 5.0, 10.0, 25.0, 50.0, 100.0, 200.0, 400.0, 800.0, 1600.0, 3200.0, 10000.0, 30000.0,
];

/// A message that is being written.
#[derive(Debug)]
pub struct Message {
    node: String,
    /// When the Envoy started, in nanoseconds since the Unix epoch.
    begun: u64,
    now: u64,
    metrics: Vec<Metric>,
}

impl Message {
    /// The statistics of an Envoy that has run for these seconds.
    pub fn of(node: &str, uptime: u64) -> Self {
        Self::since(node, START, uptime)
    }

    /// The same of an Envoy that started at this time, in nanoseconds since the Unix epoch.
    pub fn since(node: &str, begun: u64, uptime: u64) -> Self {
        let message = Self {
            node: node.to_owned(),
            begun,
            now: begun + uptime * 1_000_000_000,
            metrics: Vec::new(),
        };
        message.gauge("server.uptime", uptime)
    }

    /// Adds a counter.
    #[must_use]
    pub fn counter(self, name: &str, value: u64) -> Self {
        let sum = Sum {
            data_points: vec![self.point(value)],
            aggregation_temporality: AggregationTemporality::Cumulative as i32,
            is_monotonic: true,
        };
        self.add(name, Data::Sum(sum))
    }

    /// Adds a gauge.
    #[must_use]
    pub fn gauge(self, name: &str, value: u64) -> Self {
        let data_points = vec![self.point(value)];
        self.add(name, Data::Gauge(Gauge { data_points }))
    }

    /// Adds latencies: how many lie in each bucket up to one of [`BOUNDS`], and last those above.
    #[must_use]
    pub fn latencies(self, name: &str, counts: &[u64]) -> Self {
        let point = HistogramDataPoint {
            start_time_unix_nano: self.begun,
            time_unix_nano: self.now,
            bucket_counts: counts.to_vec(),
            explicit_bounds: BOUNDS.to_vec(),
            ..HistogramDataPoint::default()
        };
        let histogram = Histogram {
            data_points: vec![point],
            aggregation_temporality: AggregationTemporality::Cumulative as i32,
        };
        self.add(name, Data::Histogram(histogram))
    }

    /// Adds everything that a cluster has with so many requests since the start, of which so many failed.
    #[must_use]
    pub fn cluster(self, name: &str, requests: u64, errors: u64) -> Self {
        let name = |counter: &str| format!("cluster.{name}.{counter}");
        let mut counts = [0; BOUNDS.len() + 1];
        if let Some(fast) = counts.first_mut() {
            *fast = requests;
        }
        let message = self
            .gauge(&name("membership_total"), 1)
            .gauge(&name("upstream_rq_active"), 0);
        if requests == 0 {
            return message;
        }
        message
            .counter(&name("upstream_rq_total"), requests)
            .counter(&name("upstream_rq_completed"), requests)
            .counter(&name("upstream_rq_5xx"), errors)
            .latencies(&name("upstream_rq_time"), &counts)
    }

    /// The message.
    pub fn build(self) -> ExportMetricsServiceRequest {
        let value = any_value::Value::StringValue(self.node);
        let node = KeyValue {
            key: "node".to_owned(),
            value: Some(AnyValue { value: Some(value) }),
            ..KeyValue::default()
        };
        let metrics = ResourceMetrics {
            resource: Some(Resource {
                attributes: vec![node],
                ..Resource::default()
            }),
            scope_metrics: vec![ScopeMetrics {
                metrics: self.metrics,
                ..ScopeMetrics::default()
            }],
            ..ResourceMetrics::default()
        };
        ExportMetricsServiceRequest {
            resource_metrics: vec![metrics],
        }
    }

    fn point(&self, value: u64) -> NumberDataPoint {
        NumberDataPoint {
            start_time_unix_nano: self.begun,
            time_unix_nano: self.now,
            value: Some(number_data_point::Value::AsInt(value.cast_signed())),
            ..NumberDataPoint::default()
        }
    }

    fn add(mut self, name: &str, data: Data) -> Self {
        self.metrics.push(Metric {
            name: name.to_owned(),
            data: Some(data),
            ..Metric::default()
        });
        self
    }
}
