//! What the history keeps of a proposal: what happened, in a sentence, and everything that led to it.

use ombre_release::fleet::{Member, Proposal};
use ombre_release::machine::{Action, Event};
use serde_json::json;

use crate::releases::sentences::{self, MoveContext};
use crate::store::{EntryKind, NewEntry, REQUEST_KEY};

/// One entry for a beginning, a command, an edit, and for each transition and alert.
pub(in crate::releases) fn of(proposal: &Proposal, known: &MoveContext<'_>) -> Vec<NewEntry> {
    let (state, attempt) = (&proposal.after, &proposal.attempt);
    let judgement = known.member.and_then(|member| member.judgement.as_ref());
    let guardrails = known.member.map(Member::guardrails);
    let guardrails = guardrails.filter(|guardrails| !guardrails.is_empty());
    let mut by = None;
    let first = match &proposal.event {
        None => {
            let text = sentences::began(attempt, state);
            let detail = json!({ "text": text, "attempt": attempt, "state": state });
            Some((EntryKind::Begun, detail))
        }
        Some(Event::Command(request)) => {
            by = Some((request.actor.clone(), request.reason.clone()));
            let command = request.command;
            Some(match sentences::refusal_of(proposal) {
                None => {
                    let text = sentences::given(request, &attempt.candidate);
                    let detail =
                        json!({ "text": text, "command": command, REQUEST_KEY: request.key });
                    (EntryKind::Command, detail)
                }
                Some(refusal) => {
                    let text = sentences::refused(request, refusal);
                    let detail = json!({ "text": text, "command": command, "refusal": refusal });
                    (EntryKind::Refused, detail)
                }
            })
        }
        Some(Event::Gate { name, answer, .. }) => {
            let is_news = proposal.before.as_ref().map(|it| &it.approval) != Some(&state.approval);
            is_news.then(|| {
                let text = sentences::gate_answered(name, answer, attempt, state);
                let detail = json!({ "text": text, "gate": name, "answer": answer });
                (EntryKind::Gate, detail)
            })
        }
        Some(Event::Edited) => {
            let text = sentences::edited(&proposal.service, attempt, state);
            let detail =
                json!({ "text": text, "weight": state.weight, "pending_edit": state.pending_edit });
            Some((EntryKind::Edit, detail))
        }
        Some(_) => None,
    };
    let rest = proposal.actions.iter().filter_map(|action| match action {
        Action::Notify(transition) => {
            let event = &proposal.event;
            let because = known.because(proposal);
            let text = known.moved(proposal, transition, because.as_deref());
            let detail = json!({
                "text": text, "because": because, "transition": transition, "event": event,
                "state": state, "judgement": judgement, "guardrails": guardrails,
            });
            Some((EntryKind::Transition, detail))
        }
        Action::Promoted => {
            let is_limited = known.member.is_some_and(|member| member.spec.is_limited);
            let text = sentences::promoted(&proposal.service, attempt, is_limited);
            let detail = json!({ "text": text, "attempt": attempt });
            Some((EntryKind::Promoted, detail))
        }
        Action::Alert(alert) => {
            let text = sentences::alert_in_full(
                *alert,
                &proposal.service,
                (attempt, &state.phase),
                judgement,
            );
            let detail =
                json!({ "text": text, "alert": alert, "state": state, "judgement": judgement });
            Some((EntryKind::Alert, detail))
        }
        _ => None,
    });
    let entry = |(kind, detail)| NewEntry {
        at: known.now,
        kind,
        by: by.clone(),
        detail,
    };
    first.into_iter().chain(rest).map(entry).collect()
}
