//! Which statistics are asked for, as regular expressions: in the URL for an admin address, and in the configuration of an
//! Envoy that pushes.

use ombre_delivery::envoys::stat_name;

use super::{ACTIVE, BEGUN, GRPC_STATUSES, LATENCY, REQUESTS, STATUSES, endings};

/// The regular expression for the counters of clusters, and of what `more` has.
pub(super) fn filter(clusters: &[String], more: &str) -> String {
    filter_of(&escaped(clusters.iter()), more)
}

/// A regular expression for these names.
pub(super) fn escaped<'n>(names: impl Iterator<Item = &'n String>) -> String {
    let mut escaped = String::new();
    for name in names {
        if !escaped.is_empty() {
            escaped.push('|');
        }
        for sign in stat_name(name).chars() {
            if sign.is_ascii_punctuation() && sign != '_' {
                escaped.push('\\');
            }
            escaped.push(sign);
        }
    }
    escaped
}

pub(super) fn filter_of(names: &str, more: &str) -> String {
    let counters = counters();
    format!("^(cluster\\.({names})\\.({counters})|server\\.uptime|http\\..+\\.no_cluster{more})$")
}

/// The counters of a cluster that are read.
fn counters() -> String {
    let endings = endings();
    format!(
        "(retry\\.)?{REQUESTS}|upstream_rq_([1-5]xx|{STATUSES})|{BEGUN}|{ACTIVE}|{LATENCY}|{endings}|grpc\\.(.+\\.)?({GRPC_STATUSES})"
    )
}

/// The regular expression for what an Envoy has to push. It leaves out counters that were never raised, but always has
/// the number of hosts: so a cluster without requests is known.
pub fn pushed_filter() -> String {
    let counters = counters();
    format!(
        "(cluster\\..+\\.({counters}|membership_total|membership_healthy|upstream_(cx|rq_pending|rq_active)_overflow)|vhost\\..+\\.route\\..+|server\\.(uptime|live)|server\\.state|http\\..+\\.no_cluster)"
    )
}
