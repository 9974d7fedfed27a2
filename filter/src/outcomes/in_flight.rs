//! A counted request that has not ended, and what the report, the experiments and the protector learn from it.

use ombre_plan::experiments::Observer;
use ombre_plan::outcomes::{
    Batch, BodySampler, Content, CountedRequest, Ending, Payload, Remark, Sampler, Shape,
};
use ombre_plan::protection::{Ended, Passage, Protector};

use super::backlog::{Backlog, Job, Reservation};
use super::closer::Closable;
use super::destination::ClusterNaming;
use super::ending::{Body, Destination, Head, ending, flag_names, is_local_failure};
use super::graphql::{GraphqlResult, MissStreaks};
use super::origins::AllowedOrigins;
use super::response::Response;
use super::served_hosts::ServedHosts;
use super::stall::StallWatch;
use crate::host::{Exchange, ExchangeNumber};

/// A stream that is open for this long counts as a success if it has had data, else as stalled: some stay open for days.
const OPEN_STREAM_US: u64 = 5_000_000;
/// Any other request that is open for this long counts as abandoned. Envoy's default timeout is 15 s.
const WAITING_US: u64 = 20_000_000;
/// A stall of Envoy has not distorted a response that took less than this.
const PROMPT_US: u64 = 100_000;

/// The longest name of a cluster that a policy can have.
const MAX_CLUSTER_NAME: usize = 256;

/// Consumers of a request's outcome.
pub(super) struct Sinks<'s> {
    pub(super) batch: &'s mut Batch,
    pub(super) sampler: &'s mut Sampler,
    pub(super) misses: &'s mut MissStreaks,
    pub(super) origins: &'s mut AllowedOrigins,
    pub(super) hosts: &'s mut ServedHosts,
    pub(super) bodies: &'s mut BodySampler,
    pub(super) backlog: &'s mut Backlog<Box<Finished>>,
    pub(super) stalls: &'s StallWatch,
    pub(super) observer: &'s mut Observer,
    pub(super) protector: Option<&'s mut Protector>,
}

/// Why no cache may store a response.
#[derive(Debug)]
pub(super) enum Uncacheable {
    /// Another version than the chosen one has served it. Has its new `x-ombre-decision`.
    OtherVersion(String),
    /// It lacks a hashed file that another build may have.
    MissingFile,
}

#[derive(Debug)]
pub(super) struct InFlight {
    request: CountedRequest,
    naming: ClusterNaming,
    started_us: u64,
    destination: Option<Destination>,
    /// The cluster that has served it in place of its version's.
    misrouted_to: Option<Box<str>>,
    pub(super) response: Option<Response>,
    /// How it was counted while it was still open. If it fails or stalls later, that counts as one more request.
    counted: Option<Ending>,
}

/// A request of which Envoy has nothing more to tell. Its body may still have to be decoded.
#[derive(Debug)]
pub(super) struct Finished {
    request: InFlight,
    destination: Destination,
    flags: u64,
    ended_us: u64,
}

impl InFlight {
    pub(super) fn begin(
        request: CountedRequest,
        naming: ClusterNaming,
        started_us: u64,
        sinks: &mut Sinks<'_>,
    ) -> Self {
        request.note_pinned(sinks.batch);
        request.count_displaced(sinks.batch, sinks.sampler);
        let parts = request.experiments();
        sinks.observer.on_request(parts, started_us / 1000);
        // At once, so that the stable version's latency does not delay the fail-back.
        if let Some((Passage::ShortCircuited, _)) = request.protection() {
            request.count(sinks.batch, Ending::ShortCircuited, 0);
            sinks
                .observer
                .on_end(parts, Ending::ShortCircuited, 0, started_us / 1000);
        }
        Self {
            request,
            naming,
            started_us,
            destination: None,
            misrouted_to: None,
            response: None,
            counted: None,
        }
    }

    pub(super) fn on_head(
        &mut self,
        host: &impl Exchange,
        head: &mut Vec<u8>,
        buffer: &mut Vec<u8>,
        sinks: &mut Sinks<'_>,
    ) -> Option<Uncacheable> {
        let budgets = (&mut *sinks.bodies, &mut sinks.backlog.accounts);
        let response = Response::new(host, &mut self.request, head, buffer, budgets);
        let lacks_file = response.may_be_unknown_path()
            && self.request.is_in_release()
            && self.request.is_hashed_asset();
        self.response = Some(response);
        let decision = match self.locate(host, buffer, sinks) {
            Destination::Rescued => self.request.rescued_decision(),
            // The buffer still has the cluster.
            Destination::OtherVersion => self.request.misrouted_decision(buffer),
            _ => None,
        };
        decision
            .map(Uncacheable::OtherVersion)
            .or(lacks_file.then_some(Uncacheable::MissingFile))
    }

    pub(super) fn end(mut self, host: &impl Exchange, buffer: &mut Vec<u8>, sinks: &mut Sinks<'_>) {
        if let Some(response) = &mut self.response {
            response.on_end(host, &self.request, buffer);
        }
        // Saves a host call: no flag makes a failure of an upstream's complete success.
        let is_clean = self.destination == Some(Destination::Chosen)
            && self.response.as_ref().is_some_and(|it| it.is_from_upstream)
            && self.head().is_some_and(|it| {
                it.body == Body::Whole && it.is_complete && it.status.is_success()
            });
        if is_clean && let Some((service, name)) = self.request.sampled_host() {
            sinks.hosts.note(service, name);
        }
        let flags = if is_clean {
            0
        } else {
            host.number(ExchangeNumber::ResponseFlags)
        };
        let destination = match self.destination {
            Some(destination) => destination,
            // An internal redirect: the cluster is already that of the new stream, which is counted by itself.
            None if flags == 0 => return self.end_redirected(host, sinks),
            None => self.locate(host, buffer, sinks),
        };
        let reservation = self
            .response
            .as_ref()
            .and_then(|it| it.readers.reservation());
        let (extent, ended_us) = (reservation.map(Reservation::extent), host.now_us());
        let finished = Finished {
            request: self,
            destination,
            flags,
            ended_us,
        };
        match extent {
            Some(extent) => sinks.backlog.push(Box::new(finished), extent, ended_us),
            None => finished.count(sinks),
        }
    }

    fn conclude(
        &mut self,
        sinks: &mut Sinks<'_>,
        destination: Destination,
        flags: u64,
        now_us: u64,
    ) {
        let head = self.head();
        let ending = ending(destination, head, flags);
        if destination.is_outside(flags) {
            self.request.count_elsewhere(sinks.batch, ending);
        }
        let is_news = |ending: &Ending| match (self.counted, *ending) {
            (None, _) => true,
            (Some(_), _) if self.is_rescued() => false,
            (Some(counted), Ending::Stalled) => counted == Ending::Ok,
            (Some(counted), ending) => {
                ending.is_failure() && ending != Ending::Retried && ending != counted
            }
        };
        if let Some(ending) = ending.filter(is_news) {
            self.count(sinks, ending, flags, now_us);
        }
        // A success that Envoy has made up reaches no goal.
        if let Some(head) = head.filter(|it| !it.status.is_success() || !is_local_failure(flags)) {
            sinks.observer.on_status(
                self.request.experiments(),
                self.request.route(),
                head.code,
                self.started_us / 1000,
            );
        }
    }

    /// Counts it if it has been open for too long to wait for.
    pub(super) fn sweep(&mut self, sinks: &mut Sinks<'_>, now_us: u64) {
        if self.counted.is_none()
            && let Some(ending) = self.ending_so_far(now_us)
        {
            self.count(sinks, ending, 0, now_us);
            self.counted = Some(ending);
        }
    }

    /// Its build, if a rollback would have to close its response.
    pub(super) fn closable(&self) -> Option<(u64, Closable)> {
        let kind = self.response.as_ref()?.closable(&self.request)?;
        let build = self
            .request
            .candidate_key()
            .filter(|_| !self.is_rescued())?;
        Some((build, kind))
    }

    /// A stream may never end, so nothing waits for it.
    pub(super) fn note_open(&self, report: &mut Batch) {
        let is_subscription = || matches!(self.closable(), Some((_, Closable::Subscription)));
        if !self.response.as_ref().is_some_and(Response::is_stream) {
            self.request.note_open(report);
        } else if self.counted.is_some() || is_subscription() {
            self.request.note_streaming(report);
        }
    }

    /// The new stream does not know that the candidate failed before the redirect.
    fn end_redirected(mut self, host: &impl Exchange, sinks: &mut Sinks<'_>) {
        if self.request.rescue_cluster().is_some() && host.number(ExchangeNumber::Attempts) > 1 {
            self.arrive(Destination::Rescued, host, sinks);
            self.count(sinks, Ending::Redirect, 0, host.now_us());
        }
    }

    fn locate(
        &mut self,
        host: &impl Exchange,
        buffer: &mut Vec<u8>,
        sinks: &mut Sinks<'_>,
    ) -> Destination {
        let destination = self
            .naming
            .destination(host, &self.request, self.head(), buffer);
        if destination == Destination::OtherVersion {
            self.misrouted_to = Some(reported_name(buffer).into());
        }
        self.arrive(destination, host, sinks);
        destination
    }

    fn arrive(&mut self, destination: Destination, host: &impl Exchange, sinks: &mut Sinks<'_>) {
        self.destination = Some(destination);
        if let (Some((Passage::Rescuable, protection)), Some(protector)) =
            (self.request.protection(), &mut sinks.protector)
        {
            // Only the stable build has the files of its open pages, however many ask for them.
            if destination == Destination::Rescued && !self.request.is_hashed_asset() {
                protector.on_rescue(protection);
            } else if let Destination::NoRescue | Destination::Unrescued { .. } = destination
                && protector.on_unrouted(protection, host.now_us())
            {
                let cluster = self.request.rescue_cluster().unwrap_or_default();
                log::warn!(
                    "reads are not rescued, because Envoy does not route to `{cluster}`: run `ombre init` on its configuration, which adds it or says why not"
                );
            }
        }
    }

    fn is_rescued(&self) -> bool {
        self.destination == Some(Destination::Rescued)
    }

    fn head(&self) -> Option<Head> {
        Some(self.response.as_ref()?.head(&self.request))
    }

    /// `ending` is that of the last attempt. The latency runs to the first data of a stream, and to the end of any other response.
    fn count(&mut self, sinks: &mut Sinks<'_>, ending: Ending, flags: u64, now_us: u64) {
        self.request.note_smoke_test(sinks.batch, ending);
        // Only a 404 sends the stable version's request on to the candidate, whose failure is not the stable version's.
        let ending = match self.request.protection() {
            Some((Passage::Stable, _)) if self.is_rescued() && !ending.is_success() => {
                Ending::NotFound
            }
            _ => ending,
        };
        let response = self.response.as_ref();
        let until = response.and_then(Response::answered_us).unwrap_or(now_us);
        let latency = until.saturating_sub(self.started_us);
        let may_be_distorted =
            latency >= PROMPT_US || ending.is_failure() || ending.is_unfinished();
        if may_be_distorted && sinks.stalls.has_delayed(self.started_us, now_us) {
            return;
        }
        // Bodies are read only during a release, which must not look like a change of health.
        let in_head = match response.is_some_and(|it| it.has_ending_in_body(&self.request, ending))
        {
            true => Ending::Ok,
            false => ending,
        };
        if let Some(cluster) = &self.misrouted_to {
            let seen = super::ending::ending(Destination::Chosen, self.head(), flags);
            self.request
                .sample_misrouted(sinks.batch, cluster, seen.unwrap_or(ending));
        } else {
            self.request
                .sample_health(sinks.batch, in_head, latency, self.is_rescued());
        }
        if self.is_rescued() && ending.is_success() && self.request.is_hashed_asset() {
            return self
                .request
                .sample_rescued_file(sinks.batch, sinks.sampler, latency);
        }
        let Some(ending) = self.covered(sinks, ending, latency, now_us) else {
            return;
        };
        if !self.is_resent(sinks.misses, ending, now_us)
            && let Some(ending) =
                sinks
                    .origins
                    .for_browser(&mut self.request, self.response.as_ref(), ending)
        {
            self.count_for_release(sinks, ending, flags, latency);
        }
        if let Some(ending) = self.request.ending_for_groups(ending) {
            sinks
                .observer
                .on_end(self.request.experiments(), ending, latency, now_us / 1000);
        }
    }

    fn count_for_release(
        &mut self,
        sinks: &mut Sinks<'_>,
        ending: Ending,
        flags: u64,
        latency: u64,
    ) {
        let payload = self
            .response
            .as_mut()
            .and_then(|it| it.take_payload(&self.request));
        let response = self.response.as_ref();
        let remark = response.and_then(|it| it.remark(&self.request, ending));
        let remark = self.request.remark(remark);
        let request = &mut self.request;
        let is_expected = request.is_expected(ending, response.map_or(0, Response::code));
        // An error of the policy is counted as such, and has another structure on purpose.
        let is_compared = ending == Ending::Ok && self.destination == Some(Destination::Chosen);
        if let Some(payload) = payload.filter(|_| is_compared) {
            let payload = match payload {
                Payload::Corrupt => payload,
                _ if is_expected => Payload::Other,
                _ => payload,
            };
            request.report_body(sinks.batch, sinks.sampler, payload, latency);
        }
        if is_expected {
            return request.count_expected(sinks.batch, sinks.sampler, ending, latency);
        }
        let request = &self.request;
        let shape = response
            .and_then(Response::shape)
            .filter(|shape| self.is_comparable(*shape, remark));
        request.count_shaped(sinks.batch, ending, latency, shape);
        request.sample(sinks.batch, sinks.sampler, ending, latency, shape);
        if ending == Ending::ClientError {
            request.count_status(
                sinks.batch,
                sinks.sampler,
                response.map_or(0, Response::code),
            );
        }
        let status = response.map_or(0, Response::http_status);
        // Healthy services give such responses too, so they rank with refusals.
        let defect = remark.filter(|it| matches!(it, Remark::GraphqlErrors | Remark::NoCors));
        let ranked = defect.map_or(ending, |_| Ending::ClientError);
        request.offer_exemplar(sinks.batch, ranked, status, || {
            defect.map_or_else(|| flag_names(flags), |it| it.name().to_owned())
        });
    }

    /// Whether the client is going to send it again with the text of its persisted query. Only that request counts,
    /// because the cold cache of a new build would otherwise differ in errors, statuses, sizes and volume.
    fn is_resent(&self, misses: &mut MissStreaks, ending: Ending, now_us: u64) -> bool {
        let Some(result) = self.response.as_ref().and_then(Response::graphql_result) else {
            return false;
        };
        let Some(build) = self.request.build_key().filter(|_| !ending.is_failure()) else {
            return false;
        };
        if result != GraphqlResult::Miss {
            misses.end(build);
            return false;
        }
        // A client without an identity may resend its query to the other version.
        if self.request.known_user().is_some() {
            misses.extend(build, now_us);
        }
        misses.excuses(build)
    }

    /// The builds serve different amounts of hashed files: browsers have cached the old ones, and the stable version
    /// answers old pages. That would skew the share of every other shape, as would probes and the bodies of errors. A
    /// preflight that fails CORS has that remark in place of a probe's.
    fn is_comparable(&self, shape: Shape, remark: Option<Remark>) -> bool {
        !matches!(remark, Some(Remark::Probe | Remark::GraphqlErrors))
            && self.request.preflight_key().is_none()
            && (shape.content != Content::Text || shape.size == 0 || !self.request.is_chunk())
    }

    /// Tells the protector, and returns how the request counts for its version. `None` if it does not, or was counted
    /// at its start.
    fn covered(
        &self,
        sinks: &mut Sinks<'_>,
        last: Ending,
        latency: u64,
        now_us: u64,
    ) -> Option<Ending> {
        let Some((passage, protection)) = self.request.protection() else {
            return Some(last);
        };
        let is_rescued = self.is_rescued();
        if is_rescued && last == Ending::NotFound && self.request.is_hashed_asset() {
            return Some(last);
        }
        let counted = match last {
            // Envoy forgets how the first attempt failed, so one that fails twice counts as it would on the stable version.
            _ if !is_rescued || protection.excuses(last) || last.is_failure() => last,
            // The first attempt may have used up what the second one needed.
            _ if last.is_client_error() => Ending::ServerError,
            _ => Ending::Rescued,
        };
        if let Some(protector) = &mut sinks.protector
            && self.request.informs_breaker()
        {
            let (user, started) = (self.request.known_user(), self.started_us);
            protector.observe(
                protection,
                &Ended {
                    passage,
                    is_rescued,
                    ending: last,
                    user,
                    started,
                    latency,
                },
                now_us,
            );
        }
        (passage != Passage::ShortCircuited).then_some(counted)
    }

    /// A download counts as what its head says, because its version has answered. Without a head the client still waits.
    fn ending_so_far(&self, now_us: u64) -> Option<Ending> {
        let open_for = now_us.saturating_sub(self.started_us);
        if open_for < OPEN_STREAM_US {
            return None;
        }
        let Some((destination, response)) = self.destination.zip(self.response.as_ref()) else {
            return (open_for >= WAITING_US).then_some(Ending::Abandoned);
        };
        let mut head = response.head(&self.request);
        if head.body == Body::Whole && open_for < WAITING_US {
            return None;
        }
        // An open call has no status yet.
        if head.body == Body::Grpc {
            head.body = Body::Stream;
        }
        ending(destination, Some(head), 0)
    }
}

impl Finished {
    pub(super) fn count(mut self, sinks: &mut Sinks<'_>) {
        self.request
            .conclude(sinks, self.destination, self.flags, self.ended_us);
    }
}

impl Job for Box<Finished> {
    fn step(&mut self) -> Option<usize> {
        self.request.response.as_mut()?.readers.decode_step()
    }
}

/// The name of a cluster, or nothing if no policy can have it. A controller rejects a report with any other text.
fn reported_name(cluster: &[u8]) -> &str {
    let is_name = cluster.len() <= MAX_CLUSTER_NAME && cluster.iter().all(u8::is_ascii_graphic);
    str::from_utf8(cluster)
        .ok()
        .filter(|_| is_name)
        .unwrap_or_default()
}
