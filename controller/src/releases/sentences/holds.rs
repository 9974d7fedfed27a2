//! What each hold of a release means, and what ends it.

use ombre_release::calendar::Closed;
use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Member};
use ombre_release::guardrail::GuardrailHold;
use ombre_release::machine::{Alert, Hold, Release};
use ombre_release::triggers::Trigger;
use serde::Serialize;
use utoipa::ToSchema;

use super::guardrails::holding;
use super::{alert, command, hosts};
use crate::policies::overrides;
use crate::releases::sentences::surroundings::Surroundings;
use crate::timestamp::short;

/// What holds a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HoldView {
    /// Its name, as in `held_by`.
    pub by: &'static str,
    /// What it means, and what ends it.
    pub text: String,
    /// Whether it lasts until a person does something.
    pub needs_person: bool,
    /// Since when, in Unix milliseconds. `null` when the release does not keep that.
    #[schema(value_type = Option<u64>)]
    pub since: Option<Moment>,
}

/// Each hold in `held_by` with what ends it.
pub(in crate::releases) fn holds(
    service: &str,
    member: &Member,
    held_by: &[Hold],
    around: &Surroundings<'_>,
) -> Vec<HoldView> {
    let holds = held_by.iter().filter(|by| !by.is_routine()).map(|&by| {
        let (text, needs_person) = hold(by, service, member, around);
        HoldView {
            by: by.into(),
            text,
            needs_person,
            since: since(by, &member.release),
        }
    });
    holds.collect()
}

fn since(by: Hold, release: &Release) -> Option<Moment> {
    match by {
        Hold::Locked => release.locked,
        Hold::Failed => release.failed,
        Hold::Paused => release.paused.as_ref().map(|it| it.since),
        Hold::SharedFault => release.shared_fault,
        Hold::NoHost => release.reach.missing.map(|it| it.since),
        Hold::UnknownEvidence => release.unknown,
        Hold::Test => release.test().map(|test| test.since),
        Hold::Approval => release.approval.ready,
        Hold::Gate => release.approval.asks_gates,
        Hold::TooFewEnvoys => release.unconfirmed.as_ref().map(|it| it.since),
        Hold::PendingEdit => release.pending_edit.map(|it| it.since),
        Hold::StableFailed => release.stable_failed.as_ref().map(|it| it.since),
        _ => None,
    }
}

fn hold(by: Hold, service: &str, member: &Member, around: &Surroundings<'_>) -> (String, bool) {
    let Surroundings { now, unseen, .. } = *around;
    let Attempt {
        candidate, stable, ..
    } = &member.attempt;
    let release = &member.release;
    let alert = |kind| alert(kind, service, &member.attempt, &release.phase);
    match by {
        Hold::Locked => (alert(Alert::Locked), true),
        Hold::Paused => {
            // A rollback pauses too.
            let by = release.paused.as_ref().map(|pause| {
                let since = short(pause.since);
                format!(
                    "{} paused {candidate} at {since} ({})",
                    pause.actor, pause.reason
                )
            });
            let [promote, resume] = ["promote", "resume"].map(|verb| command(verb, service));
            let by = by.unwrap_or_default();
            let text = format!("{by}: run {promote} to advance one step, or {resume} to continue");
            (text, false)
        }
        Hold::Observing => {
            let until = release.observe_until.unwrap_or(now);
            let text = format!(
                "the controller has just started: until {} only an outage triggers a rollback",
                short(until)
            );
            (text, false)
        }
        Hold::SharedFault => match &around.harmful_group {
            // The experiment asks for a person itself.
            Some(group) => (
                format!(
                    "{group} fails on {candidate} and on {stable}, so a rollback would not help"
                ),
                false,
            ),
            None => (alert(Alert::SharedFault(Trigger::Outage)), true),
        },
        Hold::UnknownEvidence => (alert(Alert::EvidenceUnknown), release.unknown_alerted),
        Hold::CandidateBreaker => {
            let text = format!(
                "recent requests to the cluster of {candidate} failed: it cannot advance until some succeed"
            );
            (text, false)
        }
        Hold::StableBreaker => {
            let text = format!(
                "recent requests to the cluster of {stable} failed: automatic rollback is suspended until some succeed"
            );
            (text, false)
        }
        Hold::Test => {
            let text = release
                .test()
                .map(|test| super::test(test, &member.attempt));
            (
                text.unwrap_or_else(|| "a test is in progress".to_owned()),
                false,
            )
        }
        Hold::NoHost => match &around.fault {
            Some(fault) => (format!("{candidate} cannot advance because {fault}"), true),
            None => (hosts::held(service, member), false),
        },
        Hold::Failed => {
            let retry = match (&member.attempt.build_id, release.serial) {
                (Some(build), Some(_)) if release.is_out() && !member.spec.rules.is_scaled => {
                    format!("`ombre release {service} --build {build} --retry`")
                }
                _ => command("promote", service),
            };
            (
                format!(
                    "{candidate} has failed and will not advance automatically: release a fix, or retry it with {retry}"
                ),
                !release.is_out(),
            )
        }
        Hold::Group => (
            format!(
                "{candidate} is ready for its next step, and is waiting for its release group: {}",
                around.awaited_peers.join(", ")
            ),
            false,
        ),
        Hold::Closed => (closed(member, around), false),
        Hold::Guardrail => {
            let text = format!(
                "{candidate} cannot advance: {}. The ramp resumes when the value recovers",
                holding(member, around)
            );
            let outside = member.outside(around.outside, now);
            (text, outside.guardrail == Some(GuardrailHold::Lasting))
        }
        Hold::Gate => (gates(service, member, now), release.approval.gates_called),
        Hold::Approval if release.approval.ready.is_some() => (alert(Alert::NeedsApproval), true),
        Hold::Approval => {
            let text = format!(
                "the policy requires approval for {candidate} at {}: run {} now or later; the step also requires a passing analysis",
                release.phase.share(),
                command("approve", service)
            );
            (text, false)
        }
        Hold::TooFewEnvoys => (alert(Alert::Unconfirmed), true),
        Hold::PendingEdit if release.pending_edit.is_some_and(|edit| edit.in_time) => {
            let weight = release.pending_edit.map(|edit| edit.weight);
            let text = format!(
                "the policy sets {candidate} to {}, which applies when rollouts are allowed again",
                weight.unwrap_or_default()
            );
            (text, false)
        }
        Hold::PendingEdit => {
            let weight = release.pending_edit.map(|edit| edit.weight);
            let text = format!(
                "the policy sets {candidate} to {}, but it stays at {} because an operator or the analysis changed its weight: run {} to apply the policy",
                weight.unwrap_or_default(),
                release.phase.share(),
                command("follow-policy", service)
            );
            (text, true)
        }
        Hold::NoGuard => {
            let until = release.unguarded_until.unwrap_or(now);
            let text = format!("until {}, {}", short(until), alert(Alert::Unguarded));
            (text, true)
        }
        Hold::StableFailed => (alert(Alert::StableFailed(Trigger::Outage)), true),
        Hold::UnseenEnvoys if !around.bypassed.is_empty() => {
            let names = around.bypassed.join(", ");
            let text = format!(
                "{candidate} cannot advance while requests bypass a crashed filter: restart {names}"
            );
            (text, true)
        }
        Hold::UnseenEnvoys => {
            let names = unseen.join(", ");
            let text = format!(
                "{candidate} cannot advance because statistics are missing from {names}: add the stats sink, or pass their addresses to `ombre serve --envoy-admin`"
            );
            (text, true)
        }
        Hold::OtherFailBacks => {
            let text = format!(
                "{candidate} is failing; its rollback is queued behind those of other services"
            );
            (text, false)
        }
        Hold::ManyFaults => {
            let text = format!(
                "{candidate} and many other services are failing: look for a shared cause, or run {}",
                command("rollback", service)
            );
            (text, true)
        }
        // The sentence on the next step covers these.
        Hold::Manual | Hold::Time | Hold::Propagation | Hold::Evidence | Hold::Capacity => {
            (String::new(), false)
        }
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
    let candidate = &member.attempt.candidate;
    format!(
        "{candidate} cannot advance{}: {why}. Automatic rollback stays enabled",
        opens(member, around).map_or_else(String::new, |at| format!(" before {}", short(at)))
    )
}

/// When a release may go forward again.
pub(in crate::releases) fn opens(member: &Member, around: &Surroundings<'_>) -> Option<Moment> {
    let blackout = around.blackout.and_then(|it| overrides::until(&it.value));
    let from = blackout
        .unwrap_or_default()
        .max(around.outside.wall.unwrap_or(around.now));
    member.spec.rules.calendar.opens(from)
}
