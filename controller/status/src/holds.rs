//! What each hold of a release means, and what ends it.

use ombre_api::findings::HoldView;
use ombre_api::records::override_end;
use ombre_api::timestamp::short;
use ombre_release::calendar::Closed;
use ombre_release::duration::Moment;
use ombre_release::evidence::Concern;
use ombre_release::fleet::{Attempt, Member};
use ombre_release::guardrail::GuardrailHold;
use ombre_release::judge::Judgement;
use ombre_release::machine::{Alert, Hold, MovedBy, Phase};
use ombre_release::triggers::Trigger;

use super::guardrails::holding;
use super::{alert, command, hosts, verdict};
use crate::surroundings::Surroundings;

pub(super) const WITH_A_HOST: &str = "when it has a healthy host";

/// Each hold in `held_by` with what ends it.
pub fn holds(
    service: &str,
    member: &Member,
    held_by: &[Hold],
    around: &Surroundings<'_>,
) -> Vec<HoldView> {
    let holds = held_by.iter().filter(|by| !by.is_routine()).map(|&by| {
        let Row {
            text,
            needs_person,
            since,
            ..
        } = row(by, service, member, around);
        HoldView {
            by: <&str>::from(by).into(),
            text,
            needs_person,
            since,
        }
    });
    holds.collect()
}

/// All that is said about a hold.
#[derive(Default)]
pub(super) struct Row {
    text: String,
    needs_person: bool,
    since: Option<Moment>,
    /// When the next step follows, as the end of a sentence on that step.
    pub(super) until: Option<String>,
}

impl Row {
    fn new(text: String) -> Self {
        Self {
            text,
            ..Self::default()
        }
    }

    fn urgent(self, needs_person: bool) -> Self {
        Self {
            needs_person,
            ..self
        }
    }

    fn since(self, since: Option<Moment>) -> Self {
        Self { since, ..self }
    }

    fn until(mut self, until: impl Into<String>) -> Self {
        self.until = Some(until.into());
        self
    }
}

pub(super) fn row(by: Hold, service: &str, member: &Member, around: &Surroundings<'_>) -> Row {
    let Attempt {
        candidate, stable, ..
    } = member.names();
    let release = &member.release;
    let approval = &release.approval;
    let time = |at: Option<Moment>| short(at.unwrap_or(around.now));
    let alert = |kind| alert(kind, service, member.names(), &release.phase);
    let raised = |kind| Row::new(alert(kind)).urgent(true);
    let skip = or_promote(member);
    match by {
        Hold::Locked => raised(Alert::Locked)
            .since(release.locked)
            .until(format!("after {}", command("unlock", service))),
        Hold::Paused => paused(service, member).until(format!("after {}{skip}", command("resume", service))),
        Hold::Observing if let Some(until) = release.reconnecting_until(around.now) => Row::new(format!(
            "the controller has just started, and waits for the Envoys: until {} only an outage triggers a rollback",
            time(Some(until))
        )),
        Hold::Observing => Row::new(format!(
            "the controller has just started: the share does not rise until {}",
            time(release.observe_until)
        )),
        // The experiment asks for a person itself.
        Hold::SharedFault if let Some(group) = &around.harmful_group => Row::new(format!(
            "{group} fails on {candidate} and on {stable}, so a rollback would not help"
        ))
        .since(release.shared_fault),
        Hold::SharedFault if member.are_both_well(around.now) => Row::new(format!(
            "the fault of both {candidate} and {stable} is over: the release continues if they stay healthy"
        )).since(release.shared_fault),
        Hold::SharedFault if member.terms.is_return => {
            Row::new(super::verdict::failing_on_both_slots(member))
                .urgent(true)
                .since(release.shared_fault)
        }
        Hold::SharedFault => {
            raised(Alert::SharedFault(Trigger::Outage)).since(release.shared_fault)
        }
        Hold::UnknownEvidence => Row::new(alert(Alert::EvidenceUnknown))
            .urgent(release.unknown_alerted)
            .since(release.unknown)
            .until(format!("when its statistics are complete again{skip}")),
        Hold::CandidateBreaker => Row::new(format!(
            "recent requests to the cluster of {candidate} failed: it cannot advance until some succeed"
        )),
        Hold::StableBreaker => Row::new(format!(
            "recent requests to the cluster of {stable} failed: automatic rollback is suspended until some succeed"
        )),
        Hold::Test => match release.test() {
            Some(test) => Row::new(super::test(test, member.names())).since(Some(test.since)),
            None => Row::new("a trial is in progress".to_owned()),
        },
        Hold::NoHost => match &around.fault {
            Some(fault) => {
                Row::new(format!("{candidate} cannot advance because {fault}")).urgent(true)
            }
            None => Row::new(hosts::held(service, member)),
        }
        .since(release.reach.missing.map(|it| it.since))
        .until(WITH_A_HOST),
        Hold::Failed => Row::new(failed(service, member))
            .urgent(!release.is_out())
            .since(release.failed)
            .until(format!("when {}", by_person(member))),
        Hold::Group => Row::new(format!(
            "{candidate} is ready for its next step, and is waiting for its release group: {}",
            around.awaited_peers.join(", ")
        )),
        Hold::Closed => Row::new(closed(member, around)).until(later(member, around)),
        Hold::Guardrail => Row::new(format!(
            "{candidate} cannot advance: {}. The ramp resumes when the value recovers",
            holding(member, around)
        ))
        .urgent(
            member.outside(around.outside, around.now).guardrail == Some(GuardrailHold::Lasting),
        )
        .until(format!("when its guardrails pass{skip}")),
        Hold::Gate => Row {
            text: gates(service, member, around.now),
            needs_person: approval.gates_called,
            since: approval.asks_gates,
            until: approval
                .asks_gates
                .map(|_| format!("when its gates open{skip}")),
        },
        Hold::Approval if approval.ready.is_some() => raised(Alert::NeedsApproval)
            .since(approval.ready)
            .until(format!("after approval with {}", command("approve", service))),
        Hold::Approval => Row::new(format!(
            "the policy requires approval for {candidate} at {}: run {} now or later; the step also requires a passing analysis",
            release.phase.share(),
            command("approve", service)
        )),
        Hold::TooFewEnvoys => {
            raised(Alert::Unconfirmed).since(release.unconfirmed.map(|it| it.since))
        }
        Hold::PendingEdit => {
            pending(service, member).since(release.pending_edit.map(|it| it.since))
        }
        Hold::NoGuard => Row::new(format!(
            "until {}, {}",
            time(release.unguarded_until),
            alert(Alert::Unguarded)
        ))
        .urgent(true),
        Hold::StableFailed => raised(Alert::StableFailed(Trigger::Outage))
            .since(release.stable_failed.map(|it| it.since)),
        Hold::UnseenEnvoys => Row::new(unseen(candidate, around))
            .urgent(true)
            .until(format!("when all Envoys report statistics{skip}")),
        Hold::OtherFailBacks => Row::new(format!(
            "{candidate} is failing; its rollback is queued behind those of other services"
        )),
        Hold::ManyFaults => Row::new(format!(
            "{candidate} and many other services are failing: look for a shared cause, or run {}",
            command("rollback", service)
        ))
        .urgent(true),
        Hold::Manual => Row::default().until(format!("when {}", by_person(member))),
        Hold::Capacity => Row::default().until("when the pods for that step are ready"),
        Hold::Evidence if let Some(concern) = member.concerns().next() => {
            Row::default().until(settled(concern, member))
        }
        Hold::Evidence | Hold::Time | Hold::Propagation => Row::default(),
    }
}

/// The way to skip a wait. It is not suggested for a candidate that looks broken.
pub(super) fn or_promote(member: &Member) -> String {
    let is_broken =
        |it: &Judgement| it.candidate.errors * 2 > it.candidate.requests || !it.findings.is_empty();
    if member.terms.is_return || member.judgement.as_ref().is_some_and(is_broken) {
        String::new()
    } else {
        format!(", or run {}", command("promote", member.service()))
    }
}

/// What a step waits for that ombre does not take by itself. A lock refuses `promote` too.
pub(super) fn by_person(member: &Member) -> String {
    let [unlock, promote] = ["unlock", "promote"].map(|verb| command(verb, member.service()));
    match member.release.locked {
        Some(_) => format!("an operator runs {unlock} and {promote}"),
        None => format!("an operator runs {promote}"),
    }
}

/// When something may go forward that may not now.
pub(super) fn later(member: &Member, around: &Surroundings<'_>) -> String {
    match opens(member, around) {
        Some(at) => format!("no earlier than {}", short(at)),
        None => "in the next rollout window, but none is scheduled".to_owned(),
    }
}

fn settled(concern: Concern, member: &Member) -> String {
    let end = match concern {
        Concern::Misrouted => return "when no requests are misrouted".to_owned(),
        Concern::Difference => "the difference is gone",
        Concern::Route => "all routes are healthy",
        Concern::Users => "no users are affected",
    };
    let found = verdict::doubt(member).map(|found| format!(" ({found})"));
    format!(
        "when {end}{}, or after {}",
        found.unwrap_or_default(),
        super::command("accept", member.service())
    )
}

fn paused(service: &str, member: &Member) -> Row {
    let candidate = &member.names().candidate;
    let pause = member.release.paused.as_ref();
    let by = pause.map(|it| {
        format!(
            "{} paused {candidate} at {} ({})",
            it.actor,
            short(it.since),
            it.reason
        )
    });
    let [promote, resume] = ["promote", "resume"].map(|verb| command(verb, service));
    let by = by.unwrap_or_default();
    let text = format!("{by}: run {promote} to advance one step, or {resume} to continue");
    Row::new(text).since(pause.map(|it| it.since))
}

fn failed(service: &str, member: &Member) -> String {
    let candidate = &member.names().candidate;
    let retry = match (&member.attempt.build_id, member.release.serial) {
        _ if member.terms.is_return => {
            return format!("{candidate} could not take the users back: rerun its pipeline");
        }
        (Some(build), Some(_)) if member.release.is_out() && !member.spec.rules.is_scaled => {
            format!("`ombre release {service} --build {build} --retry`")
        }
        _ => command("promote", service),
    };
    let advice = super::verdict::split_sessions(&member.release);
    let advice = advice.as_deref().unwrap_or("release a fix, or retry it");
    format!("{candidate} has failed and will not advance automatically: {advice} with {retry}")
}

fn pending(service: &str, member: &Member) -> Row {
    let edit = member.release.pending_edit;
    let weight = edit.map(|edit| edit.weight).unwrap_or_default();
    let start = format!("the policy sets {} to {weight}", member.names().candidate);
    if edit.is_some_and(|edit| edit.in_time) {
        return Row::new(format!(
            "{start}, which applies when rollouts are allowed again"
        ));
    }
    let release = &member.release;
    let share = release.phase.share();
    let cause = match release.phase {
        _ if release.moved_by != MovedBy::Policy => {
            "an operator or the analysis changed its weight"
        }
        _ if release.holds_the_next() => "the release is paused or locked",
        Phase::Stable { .. } if weight < share => "its sync log has to be drained first",
        Phase::Stable { .. } => "Envoy does not route to it",
        _ => "the analysis controls its weight",
    };
    let follow = command("follow-policy", service);
    let text = format!(
        "{start}, but it stays at {share} because {cause}: run {follow} to apply the policy"
    );
    Row::new(text).urgent(true)
}

fn unseen(candidate: &str, around: &Surroundings<'_>) -> String {
    match around.bypassed {
        [] => format!(
            "{candidate} cannot advance because statistics are missing from {}: add the stats sink, or pass their addresses to `ombre serve --envoy-admin`",
            around.unseen.join(", ")
        ),
        names => format!(
            "{candidate} cannot advance while a worker is not responding, because requests may bypass a crashed filter: restart {} if its log shows a crash",
            names.join(", ")
        ),
    }
}

/// The gates that hold the next step, with what they said.
fn gates(service: &str, member: &Member, now: Moment) -> String {
    let release = &member.release;
    let closed = release.closed_gates(&member.spec.rules, now);
    let said = closed
        .iter()
        .map(|name| match release.approval.gates.get(*name) {
            Some(answer) if !answer.is_open => {
                format!("the gate {name} is closed ({})", answer.reason)
            }
            _ => format!("the gate {name} is called once the analysis passes"),
        });
    let said: Vec<String> = said.collect();
    let name = closed.first().copied().unwrap_or("GATE");
    format!(
        "{}: run `ombre approve {service} --gate {name} --reason WHY` to open it manually",
        said.join("; ")
    )
}

/// Why nothing goes forward now, and until when.
fn closed(member: &Member, around: &Surroundings<'_>) -> String {
    let rules = &member.spec.rules;
    let why = match rules.closed(around.outside, around.now) {
        Some(Closed::Blackout(reason)) => format!("the policy has a blackout ({reason})"),
        Some(Closed::Window) => "it is outside the policy's rollout windows".to_owned(),
        Some(Closed::Fleet) | None => {
            let by = around
                .blackout
                .map(|it| format!("{}: {}", it.actor, it.reason));
            format!(
                "all rollouts are paused ({}), until `ombre blackout end --reason WHY`",
                by.unwrap_or_default()
            )
        }
    };
    let candidate = &member.names().candidate;
    format!(
        "{candidate} cannot advance{}: {why}. Automatic rollback stays enabled",
        opens(member, around).map_or_else(String::new, |at| format!(" before {}", short(at)))
    )
}

/// When a release may go forward again.
fn opens(member: &Member, around: &Surroundings<'_>) -> Option<Moment> {
    let blackout = around.blackout.and_then(|it| override_end(&it.value));
    let from = blackout
        .unwrap_or_default()
        .max(around.outside.wall.unwrap_or(around.now));
    member.spec.rules.calendar.opens(from)
}
