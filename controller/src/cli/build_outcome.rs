//! Where a build stands, as `ombre release` and `ombre wait` print it. A failed build comes with its evidence.

use ombre_api::builds::BuildsView;
use ombre_api::history::HistoryEvent;
use ombre_api::records::HistoryEntry;
use ombre_api::views::Page;
use ombre_release::builds::{Build, BuildState};
use ombre_release::duration::Moment;
use ombre_release::machine::Phase;
use serde::Deserialize;
use serde_json::json;

use super::controller_client::{ControllerClient, service_name, typed};
use super::exit::Ended;
use super::output::OutputFormat;
use crate::terminal::{escaped, exemplar};
use crate::timestamp::short;

/// A release as the history has it.
#[derive(Deserialize)]
struct Release {
    phase: Phase,
    failed: Option<Moment>,
    followed: Option<String>,
}

/// Prints the outcome. `next` is what a running build waits for.
pub(super) fn print(
    client: &ControllerClient,
    (view, build): (&BuildsView, &Build),
    (ended, next): (Ended, Option<&str>),
    output: OutputFormat,
) -> anyhow::Result<Ended> {
    let (service, stable) = (&view.slots.service, &view.slots.stable);
    let (
        Build {
            id, slot, state, ..
        },
        since,
    ) = (build, short(build.since));
    let stands = match state {
        BuildState::Running => format!("is the candidate on {slot}"),
        BuildState::Promoted if stable.build.as_ref() == Some(id) => {
            format!("is promoted, and stable on {slot}")
        }
        BuildState::Promoted => format!(
            "was promoted at {since} and later replaced by {stable}: use `--retry` to release it again"
        ),
        BuildState::Failed => {
            format!("failed at {since}; {stable} is stable. Use `--retry` to release it again")
        }
        BuildState::Undone => {
            format!("was undone at {since}; {stable} is stable. Use `--retry` to release it again")
        }
    };
    let late = if ended == Ended::TimeUp {
        "timed out, and "
    } else {
        ""
    };
    let mut lines = vec![format!("{service}: {late}build {id} {stands}")];
    let evidence = evidence(client, service, build);
    let exemplars = Vec::from_iter(evidence.iter().flat_map(HistoryEntry::exemplars));
    let evidence = Vec::from_iter(
        evidence
            .iter()
            .map(|entry| format!("{}: {}", entry.service, entry.sentence())),
    );
    lines.extend(
        evidence
            .iter()
            .map(|sentence| format!("  {}", escaped(sentence))),
    );
    lines.extend(
        exemplars
            .iter()
            .map(|failed| format!("  {}", exemplar::line(failed))),
    );
    lines.extend(next.map(|next| format!("next: {}", escaped(next))));
    let outcome = match (ended, state) {
        (Ended::TimeUp, _) => "time_up",
        (Ended::Done, BuildState::Running) => "running",
        (Ended::Done, _) => "reached",
        (Ended::Otherwise | Ended::Failed, _) => "ended_otherwise",
    };
    let answer = json!({
        "service": service,
        "outcome": outcome,
        "state": state,
        "candidate": slot,
        "build_id": id,
        "stable": stable,
        "next": next,
        "evidence": evidence,
        "exemplars": exemplars,
    });
    output.print(&answer, lines.join("\n")).map(|()| ended)
}

/// The build's fail-back, and that of the member of its group that caused it. The exit code does not depend on them.
fn evidence(client: &ControllerClient, service: &str, build: &Build) -> Vec<HistoryEntry> {
    let own = (build.state == BuildState::Failed)
        .then(|| fail_back(client, service, build))
        .flatten();
    let cause = own
        .as_ref()
        .and_then(|(_, release)| fail_back(client, release.followed.as_ref()?, build));
    own.into_iter()
        .chain(cause)
        .map(|(entry, _)| entry)
        .collect()
}

fn fail_back(
    client: &ControllerClient,
    service: &str,
    build: &Build,
) -> Option<(HistoryEntry, Release)> {
    let query = format!(
        "/v1/history?service={}&kind=transition&limit=1000",
        service_name(service).ok()?
    );
    let page: Page<HistoryEntry> = typed(client.get(&query)).ok()?;
    page.entries.into_iter().rev().find_map(|entry| {
        let Some(HistoryEvent::Transition { state, .. }) = entry.event() else {
            return None;
        };
        let release: Release = state.view()?;
        (release.failed == Some(build.since) && matches!(release.phase, Phase::FailedBack { .. }))
            .then_some((entry, release))
    })
}
