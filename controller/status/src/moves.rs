//! What a release did, and why.

use ombre_api::history::HistoryEvent;
use ombre_api::records::HistoryEntry;
use ombre_api::timestamp::span;
use ombre_plan::outcomes::Exemplar;
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::evidence::EndpointTable;
use ombre_release::finding::{Check, Finding, Measure};
use ombre_release::fleet::{Attempt, Member, Proposal};
use ombre_release::judge::{Assessment, Confidence};
use ombre_release::machine::{
    Action, Blame, Cause, Contact, Event, GroupMove, Phase, Release, Test, TestVerdict, Transition,
};
use ombre_release::triggers::Trigger;
use ombre_release::verdict::Rule;

use super::alerts::aborted;
use super::evidence::Evidence;
use super::{hosts, seen, verdict};

/// The last move of a release. The history has it too, so that it survives a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastMove {
    /// When.
    pub at: Moment,
    /// What happened, and why.
    pub text: String,
    /// The reason alone. A fail-back of several steps keeps that of the first one.
    pub because: Option<String>,
    /// If it is a step of a fail-back, the failed requests that led to it.
    pub exemplars: Vec<Exemplar>,
    /// The same for the rows that explain it.
    pub endpoints: Option<EndpointTable>,
}

/// What is known when a release moves.
#[derive(Clone, Copy)]
pub struct MoveContext<'a> {
    /// The release, with the judgement that led to the move.
    pub member: Option<&'a Member>,
    /// Its move before this one.
    pub last: &'a LastMove,
    /// The time.
    pub now: Moment,
}

impl LastMove {
    /// The move in this history entry.
    pub fn of(entry: &HistoryEntry) -> Self {
        let because = match entry.event() {
            Some(HistoryEvent::Transition { because, .. }) => because,
            _ => None,
        };
        Self {
            at: entry.at,
            text: entry.sentence().to_owned(),
            because,
            exemplars: entry.exemplars(),
            endpoints: entry.endpoints(),
        }
    }
}

impl MoveContext<'_> {
    pub(super) fn is_return(&self) -> bool {
        self.member.is_some_and(|member| member.terms.is_return)
    }

    /// Why a release moves.
    pub fn because(&self, proposal: &Proposal) -> Option<String> {
        let cause = self.cause(proposal)?;
        let ends_steps = matches!(
            proposal.before.as_ref()?.phase,
            Phase::Probing { .. } | Phase::Lowering { .. }
        );
        Some(match verdict::split_sessions(&proposal.after) {
            Some(advice) if proposal.after.phase.share() == Share::ZERO => {
                format!("{advice}. Evidence: {cause}")
            }
            _ if matches!(proposal.after.phase, Phase::FailedBack { .. })
                && (matches!(proposal.event, Some(Event::Judged { .. }))
                    || ends_steps && proposal.after.record.saturation.is_some())
                && let Some(advice) = self
                    .member
                    .and_then(|it| verdict::declaration(&proposal.after, it)) =>
            {
                format!("{cause}. {advice}")
            }
            _ => cause,
        })
    }

    fn cause(&self, proposal: &Proposal) -> Option<String> {
        let before = proposal.before.as_ref().map(|before| &before.phase);
        let [lacked, lacks] = [proposal.before.as_ref()?, &proposal.after].map(hosts::lack);
        match (&proposal.event, before?) {
            (Some(Event::Command(request)), _) => Some(format!(
                "requested by {} ({})",
                request.actor, request.reason
            )),
            (Some(Event::Edited), _) => Some("the policy's `weight` was edited".to_owned()),
            (Some(Event::Group(moved)), _) => Some(self.with_group(moved, proposal)),
            (_, before)
                if proposal.after.record.inconclusive
                    && before.share() > Share::ZERO
                    && self.is_return() =>
            {
                Some("the return has stalled".to_owned())
            }
            (_, Phase::Stable { share: Share::FULL }) if proposal.after.record.inconclusive => {
                Some("none of its requests has succeeded".to_owned())
            }
            (_, Phase::Ramping { .. } | Phase::Suspect { .. })
                if proposal.after.record.inconclusive =>
            {
                self.member.map(seen::inconclusive)
            }
            _ if let Some(test) = decisive_test(proposal) => {
                let victims = self
                    .member
                    .and_then(|it| verdict::proven_in_trial(test, it));
                Some(victims.unwrap_or_else(|| super::test(test, &proposal.attempt)))
            }
            _ if lacks.is_some() && proposal.after.is_unused() => lacks.map(str::to_owned),
            (_, Phase::Stable { share })
                if lacked.is_some() && lacks.is_none() && *share == Share::ZERO =>
            {
                let is_probe = proposal.after.reach.contact == Contact::Unseen;
                Some(
                    if is_probe {
                        "trying its hosts again"
                    } else {
                        "it has a healthy host now"
                    }
                    .to_owned(),
                )
            }
            (
                _,
                Phase::Probing { .. }
                | Phase::Lowering { .. }
                | Phase::Returning { .. }
                | Phase::Freezing { .. }
                | Phase::Draining { .. }
                | Phase::Preparing { .. },
            ) => self.last.because.clone(),
            (Some(Event::Judged { .. }), Phase::FailedBack { .. }) => {
                Some("the cool-down ended".to_owned())
            }
            (Some(Event::Judged { assessment, .. }), _) => self.evidence(*assessment, proposal),
            _ => None,
        }
    }

    fn with_group(&self, moved: &GroupMove, proposal: &Proposal) -> String {
        match moved {
            GroupMove::Advance => {
                let has_users = proposal
                    .before
                    .as_ref()
                    .is_some_and(|before| before.phase.share() > Share::ZERO);
                let evidence = self
                    .evidence(Assessment::Quiet(Confidence::Clear), proposal)
                    .filter(|_| has_users);
                let evidence = evidence.map(|evidence| format!(", and {evidence}"));
                format!("its release group is ready{}", evidence.unwrap_or_default())
            }
            GroupMove::FailBack { service, .. } => {
                format!(
                    "{service}, in its release group, was rolled back (see `ombre why {service}`)"
                )
            }
            GroupMove::Follow { service, share } => {
                format!("{service}, in its release group, is at {share}")
            }
        }
    }

    fn evidence(&self, assessment: Assessment, proposal: &Proposal) -> Option<String> {
        let member = self.member?;
        let evidence = Evidence {
            judgement: member.judgement.as_ref()?,
            attempt: &proposal.attempt,
            settings: &member.spec.settings,
        };
        match assessment {
            Assessment::Quiet(_)
                if member.rule() == Some(Rule::MoreUsers)
                    && let Some(doubt) = verdict::open_doubt(member) =>
            {
                Some(format!("more users are needed to settle a doubt: {doubt}"))
            }
            Assessment::Quiet(_) => verdict::stable_fault(member).or_else(|| evidence.in_favour()),
            Assessment::Unknown(_) | Assessment::Idle => None,
            Assessment::Fired(Trigger::Outage)
                if let Some(Finding {
                    check: Check::Outage,
                    measure: Measure::Above(limit),
                    candidate,
                    ..
                }) = evidence.judgement.findings.first() =>
            {
                Some(format!(
                    "its queue kept growing, and {} of {} requests failed or took longer than {limit}",
                    candidate.hits, candidate.trials
                ))
            }
            Assessment::Fired(_) if is_unreachable(&proposal.after) => Some(format!(
                "{}; unreachable hosts do not count towards the lock",
                evidence.against(None)
            )),
            Assessment::Fired(_) => Some(evidence.against(verdict::victims(member))),
            Assessment::Breached | Assessment::Held(_) | Assessment::SharedFault(_) => {
                Some(evidence.against(None))
            }
        }
    }

    /// The end of a suspicion, which is no recovery while a doubt remains.
    fn resumed(&self, proposal: &Proposal) -> String {
        let (candidate, share) = (&proposal.attempt.candidate, proposal.after.phase.share());
        if let Some(doubt) = self.member.and_then(verdict::open_doubt) {
            return format!("{candidate} continues at {share}, with a doubt: {doubt}");
        }
        let was_shared = proposal
            .before
            .as_ref()
            .is_some_and(|it| it.shared_fault.is_some());
        let fault = self.member.and_then(verdict::stable_fault);
        let reason = match &fault {
            Some(fault) => fault,
            None if was_shared => "the fault of both builds is over",
            None => "no breach for 30s",
        };
        format!("{candidate} recovered at {share}: {reason}")
    }

    /// What happened, and why: `v2 rolled back from 20%: 92% of 90 requests to v2 ..`.
    pub fn moved(
        &self,
        proposal: &Proposal,
        transition: &Transition,
        because: Option<&str>,
    ) -> String {
        let Attempt {
            candidate, stable, ..
        } = &proposal.attempt;
        let (from, to) = (transition.from_share, transition.to_share);
        let before = proposal.before.as_ref().map(|before| &before.phase);
        let was_probed = proposal
            .before
            .as_ref()
            .is_some_and(|before| before.probe.is_some());
        let failed_at = proposal.before.as_ref().map_or(from, failed_share);
        let what = match (before, &proposal.after.phase) {
            (_, Phase::Suspect { .. })
                if to < from
                    && proposal.after.test().is_some()
                    && decisive_test(proposal).is_none() =>
            {
                return format!("{candidate} weight {from} -> {to}: the trial needs more users");
            }
            (_, Phase::Suspect { .. }) if from != to && decisive_test(proposal).is_some() => {
                format!("{candidate} weight {from} -> {to}")
            }
            (Some(Phase::Probing { .. } | Phase::Lowering { .. }), Phase::Suspect { .. })
                if was_probed && proposal.after.stable_failed.is_none() =>
            {
                return format!("{candidate} restored to {to}: the fault has cleared");
            }
            (Some(Phase::Probing { .. }), Phase::Suspect { .. }) => {
                return format!(
                    "{candidate} restored to {to}: {stable} also failed when it received part of the traffic"
                );
            }
            (
                Some(Phase::FailedBack { .. } | Phase::Lowering { .. } | Phase::Returning { .. }),
                Phase::Suspect { .. },
            ) => {
                return format!("{candidate} restored to {to}: {stable} performed worse");
            }
            (Some(Phase::Suspect { .. }), Phase::Stable { .. } | Phase::Ramping { .. })
                if from == to && matches!(proposal.event, Some(Event::Judged { .. })) =>
            {
                return self.resumed(proposal);
            }
            (_, Phase::Suspect { .. })
                if to > from && proposal.after.tests.last().is_some_and(|it| it.lowers_pods) =>
            {
                return format!("{candidate} restored to {to}: its pods are ready again");
            }
            (_, Phase::Suspect { .. }) => format!("{candidate} is unhealthy at {to}"),
            (_, Phase::Probing { .. }) => format!(
                "rolling back {candidate} from {failed_at} ({from} -> {to}), checking that {stable} can serve its users"
            ),
            (_, Phase::Lowering { .. }) => {
                format!("rolling back {candidate} from {failed_at} ({from} -> {to})")
            }
            (_, Phase::Returning { .. }) => {
                format!("retrying {candidate} at {to} because {stable} is now failing")
            }
            (_, Phase::Freezing { .. }) => format!(
                "rolling back {candidate} from {failed_at}, freezing its writes until {stable} has caught up"
            ),
            (_, Phase::Draining { .. }) => format!(
                "rolling back {candidate} from {failed_at}, replaying its writes to {stable}"
            ),
            (_, Phase::Preparing { .. }) => {
                format!("rolling back {candidate} from {failed_at}, switching Envoys to {stable}")
            }
            (Some(Phase::Verifying { .. }), Phase::FailedBack { .. }) => {
                format!("{candidate} failed verification")
            }
            (_, Phase::FailedBack { .. }) if proposal.after.record.inconclusive => {
                format!("{candidate} withdrawn from {failed_at}")
            }
            (_, Phase::FailedBack { .. }) => format!("{candidate} rolled back from {failed_at}"),
            (_, Phase::Verifying { shadow, .. }) if *shadow > Share::ZERO => {
                format!("{candidate} is in its shadow step, mirroring {shadow} of users")
            }
            (_, Phase::Verifying { .. }) => {
                format!("verifying {candidate} through the verification channel")
            }
            (_, Phase::Aborted { reason, .. }) => {
                let reason = aborted(*reason);
                return format!(
                    "the rollback of {candidate} was aborted at {to}, because {reason}"
                );
            }
            (_, Phase::Stable { .. }) if proposal.after.waits && from == to => {
                format!("{candidate} is waiting at {to}")
            }
            (_, Phase::Stable { .. }) if proposal.after.waits => {
                format!("{candidate} weight {from} -> {to}, waiting")
            }
            (_, Phase::Stable { .. }) if from == to && to == Share::FULL => {
                let is_limited = self.member.is_some_and(|member| member.spec.is_limited);
                let whom = if is_limited {
                    "its whole audience"
                } else {
                    "all users"
                };
                if self.member.is_some_and(|it| it.terms.watch > Millis::ZERO) {
                    return format!("{candidate} serves {whom}, and is being watched");
                }
                return format!("release complete: {candidate} serves {whom}");
            }
            (_, Phase::Stable { .. } | Phase::Ramping { .. }) if from == to => {
                format!("{candidate} stays at {to}")
            }
            (_, Phase::Stable { .. } | Phase::Ramping { .. }) => {
                format!("{candidate} weight {from} -> {to}")
            }
        };
        let because = because.map_or_else(String::new, |because| format!(": {because}"));
        let is_commanded = matches!(proposal.event, Some(Event::Command(_)));
        let suspected = if is_commanded || decisive_test(proposal).is_some() {
            String::new()
        } else {
            self.suspected(before, transition)
        };
        let hold = super::jobs::hold(&proposal.service, &proposal.after)
            .filter(|_| proposal.after.is_out() && proposal.after.serial.is_some());
        format!(
            "{what}{because}{suspected}{}",
            hold.map(|it| format!("; {it}")).unwrap_or_default()
        )
    }

    /// For how long a candidate that fails back was suspected.
    fn suspected(&self, before: Option<&Phase>, transition: &Transition) -> String {
        match before {
            Some(Phase::Suspect { since, .. }) if transition.to_share < transition.from_share => {
                format!(". It was unhealthy for {}", span(self.now.since(*since)))
            }
            _ => String::new(),
        }
    }
}

/// The share at which a candidate failed, also after a test or the first steps of a rollback have lowered it.
fn failed_share(release: &Release) -> Share {
    let share = match release.phase {
        Phase::Lowering { cause, .. } | Phase::Probing { cause, .. }
            if cause == Cause::Trigger(Trigger::Test)
                && let Some(test) = release.tests.last() =>
        {
            test.share
        }
        Phase::Lowering { origin, .. } | Phase::Returning { origin, .. } => {
            origin.first.unwrap_or(origin.share)
        }
        Phase::Probing { before, .. } => before,
        _ => release
            .test()
            .map_or(release.phase.share(), |test| test.share),
    };
    share.max(release.lowered_from.unwrap_or_default())
}

/// The test that begins or ends with this move, unless a trigger has overtaken it.
fn decisive_test(proposal: &Proposal) -> Option<&Test> {
    let is_fired = matches!(
        proposal.event,
        Some(Event::Judged {
            assessment: Assessment::Fired(_),
            ..
        })
    );
    let test = proposal.after.tests.last()?;
    let has_helped = test
        .result
        .is_some_and(|result| result.verdict == TestVerdict::Helped);
    let has_moved = has_helped || test.lowered_to.is_some() && !is_fired;
    (has_moved && proposal.actions.contains(&Action::ReportTest)).then_some(test)
}

/// Whether a release is being failed back because its hosts were unreachable. A suspect has not moved.
fn is_unreachable(release: &Release) -> bool {
    release.reach.blame == Blame::Unreachable && !matches!(release.phase, Phase::Suspect { .. })
}
