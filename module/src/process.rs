//! What outlives the configurations of an Envoy: the record of fail-backs, the plans that filters share, and the
//! thread that ends their freezes. The thread is the module's own, because Envoy has no timer for a filter's
//! configuration.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{io, thread};

use ombre_filter::config;
use ombre_filter::documents::{ActiveDocuments, TurnRecord};
use ombre_plan::active::PlanSnapshot;
use ombre_plan::decisions::Lapse;
use ombre_plan::document::Revision;
use ombre_plan::expiry::LeasedShare;
use ombre_plan::outcomes::StreamOrders;
use ombre_plan::probe::Probe;
use ombre_plan::switches::Switches;

use crate::panics;
use crate::shared_plan::{ProcessTurns, SharedPlan};

/// Leases count at most a second for one tick, so a late tick must still be shorter than that.
const TICK: Duration = Duration::from_millis(500);

/// The switches in Envoy's environment.
pub(crate) static SWITCHES: LazyLock<Switches> = LazyLock::new(config::switches);
static PLANS: LazyLock<Mutex<Plans>> = LazyLock::new(Mutex::default);

/// Configurations with the same source share a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PlanSource {
    Poller,
    /// xDS, with this policy. New decisions thus reach all workers before Envoy acknowledges them. A new policy reaches
    /// each worker with its configuration, and so after the clusters that it names.
    Xds(Revision),
    /// xDS, with a provisional policy. Different ones have the same revision, so each configuration gets a number.
    Provisional(u64),
}

impl PlanSource {
    /// The source of a new configuration that has this policy inside.
    pub(crate) fn of_xds(policy: Revision) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        match policy {
            Revision::PROVISIONAL => Self::Provisional(NEXT.fetch_add(1, Ordering::Relaxed)),
            _ => Self::Xds(policy),
        }
    }
}

#[derive(Default)]
struct Plans {
    by_source: BTreeMap<PlanSource, Weak<SharedPlan>>,
    turns: ProcessTurns,
    has_thread: bool,
}

/// The plan of this source. It lives as long as a configuration has it.
///
/// # Errors
/// When the thread cannot start. No freeze would end by itself.
pub(crate) fn plan(source: PlanSource) -> io::Result<Arc<SharedPlan>> {
    let mut plans = plans();
    if !plans.has_thread {
        let thread = thread::Builder::new().name("ombre-freezes".to_owned());
        thread.spawn(end_freezes)?;
        plans.has_thread = true;
    }
    plans.by_source.retain(|_, plan| plan.strong_count() > 0);
    if let Some(plan) = plans.by_source.get(&source).and_then(Weak::upgrade) {
        return Ok(plan);
    }
    let plan = Arc::new(SharedPlan::new(plans.turns.clone(), SWITCHES.clone()));
    plans.by_source.insert(source, Arc::downgrade(&plan));
    Ok(plan)
}

/// The time between two reports of outcomes; `None` when no plan counts a service.
pub(crate) fn report_period() -> Option<Duration> {
    let plans = plans();
    let plans = plans.by_source.values().filter_map(Weak::upgrade);
    plans
        .filter_map(|plan| plan.read(PlanSnapshot::report_period))
        .min()
}

/// What releases need of open streams.
pub(crate) fn stream_orders() -> StreamOrders {
    let mut all = StreamOrders::default();
    for plan in plans().by_source.values().filter_map(Weak::upgrade) {
        let StreamOrders { checks, refused } = plan.read(PlanSnapshot::stream_orders);
        all.checks.extend(checks);
        all.refused.extend(refused);
    }
    all
}

/// The shares that expire without a controller.
pub(crate) fn leased_shares() -> Vec<LeasedShare> {
    let plans = plans();
    let plans = plans.by_source.values().filter_map(Weak::upgrade);
    plans
        .flat_map(|plan| plan.read(PlanSnapshot::leased_shares))
        .collect()
}

/// `None` while the leases on those hold.
pub(crate) fn lapse() -> Option<Lapse> {
    plans().turns.lapse()
}

/// Sends the users of expired shares to the stable version, or back.
pub(crate) fn set_lapse(lapse: Option<Lapse>) {
    let plans = plans();
    plans.turns.lapse.store(lapse.map(Arc::new));
    for plan in plans.by_source.values().filter_map(Weak::upgrade) {
        plan.change(ActiveDocuments::follow_lapse);
    }
}

/// Whether any plan monitors a service.
pub(crate) fn is_monitoring() -> bool {
    let plans = plans();
    let mut plans = plans.by_source.values().filter_map(Weak::upgrade);
    plans.any(|plan| plan.read(PlanSnapshot::is_monitoring))
}

/// The slots that any plan wants probed.
pub(crate) fn probes() -> Vec<Probe> {
    let plans = plans();
    let plans = plans.by_source.values().filter_map(Weak::upgrade);
    plans
        .flat_map(|plan| plan.read(|it| it.probes().to_vec()))
        .collect()
}

/// Runs until the process ends: the module is linked so that it is never unloaded (`module/build`).
fn end_freezes() {
    loop {
        thread::sleep(TICK);
        for plan in plans().by_source.values().filter_map(Weak::upgrade) {
            panics::catch(|| plan.end_freezes());
        }
    }
}

fn plans() -> MutexGuard<'static, Plans> {
    PLANS.lock().unwrap_or_else(PoisonError::into_inner)
}
