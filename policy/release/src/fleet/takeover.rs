//! Whether another job may roll a candidate back, to deploy to its slot. Nothing can revert that move, so the stable
//! version first has to serve the candidate's users no worse.

use super::{Fleet, Member};
use crate::availability::Requests;
use crate::duration::{Millis, Moment};
use crate::step_back::{Conclusion, is_stable_worse};
use crate::tick::{Side, Sides};

/// A job that waits asks again within this time.
const ASKED: Millis = Millis::from_secs(10);
/// The requests of this time decide, if the stable version has had so many, and answers still arrive.
const RECENT: Millis = Millis::from_secs(20);
const ENOUGH: u64 = 40;
const NEWEST: Millis = Millis::from_secs(2);
/// After a step back of this length, any number of requests decides.
const DECIDED: Millis = Millis::from_secs(25);
/// By so much, the stable version's ratio of harmed requests may exceed the candidate's.
const MARGIN: f64 = 0.02;

/// What a takeover would mean for the candidate's users, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum WayBack {
    /// The stable version does no worse, or nobody sends requests.
    Safe,
    /// Some users step back to find out.
    Unknown,
    /// They would be worse off.
    Worse,
}

impl Fleet {
    /// Asks whether a service's candidate may be rolled back for another job. That takes its whole group along.
    pub fn request_takeover(&mut self, service: &str, now: Moment) -> WayBack {
        let group = self
            .member(service)
            .and_then(|it| it.spec.rules.group.clone());
        let affected = self.members.iter_mut().filter(|(name, member)| {
            let is_peer = group.is_some() && member.spec.rules.group == group;
            (*name == service || is_peer) && member.release.has_users()
        });
        let answers = Vec::from_iter(affected.map(|(_, member)| (member.way_back(now), member)));
        let worst = answers
            .iter()
            .map(|(answer, _)| *answer)
            .max()
            .unwrap_or(WayBack::Safe);
        for (answer, member) in answers {
            // One member's refusal settles it. The step back of another would take that one's users along.
            let is_settled = worst == WayBack::Worse && answer != worst;
            member.takeover_requested = (!is_settled).then_some(now);
        }
        worst
    }
}

impl Member {
    /// What is known of the stable version for a takeover.
    #[must_use]
    pub fn way_back(&self, now: Moment) -> WayBack {
        let recent = self.availability.after(now.before(RECENT));
        let last = self
            .inquiry
            .last
            .as_ref()
            .filter(|it| now.since(it.at) < RECENT);
        if self.is_stable_out(now)
            || is_stable_worse(recent)
            || last.is_some_and(|it| it.conclusion == Conclusion::StableWorse)
        {
            return WayBack::Worse;
        }
        let is_answering = self.availability.after(now.before(NEWEST)).stable.all > 0;
        let is_candidate_out = self.availability.outage(Side::Candidate, now).is_some();
        if is_answering
            && (recent.stable.all >= ENOUGH || is_candidate_out)
            && is_within(recent, MARGIN)
        {
            return WayBack::Safe;
        }
        let has_restarted =
            self.release.observe_until.is_some() && now.since(self.started) < RECENT;
        let is_no_worse = match &self.inquiry.running {
            Some(running) if now.since(running.since) >= DECIDED => {
                let overall = running.overall(&self.availability);
                is_within(overall, MARGIN + overall.candidate.harmed().ratio() / 2.0)
            }
            None if self.availability.is_idle() && !has_restarted || !self.may_step_back(now) => {
                // Nothing new can be learned.
                self.stable_fault().is_none() && self.release.stable_failed.is_none()
                    || self.release.shared_fault.is_some()
            }
            _ => return WayBack::Unknown,
        };
        if is_no_worse {
            WayBack::Safe
        } else {
            WayBack::Worse
        }
    }

    /// Whether it fixes a fault that the stable version had when it last had users, and may still get the rest of them.
    #[must_use]
    pub fn is_needed(&self, now: Moment) -> bool {
        self.release.failed.is_none()
            && (self.fault_to_leave().is_some() || self.is_stable_out(now))
    }

    /// Whether a job waits for an answer that only a step back can give.
    pub(super) fn is_takeover_pending(&self, now: Moment) -> bool {
        self.takeover_requested
            .is_some_and(|at| now.since(at) < ASKED)
            && self.way_back(now) == WayBack::Unknown
    }
}

fn is_within(requests: Sides<Requests>, margin: f64) -> bool {
    requests.stable.harmed().ratio() <= requests.candidate.harmed().ratio() + margin
}
