//! What one Envoy says at its admin address.

use ombre_delivery::envoy_files::inspection::Inspection;
use ombre_delivery::envoys::{config_dump, stat_name};
use ombre_envoy::check::{Findings, Known};
use ombre_envoy::configuration::Configuration;
use ombre_envoy::document::Part;
use ombre_envoy::installation::Installation;
use ombre_envoy::model::Model;
use ombre_evidence::statistics::{ClusterReader, Statistic};
use ombre_language::policy::ServiceApis;
use ombre_runtime::http_clients::address::admin_endpoint;
use ombre_runtime::http_clients::body::get;
use reqwest::{Client, Url};
use serde_json::Value;

use super::clocks;

/// The statistics of thousands of clusters have some MiB.
const SIZE_LIMIT: usize = 256 << 20;
/// A certificate that ends sooner is reported.
const DAYS: u64 = 14;
/// The statistics of a cluster without which nothing can be judged.
const REQUESTS: &str = "upstream_rq_completed";
const LATENCY: &str = "upstream_rq_time";
const CLASSES: &str = "upstream_rq_2xx to upstream_rq_5xx for some of its responses";

/// `connected` has the `node.id` of each Envoy that the controller serves.
pub(crate) async fn check(
    client: &Client,
    admin: &Url,
    (known, apis): (&Known, &[ServiceApis]),
    connected: &[String],
    files: &mut Inspection,
) -> Findings {
    let ask = async |path: &str| get(client, admin_endpoint(admin, path), SIZE_LIMIT).await;
    let dump = match config_dump::read(client, admin).await {
        Ok(dump) => dump,
        Err(error) => {
            return Findings {
                faults: vec![format!("{error:#}")],
                ..Findings::default()
            };
        }
    };
    files.add(&dump);
    let configuration = Configuration::of_dump(&dump);
    let model = Model::of(&configuration);
    let known = &known.served_by(&model);
    let mut found = Findings::with_apis(&dump, known, apis);
    // If none is connected, the controller's own check says so.
    if !connected.is_empty()
        && model.controller().is_some()
        && let Ok(statistics) = ask("/stats").await
    {
        found.faults.extend(disconnected(
            &model,
            &String::from_utf8_lossy(&statistics),
            connected,
        ));
    }
    if found.needs_statistics
        && let Ok(statistics) = ask("/stats").await
    {
        let text = String::from_utf8_lossy(&statistics);
        found.faults.extend(excluded(&text, &known.serving));
    }
    if let Ok(certificates) = ask("/certs").await {
        let certificates = serde_json::from_slice(&certificates).unwrap_or_default();
        found.faults.extend(ending(&certificates));
    }
    found.faults.extend(clocks::of_envoy(client, admin).await);
    found
}

/// Several Envoys may have one `node.id`, so its own statistics count too.
fn disconnected(model: &Model<'_>, statistics: &str, connected: &[String]) -> Option<String> {
    let idle = format!(
        "cluster.{}.upstream_cx_active: 0",
        stat_name(&model.controller_name())
    );
    let node = model
        .bootstrap
        .text("node.id")
        .filter(|node| !node.is_empty());
    let is_unknown = node.is_some_and(|node| connected.iter().all(|name| name != node));
    if !is_unknown && !statistics.lines().any(|line| line == idle) {
        return None;
    }
    let fix = match Installation::default().keeping(model).socket.as_str() {
        "" => "check the address and credentials of the controller's cluster".to_owned(),
        socket => format!(
            "it uses the socket `{socket}`; run `ombre init` with the controller's --policy and --local-socket, and restart Envoy"
        ),
    };
    Some(format!("it is not connected to this controller: {fix}"))
}

/// The clusters whose statistics `stats_config` leaves out.
fn excluded(statistics: &str, serving: &[String]) -> Vec<String> {
    let clusters = serving.iter().filter_map(|cluster| {
        let read = read(statistics, cluster);
        // Without any the cluster itself is missing, or all of its statistics are.
        let lacks = [
            (REQUESTS, read.heads.is_none()),
            (LATENCY, read.heads.is_none() && read.latency.is_none()),
            (LATENCY, read.lacks_latencies()),
            (CLASSES, read.has_unclassified_answers()),
        ];
        let missing = lacks.into_iter().filter(|(_, is_missing)| *is_missing);
        let missing: Vec<&str> = missing.map(|(name, _)| name).collect();
        (!missing.is_empty()).then(|| {
            format!(
                "`cluster.{cluster}` has no statistics {}: remove them from the exclusions in `stats_config`, or add the cluster",
                missing.join(" and ")
            )
        })
    });
    clusters.collect()
}

/// The statistics of one cluster.
fn read(statistics: &str, cluster: &str) -> ClusterReader {
    let prefix = format!("cluster.{}.", stat_name(cluster));
    let lines = statistics.lines();
    let mut read = ClusterReader::default();
    for (name, value) in lines.filter_map(|line| line.strip_prefix(&prefix)?.split_once(':')) {
        if name == LATENCY {
            read.latency.get_or_insert_default();
        } else if let (Some(statistic), Ok(value)) = (Statistic::named(name), value.trim().parse())
        {
            read.add(statistic, value);
        }
    }
    read
}

/// The certificates that have ended, or end soon.
fn ending(certificates: &Value) -> Vec<String> {
    let entries = Part::root(certificates).items("certificates").into_iter();
    let all =
        entries.flat_map(|entry| [entry.items("cert_chain"), entry.items("ca_cert")].concat());
    let ending = all.filter_map(|certificate| {
        let days = certificate.number("days_until_expiration").unwrap_or(0);
        let (path, end) = (
            certificate.text("path").unwrap_or("-"),
            certificate.text("expiration_time").unwrap_or("-"),
        );
        match days {
            0 => Some(format!(
                "the certificate `{path}` has expired or expires today ({end}): renew it"
            )),
            days if days < DAYS => Some(format!(
                "the certificate `{path}` expires in {days} days ({end}): renew it"
            )),
            _ => None,
        }
    });
    ending.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn classes_of_statuses_must_add_up() {
        for (classes, expected) in [
            ("2xx: 500", 0),
            ("2xx: 498", 0),
            ("2xx: 350", 1),
            ("200: 500", 1),
        ] {
            let lines = ["completed: 500", classes, "time: P0(1,1)"];
            let text = lines.map(|line| format!("cluster.dns_a.upstream_rq_{line}\n"));
            let found = excluded(&text.concat(), &["dns://a".to_owned()]);
            assert_eq!(found.len(), expected, "{classes}: {found:?}");
        }
    }

    #[test]
    fn excluded_statistics_are_named() {
        let text = "cluster.a.upstream_rq_completed: 0\ncluster.b.upstream_rq_completed: 7\ncluster.b.upstream_rq_5xx: 2\ncluster.c.upstream_rq_completed: 7\ncluster.c.upstream_rq_5xx: 7\n";
        let found = excluded(text, &["a", "b", "c"].map(str::to_owned));
        assert!(
            found.len() == 1
                && found[0].contains("`cluster.b` has no statistics upstream_rq_time:"),
            "{found:?}"
        );
    }

    #[test]
    fn ended_certificates_are_named() {
        let certificate = |path: &str, days: &str| json!({ "path": path, "days_until_expiration": days, "expiration_time": "2026-01-01T00:00:00Z" });
        let answer = json!({ "certificates": [
        { "cert_chain": [certificate("own.pem", "0")], "ca_cert": [certificate("ca.pem", "400")] },
        { "cert_chain": [certificate("next.pem", "3")] },
    ] });
        let found = ending(&answer);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("`own.pem` has expired"), "{found:?}");
        assert!(
            found[1].contains("`next.pem` expires in 3 days"),
            "{found:?}"
        );
    }
}
