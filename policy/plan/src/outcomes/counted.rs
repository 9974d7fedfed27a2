//! What a filter remembers of a request until it ends.

mod body;
mod files;
mod health;
mod remarks;

use std::sync::Arc;

use super::counting::{CountedService, CountedVersion, CountingOptions, CountingPlan};
use super::summary::RequestSummary;
use super::{
    Batch, Ending, ErrorRule, Exemplar, ExpectedChange, Fingerprint, Latency, Outcome,
    OutcomeDetails, Remark, Remarks, Sampler, Shape, Signal, TallyKind,
};
use crate::headers::HeaderMap;
use crate::json::JsonRules;
use crate::measuring::Participation;
use crate::protection::{Passage, Protection};
use crate::share::Share;
use crate::smoke::SmokeRequest;
use crate::verdict::{OpenPage, Reason};
pub use body::BodyCheck;
pub(crate) use health::HealthSample;

/// A request that has not ended: of a counted service, in a measured experiment, or in the sample of its version.
#[derive(Debug)]
pub struct CountedRequest {
    pub(crate) service: Option<Arc<CountedService>>,
    pub(crate) experiments: Vec<Participation>,
    pub(crate) version: u8,
    pub(crate) route: String,
    /// Whether Envoy's route made it a request of its service.
    pub(crate) is_bound: bool,
    pub(crate) is_diverted: bool,
    pub(crate) health: Option<HealthSample>,
    pub(crate) smoke: Option<SmokeRequest>,
    /// Its color, if that leads to a lane behind its service. It is then counted apart.
    pub(crate) lane: Option<Box<str>>,
    /// The version that its own has taken it over from.
    pub(crate) moved_from: Option<u8>,
    /// The same request for the release of that version, if it is a member.
    pub(crate) displaced: Option<Box<Self>>,
    /// Whether its group has a version, and another one serves it.
    pub(crate) is_group_displaced: bool,
    pub(crate) page: Option<OpenPage>,
    /// Whether Envoy's route leads to its version without the filter.
    pub keeps_cluster: bool,
    pub(crate) passage: Option<Passage>,
    /// The composite cluster that tries the stable version and then the candidate, if it was sent there.
    pub(crate) file_cluster: Option<String>,
    pub(crate) decided: bool,
    pub(crate) unit: Option<Fingerprint>,
    pub(crate) details: RequestDetails,
}

/// What only reports of format 2 need of a request.
#[derive(Debug, Default)]
pub(crate) struct RequestDetails {
    /// `None` if the controller reads only format 1.
    options: Option<CountingOptions>,
    minted: bool,
    summary: RequestSummary,
    remarks: Remarks,
    remark: Option<Remark>,
    is_unsampled: bool,
    is_untimed: bool,
    /// Whether it asks for a script or a style sheet, and has got a type that browsers refuse.
    has_unusable_type: bool,
    expected: Option<Arc<Vec<ExpectedChange>>>,
    json: Option<Arc<JsonRules>>,
    share: Option<Share>,
    /// Whether its plan has a [`Comparison`](super::Comparison) for its service.
    is_compared: bool,
    /// As [`Comparison::closes`](super::Comparison::closes).
    closes: Option<u8>,
}

/// The subset and the host in the name of an Istio cluster. A version serves on every port of its Service.
fn without_port(cluster: &[u8]) -> Option<&[u8]> {
    let rest = cluster.strip_prefix(b"outbound|")?;
    rest.get(rest.iter().position(|byte| *byte == b'|')?..)
}

impl RequestDetails {
    pub(crate) fn new(
        plan: &CountingPlan,
        service: u32,
        minted: bool,
        unit: Option<Fingerprint>,
        headers: HeaderMap<'_>,
        is_for_probe: bool,
    ) -> Self {
        let Some(options) = plan.options.get(service as usize) else {
            return Self::default();
        };
        let mut summary = RequestSummary::new(headers, minted || unit.is_none());
        summary.is_probe |= is_for_probe;
        Self {
            options: Some(options.clone()),
            minted,
            summary,
            remarks: plan
                .remarks
                .get(service as usize)
                .copied()
                .unwrap_or_default(),
            remark: None,
            is_unsampled: false,
            is_untimed: false,
            has_unusable_type: false,
            expected: plan.expected.get(service as usize).cloned().flatten(),
            json: plan.json.get(service as usize).cloned().flatten(),
            share: None,
            is_compared: plan.comparison(service).is_some(),
            closes: plan.comparison(service).and_then(|it| it.closes),
        }
    }

    /// The same with the share that a release has decided.
    pub(crate) const fn at_share(mut self, share: Option<Share>) -> Self {
        self.share = share;
        self
    }
}

impl CountedRequest {
    /// Its parts in measured experiments.
    pub fn experiments(&self) -> &[Participation] {
        &self.experiments
    }

    /// The name of its route.
    pub fn route(&self) -> &str {
        &self.route
    }

    /// Its passage, if it is protected.
    pub fn protection(&self) -> Option<(Passage, &Protection)> {
        Some((
            self.passage?,
            self.details.options.as_ref()?.protection.as_deref()?,
        ))
    }

    /// Whether the local breaker may learn from it. A lane's failures may be those of another service, and a caller's
    /// smoke test may provoke some.
    pub const fn informs_breaker(&self) -> bool {
        self.lane.is_none() && self.service.is_some()
    }

    /// The composite cluster that it was sent to, if it is rescuable.
    pub fn rescue_cluster(&self) -> Option<&str> {
        if let Some(cluster) = &self.file_cluster {
            return Some(cluster);
        }
        let (_, protection) = self
            .protection()
            .filter(|(passage, _)| *passage == Passage::Rescuable)?;
        protection
            .rescue
            .as_ref()
            .map(|(cluster, _)| cluster.as_str())
    }

    /// Its `x-ombre-decision` after a rescue.
    pub fn rescued_decision(&self) -> Option<String> {
        let second = match self.protection()? {
            (Passage::Stable, protection) => protection.candidate,
            (_, protection) => protection.stable,
        };
        let second = self.service.as_ref()?.versions.get(usize::from(second))?;
        Some(
            [
                "route=",
                &self.route,
                ";version=",
                &second.name,
                ";reason=rescued",
            ]
            .concat(),
        )
    }

    /// Whether it comes from a page of the stable build that was moved to the candidate.
    pub const fn is_from_moved_page(&self) -> bool {
        matches!(self.page, Some(OpenPage::Moved))
    }

    /// Its unit, unless the filter minted it.
    pub fn known_user(&self) -> Option<Fingerprint> {
        self.unit.filter(|_| !self.details.minted)
    }

    /// Whether its own version is served by this cluster; `None` when Envoy may have a route of its own for it.
    pub fn is_served_by(&self, cluster: &[u8]) -> Option<bool> {
        let twin = cluster.strip_prefix(crate::routing::UPGRADES_PREFIX.as_bytes());
        let cluster = twin.unwrap_or(cluster);
        if let Some(smoke) = &self.smoke {
            let own = smoke.route.cluster.as_bytes();
            let is_own_subset =
                without_port(own).is_some_and(|it| Some(it) == without_port(cluster));
            return Some(own == cluster || is_own_subset);
        }
        let monitored = self.health.as_ref().map(|it| &it.service.counted);
        let Some(service) = self.service.as_deref().or(monitored) else {
            return Some(true);
        };
        let own = service.versions.get(usize::from(self.version));
        let serves = |version: &CountedVersion| version.cluster.as_bytes() == cluster;
        if own.is_some_and(serves) {
            return Some(true);
        }
        if service.versions.iter().any(serves) {
            return Some(false);
        }
        let own = own.and_then(|own| without_port(own.cluster.as_bytes()));
        (self.is_bound).then(|| own.is_some() && own == without_port(cluster))
    }

    /// Counts it. `micros` is its latency, which counts only if the version answered without a failure.
    pub fn count(&self, batch: &mut Batch, ending: Ending, micros: u64) {
        self.count_shaped(batch, ending, micros, None);
    }

    /// How it counts for the health of its groups. What another version has served counts neither for nor against them.
    pub const fn ending_for_groups(&self, ending: Ending) -> Option<Ending> {
        match ending {
            _ if self.is_group_displaced => None,
            // Only the sample is checked for the policy's errors, which would skew the groups.
            Ending::PolicyError if self.service.is_none() => Some(Ending::Ok),
            ending => Some(ending),
        }
    }

    /// What its policy defines as an error.
    pub fn error_rules(&self) -> &[ErrorRule] {
        if let (None, Some(health)) = (&self.service, &self.health) {
            return &health.service.errors;
        }
        let options = self.details.options.as_ref();
        options
            .and_then(|options| options.errors.as_deref())
            .map_or(&[], Vec::as_slice)
    }

    /// Keeps it as an exemplar, if it did not succeed and there is room. `flags` are Envoy's response flags.
    pub fn offer_exemplar(
        &self,
        batch: &mut Batch,
        ending: Ending,
        status: u16,
        flags: impl FnOnce() -> String,
    ) {
        if Exemplar::rank(ending).is_some()
            && !self.is_diverted
            && !self.is_moved_past_release()
            && self.may_report_path()
            && let Some((service, version)) = self.service.as_ref().zip(self.version())
            && let Some(tally) = self.part_of(batch).tally(
                TallyKind::Requests,
                (&service.name, &version.name, version.build),
            )
        {
            tally.offer(ending, Exemplar::REPORTED, || {
                self.details.summary.exemplar(ending, status, flags())
            });
        }
    }

    /// As [`CountedRequest::count`]. `shape` counts only for a success, and not for `HEAD`.
    pub fn count_shaped(
        &self,
        batch: &mut Batch,
        ending: Ending,
        micros: u64,
        shape: Option<Shape>,
    ) {
        let Some((service, version)) = self.service.as_ref().zip(self.blamed()) else {
            return;
        };
        let (outcome, details) = self.outcome(ending, Latency::new(micros, service.limit), shape);
        let kind = match self.is_diverted {
            true => TallyKind::Diverted,
            false => TallyKind::Requests,
        };
        let id = (&*service.name, &*version.name, version.build);
        if self.details.options.is_none() {
            let ending = ending.plain();
            return batch.add_as(kind, id, &Outcome { ending, ..outcome });
        }
        self.part_of(batch)
            .add_detailed(kind, id, &outcome, details);
    }

    /// Adds it to its version's sample, if the rollout decided that version. Call it after [`Self::count_shaped`].
    pub fn sample(
        &self,
        batch: &mut Batch,
        sampler: &mut Sampler,
        ending: Ending,
        micros: u64,
        shape: Option<Shape>,
    ) {
        // A CDN has no unit, and its misses show that the service needs rescue.
        let is_lost_file = ending == Ending::NotFound && self.is_chunk();
        let is_sampled = self.is_sampled() || is_lost_file && self.is_anonymous();
        let Some((service, version)) = self.service.as_ref().zip(self.version()) else {
            return;
        };
        if !is_sampled || ending == Ending::Misrouted {
            return;
        }
        self.locate(sampler);
        let (mut outcome, mut details) =
            self.outcome(ending, Latency::new(micros, service.limit), shape);
        details.minted |= self.unit.is_none();
        outcome.unit.get_or_insert_with(|| sampler.stranger(micros));
        let marked = self
            .missed_file(ending)
            .map(|it| it.marked_route(&self.route));
        let route = marked.as_deref().unwrap_or(&self.route);
        let remark = if self.decided {
            self.details.remark
        } else {
            Some(Remark::Probe)
        };
        outcome.route = sampler.label_with(route, ending, remark);
        self.part_of(batch).add_detailed(
            TallyKind::Sample,
            (&service.name, &version.name, version.build),
            &outcome,
            details,
        );
    }

    /// Counts the status of a sampled request whose ending is [`Ending::ClientError`].
    pub fn count_status(&self, batch: &mut Batch, sampler: &mut Sampler, status: u16) {
        let counted = self.service.as_ref().zip(self.version());
        let Some((service, version)) = counted.filter(|_| self.is_sampled()) else {
            return;
        };
        self.locate(sampler);
        let outcome = Outcome {
            route: &sampler.status_label(status),
            decided: true,
            unit: None,
            ending: Ending::ClientError,
            latency: None,
        };
        self.part_of(batch).add_as(
            TallyKind::Statuses,
            (&service.name, &version.name, version.build),
            &outcome,
        );
    }

    const fn is_sampled(&self) -> bool {
        self.decided
            && !self.is_diverted
            && self.details.options.is_some()
            && !self.details.is_unsampled
    }

    const fn is_anonymous(&self) -> bool {
        self.unit.is_none() && self.details.options.is_some()
    }

    fn locate(&self, sampler: &mut Sampler) {
        let [method, path] = self.details.summary.request_line();
        sampler.locate(method, path, self.details.summary.is_grpc);
        if !self.may_report_path() {
            sampler.mask();
        }
    }

    /// Whether the release has declared such a response beforehand. For a gRPC call, `status` stands for its result.
    pub fn is_expected(&self, ending: Ending, status: u16) -> bool {
        self.details.expected.as_ref().is_some_and(|changes| {
            let [method, path] = self.details.summary.request_line();
            changes
                .iter()
                .any(|change| change.covers(method, path, ending, status))
        })
    }

    /// Counts and samples a response that [is expected](Self::is_expected) as a success with nothing to compare. A declared
    /// refusal is no fault, but like a probe it does not show that the build works.
    pub fn count_expected(
        &mut self,
        batch: &mut Batch,
        sampler: &mut Sampler,
        ending: Ending,
        micros: u64,
    ) {
        match (ending, self.details.remark) {
            (Ending::Unauthorized, _) if self.details.is_compared => {
                self.remark(Some(Remark::Unauthorized))
            }
            (Ending::Forbidden, _) if self.details.is_compared => {
                self.remark(Some(Remark::Forbidden))
            }
            _ if !ending.is_success() => self.remark(Some(Remark::Probe)),
            (_, Some(Remark::NoCors)) => self.remark(None),
            (_, remark) => self.remark(remark),
        };
        self.details.is_untimed = true;
        self.count(batch, Ending::Ok, micros);
        self.sample(batch, sampler, Ending::Ok, micros, None);
    }

    /// The part of a batch that it is counted in.
    fn part_of<'b>(&self, batch: &'b mut Batch) -> &'b mut Batch {
        let origin = self
            .moved_from
            .and_then(|from| self.service.as_ref()?.versions.get(usize::from(from)));
        match (&self.lane, origin) {
            (Some(color), _) => batch.lane_mut(color),
            (None, Some(origin)) => batch.moved_mut(&origin.name),
            (None, None) => batch,
        }
    }

    /// Whether a failover has sent it to the stable version regardless of any share, so that nothing compares with it.
    const fn is_moved_past_release(&self) -> bool {
        self.moved_from.is_some() && !self.decided
    }

    fn may_report_path(&self) -> bool {
        self.details.options.as_ref().is_some_and(|it| it.exemplars)
    }

    fn outcome(
        &self,
        ending: Ending,
        latency: Latency,
        shape: Option<Shape>,
    ) -> (Outcome<'_>, OutcomeDetails) {
        let is_answer = ending.is_success() || ending.is_client_error();
        let outcome = Outcome {
            route: &self.route,
            decided: self.decided,
            unit: self.unit,
            ending,
            latency: (is_answer && !self.details.is_untimed).then_some(latency),
        };
        let details = OutcomeDetails {
            minted: self.details.minted,
            shape: shape.filter(|_| ending == Ending::Ok && !self.details.summary.is_head()),
        };
        (outcome, details)
    }

    /// Notes that Envoy routed it to a cluster of no version, apart from the version's requests. `ending` is how it
    /// counts among those, if it does: a request for a cluster that Envoy lacks is unreachable.
    pub fn count_elsewhere(&self, batch: &mut Batch, ending: Option<Ending>) {
        let Some((service, version)) = self.service.as_ref().zip(self.version()) else {
            return;
        };
        let outcome = Outcome {
            route: &self.route,
            decided: self.decided,
            unit: self.unit,
            ending: ending.unwrap_or(Ending::Misrouted),
            latency: None,
        };
        batch.add_as(
            TallyKind::Elsewhere,
            (&service.name, &version.name, version.build),
            &outcome,
        );
    }

    /// Notes that its version is still working on it.
    pub fn note_open(&self, batch: &mut Batch) {
        if let Some((service, version)) = self.service.as_ref().zip(self.version()) {
            batch.signal(&service.name, Signal::busy(&version.name));
        }
    }

    /// Notes that it is a long-lived stream. Those from before a release are followed only for their version's health.
    pub fn note_streaming(&self, batch: &mut Batch) {
        let monitored = self.health.as_ref().map(|it| &it.service.counted);
        let Some(service) = self.service.as_deref().or(monitored) else {
            return;
        };
        if let Some(version) = service.versions.get(usize::from(self.version)) {
            batch.signal(&service.name, Signal::streaming(&version.name));
        }
    }

    /// Signals if a pin has kept it from the candidate.
    pub fn note_pinned(&self, batch: &mut Batch) {
        if let (Some(service), Some(OpenPage::Pinned(_, Reason::Default))) =
            (&self.service, self.page)
        {
            batch.signal(&service.name, Signal::Pinned);
        }
    }

    /// The version for which it counts in a release.
    fn blamed(&self) -> Option<&CountedVersion> {
        match self.protection() {
            _ if self.is_moved_past_release() => None,
            Some((Passage::ShortCircuited, protection)) => self
                .service
                .as_ref()?
                .versions
                .get(usize::from(protection.candidate)),
            _ => self.version(),
        }
    }

    fn version(&self) -> Option<&CountedVersion> {
        self.service
            .as_ref()?
            .versions
            .get(usize::from(self.version))
    }
}
