//! How Envoy names a cluster in its statistics.

/// The name of a cluster in Envoy's statistics.
pub fn stat_name(cluster: &str) -> String {
    let name = cluster.trim_suffix('.');
    match name.contains(':') {
        true => name
            .replace("://", "_")
            .replace(":/", "_")
            .replace(':', "_"),
        false => name.to_owned(),
    }
}
