//! The counters of critical routes, which Envoy keeps in `vhost.<virtual host>.route.<stat_prefix>.<counter>` for routes
//! with a `stat_prefix`. Those of several virtual hosts are added up.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_release::samples::Histogram;

use super::{ClusterReader, FetchError, LATENCY, Origin, REQUESTS, STATUSES, Statistic, escaped};
use crate::statistics::scrape::ClusterTotals;

/// There from the start, unlike the other counters.
const BEGUN: &str = "upstream_rq_total";
/// Attempts that Envoy repeated: each is a request that failed.
const RETRIES: &str = "upstream_rq_retry";

/// What was read of the routes until now.
pub(super) struct RouteReader {
    /// The routes that are asked for, each with the cluster that serves it.
    wanted: Arc<BTreeMap<String, String>>,
    routes: BTreeMap<String, ClusterReader>,
}

/// The part of the filter for these routes; empty without any.
pub(super) fn filter(routes: &BTreeMap<String, String>) -> String {
    if routes.is_empty() {
        return String::new();
    }
    let names = escaped(routes.keys());
    format!(
        "|vhost\\..+\\.route\\.({names})\\.({BEGUN}|{REQUESTS}|upstream_rq_([1-5]xx|{STATUSES}|timeout)|{RETRIES}|{LATENCY})"
    )
}

impl RouteReader {
    pub(super) const fn new(wanted: Arc<BTreeMap<String, String>>) -> Self {
        Self {
            wanted,
            routes: BTreeMap::new(),
        }
    }

    /// The totals that a counter belongs to, with its last part. `None` if it belongs to no critical route.
    fn place<'n>(&mut self, name: &'n str) -> Option<(&mut ClusterReader, &'n str)> {
        let (route, counter) = name.strip_prefix("vhost.")?.rsplit_once('.')?;
        let (virtual_host, route) = route.rsplit_once('.')?;
        if !virtual_host.ends_with(".route") || !self.wanted.contains_key(route) {
            return None;
        }
        Some((self.routes.entry(route.to_owned()).or_default(), counter))
    }

    /// Takes a line with a counter, or one that says that a histogram is empty.
    pub(super) fn count(&mut self, name: &str, value: Option<u64>) -> Result<(), FetchError> {
        let (totals, counter) = match self.place(name) {
            None | Some((_, LATENCY)) => return Ok(()),
            Some(place) => place,
        };
        let value = value.ok_or_else(|| FetchError::Malformed(name.to_owned()))?;
        let statistic = match counter {
            // A route has no gauge of open attempts, so they would look abandoned.
            BEGUN => None,
            RETRIES => Some(Statistic::Retries),
            counter => Statistic::named(counter),
        };
        if let Some(statistic) = statistic {
            totals.add(statistic, value);
        }
        Ok(())
    }

    /// Takes the latencies of a histogram.
    pub(super) fn latency(
        &mut self,
        name: &str,
        latency: impl FnOnce() -> Result<Histogram, FetchError>,
    ) -> Result<(), FetchError> {
        if let Some((totals, LATENCY)) = self.place(name) {
            totals.latency.get_or_insert_default().merge(&latency()?);
        }
        Ok(())
    }

    /// The totals of each route. Every sink filter lets all their counters through.
    pub(super) fn finish(self) -> BTreeMap<String, ClusterTotals> {
        let routes = self.routes.into_iter();
        let totals = routes.map(|(name, route)| (name, route.finish(Origin::Scraped)));
        totals.collect()
    }
}
