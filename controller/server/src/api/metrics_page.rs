//! `GET /metrics`: the registry's counters, and values that are read from all parts of the controller when the page is
//! requested. A service that has left the policy is thus not on the page any more.

mod encoder;
mod experiments;
mod outcomes;
mod versions;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ombre_api::experiments::Experiment;
use ombre_api::health::ServiceHealth;
use ombre_delivery::envoys::EnvoyCounts;
use ombre_engine::{ALERTS, HOLDS, ReleaseSnapshot, ServiceView};
use ombre_release::breaker::Circuit;
use ombre_release::duration::Moment;
use ombre_release::guardrail::GuardrailState;
use ombre_release::machine::PhaseName;
use ombre_release::triggers::Trigger;
use ombre_runtime::metrics::Metrics;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;
use strum::VariantNames;

use encoder::SampleEncoder;
use versions::VersionMetrics;

/// The values that are read at each request.
#[derive(Debug)]
pub(crate) struct MetricsPage {
    /// The time of the release loop.
    pub at: Moment,
    /// Whether `/readyz` answers with 200.
    pub ready: bool,
    /// Whether that is only because another controller leads.
    pub standby: bool,
    /// The number of policy files whose newest version is refused.
    pub rejected: usize,
    /// Whether changes can be stored.
    pub store_writable: bool,
    /// The number of pending long polls.
    pub polls_waiting: usize,
    /// The Envoys, counted.
    pub envoys: EnvoyCounts,
    /// All releases.
    pub releases: Arc<ReleaseSnapshot>,
    /// The experiments whose health is known.
    pub experiments: Vec<Experiment>,
}

impl MetricsPage {
    /// The page of a controller without releases and Envoys.
    #[cfg(test)]
    pub(crate) fn nothing() -> Self {
        Self {
            at: Moment::from_unix_millis(0),
            ready: false,
            standby: false,
            rejected: 0,
            store_writable: false,
            polls_waiting: 0,
            envoys: EnvoyCounts::default(),
            releases: Arc::default(),
            experiments: Vec::new(),
        }
    }

    /// The page as Prometheus reads it: these values, the health of these services, and all counters of `metrics`.
    pub(crate) fn text(self, metrics: &Metrics, health: Vec<ServiceHealth>) -> String {
        let mut current = Registry::with_prefix("ombre");
        current.register_collector(Box::new(self));
        current.register_collector(Box::new(VersionMetrics(health)));
        let mut text = String::new();
        let written = encode_registry(&mut text, &metrics.registry)
            .and_then(|()| encode_registry(&mut text, &current))
            .and_then(|()| encode_eof(&mut text));
        if let Err(error) = written {
            tracing::error!(%error, "metrics cannot be written");
        }
        text
    }

    /// The seconds since `moment`.
    fn age(&self, moment: Moment) -> f64 {
        self.at.since(moment).get() as f64 / 1e3
    }

    fn write_controller(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let ready = usize::from(self.ready);
        out.gauge("ready", "1 if /readyz returns 200, otherwise 0", ready)?;
        out.gauge(
            "standby",
            "1 while another controller is the leader and this one is on standby",
            usize::from(self.standby),
        )?;
        out.gauge(
            "policy_files_refused",
            "Policy files whose latest version was rejected; their last good versions stay active",
            self.rejected,
        )?;
        out.gauge(
            "store_writable",
            "1 if changes can be stored, so that releases can proceed; 0 otherwise, including on a full disk",
            usize::from(self.store_writable),
        )?;
        out.gauge(
            "polls_waiting",
            "Long polls currently waiting for an update",
            self.polls_waiting,
        )
    }

    fn write_envoys(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let envoys = &self.envoys;
        out.gauge(
            "envoys",
            "Envoys that may be serving traffic: connected now or within the last minute (15 s if they closed their connections)",
            envoys.live,
        )?;
        out.gauge(
            "envoys_silent",
            "Envoys that disappeared between a minute and an hour ago without closing their connections",
            envoys.silent,
        )?;
        out.gauge(
            "envoys_refusing",
            "Envoys that reject their xDS configuration",
            envoys.refusing,
        )?;
        out.gauges(
            "envoys_outdated",
            "Envoys whose filter has another document format, and receives nothing",
            [([("gets", "nothing")], envoys.reading_nothing)],
        )?;
        let behind = [("policy", envoys.policy), ("decisions", envoys.decisions)];
        out.gauges(
            "envoys_behind",
            "Envoys that may be serving traffic and have not confirmed the latest document, by kind: policy or decisions",
            behind.map(|(kind, behind)| ([("kind", kind)], behind.envoys)),
        )?;
        out.gauges(
            "envoys_behind_seconds",
            "Longest time that any Envoy has been behind, by kind (policy or decisions); 0 if none is behind",
            behind.map(|(kind, behind)| ([("kind", kind)], behind.longest.as_secs_f64())),
        )
    }

    fn write_evidence(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let sources = &self.releases.sources;
        out.gauges(
            "evidence_up",
            "1 if the last response of the evidence source was fully usable, otherwise 0",
            sources.iter().map(|source| {
                let up = source.error.is_none() && source.answered.is_some();
                ([("source", &*source.url)], u64::from(up))
            }),
        )?;
        out.gauges(
            "evidence_age_seconds",
            "Time since the last query of the evidence source that returned at least partly usable data",
            sources.iter().filter_map(|source| {
                Some(([("source", &*source.url)], self.age(source.answered?)))
            }),
        )
    }

    fn write_releases(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let all = &self.releases.services;
        out.gauges(
            "release_phase",
            "1 for the release's current phase, 0 for the other phases",
            for_each(all, "phase", PhaseName::VARIANTS, |release, phase| {
                (<&str>::from(release.phase) == phase).into()
            }),
        )?;
        out.gauges(
            "release_held",
            "1 for each hold on the release, such as paused, locked or pending edit, otherwise 0",
            for_each(all, "by", &HOLDS, |release, by| {
                release.held_by.contains(&by).into()
            }),
        )?;
        out.gauges(
            "release_share_ratio",
            "The candidate's share of unpinned traffic, from 0 to 1",
            all.iter().map(|release| {
                let (service, version) = (&*release.service, &*release.candidate);
                let labels = [("service", service), ("version", version)];
                (labels, release.metrics.share)
            }),
        )?;
        out.gauges(
            "release_phase_age_seconds",
            "Time since the release's phase or share last changed",
            all.iter().map(|release| {
                let age = self.age(release.metrics.moved);
                ([("service", &*release.service)], age)
            }),
        )?;
        out.counters(
            "release_transitions",
            "Changes of the release's phase or share, by the resulting phase",
            for_each(all, "to", PhaseName::VARIANTS, |release, to| {
                count(&release.metrics.transitions, to)
            }),
        )?;
        out.counters(
            "release_trips",
            "Automatic rollbacks, by trigger: outage, drift, sustained, score, guardrail or misrouted",
            for_each(all, "trigger", Trigger::VARIANTS, |release, trigger| {
                count(&release.metrics.trips, trigger)
            }),
        )?;
        out.counters(
            "release_withdrawals",
            "Builds that were rolled back as inconclusive, such as at their deadline",
            all.iter().map(|release| {
                (
                    [("service", &*release.service)],
                    release.metrics.withdrawals(),
                )
            }),
        )?;
        out.counters(
            "release_alerts",
            "Alerts raised by the release, by kind; each is also sent to webhooks",
            for_each(all, "alert", &ALERTS, |release, alert| {
                count(&release.metrics.alerts, alert)
            }),
        )
    }

    fn write_guardrails(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let all = self.releases.services.iter().flat_map(|release| {
            let guardrails = release.guardrails.iter();
            guardrails.map(|it| {
                let labels = [
                    ("service", &*release.service),
                    ("guardrail", &*it.status.name),
                ];
                (labels, &it.status)
            })
        });
        out.gauges(
            "guardrail_value",
            "The candidate's current value of the guardrail; absent while there is no value",
            all.clone()
                .filter_map(|(labels, status)| Some((labels, status.value?))),
        )?;
        out.gauges(
            "guardrail_beyond",
            "1 while the guardrail's value is beyond its limit, otherwise 0",
            all.map(|(labels, status)| (labels, u64::from(status.state == GuardrailState::Beyond))),
        )
    }

    fn write_breakers(&self, out: &mut SampleEncoder<'_>) -> fmt::Result {
        let all = &self.releases.clusters;
        out.gauges(
            "breaker_failed_ratios",
            "Fraction of the cluster's requests that failed in the last 10 s",
            all.iter().map(|view| {
                let failed = view.breaker.failure_rate.get() as f64 / 1e6;
                ([("cluster", &*view.breaker.cluster_name)], failed)
            }),
        )?;
        out.gauges(
            "breaker_open",
            "State of the cluster's breaker: 1 open, 0.5 half-open, 0 closed",
            all.iter().map(|view| {
                let open = match view.state {
                    Circuit::Closed => 0.0,
                    Circuit::HalfOpen => 0.5,
                    Circuit::Open => 1.0,
                };
                ([("cluster", &*view.breaker.cluster_name)], open)
            }),
        )
    }
}

impl Collector for MetricsPage {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = SampleEncoder(encoder);
        self.write_controller(&mut out)?;
        self.write_envoys(&mut out)?;
        self.write_evidence(&mut out)?;
        self.write_releases(&mut out)?;
        experiments::write(&self.experiments, &mut out)?;
        outcomes::write(&self.releases.services, &mut out)?;
        self.write_guardrails(&mut out)?;
        self.write_breakers(&mut out)
    }
}

/// A sample for each release and each word of a label.
fn for_each<'a>(
    releases: &'a [ServiceView],
    label: &'static str,
    words: &'a [&'static str],
    count: fn(&ServiceView, &'static str) -> u64,
) -> impl Iterator<Item = ([(&'static str, &'a str); 2], u64)> {
    releases.iter().flat_map(move |release| {
        let labels = |word| [("service", &*release.service), (label, word)];
        words
            .iter()
            .map(move |word| (labels(*word), count(release, word)))
    })
}

fn count(counts: &BTreeMap<&'static str, u64>, word: &str) -> u64 {
    counts.get(word).copied().unwrap_or(0)
}

#[cfg(test)]
mod release_tests;
#[cfg(test)]
mod tests;
