//! The health and the live traffic of versions.

use std::fmt;

use ombre_api::health::{ServiceHealth, VersionHealth};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encoder::SampleEncoder;

const HEALTHS: [&str; 4] = ["serving", "failing", "unknown", "not_counted"];

/// The versions of all services with `degrade`.
#[derive(Debug)]
pub(super) struct VersionMetrics(pub(super) Vec<ServiceHealth>);

impl VersionMetrics {
    fn each(
        &self,
        value: fn(&VersionHealth) -> Option<f64>,
    ) -> impl Iterator<Item = ([(&str, &str); 2], f64)> {
        self.versions().filter_map(move |(service, it)| {
            Some((
                [("service", service), ("version", &*it.version)],
                value(it)?,
            ))
        })
    }

    fn versions(&self) -> impl Iterator<Item = (&str, &VersionHealth)> {
        let services = self.0.iter();
        services.flat_map(|it| it.versions.iter().map(|version| (&*it.service, version)))
    }
}

impl Collector for VersionMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = SampleEncoder(encoder);
        let healths = self.versions().flat_map(|(service, it)| {
            HEALTHS.map(|health| {
                let labels = [
                    ("service", service),
                    ("version", &*it.version),
                    ("health", health),
                ];
                (labels, u64::from(it.health == health))
            })
        });
        out.gauges(
            "version_health",
            "1 for the current health of each version",
            healths,
        )?;
        out.gauges(
            "version_requests_per_second",
            "Requests that the version serves, including those that have failed over to it",
            self.each(|it| (it.health != "not_counted").then_some(it.traffic.requests_per_second)),
        )?;
        out.gauges(
            "version_request_share_ratio",
            "The version's share of its service's requests",
            self.each(|it| Some(it.share? / 100.0)),
        )?;
        out.gauges(
            "version_error_ratio",
            "Failures among the sample of the version's own requests",
            self.each(|it| Some(it.traffic.errors? / 100.0)),
        )?;
        out.gauges(
            "version_latency_p95_seconds",
            "The 95th percentile of the latencies in that sample",
            self.each(|it| Some(it.traffic.p95_ms? / 1000.0)),
        )?;
        out.gauges(
            "version_degraded",
            "1 while the stable version serves requests of a version with `degrade_to`",
            self.each(|it| {
                let is_moved = matches!(it.guard.as_deref()?, "degraded" | "recovering");
                Some(f64::from(u8::from(is_moved)))
            }),
        )
    }
}
