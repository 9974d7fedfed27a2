//! What goes wrong in a run: faults of builds, slots and machines, and absences of the controller.

use crate::slot::Slot;

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub target: Target,
    pub symptom: Symptom,
    pub onset: Onset,
    /// Without a duration, a slot's fault lasts until its next deployment, and any other one for good.
    pub lasts: Option<u64>,
    /// It comes back after this time, again and again.
    pub period: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Build(&'static str),
    Slot(Slot),
    /// Something that all versions depend on.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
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
    /// The paths of v2 get this status.
    Api(u16),
    /// This percentage of the requests for those paths gets a 404.
    NotFound(u8),
    /// The dominant caller of v2 gets a 500.
    BadCaller,
    /// One of ten hosts answers 500.
    BadHost,
    /// The first Envoy cannot connect to it.
    CutOff,
    /// A machine is switched off.
    Off(Machine, Connections),
    /// It cannot read what other builds write. Each such write fails another half percent of its requests, up to 90%.
    Unreadable,
    /// While it runs, its pool has most connections of a shared database. Other builds fail this percentage of their requests.
    GreedyPool(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    /// It runs all hosts that the first Envoy uses.
    BehindFirstEnvoy,
    /// It runs one of so many hosts, which every Envoy uses.
    OneOf(u64),
}

/// What happens to connections to a machine that is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connections {
    Refused,
    TimeOut,
}

#[derive(Clone, Copy, Debug)]
pub enum Onset {
    At(u64),
    /// This long after the first deploy command for home has started.
    HomeDeployment(u64),
}

/// A time in which the controller does not run.
#[derive(Clone, Copy, Debug)]
pub struct Absence {
    pub start: u64,
    pub lasts: u64,
    pub comeback: Comeback,
}

/// How the controller continues after an absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comeback {
    Resume,
    Restart,
    /// It restarts from the backup of this second.
    Restore(u64),
    /// It restarts without any state.
    Reinstall,
}

impl Fault {
    pub const fn new(target: Target, symptom: Symptom, start: u64) -> Self {
        Self {
            target,
            symptom,
            onset: Onset::At(start),
            lasts: None,
            period: None,
        }
    }

    /// Whether a machine is down for both slots.
    pub const fn is_machine_off(&self) -> bool {
        matches!(
            (self.target, self.symptom),
            (Target::Shared, Symptom::Off(..))
        )
    }

    pub const fn lasting(mut self, seconds: u64) -> Self {
        self.lasts = Some(seconds);
        self
    }

    pub const fn every(mut self, seconds: u64) -> Self {
        self.period = Some(seconds);
        self
    }
}

impl Absence {
    pub const fn has_lost_state(self, second: u64) -> bool {
        second >= self.start && matches!(self.comeback, Comeback::Restore(_) | Comeback::Reinstall)
    }

    pub fn covers(self, second: u64) -> bool {
        (self.start..self.start + self.lasts).contains(&second)
    }
}
