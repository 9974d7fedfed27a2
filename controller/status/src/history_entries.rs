//! What the history keeps of a proposal: what happened, in a sentence, and everything that led to it.

use ombre_api::history::{AlertEvent, CommandEvent, EntryKind, HistoryEvent};
use ombre_api::new_entry::{FinalVerdict, NewEntry};
use ombre_plan::outcomes::Exemplar;
use ombre_release::caveats::Omissions;
use ombre_release::duration::Millis;
use ombre_release::evidence::EndpointTable;
use ombre_release::fleet::{Attempt, Member, Proposal};
use ombre_release::machine::{Action, Event, PhaseName, Transition};

use super::chains::Blame;
use crate::MoveContext;

/// The rows that are stored with a verdict.
const STORED_ROWS: usize = 20;

/// One entry for a beginning, a command, an edit, and for each transition and alert.
pub fn of(proposal: &Proposal, known: &MoveContext<'_>) -> Vec<NewEntry> {
    let by = match &proposal.event {
        Some(Event::Command(request)) => Some((&*request.actor, &*request.reason)),
        _ => None,
    };
    let attempt = &proposal.attempt;
    let names = known.member.map_or(attempt, Member::names);
    let named = Proposal {
        attempt: names.clone(),
        ..proposal.clone()
    };
    let actions = proposal.actions.iter();
    let actions = actions.filter_map(|action| of_action(action, &named, attempt, known));
    let entries = of_event(&named, attempt, known).into_iter().chain(actions);
    entries
        .map(|(text, event)| {
            let mut entry = NewEntry::new(known.now, by, &text, &event);
            if let Some((table, fields)) =
                endpoints(&event, proposal, known).zip(entry.detail.as_object_mut())
            {
                fields.insert("endpoints".to_owned(), serde_json::json!(table));
            }
            let is_verdict = matches!(
                (&event, &proposal.event),
                (HistoryEvent::Transition { .. }, Some(Event::Judged { .. }))
            );
            let rule = known.member.filter(|_| is_verdict).and_then(crate::rule);
            if let Some((rule, fields)) = rule.zip(entry.detail.as_object_mut()) {
                fields.insert("rule".to_owned(), rule.into());
            }
            entry
        })
        .chain(blocked(&named, known))
        .collect()
}

/// The verdict on a build that becomes stable. Unlike that of its promotion, it includes the watch.
pub fn final_verdict(member: &Member, omissions: Omissions) -> Option<FinalVerdict> {
    let build = member
        .attempt
        .build_id
        .as_ref()
        .filter(|_| member.is_judged() && !member.terms.is_return)?;
    let declared = super::verdict::declared(member)
        .map(|it| format!(". {it}"))
        .unwrap_or_default();
    let mut endpoints = super::seen::table(member);
    endpoints.truncate(STORED_ROWS);
    let text = format!(
        "build {build} is promoted: it serves all users of {}. {}{}{declared}",
        member.service(),
        super::seen::seen(member),
        super::seen::left_out(member, omissions)
    );
    Some(FinalVerdict { text, endpoints })
}

/// The alert of a build that begins behind a pause or a lock.
fn blocked(proposal: &Proposal, known: &MoveContext<'_>) -> Option<NewEntry> {
    let hold = super::jobs::hold(&proposal.service, &proposal.after)
        .filter(|_| proposal.event.is_none() && proposal.after.serial.is_some())?;
    let Attempt {
        candidate, stable, ..
    } = &proposal.attempt;
    Some(super::builds::alert(
        "job_blocked",
        &format!("{candidate} gets no users, and {stable} keeps them, because {hold}"),
        known.now,
    ))
}

/// Lets the alerts among these entries name the service where the failures begin.
pub fn name_callee(entries: &mut [NewEntry], blame: &Blame) {
    for alert in entries
        .iter_mut()
        .filter(|entry| entry.kind == EntryKind::Alert)
    {
        if let Some(serde_json::Value::String(text)) = alert.detail.get_mut("text") {
            *text = format!("{}; {text}", blame.preface());
        }
    }
}

/// The rows that explain a promotion or a rollback. Later steps of a rollback keep those of the first.
fn endpoints(
    event: &HistoryEvent,
    proposal: &Proposal,
    known: &MoveContext<'_>,
) -> Option<EndpointTable> {
    let earlier = match event {
        HistoryEvent::Promoted { .. } => None,
        HistoryEvent::Transition { .. } if is_failing_back(proposal.after.phase.name()) => {
            known.last.endpoints.clone()
        }
        _ => return None,
    };
    let mut table = earlier.or_else(|| known.member.map(super::seen::table))?;
    table.truncate(STORED_ROWS);
    Some(table)
}

const fn is_failing_back(phase: PhaseName) -> bool {
    use PhaseName::{Draining, FailedBack, Freezing, Lowering, Preparing, Probing};
    matches!(
        phase,
        Probing | Lowering | Freezing | Draining | Preparing | FailedBack
    )
}

/// The proposal has the names for sentences, and `versions` those of the policy.
fn of_event(
    proposal: &Proposal,
    versions: &Attempt,
    known: &MoveContext<'_>,
) -> Option<(String, HistoryEvent)> {
    let (state, attempt) = (&proposal.after, &proposal.attempt);
    let approval_before = proposal.before.as_ref().map(|before| &before.approval);
    Some(match &proposal.event {
        None => (
            if known.is_return() && !state.waits {
                format!("users are returning to {}", attempt.candidate)
            } else {
                with_declared(crate::began(attempt, state), known)
            },
            HistoryEvent::Begun {
                attempt: versions.into(),
                state: state.into(),
            },
        ),
        Some(Event::Command(request)) => match proposal.refusal() {
            None => (
                crate::given(request, &attempt.candidate),
                HistoryEvent::Command(CommandEvent::Release {
                    command: request.command,
                    request: request.key.clone(),
                }),
            ),
            Some(refusal) => (
                crate::refused(request, refusal),
                HistoryEvent::Refused {
                    command: (&request.command).into(),
                    refusal: (&refusal).into(),
                },
            ),
        },
        Some(Event::Gate { name, answer, .. }) if approval_before != Some(&state.approval) => (
            crate::gate_answered(name, answer, attempt, state),
            HistoryEvent::Gate {
                gate: name.clone(),
                answer: answer.into(),
            },
        ),
        Some(Event::Edited) => (
            crate::edited(&proposal.service, attempt, state),
            HistoryEvent::Edit {
                weight: (&state.weight).into(),
                pending_edit: state.pending_edit.as_ref().into(),
            },
        ),
        Some(_) => return None,
    })
}

fn of_action(
    action: &Action,
    proposal: &Proposal,
    versions: &Attempt,
    known: &MoveContext<'_>,
) -> Option<(String, HistoryEvent)> {
    let (service, state, attempt) = (&proposal.service, &proposal.after, &proposal.attempt);
    let judgement = known.member.and_then(|member| member.judgement.as_ref());
    Some(match action {
        Action::Notify(transition) => {
            let because = known.because(proposal);
            let guardrails = known.member.map(Member::guardrails);
            (
                known.moved(proposal, transition, because.as_deref()),
                HistoryEvent::Transition {
                    because,
                    transition: transition.into(),
                    event: proposal.event.as_ref().into(),
                    state: state.into(),
                    judgement: judgement.into(),
                    guardrails: guardrails.filter(|list| !list.is_empty()).into(),
                    exemplars: exemplars(transition, known).into(),
                },
            )
        }
        Action::Promoted if !known.is_return() => {
            let is_limited = known.member.is_some_and(|member| member.spec.is_limited);
            let mut text = match (&attempt.build_id, state.serial) {
                (Some(build), _) if state.has_passed_cap() => {
                    format!(
                        "build {build} has passed at its cap of {}",
                        state.phase.share()
                    )
                }
                (Some(build), Some(_)) => {
                    format!("build {build} is promoted: it serves all users of {service}")
                }
                _ => crate::promoted(service, attempt, is_limited),
            };
            if let Some(member) = known.member.filter(|member| member.is_judged()) {
                text = format!("{text}. {}", super::seen::seen(member));
                if member.terms.watch > Millis::ZERO && !state.has_passed_cap() {
                    text += ". Its watch follows";
                }
            }
            let attempt = versions.into();
            (
                with_declared(text, known),
                HistoryEvent::Promoted { attempt },
            )
        }
        Action::ReportTest => {
            let test = state.tests.last()?;
            let text = crate::test(test, attempt);
            (text, HistoryEvent::Test { test: test.into() })
        }
        Action::Alert(alert) => (
            known
                .member
                .and_then(|member| super::verdict::alert(*alert, state, member))
                .unwrap_or_else(|| {
                    crate::alert_in_full(*alert, service, (attempt, &state.phase), judgement)
                }),
            HistoryEvent::Alert(AlertEvent::Release {
                alert: alert.into(),
                state: state.into(),
                judgement: judgement.into(),
            }),
        ),
        _ => return None,
    })
}

fn with_declared(text: String, known: &MoveContext<'_>) -> String {
    match known.member.and_then(super::verdict::declared) {
        Some(declared) => format!("{text}. {declared}"),
        None => text,
    }
}

/// The failed requests for a step of a fail-back. Later steps keep those of the first, whose evidence is forgotten by then.
fn exemplars<'a>(transition: &Transition, known: &MoveContext<'a>) -> Option<&'a Vec<Exemplar>> {
    let judgement = known.member.and_then(|member| member.judgement.as_ref());
    let judged = judgement.and_then(|judgement| Some(&judgement.breakdown.as_ref()?.exemplars));
    let mut lists = [Some(&known.last.exemplars), judged].into_iter().flatten();
    lists.find(|list| is_failing_back(transition.to) && !list.is_empty())
}
