//! A candidate that requests cannot reach gets no users, and unreachable hosts are no verdict on its version. Nothing here
//! keeps a candidate from being failed back.

use ombre_plan::share::Share;

use super::Step;
use super::action::Action;
use super::decision::MovedBy;
use super::moves::Move;
use super::phase::{Phase, ResumeTo};
use super::reach::{Contact, HostStatus, Routing};
use super::record::Unready;
use super::rules::{MovePolicy, Ramp};
use super::state::Release;
use crate::duration::{Millis, Moment};
use crate::triggers::Trigger;

/// A new cluster has no healthy host until its first health check ends. A share is withdrawn only if that lasts.
const WARMING: Millis = Millis::new(750);
/// A candidate has this long to answer its first request.
const STARTUP: Millis = Millis::from_secs(30);
/// The first pause between two probes of it, which is Envoy's default DNS refresh rate.
const REFRESH: Millis = Millis::from_secs(5);

impl Release {
    /// Whether its candidate has been unreachable for longer than it may take to start.
    pub(crate) fn has_failed_to_start(&self, now: Moment) -> bool {
        self.reach.contact != Contact::Reached
            && self
                .record
                .unready
                .is_some_and(|it| now.since(it.since) >= STARTUP)
    }

    /// The share with which a candidate that was never up is tried again after its fail-back. `None` if it recovers
    /// like any other.
    #[must_use]
    pub fn retry_share(&self, policy: &MovePolicy) -> Option<Share> {
        let weight = policy.weight.min(self.target);
        let share = match policy.ramp {
            Ramp::Automatic => weight.min(policy.step_after(Share::ZERO, self.target)?),
            Ramp::Manual => weight,
            Ramp::Unguarded => return None,
        };
        let is_retried = self.reach.was_never_up() && !self.needs_shadow(policy);
        (is_retried && share > Share::ZERO).then_some(share)
    }
}

impl Step<'_> {
    pub(super) const fn lacks_hosts(&self) -> bool {
        self.release.reach.missing.is_some()
    }

    /// Whether Envoy is known to miss the candidate, which then must not get all users.
    pub(super) fn is_unrouted(&self) -> bool {
        let reach = &self.release.reach;
        let status = reach.missing.map(|missing| missing.status);
        let is_missed = reach.routing != Routing::Follows || status == Some(HostStatus::NoCluster);
        // Without `degrade` nothing could confirm a fix.
        is_missed && self.context.policy.ramp != Ramp::Unguarded
    }

    /// Notes what the tick showed. A candidate that got its share before anything was known of it waits after all.
    pub(super) fn watch_hosts(&mut self) {
        let (hosts, now) = (self.context.outside.hosts, self.context.now);
        let reach = &mut self.release.reach;
        reach.note(hosts.status, now);
        reach.routing = self.context.outside.routing.unwrap_or(reach.routing);
        if hosts.is_reached && reach.contact != Contact::Reached {
            reach.contact = Contact::Reached;
            reach.fail_backs.clear();
        } else if hosts.status == Some(HostStatus::Available) {
            reach.contact = reach.contact.max(Contact::Listed);
        }
        let has_lasted = reach
            .missing
            .is_some_and(|it| now.since(it.since) >= WARMING);
        if has_lasted && hosts.status.is_some_and(HostStatus::is_missing) && self.may_withdraw() {
            self.release.wait();
            self.release.moved_by = MovedBy::Policy;
        }
    }

    /// Takes the users from a candidate that has never answered, until the next probe. Without statistics or health
    /// checks, only requests show whether it has a host.
    pub(super) fn watch_readiness(&mut self) {
        let now = self.context.now;
        let release = &mut self.release;
        let since = release.record.unready.map_or(now, |it| it.since);
        if self.evidence.is_unready
            && now.since(since) < STARTUP
            && release.reach.contact != Contact::Reached
            && release.moved_by == MovedBy::Policy
            && release.may_fail_back(now, Trigger::Outage)
            && !self.context.policy.sync_log
        {
            release.wait();
            release.reach.note(Some(HostStatus::NoHealthyHost), now);
            release.record.unready = Some(Unready { since, probed: now });
        }
    }

    fn may_withdraw(&self) -> bool {
        let release = &self.release;
        let by_policy = release.moved_by == MovedBy::Policy;
        let has_just_begun = match release.phase {
            Phase::Verifying { .. } => by_policy && release.waits,
            // Its requests were quicker to show it than the reports.
            Phase::FailedBack { .. } => {
                let is_left_alone = release.target == Share::FULL
                    && release.paused.is_none()
                    && release.failed.is_none();
                release.reach.was_never_up() && is_left_alone
            }
            // With a sync log only a drain may move writes.
            Phase::Stable { share }
            | Phase::Ramping { share, .. }
            | Phase::Suspect { share, .. } => {
                by_policy && share > Share::ZERO && !self.context.policy.sync_log
            }
            _ => false,
        };
        has_just_begun
            && release.reach.contact == Contact::Unseen
            && release.fails_back_by_itself(self.context.now)
    }

    /// Ends the wait for a host. Runs after the event, whose evidence is from the time without one.
    pub(super) fn end_host_wait(&mut self) {
        let Some(missing) = self.release.reach.missing else {
            return;
        };
        let probe = self
            .release
            .record
            .unready
            .filter(|it| it.probed == missing.since);
        let is_over = match self.context.outside.hosts.status {
            Some(status) if status.is_missing() => false,
            _ if let Some(Unready { since, probed }) = probe => {
                self.context.now.since(probed) >= probed.since(since).max(REFRESH)
            }
            Some(_) => true,
            // The policy is always known.
            None => missing.status == HostStatus::NoEndpoint,
        };
        if is_over {
            self.release.reach.missing = None;
            if self.release.waits && self.release.is_unused() {
                self.actions.push(Action::ForgetEvidence);
                self.begin();
            }
        }
    }

    /// Notes what a fail-back comes from while its evidence is there: its last step may be minutes away.
    pub(super) const fn note_blame(&mut self) {
        self.release.reach.blame = self.context.outside.hosts.blame;
    }

    /// Tries a candidate that was never up again.
    pub(super) fn retry(&mut self, share: Share) {
        if self.may_move(Move::Return) {
            self.begin_attempt();
            let resume_to = match self.context.policy.ramp {
                Ramp::Automatic => ResumeTo::Ramping,
                Ramp::Manual | Ramp::Unguarded => ResumeTo::Stable,
            };
            self.release.phase = Phase::on(resume_to, share, self.context.now);
        }
    }
}
