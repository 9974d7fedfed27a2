//! What one Envoy says at its admin address.

use reqwest::{Client, Url};
use serde_json::Value;

use super::clock;
use super::configuration::{self, Known};
use crate::cli::table::{field, items};
use crate::envoys::config_dump;
use crate::http_clients::body::get;

/// The statistics of thousands of clusters have some MiB.
const SIZE_LIMIT: usize = 256 << 20;
/// A certificate that ends sooner is reported.
const DAYS: u64 = 14;
/// The statistics of a cluster without which nothing can be judged.
const REQUESTS: &str = "upstream_rq_completed";
const LATENCY: &str = "upstream_rq_time";

/// What to mend.
pub(super) async fn check(client: &Client, admin: &Url, known: &Known) -> Vec<String> {
    let ask = async |path: &str| {
        let mut url = admin.clone();
        url.set_path(path);
        get(client, url, SIZE_LIMIT).await
    };
    let dump = match config_dump::read(client, admin).await {
        Ok(dump) => dump,
        Err(error) => return vec![format!("{error:#}")],
    };
    let mut found = configuration::check(&dump, known);
    if let Ok(statistics) = ask("/stats").await {
        let text = String::from_utf8_lossy(&statistics);
        found.extend(excluded(&text, &known.serving));
    }
    if let Ok(certificates) = ask("/certs").await {
        let certificates = serde_json::from_slice(&certificates).unwrap_or_default();
        found.extend(ending(&certificates));
    }
    found.extend(clock::of_envoy(client, admin).await);
    found
}

/// The clusters whose statistics `stats_config` leaves out.
pub(super) fn excluded(statistics: &str, serving: &[String]) -> Vec<String> {
    let clusters = serving.iter().filter_map(|cluster| {
        let prefix = format!("cluster.{}.", cluster.replace(':', "_"));
        let own: Vec<&str> = statistics
            .lines()
            .filter_map(|line| line.strip_prefix(&prefix))
            .collect();
        let find = |name: &str| {
            let mut lines = own.iter().filter_map(|line| line.strip_prefix(name));
            lines.find_map(|rest| rest.strip_prefix(':'))
        };
        let count = |name: &str| find(name).and_then(|value| value.trim().parse::<u64>().ok());
        // Without any the cluster itself is missing, or all of its statistics are. Envoy makes the histogram with the first
        // answer of the cluster, and the answers that it gives itself are 5xx.
        let failed = count("upstream_rq_5xx").unwrap_or(0);
        let is_timed = count(REQUESTS).is_none_or(|requests| requests > failed);
        let needed = [(REQUESTS, true), (LATENCY, is_timed)].into_iter();
        let missing = needed.filter(|(name, is_needed)| *is_needed && find(name).is_none());
        let missing: Vec<&str> = missing.map(|(name, _)| name).collect();
        (!missing.is_empty()).then(|| {
            format!(
                "`cluster.{cluster}` has no statistics {}: take them out of the exclusions in `stats_config`, or add the cluster",
                missing.join(" and ")
            )
        })
    });
    clusters.collect()
}

/// The certificates that have ended, or end soon.
pub(super) fn ending(certificates: &Value) -> Vec<String> {
    let entries = items(certificates, "certificates");
    let all = entries.flat_map(|entry| items(entry, "cert_chain").chain(items(entry, "ca_cert")));
    let ending = all.filter_map(|certificate| {
        let days = field(certificate, "/days_until_expiration")
            .parse()
            .unwrap_or(0);
        let (path, end) = (
            field(certificate, "/path"),
            field(certificate, "/expiration_time"),
        );
        match days {
            0 => Some(format!(
                "the certificate `{path}` has ended or ends today ({end}): renew it"
            )),
            days if days < DAYS => Some(format!(
                "the certificate `{path}` ends in {days} days ({end}): renew it"
            )),
            _ => None,
        }
    });
    ending.collect()
}
