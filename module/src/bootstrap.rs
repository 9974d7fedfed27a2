//! The poller as a bootstrap extension, on Envoy's main thread. It applies each document itself, once for all workers.

use std::cell::RefCell;
use std::sync::Arc;

use ombre_filter::config::PollerConfig;
use ombre_filter::documents::{Inbox, LatestRevisions};
use ombre_filter::metrics::FilterMetrics;
use ombre_filter::poller::{Poller, Workers, WorkersReport};
use ombre_plan::document::{Kind, Revision};
use ombre_plan::filter_kind::FilterKind;

use crate::config::{BootstrapConfig, ModuleConfigError};
use crate::filter::ModuleFilter;
use crate::host::BootstrapHost;
use crate::panics::PanicCounter;
use crate::process::{self, PlanSource, SWITCHES};
use crate::shared_plan::SharedPlan;

/// The poller, until Envoy shuts down.
pub(crate) struct Bootstrap<H> {
    poller: RefCell<Option<Poller<H, WorkerThreads>>>,
    panics: PanicCounter,
}

/// The plan of the workers, and the newest documents. Decisions wait here when they come before their policy.
struct WorkerThreads {
    plan: Arc<SharedPlan>,
    latest: LatestRevisions,
    /// A policy is tried once, and is large: reading takes it out.
    policy: RefCell<Option<Vec<u8>>>,
    decisions: Option<Vec<u8>>,
}

impl<H: BootstrapHost> Bootstrap<H> {
    /// The first poll waits for the first tick, when Envoy has its clusters.
    pub(crate) fn new(host: H, config: &[u8]) -> Result<Self, ModuleConfigError> {
        let BootstrapConfig {
            cluster,
            node,
            token,
        } = BootstrapConfig::parse(config)?;
        let workers = WorkerThreads {
            plan: process::plan(PlanSource::Poller)?,
            latest: LatestRevisions::default(),
            policy: RefCell::default(),
            decisions: None,
        };
        let panics = PanicCounter::define(&host);
        let config = PollerConfig { cluster, token };
        let poller = RefCell::new(Some(Poller::new(host, workers, config, &node, &SWITCHES)));
        Ok(Self { poller, panics })
    }

    pub(crate) fn on_timer(&self) {
        self.with_poller(|poller| {
            // Envoy's timer fires once. It is set again first, so that a panic does not end the polls.
            poller.host().tick_every(poller.period());
            self.panics.update(poller.host());
            poller.on_tick();
        });
    }

    /// As [`Poller::on_response`].
    pub(crate) fn on_response(&self, token: u32, status: &[u8], body: impl FnOnce() -> Vec<u8>) {
        self.with_poller(|poller| poller.on_response(token, status, body));
    }

    /// Envoy resets the open polls while it destroys its clusters. No new poll may follow them.
    pub(crate) fn on_shutdown(&self) {
        self.poller.take();
    }

    /// Some Envoys answer a call that fails at once from inside that call. The poller is busy then, and learns of the
    /// failure from the result of the call.
    fn with_poller(&self, call: impl FnOnce(&mut Poller<H, WorkerThreads>)) {
        if let Ok(Some(poller)) = self.poller.try_borrow_mut().as_deref_mut() {
            call(poller);
        }
    }
}

impl Inbox for WorkerThreads {
    fn latest(&self) -> LatestRevisions {
        self.latest
    }

    fn sealed(&self, kind: Kind) -> Option<Vec<u8>> {
        match kind {
            Kind::Policy => self.policy.take(),
            Kind::Decisions => self.decisions.clone(),
        }
    }
}

impl<H: BootstrapHost> Workers<H> for WorkerThreads {
    const FILTER: FilterKind = FilterKind::Module;

    fn delivered(&self, _: &H) -> LatestRevisions {
        self.latest
    }

    fn deliver(
        &mut self,
        host: &H,
        metrics: &FilterMetrics,
        kind: Kind,
        revision: Revision,
        sealed: Vec<u8>,
    ) {
        self.latest = self.latest.with(kind, revision);
        match kind {
            Kind::Policy => *self.policy.get_mut() = Some(sealed),
            Kind::Decisions => self.decisions = Some(sealed),
        }
        self.plan
            .change(|documents| documents.apply_newer(self, &metrics.on(host)));
    }

    fn report(&mut self, host: &H) -> WorkersReport {
        let (count, applied) = match ModuleFilter::is_any_polled() {
            true => (host.concurrency(), self.plan.applied()),
            false => (0, LatestRevisions::default()),
        };
        WorkersReport {
            count,
            applied,
            rejected: self.plan.rejected(),
        }
    }
}
