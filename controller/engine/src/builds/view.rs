//! What decisions about jobs and slots may read. Each file of `builds` adds those of its topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::envoys::Envoys;
use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::publish::Publisher;
use ombre_release::builds::Slots;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Fleet;
use ombre_release::machine::Release;
use ombre_runtime::clock::Clock;

use super::{BuildError, Runners};
use crate::runtime::Runtime;
use crate::sync_logs::SyncLogs;
use crate::{Engine, Handle};

/// Running Envoys find a controller within this time of its start.
const CONNECTING: Millis = Millis::from_secs(3);

/// The jobs and slots of all services. It answers what a command may do, and changes nothing.
pub(crate) struct Jobs<'e> {
    pub(super) compiled: Option<&'e Arc<Compiled>>,
    pub(super) fleet: &'e Fleet,
    pub(super) runtimes: &'e BTreeMap<String, Runtime>,
    pub(super) runners: &'e Runners,
    pub(super) sync_logs: &'e SyncLogs,
    pub(super) envoys: &'e Envoys,
    pub(super) publisher: &'e Publisher,
    pub(super) handle: &'e Handle,
    pub(super) clock: &'e Clock,
    started: Moment,
}

impl Engine {
    pub(crate) fn jobs(&self) -> Jobs<'_> {
        Jobs {
            compiled: self.followed.as_ref().map(|it| &it.compiled),
            fleet: &self.fleet,
            runtimes: &self.runtimes,
            runners: &self.runners,
            sync_logs: &self.sync_logs,
            envoys: &self.envoys,
            publisher: &self.publisher,
            handle: &self.handle,
            clock: &self.clock,
            started: self.started,
        }
    }
}

impl Jobs<'_> {
    pub(super) fn now(&self) -> Moment {
        self.clock.now()
    }

    pub(super) fn release(&self, service: &str) -> Option<&Release> {
        Some(&self.fleet.member(service)?.release)
    }

    pub(super) fn slots(&self, service: &str) -> Result<(Arc<Compiled>, Slots), BuildError> {
        let compiled = self.compiled.cloned();
        let slots = compiled
            .as_ref()
            .and_then(|it| it.policy.slots_of(service, &it.slots));
        compiled
            .zip(slots)
            .ok_or_else(|| BuildError::NoSlots(service.to_owned()))
    }

    /// Whether Envoys have had no chance yet to say that the store is outdated.
    pub(super) fn is_starting(&self) -> bool {
        self.now().since(self.started) < CONNECTING
            && self.envoys.list().iter().all(|it| it.is_missing())
    }
}
