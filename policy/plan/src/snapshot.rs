//! What a request is decided by: a plan, its decisions and the switches. The decision itself is in `classify`.

use std::sync::Arc;
use std::time::Duration;

use crate::decisions::DecisionTable;
use crate::document::Revision;
use crate::headers::{HeaderMap, Single};
use crate::plan::{Plan, ServicePlan};
use crate::probe::Probe;
use crate::switches::Switches;
use crate::token::{DEBUG_HEADER, STAGE_HEADER, SentToken};
use crate::vocabulary::is_unsafe_method;

/// The time between two reports of an Envoy that only monitors, and has no requests.
const IDLE_PERIOD: Duration = Duration::from_secs(5);

/// A plan with the decisions that belong to it. Clones share the plan, and threads may share a snapshot.
#[derive(Clone, Debug, Default)]
pub struct PlanSnapshot {
    pub(crate) plan: Option<Arc<Plan>>,
    pub(crate) policy_revision: Revision,
    pub(crate) decisions: DecisionTable,
    /// Whether the decisions disable any route. Requests need not search for that.
    pub(crate) disables_routes: bool,
    pub(crate) decisions_revision: Revision,
    pub(crate) switches: Switches,
}

impl PlanSnapshot {
    /// Whether decisions depend on [`Client::cluster`](crate::targeting::Client::cluster).
    pub fn binds_clusters(&self) -> bool {
        self.plan.as_deref().is_some_and(Plan::binds_any)
    }

    /// The services that are bound to clusters.
    pub fn bound_services(&self) -> impl Iterator<Item = &ServicePlan> {
        self.plan.iter().flat_map(|plan| plan.bound_services())
    }

    /// Whether every request passes whose route leads to this cluster, so that its headers do not matter.
    #[inline]
    pub fn passes(&self, cluster: &[u8]) -> bool {
        let is_foreign = |plan: &Plan| plan.binds_all() && plan.binding(cluster).is_none();
        self.plan.as_deref().is_some_and(is_foreign) && !self.switches.disable_paths()
    }

    /// Whether the policy has any token.
    pub fn has_tokens(&self) -> bool {
        let plan = self.plan.as_deref();
        plan.is_some_and(|plan| !plan.token_headers.is_empty())
    }

    /// Whether a request is a write, and writes to some version are refused.
    pub fn may_refuse_write(&self, headers: HeaderMap<'_>) -> bool {
        let method = headers.single(b":method").value().unwrap_or_default();
        self.decisions.has_freezes() && is_unsafe_method(method)
    }

    /// The longest time between two reports of outcomes; `None` when no service is counted or monitored, and no experiment
    /// is measured.
    pub fn report_period(&self) -> Option<Duration> {
        let plan = self.plan.as_ref()?;
        let measuring = (!plan.measuring.is_empty()).then_some(Duration::from_secs(1));
        let monitoring = self.is_monitoring().then_some(IDLE_PERIOD);
        plan.counting.period().or(measuring).or(monitoring)
    }

    /// Whether the versions of any service have a health.
    pub fn is_monitoring(&self) -> bool {
        let plan = self.plan.as_deref();
        plan.is_some_and(|plan| !plan.monitoring.is_empty())
    }

    /// The slots to probe.
    pub fn probes(&self) -> &[Probe] {
        self.plan.as_ref().map_or(&[], |plan| &plan.probes)
    }

    /// Whether a request has the token for a trace of its decision.
    pub fn is_traced(&self, headers: HeaderMap<'_>) -> bool {
        let token = self.plan.as_ref().and_then(|plan| plan.debug.as_ref());
        token.is_some_and(|token| token.check(headers) == SentToken::Right)
    }

    /// The headers of a request that carry a token, of whichever service, right or wrong. None may reach an upstream
    /// and its logs. Before the first policy these are the headers that tokens have by default.
    pub fn sent_tokens(&self, headers: HeaderMap<'_>) -> Vec<String> {
        match &self.plan {
            Some(plan) => plan.sent_tokens(headers).map(str::to_owned).collect(),
            None => {
                let names = [STAGE_HEADER, DEBUG_HEADER].into_iter();
                let sent = names.filter(|name| headers.single(name.as_bytes()) != Single::Absent);
                sent.map(str::to_owned).collect()
            }
        }
    }
}
