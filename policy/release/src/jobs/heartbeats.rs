//! Which runners are alive. Time in which the controller did not run is no runner's silence, so every job gets a new
//! lease when a controller begins to lead, and when it resumes after a pause.

use std::collections::{BTreeMap, BTreeSet};

use crate::duration::{Millis, Moment};

/// A runner that has been silent for this long has ended.
pub const LEASE: Millis = Millis::from_secs(20);
/// The release loop wakes every two seconds, so a longer gap is a pause of the controller.
const PAUSE: Millis = Millis::from_secs(5);

/// When the runners of all services were last heard.
#[derive(Debug, Clone)]
pub struct Heartbeats {
    /// Since when the controller has run without a pause.
    resumed: Moment,
    observed: Moment,
    /// By service and runner.
    heard: BTreeMap<String, BTreeMap<String, Moment>>,
}

/// The runners of one service that are alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Liveness {
    /// All of them, because the controller has not listened for a whole lease yet.
    Presumed,
    /// These.
    Heard(BTreeSet<String>),
}

impl Heartbeats {
    /// Those of a controller that begins to lead.
    #[must_use]
    pub const fn new(now: Moment) -> Self {
        Self {
            resumed: now,
            observed: now,
            heard: BTreeMap::new(),
        }
    }

    /// Notes that the controller is running.
    pub fn observe(&mut self, now: Moment) {
        if now.since(self.observed) > PAUSE {
            self.resumed = now;
        }
        self.observed = now;
        self.heard.retain(|_, runners| {
            runners.retain(|_, heard| now.since(*heard) < LEASE);
            !runners.is_empty()
        });
    }

    /// Notes a runner's request.
    pub fn hear(&mut self, service: &str, runner: &str, now: Moment) {
        self.observe(now);
        let runners = self.heard.entry(service.to_owned()).or_default();
        runners.insert(runner.to_owned(), now);
    }

    /// The runners of a service that were alive when the controller was last observed.
    #[must_use]
    pub fn liveness(&self, service: &str) -> Liveness {
        if self.observed.since(self.resumed) < LEASE {
            return Liveness::Presumed;
        }
        let runners = self.heard.get(service).into_iter().flat_map(BTreeMap::keys);
        Liveness::Heard(runners.cloned().collect())
    }
}

impl Liveness {
    /// Whether a runner may still be running.
    #[must_use]
    pub fn has(&self, runner: &str) -> bool {
        match self {
            Self::Presumed => true,
            Self::Heard(runners) => runners.contains(runner),
        }
    }
}
