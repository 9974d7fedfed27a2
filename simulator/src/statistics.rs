//! The statistics of one Envoy's clusters, and their text at its admin address.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Default)]
pub struct Statistics {
    /// In seconds.
    pub uptime: u64,
    pub clusters: BTreeMap<String, Cluster>,
}

#[derive(Debug, Default)]
pub struct Cluster {
    /// Whether its only host is healthy, if Envoy checks that.
    pub is_healthy: Option<bool>,
    begun: u64,
    active: u64,
    statuses: BTreeMap<u16, u64>,
    timeouts: u64,
    cancelled: u64,
    /// By the lower edge and the width of a bin, in milliseconds.
    latencies: BTreeMap<(u64, u64), u64>,
}

/// How a request to a cluster ends.
#[derive(Clone, Copy, Debug)]
pub enum End {
    Response { status: u16, after_ms: u64 },
    Unreachable,
    TimedOut,
    ClientGone,
}

impl Cluster {
    pub const fn begin(&mut self) {
        self.begun += 1;
        self.active += 1;
    }

    pub fn end(&mut self, end: End) {
        // A cluster may have been added after the request began.
        self.active = self.active.saturating_sub(1);
        match end {
            End::Response { status, after_ms } => {
                self.count(status);
                *self.latencies.entry(bin(after_ms)).or_default() += 1;
            }
            End::Unreachable => {
                // Envoy counts a request once it has a connection for it.
                self.begun = self.begun.saturating_sub(1);
                self.count(503);
            }
            End::TimedOut => {
                self.timeouts += 1;
                self.cancelled += 1;
                self.count(504);
            }
            End::ClientGone => self.cancelled += 1,
        }
    }

    fn count(&mut self, status: u16) {
        *self.statuses.entry(status).or_default() += 1;
    }

    fn counters(&self) -> BTreeMap<String, u64> {
        let mut counters = BTreeMap::from([
            ("upstream_rq_total".to_owned(), self.begun),
            ("upstream_rq_active".to_owned(), self.active),
            ("upstream_rq_completed".to_owned(), 0),
            ("upstream_rq_timeout".to_owned(), self.timeouts),
            ("upstream_rq_tx_reset".to_owned(), self.cancelled),
        ]);
        for (status, count) in &self.statuses {
            for suffix in [
                status.to_string(),
                format!("{}xx", status / 100),
                "completed".to_owned(),
            ] {
                *counters.entry(format!("upstream_rq_{suffix}")).or_default() += count;
            }
        }
        if let Some(is_healthy) = self.is_healthy {
            counters.insert("membership_total".to_owned(), 1);
            counters.insert("membership_healthy".to_owned(), is_healthy.into());
        }
        counters
    }
}

/// Envoy's histograms keep two significant digits.
fn bin(millis: u64) -> (u64, u64) {
    let width = 10_u64.pow(millis.max(10).ilog10() - 1);
    (millis - millis % width, width)
}

impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "server.uptime: {}", self.uptime)?;
        for (name, cluster) in &self.clusters {
            for (counter, value) in cluster.counters() {
                writeln!(f, "cluster.{name}.{counter}: {value}")?;
            }
            let bins = cluster.latencies.iter();
            let bins = bins.map(|((lower, width), count)| format!("{lower},{width}:{count}"));
            writeln!(f, "cluster.{name}.upstream_rq_time:")?;
            writeln!(f, "  totals={}", Vec::from_iter(bins).join(", "))?;
        }
        Ok(())
    }
}
