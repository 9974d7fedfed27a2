//! The `degrade` block.

use std::collections::BTreeMap;

use ombre_release::duration::Millis;
use ombre_release::settings::{EvidenceSource, IdleStable};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::disable::Disabled;
use super::error_rule::RawErrorRule;
use super::fraction::{Fraction, fraction};
use super::guardrail::RawGuardrail;
use super::json_mode::JsonMode;
use super::percent::Percent;

/// How the candidate is judged, and what happens when it fails. Every field is optional.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawDegrade {
    /// The version that a failing candidate is rolled back to. Default: the service's default version.
    pub(crate) fallback: Option<String>,
    /// Rolls back when a weighted score of traffic, latency and errors is too high.
    pub(crate) score: Option<RawScore>,
    /// Rolls back when errors or slow requests stay above a limit for some time.
    pub(crate) sustained: Option<RawSustained>,
    /// Rolls back at once when most requests fail.
    pub(crate) outage: Option<RawOutage>,
    /// Rolls back when clients get many more answers of one kind, such as 404, than from the stable version.
    pub(crate) drift: Option<RawDrift>,
    /// Values of other systems that must keep to their limits.
    #[serde(default)]
    pub guardrails: Vec<RawGuardrail>,
    /// Further responses that count as errors, such as a 200 with `errors` in its body.
    #[serde(default)]
    pub(crate) errors: Vec<RawErrorRule>,
    /// Whether a release compares the JSON of both builds: lost fields, changed types, envelopes that report a failure, and
    /// nulls or empty lists that last. With `strict`, those roll the build back at once. Off if the evidence is `statistics`.
    #[serde(default)]
    #[schemars(with = "JsonMode", extend("default" = true))]
    pub(crate) json: Option<JsonMode>,
    /// The checks to turn off: `route`, `user`, `latency`, `errors`, `tail`, `shape`, `volume`, `loop`, `baseline`, `test`,
    /// `graphql`, `probes`, `unreadable`, `streams`.
    #[serde(default)]
    #[schemars(extend("default" = []))]
    pub(crate) disable: Vec<Disabled>,
    /// The conditions and limits of automatic moves.
    pub(crate) guards: Option<RawGuards>,
    /// How evidence is collected.
    pub(crate) evidence: Option<RawEvidence>,
    /// The stepwise rollback of a partly failing candidate.
    pub(crate) fail_back: Option<RawFailBack>,
    /// What the candidate must show on the verification channel after a rollback.
    pub(crate) verify: Option<RawVerify>,
    /// How long a rollback may refuse writes.
    pub(crate) drain: Option<RawDrain>,
    /// Where the candidate's writes are replayed in a rollback. Default: the versions share their data.
    pub sync_log: Option<RawSyncLog>,
    /// Lets the stable version answer the reads that the candidate fails. Default: off, except for a Kubernetes workload
    /// behind the chart's gateway.
    pub(crate) rescue: Option<RawRescue>,
}

/// Which failed reads get a second attempt at the stable version: those with a 5xx, a reset or no connection.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRescue {
    /// Whether it is on. Default: true.
    pub enabled: Option<bool>,
    /// Also those with a 404.
    #[serde(default)]
    pub not_found: bool,
    /// The most rescues, in percent of the service's requests. Default: 20.
    pub budget: Option<Percent>,
}

/// The trigger by score. Each part is `min(value / full, 1) * weight`.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawScore {
    /// Whether the trigger is on. Default: true.
    pub enabled: Option<bool>,
    /// The score above which the trigger fires, between 0 and 1. Default: 0.75.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub threshold: Option<f64>,
    /// Requests per second. Default: `{ full: 1000, weight: 0.3 }`.
    pub qps: Option<RawScorePart<f64>>,
    /// The 95th percentile of the latency. Default: `{ full: 800ms, weight: 0.4 }`.
    pub p95: Option<RawScorePart<Millis>>,
    /// Errors as a fraction of requests. Default: `{ full: 0.05, weight: 0.3 }`.
    #[serde(default, deserialize_with = "score_part")]
    #[schemars(with = "Option<RawScorePart<Fraction>>")]
    pub errors: Option<RawScorePart<f64>>,
    /// How many judgements in a row must be above the threshold. Default: 2.
    pub ticks: Option<u32>,
}

/// A part of the score.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawScorePart<T> {
    /// The value from which the part has its full weight.
    pub full: Option<T>,
    /// The weight, 0 to 1. The weights of all parts sum to 1.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub weight: Option<f64>,
}

fn score_part<'de, D: Deserializer<'de>>(part: D) -> Result<Option<RawScorePart<f64>>, D::Error> {
    let part = Option::<RawScorePart<Fraction>>::deserialize(part)?;
    Ok(part.map(|RawScorePart { full, weight }| RawScorePart {
        full: full.map(|full| full.0),
        weight,
    }))
}

/// The trigger by sustained breach.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawSustained {
    /// Whether the trigger is on. Default: true.
    pub enabled: Option<bool>,
    /// The latency above which a request is slow. Default: 800ms.
    pub latency: Option<Millis>,
    /// The highest fraction of slow requests. Default: 0.01.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub slow: Option<f64>,
    /// The highest fraction of failed requests. Default: 0.005.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub errors: Option<f64>,
    /// How long the breach must last. Default: 30s.
    #[serde(rename = "for")]
    pub lasting: Option<Millis>,
}

/// The trigger by outage.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawOutage {
    /// Whether the trigger is on. Default: true.
    pub enabled: Option<bool>,
    /// The fraction of failed requests that is an outage. Default: 0.5.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub errors: Option<f64>,
    /// The least number of requests in a tick. Default: 50.
    pub requests: Option<u64>,
    /// The least number of requests in the window. Default: 20.
    pub window_requests: Option<u64>,
    /// This many requests in the window are an outage too if all of them failed. Default: 7.
    pub all_failed: Option<u64>,
    /// How many ticks in a row must show the outage. Default: 2.
    pub ticks: Option<u32>,
}

/// The trigger by drift. A difference beyond chance holds the ramp, also a smaller one.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawDrift {
    /// Whether the trigger is on. Default: true.
    pub enabled: Option<bool>,
    /// How much larger the candidate's fraction of one kind of answers must be than the stable version's. Default: 0.25.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub difference: Option<f64>,
    /// How many judgements in a row must show it. Default: 2.
    pub ticks: Option<u32>,
}

/// The conditions and limits of automatic moves.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawGuards {
    /// The least number of requests for the triggers by score and by sustained breach. Default: 50.
    pub min_requests: Option<u64>,
    /// How much worse than the stable version the candidate must be.
    pub relative: Option<RawRelative>,
    /// Whether to roll back when the stable version has too little traffic to compare with. Default: `move`.
    pub idle_stable: Option<IdleStable>,
    /// The first cool-down after a rollback. It doubles with each one of the last day. Default: 5m.
    pub cooldown: Option<Millis>,
    /// The longest cool-down. Default: 1h.
    pub max_cooldown: Option<Millis>,
    /// This many automatic rollbacks of one release in a day lock automatic moves until an operator unlocks them. Default: 3.
    pub trips_per_day: Option<u32>,
    /// The percentage of all services that may move at once. Default: 10.
    pub max_concurrent: Option<Percent>,
    /// How long a step may be undecided before an alert. Default: 30m.
    pub ask_after: Option<Millis>,
    /// For this long after a step the candidate may be slow, because its caches are cold: at most half of
    /// `rollout.hold`. `0s` allows no slowness. Default: 30s.
    pub warmup: Option<Millis>,
}

/// How much worse than the stable version the candidate must be.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRelative {
    /// The candidate's ratio as a multiple of the stable version's. Default: 1.5.
    pub times: Option<f64>,
    /// The difference of the error fractions. Default: 0.0025.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub errors: Option<f64>,
    /// The difference of the slow fractions. Default: 0.005.
    #[serde(default, deserialize_with = "fraction")]
    #[schemars(with = "Option<Fraction>", skip_serializing_if = "Option::is_none")]
    pub slow: Option<f64>,
}

/// How evidence is collected.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawEvidence {
    /// How often counters are read. This is one tick. Default: 1s.
    pub interval: Option<Millis>,
    /// How often all triggers are checked. Default: 5s.
    pub judge: Option<Millis>,
    /// The window of a judgement. Default: 30s.
    pub window: Option<Millis>,
    /// The longest window at low traffic. Default: 5m.
    pub longest: Option<Millis>,
    /// The number of requests at which the window stops growing. Default: 300.
    pub enough: Option<u64>,
    /// The short window. A breach must show in both windows. Default: 10s.
    pub short: Option<Millis>,
    /// The age from which evidence counts as unknown. Default: 15s.
    pub stale: Option<Millis>,
    /// The percentage of the traffic that must be covered. Default: 80.
    pub coverage: Option<Percent>,
    /// What counts the requests. Default: filter.
    pub source: Option<EvidenceSource>,
    /// Whether filters report the method, path and ids of a few failed requests. Default: true.
    pub exemplars: Option<bool>,
}

/// The stepwise rollback of a partly failing candidate. An outage is rolled back at once.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawFailBack {
    /// The candidate's shares during a rollback, in percent, descending. After the last one it has none. `[]`: all at once.
    /// Default: 50, 25.
    pub steps: Option<Vec<Percent>>,
    /// The shortest time at each step. Default: 5s.
    pub every: Option<Millis>,
}

/// What the candidate must show on the verification channel.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawVerify {
    /// The shortest time. Default: 1m.
    pub hold: Option<Millis>,
    /// The least number of requests. Default: 20.
    pub requests: Option<u64>,
}

/// How long a rollback may refuse writes.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawDrain {
    /// The longest time from the freeze to the switch. After it the rollback is aborted. Default: 30s.
    pub timeout: Option<Millis>,
    /// The part of `timeout` that is left for writes under way to end. Default: a sixth of it.
    pub settle: Option<Millis>,
}

/// Where the candidate's writes are replayed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawSyncLog {
    /// The `http` or `https` address that applies one entry to the stable version.
    pub apply_url: Option<String>,
    /// Syncs in both directions, in place of `apply_url`: for the two versions or slots by name, the address that applies
    /// one entry to its store.
    pub apply_urls: Option<BTreeMap<String, String>>,
}

impl RawSyncLog {
    /// Its addresses, each with the name of its field.
    pub fn urls(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let one = self.apply_url.iter().map(|url| ("apply_url", url.as_str()));
        let both = self.apply_urls.iter().flat_map(BTreeMap::values);
        one.chain(both.map(|url| ("apply_urls", url.as_str())))
    }
}
