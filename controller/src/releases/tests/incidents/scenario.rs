//! Everything that happens to the services in one run. Times are seconds from its start.

use std::fmt;

use serde_json::{Value, json};

/// The build that home runs at the start.
pub(super) const FIRST_BUILD: &str = "r1";

#[derive(Clone, Debug, Default)]
pub(super) struct Scenario {
    /// Decides the arrivals of requests.
    pub(super) seed: u64,
    pub(super) services: Vec<Service>,
    /// Whether they form a release group.
    pub(super) is_group: bool,
    pub(super) absence: Option<Absence>,
}

#[derive(Clone, Debug)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) traffic: Traffic,
    pub(super) jobs: Vec<Job>,
    pub(super) faults: Vec<Fault>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    /// The users' requests per second. A fifth of them are writes.
    pub(super) rate: f64,
    pub(super) users: u64,
    /// So many of the users load a page once, and keep it open.
    pub(super) open_pages: u64,
    /// Clients give up after this time.
    pub(super) patience: u64,
    /// Whether `curl /` runs every ten seconds.
    pub(super) has_monitor: bool,
    /// One client gets this status from every build, once a second.
    pub(super) bot: Option<u16>,
    /// Whether other clients ask for the standing version v2.
    pub(super) has_v2: bool,
}

/// One run of `ombre release`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) build: &'static str,
    pub(super) kind: JobKind,
    pub(super) start: u64,
    /// Its deploy command pulls an image for this long, before it restarts the slot.
    pub(super) pull: u64,
    pub(super) abort: Option<(Abort, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Normal,
    Urgent,
    Undo,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Abort {
    /// An operator runs `--cancel`.
    Cancel,
    /// The CI kills the runner.
    Kill,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) target: Target,
    pub(super) symptom: Symptom,
    pub(super) onset: Onset,
    /// Without a duration, a slot's fault lasts until its next deployment, and any other one for good.
    pub(super) lasts: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Build(&'static str),
    Slot(Slot),
    /// Something that all versions depend on.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slot {
    Home,
    Canary,
    V2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Symptom {
    /// It refuses connections.
    Dead,
    Hangs,
    /// It answers after so many milliseconds.
    Slow(u64),
    /// This percentage of its requests gets a 500.
    Errors(u8),
    /// `POST /checkout` gets this status.
    Checkout(u16),
    /// Everything but `/` gets a 500.
    AllButRoot,
    /// It cannot read what other builds write. Each such write fails another half percent of its requests, up to 90%.
    Unreadable,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Onset {
    At(u64),
    /// This long after the first deploy command for home has started.
    HomeDeployment(u64),
}

/// A time in which the controller does not run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    pub(super) start: u64,
    pub(super) lasts: u64,
    /// Otherwise it is only suspended.
    pub(super) restarts: bool,
}

impl Scenario {
    /// What `ombre init --canary` writes, with a second API version.
    pub(super) fn policy(&self) -> String {
        let services = self.services.iter().map(|it| self.service_policy(&it.name));
        json!({ "apiVersion": "ombre/v1", "services": Vec::from_iter(services) }).to_string()
    }

    fn service_policy(&self, name: &str) -> Value {
        let mut service = json!({
            "name": name,
            "bind": [name],
            "detect": ["accept", "path"],
            "routes": [{ "name": format!("{name}-api"), "hosts": [name], "path": "/api/{version}/{*rest}" }],
            "versions": [
                { "name": "home", "cluster": name, "api": "v1" },
                { "name": "canary", "cluster": format!("{name}_canary"), "api": "v1" },
                { "name": "v2", "cluster": format!("{name}_v2"), "degrade_to": "stable" },
            ],
            "default": "home",
            "unit": [{ "header": "x-user-id" }, "mint"],
            "rollout": {
                "slots": ["home", "canary"], "home": "home", "weight": 10, "within": "5m",
                "pin_pages": true, "on_no_traffic": "withdraw",
            },
            "degrade": { "rescue": {} },
            "local_breaker": true,
        });
        if self.is_group {
            service["rollout"]["group"] = json!("store");
            service["degrade"] = json!({});
        }
        service
    }
}

impl Traffic {
    pub(super) const BUSY: Self = Self {
        rate: 18.0,
        users: 200,
        open_pages: 0,
        patience: 60,
        has_monitor: false,
        bot: None,
        has_v2: false,
    };
}

impl Job {
    pub(super) const fn new(kind: JobKind, build: &'static str, start: u64) -> Self {
        Self {
            build,
            kind,
            start,
            pull: 2,
            abort: None,
        }
    }
}

impl Fault {
    pub(super) const fn new(target: Target, symptom: Symptom, start: u64) -> Self {
        Self {
            target,
            symptom,
            onset: Onset::At(start),
            lasts: None,
        }
    }

    pub(super) const fn lasting(mut self, seconds: u64) -> Self {
        self.lasts = Some(seconds);
        self
    }
}

impl Slot {
    pub(super) const BOTH: [Self; 2] = [Self::Home, Self::Canary];

    /// The slot with this name, or with this cluster.
    pub(super) fn named(name: &str) -> Self {
        match name.rsplit('_').next() {
            Some("canary") => Self::Canary,
            Some("v2") => Self::V2,
            _ => Self::Home,
        }
    }

    pub(super) const fn other(self) -> Self {
        match self {
            Self::Home => Self::Canary,
            Self::Canary | Self::V2 => Self::Home,
        }
    }
}

impl Absence {
    pub(super) fn covers(self, second: u64) -> bool {
        (self.start..self.start + self.lasts).contains(&second)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  group: {}, {:?}", self.is_group, self.absence)?;
        for service in &self.services {
            writeln!(f, "  {}: {:?}", service.name, service.traffic)?;
            for job in &service.jobs {
                writeln!(f, "    {job:?}")?;
            }
            for fault in &service.faults {
                writeln!(f, "    {fault:?}")?;
            }
        }
        Ok(())
    }
}
