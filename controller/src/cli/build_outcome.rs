//! Where a build stands, as `ombre release` and `ombre wait` print it. A build that has ended comes with its evidence.

use std::env;
use std::fs::File;
use std::io::{self, IsTerminal, Write};

use ombre_api::builds::BuildsView;
use ombre_api::history::HistoryEvent;
use ombre_api::records::HistoryEntry;
use ombre_api::timestamp::short;
use ombre_api::whole::Page;
use ombre_engine::release_log::Dismissal;
use ombre_release::builds::{Build, BuildState};
use ombre_release::duration::Moment;
use ombre_release::evidence::EndpointTable;
use ombre_release::fleet::Attempt;
use ombre_release::machine::{BuildRecord, Phase};
use ombre_runtime::terminal::{escaped, exemplar};
use serde::Deserialize;
use serde_json::json;

use super::controller_client::{ControllerClient, service_name, typed};
use super::endpoint_table;
use super::exit::Ended;
use super::output::OutputFormat;
use super::screen::Screen;

/// A release as the history has it.
#[derive(Deserialize)]
struct Release {
    phase: Phase,
    failed: Option<Moment>,
    followed: Option<String>,
    #[serde(default)]
    record: BuildRecord,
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
    let evidence = evidence(client, service, build);
    let is_inconclusive = evidence
        .first()
        .and_then(state_after)
        .is_some_and(|release| release.record.inconclusive);
    let stands = match state {
        BuildState::Running => format!("is the candidate on {slot}"),
        BuildState::Promoted if stable.build.as_ref() == Some(id) => {
            format!("is promoted, and stable on {}", stable.name)
        }
        BuildState::Promoted => format!(
            "was promoted at {since} and later replaced by {stable}: use `--retry` to release it again"
        ),
        BuildState::Failed if is_inconclusive => format!(
            "was inconclusive at {since}; {stable} is stable. Use `--retry` to release it again"
        ),
        BuildState::Failed => {
            let ended = match evidence.first().and_then(Dismissal::of) {
                Some(Dismissal::Cancelled(_)) => "was cancelled".to_owned(),
                Some(Dismissal::Replaced(by)) => format!("was replaced by build {}", escaped(by)),
                None => "failed".to_owned(),
            };
            format!("{ended} at {since}; {stable} is stable. Use `--retry` to release it again")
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

    let exemplars = Vec::from_iter(evidence.iter().flat_map(HistoryEntry::samples));
    let endpoints = evidence
        .first()
        .and_then(HistoryEntry::endpoints)
        .unwrap_or_default();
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
        exemplar::lines(&exemplars)
            .iter()
            .map(|line| format!("  {line}")),
    );
    lines.extend(next.map(|next| format!("next: {}", escaped(next))));
    let outcome = match (ended, state) {
        (Ended::Done, BuildState::Running) => "running",
        _ => ended.outcome(),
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
        "inconclusive": is_inconclusive,
    });
    if *state != BuildState::Running
        && let Err(error) = summarize(&lines, &endpoints)
    {
        output.warn(format_args!("cannot write the job's summary: {error}"));
    }
    match Screen::open(output) {
        Some(mut screen) if io::stdout().is_terminal() => {
            screen.replace(&screen.table(&endpoints));
            lines = fit(
                &screen,
                lines,
                &format!("{service}: build {id} is promoted: it serves all users of {service}. "),
            );
        }
        _ => endpoint_table::lines(&endpoints, usize::MAX)
            .iter()
            .for_each(|it| output.remark(it)),
    }
    output.print(&answer, lines.join("\n")).map(|()| ended)
}

/// Wraps the lines, but for a command that is there to be copied. `repeated` is what the first line has said already.
fn fit(screen: &Screen, lines: Vec<String>, repeated: &str) -> Vec<String> {
    let fitted = lines.into_iter().flat_map(|line| {
        if line.starts_with("next:") {
            vec![line]
        } else {
            screen.wrap(&line.replace(repeated, ""))
        }
    });
    fitted.collect()
}

/// Adds the verdict to the summary of a job on GitHub.
fn summarize(lines: &[String], endpoints: &EndpointTable) -> io::Result<()> {
    let Some(path) = env::var_os("GITHUB_STEP_SUMMARY").filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    let mut file = File::options().append(true).create(true).open(path)?;
    write!(file, "\n### {}", endpoint_table::markdown(lines, endpoints))
}

/// The build's promotion, or its fail-back and that of the member of its group that caused it. The exit code does not
/// depend on them.
fn evidence(client: &ControllerClient, service: &str, build: &Build) -> Vec<HistoryEntry> {
    let own = match build.state {
        BuildState::Failed => fail_back(client, service, build),
        BuildState::Promoted => promotion(client, service, build),
        BuildState::Running | BuildState::Undone => None,
    };
    let cause = own
        .as_ref()
        .and_then(|entry| fail_back(client, &state_after(entry)?.followed?, build));
    own.into_iter().chain(cause).collect()
}

fn fail_back(client: &ControllerClient, service: &str, build: &Build) -> Option<HistoryEntry> {
    let is_its = |release: Release| {
        release.failed == Some(build.since) && matches!(release.phase, Phase::FailedBack { .. })
    };
    let mut entries = history(client, service, "transition")?.into_iter();
    entries.rfind(|entry| state_after(entry).is_some_and(is_its))
}

/// The entry of the promotion, with the verdict from the end of the watch.
fn promotion(client: &ControllerClient, service: &str, build: &Build) -> Option<HistoryEntry> {
    let mut entries = history(client, service, "promoted")?.into_iter();
    // An undo restores a build without a promotion.
    let is_of_build = |entry: &HistoryEntry| match entry.event() {
        Some(HistoryEvent::Promoted { attempt }) => attempt
            .view::<Attempt>()
            .is_none_or(|it| it.build_id.is_none_or(|id| id == build.id)),
        _ => true,
    };
    let newest = entries.find(|entry| entry.at <= build.since);
    let mut promotion = newest.filter(is_of_build)?;
    let swaps = history(client, service, "build").unwrap_or_default();
    let mut own = swaps
        .iter()
        .filter(|entry| (promotion.at..=build.since).contains(&entry.at));
    let verdict = own.find_map(|entry| entry.detail.get("verdict")?.as_object().cloned());
    promotion
        .detail
        .as_object_mut()?
        .extend(verdict.unwrap_or_default());
    Some(promotion)
}

/// Newest first.
fn history(client: &ControllerClient, service: &str, kind: &str) -> Option<Vec<HistoryEntry>> {
    let service = service_name(service).ok()?;
    let query = format!("/v1/history?service={service}&kind={kind}&limit=1000");
    let page: Page<HistoryEntry> = typed(client.get(&query)).ok()?;
    Some(page.entries)
}

fn state_after(entry: &HistoryEntry) -> Option<Release> {
    match entry.event()? {
        HistoryEvent::Transition { state, .. } => state.view(),
        _ => None,
    }
}
