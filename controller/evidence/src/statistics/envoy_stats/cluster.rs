//! Turns the statistics of one cluster or critical route into its totals, for every source. They come in any order.

use std::collections::BTreeMap;

use ombre_release::samples::{Histogram, Statuses};

use super::grpc::GrpcCalls;
use super::statistic::Statistic;
use crate::statistics::scrape::{ClusterTotals, Flaw, Signs};

/// Envoy does not read its counters at one instant, so they may disagree by a few requests.
const SKEW: u64 = 4;

/// How the statistics left Envoy, which decides what the absence of a counter means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Read at the admin address, directly or by Prometheus. The latencies are as old as the last flush.
    Scraped,
    /// Pushed at a flush.
    Pushed,
    /// Pushed through the sink filter of an earlier release, which drops 1xx, 2xx and the counters of early endings.
    PushedInPart,
}

#[derive(Default)]
pub struct ClusterReader {
    /// `None` without that counter.
    pub heads: Option<u64>,
    /// By the first digit of the status. Envoy creates the counter of a class with its first answer.
    classes: [Option<u64>; 6],
    statuses: Statuses,
    upgrades: u64,
    retries: u64,
    begun: u64,
    active: u64,
    calls: GrpcCalls,
    interrupted: u64,
    closed: u64,
    protocol_errors: u64,
    cancelled: u64,
    /// `None` without a histogram, be it an empty one.
    pub latency: Option<Histogram>,
}

impl ClusterReader {
    pub fn add(&mut self, statistic: Statistic, value: u64) {
        let counter = match statistic {
            Statistic::Requests => self.heads.get_or_insert(0),
            Statistic::Class(digit) => match self.classes.get_mut(usize::from(digit)) {
                Some(class) => class.get_or_insert(0),
                None => return,
            },
            Statistic::Status(101) => &mut self.upgrades,
            Statistic::Status(304) => &mut self.statuses.not_modified,
            Statistic::Status(401) => &mut self.statuses.unauthorized,
            Statistic::Status(403) => &mut self.statuses.forbidden,
            Statistic::Status(404) => &mut self.statuses.not_found,
            Statistic::Status(429) => &mut self.statuses.too_many,
            Statistic::Status(_) => return,
            Statistic::Retries => &mut self.retries,
            Statistic::Begun => &mut self.begun,
            Statistic::Active => &mut self.active,
            Statistic::Calls(status) => return self.calls.add(status, value),
            Statistic::Interrupted => &mut self.interrupted,
            Statistic::Closed => &mut self.closed,
            Statistic::ProtocolErrors => &mut self.protocol_errors,
            Statistic::Cancelled => &mut self.cancelled,
        };
        *counter = counter.saturating_add(value);
    }

    /// Whether it has no histogram, although some good answers must have reached their end.
    pub fn lacks_latencies(&self) -> bool {
        let untimed = [
            self.class(4),
            self.class(5),
            self.active,
            self.closed,
            self.interrupted,
            self.cancelled,
        ];
        self.latency.is_none() && self.answers() > sum(untimed)
    }

    /// Whether it has answers, and no counter of any class.
    pub(crate) fn lacks_classes(&self) -> bool {
        self.heads > Some(0) && self.classes.iter().all(Option::is_none)
    }

    /// The answers that the counters of classes lack, beyond what the order of reading explains.
    pub fn has_unclassified_answers(&self) -> bool {
        self.unclassified() > SKEW.max(self.answers() / 100)
    }

    pub(super) fn has_more_errors_than_requests(&self) -> bool {
        self.heads.is_some_and(|heads| self.class(5) > heads)
    }

    /// The totals of all clusters of an Envoy.
    pub(crate) fn finish_all(
        clusters: Vec<(String, Self)>,
        origin: Origin,
    ) -> BTreeMap<String, ClusterTotals> {
        let readers = || clusters.iter().map(|(_, cluster)| cluster);
        // Without the counters of early endings, one such cluster may also hang until its clients give up.
        let least = if origin == Origin::PushedInPart { 2 } else { 1 };
        let counts_nothing = readers().all(|cluster| cluster.answers() == 0)
            && readers().filter(|it| it.lacks_answers()).count() >= least;
        let finished = clusters.into_iter().map(|(name, cluster)| {
            let has_answered = cluster.timed() > 0 || cluster.classified() > 0;
            let is_uncounted = cluster.lacks_answers() && (counts_nothing || has_answered);
            let mut totals = cluster.finish(origin);
            if let Some(signs) = totals.signs.as_mut().filter(|_| is_uncounted) {
                signs.flaw = Some(Flaw::NoAnswers);
            }
            (name, totals)
        });
        finished.collect()
    }

    pub fn finish(mut self, origin: Origin) -> ClusterTotals {
        let has_classes = origin != Origin::PushedInPart;
        if !has_classes && self.begun > 0 {
            // Without the counter of 1xx: a final head ends an attempt, or is a 5xx of Envoy's own.
            self.heads = self.heads.min(Some(sum([self.begun, self.class(5)])));
        }
        // An attempt that Envoy repeats counts as a request that failed.
        let requests = self.answers().saturating_add(self.retries);
        // An error whose request is not counted yet belongs to the next reading.
        let errors = sum([self.class(5).min(self.answers()), self.retries]);
        let is_classless = has_classes && self.lacks_classes() && self.answers() > SKEW;
        let signs = Signs {
            server_errors: errors,
            failed_calls: self.calls.failed(),
            broken: self.broken(),
            unclassified: if has_classes { self.unclassified() } else { 0 },
            unfinished: self.unfinished(origin),
            unsent: requests.saturating_sub(self.ended()),
            flaw: is_classless.then_some(Flaw::NoClasses),
        };
        let mut totals = ClusterTotals {
            requests,
            errors,
            client_errors: self.class(4),
            statuses: Statuses {
                redirects: self.class(3),
                ..self.statuses
            },
            abandoned: self.ended().saturating_sub(requests),
            latency: self.latency.take().unwrap_or_default(),
            signs: Some(signs),
        };
        self.calls.count_in(&mut totals);
        totals
    }

    fn class(&self, digit: usize) -> u64 {
        self.classes.get(digit).copied().flatten().unwrap_or(0)
    }

    fn classified(&self) -> u64 {
        sum(self.classes.into_iter().flatten())
    }

    fn timed(&self) -> u64 {
        self.latency.as_ref().map_or(0, Histogram::total)
    }

    const fn ended(&self) -> u64 {
        self.begun.saturating_sub(self.active)
    }

    /// The final heads. Another head follows every 1xx but 101.
    fn answers(&self) -> u64 {
        let informational = self.class(1).saturating_sub(self.upgrades);
        self.heads.unwrap_or(0).saturating_sub(informational)
    }

    /// Whether attempts ended for no known reason, and none with an answer.
    fn lacks_answers(&self) -> bool {
        let explained = sum([self.cancelled, self.closed, self.interrupted, self.retries]);
        self.answers() == 0 && self.ended().saturating_sub(explained) > SKEW
    }

    fn unclassified(&self) -> u64 {
        match self.classes {
            // Errors are counted, and `stats_config` leaves out only what earlier releases did not read.
            [_, _, None, _, _, Some(_)] => 0,
            _ => self.heads.unwrap_or(0).saturating_sub(self.classified()),
        }
    }

    /// Where WebSockets are served, a closed connection is a failure only if it cut a body short.
    fn broken(&self) -> u64 {
        let cut = match self.upgrades {
            0 => self.closed,
            _ => self.closed.min(self.protocol_errors),
        };
        self.interrupted.saturating_add(cut)
    }

    /// Envoy records a latency only for an answer that reached its end, and a push has all statistics of one moment.
    fn unfinished(&self, origin: Origin) -> u64 {
        let early = match origin {
            Origin::Scraped => self.cancelled.saturating_add(self.closed),
            Origin::Pushed | Origin::PushedInPart => self.ended().saturating_sub(self.timed()),
        };
        early.saturating_sub(sum([self.broken(), self.retries]))
    }
}

fn sum(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}
