//! The poller and the reporter as a bootstrap extension, on Envoy's main thread. It applies each document itself, once
//! for all workers.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use ombre_filter::config::{PollerConfig, Token};
use ombre_filter::documents::{Inbox, LatestRevisions};
use ombre_filter::metrics::FilterMetrics;
use ombre_filter::outcomes::{Leases, Prober, Reporter, ServedHosts, TICK, Uplink, Uploader};
use ombre_filter::poller::{Poller, Workers, WorkersReport};
use ombre_filter::startup::LONGEST_WAIT;
use ombre_plan::decisions::Lapse;
use ombre_plan::document::{Kind, Revision};
use ombre_plan::filter_kind::FilterKind;

use crate::config::{BootstrapConfig, ModuleConfigError};
use crate::filter::ModuleFilter;
use crate::host::BootstrapHost;
use crate::outcomes;
use crate::panics::PanicCounter;
use crate::process::{self, PlanSource, SWITCHES};
use crate::shared_plan::SharedPlan;

/// The extension, which runs until Envoy shuts down.
pub(crate) struct Bootstrap<H> {
    running: RefCell<Option<Running<H>>>,
    panics: PanicCounter,
}

struct Running<H> {
    role: Role<H>,
    prober: Prober,
    hosts: ServedHosts,
    leases: Leases,
    reporter: Reporter,
    uploader: Uploader,
    uplink: Uplink,
    startup: Startup,
}

/// Envoy opens its listeners when it has a policy, or has waited long enough for one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Startup {
    /// Envoy still loads its configuration.
    Loading,
    /// The time of the first tick.
    Waiting(u64),
    Serving,
}

enum Role<H> {
    Poller(Box<Poller<H, WorkerThreads>>),
    /// Documents come over xDS.
    Reporter(H),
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
    /// The first call waits for the first tick, when Envoy has its clusters.
    pub(crate) fn new(host: H, config: &[u8]) -> Result<Self, ModuleConfigError> {
        let BootstrapConfig {
            cluster,
            node,
            zone,
            token,
            xds,
        } = BootstrapConfig::parse(config)?;
        let token = token.or_else(Token::of_environment);
        let uplink = Uplink {
            cluster: cluster.clone(),
            token: token.clone(),
            node,
            instance: u128::from_le_bytes(host.entropy()) as u64,
        };
        let (panics, mut reporter) = (PanicCounter::define(&host), Reporter::new(&host));
        reporter.set_zone(&zone);
        let role = if xds {
            Role::Reporter(host)
        } else {
            let workers = WorkerThreads {
                plan: process::plan(PlanSource::Poller)?,
                latest: LatestRevisions::default(),
                policy: RefCell::default(),
                decisions: None,
            };
            let config = PollerConfig { cluster, token };
            let poller = Poller::new(host, workers, config, &uplink.node, &SWITCHES);
            Role::Poller(Box::new(poller.with_last_known()))
        };
        outcomes::set_reported(role.host().tells_endings());
        let mut running = Running {
            uploader: Uploader::new(role.host()),
            role,
            prober: Prober::default(),
            hosts: ServedHosts::default(),
            leases: Leases::default(),
            reporter,
            uplink,
            startup: Startup::Loading,
        };
        running.start_serving();
        running.set_timer();
        let running = RefCell::new(Some(running));
        Ok(Self { running, panics })
    }

    pub(crate) fn on_timer(&self) {
        self.with_running(|running| {
            // Envoy's timer fires once. It is set again first, so that a panic does not end the polls.
            running.set_timer();
            if running.startup == Startup::Loading {
                running.startup = Startup::Waiting(running.role.host().now_ms());
            }
            running.start_serving();
            self.panics.update(running.role.host());
            if let Role::Poller(poller) = &mut running.role {
                poller.on_tick();
            }
            running.report();
            running.set_timer();
        });
    }

    /// As [`Poller::on_response`].
    pub(crate) fn on_response(&self, token: u32, status: &[u8], body: impl Fn() -> Vec<u8>) {
        self.with_running(|running| {
            let host = running.role.host();
            running.leases.prober.on_response(token, status, &body);
            running.prober.on_response(token, status, &body);
            running.prober.continue_runs(host);
            running.uploader.on_response(host, token, status);
            running.reporter.on_response(host, token, status);
            if let Role::Poller(poller) = &mut running.role {
                poller.on_response(token, status, body);
            }
            running.set_timer();
        });
    }

    /// Envoy resets the open calls while it destroys its clusters. No new call may follow them.
    pub(crate) fn on_shutdown(&self) {
        self.running.take();
    }

    /// Some Envoys answer a call that fails at once from inside that call. Its sender is busy then, and learns of the
    /// failure from the result of the call.
    fn with_running(&self, call: impl FnOnce(&mut Running<H>)) {
        if let Ok(Some(running)) = self.running.try_borrow_mut().as_deref_mut() {
            call(running);
        }
    }
}

impl<H: BootstrapHost> Running<H> {
    /// Ends the wait for the first policy when it is over.
    fn start_serving(&mut self) {
        let host = self.role.host();
        let waited = match self.startup {
            Startup::Loading => Duration::ZERO,
            Startup::Waiting(since) => Duration::from_millis(host.now_ms().abs_diff(since)),
            Startup::Serving => return,
        };
        let lacks_policy = matches!(&self.role, Role::Poller(poller) if !poller.has_policy());
        if !lacks_policy || waited >= LONGEST_WAIT {
            host.start_serving();
            self.startup = Startup::Serving;
        }
    }

    fn report_period(&self) -> Option<Duration> {
        process::report_period().filter(|_| self.role.host().tells_endings())
    }

    fn report(&mut self) {
        let (period, host) = (self.report_period(), self.role.host());
        outcomes::follow_streams(&process::stream_orders(), host.now_us());
        let counted = outcomes::collect(host.now_us(), period.is_some(), &mut self.hosts);
        self.reporter.open().merge(&counted);
        if let Some(period) = period {
            let (before, shares) = (process::lapse(), process::leased_shares());
            let state = (before.as_ref(), self.reporter.take_renewal());
            let seen = (&counted, &self.hosts);
            let after = self.leases.on_tick(host, state, &shares, seen);
            if after != before {
                process::set_lapse(after);
            }
            let probes = self.hosts.address(process::probes());
            self.prober.on_tick(host, &probes, self.reporter.open());
            self.reporter.set_monitoring(process::is_monitoring());
            self.reporter.on_tick(host, &self.uplink, period);
        }
        if self.uploader.is_due(host.now_ms(), period.is_some()) {
            self.uploader.send(host, &self.uplink, outcomes::observed);
        }
    }

    /// Poller and reporter share one timer. Over xDS nothing else tells the reporter that a plan has begun to count.
    fn set_timer(&self) {
        self.role.host().tick_every(match &self.role {
            Role::Poller(poller)
                if self.report_period().is_none() && self.startup == Startup::Serving =>
            {
                poller.period()
            }
            Role::Poller(poller) => poller.period().min(TICK),
            Role::Reporter(_) => TICK,
        });
    }
}

impl<H: BootstrapHost> Role<H> {
    fn host(&self) -> &H {
        match self {
            Self::Poller(poller) => poller.host(),
            Self::Reporter(host) => host,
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

    fn lapse(&mut self, host: &H) {
        // Without reports, nothing would renew them.
        if host.tells_endings() {
            process::set_lapse(Some(Lapse::default()));
        }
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
