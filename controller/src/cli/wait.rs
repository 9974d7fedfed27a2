//! `ombre wait`: waits for the end of a release, for pipelines.

use std::thread::sleep;
use std::time::{Duration, Instant};

use ombre_api::records::HistoryEntry;
use ombre_api::views::Page;
use ombre_plan::outcomes::Exemplar;
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::machine::PhaseName;
use serde::Deserialize;
use serde_json::json;

use super::controller_client::{ControllerArgs, ControllerClient, Refused, service_path, typed};
use super::exit::Ended;
use super::output::OutputFormat;
use super::values::duration;
use crate::terminal::exemplar;

/// The time between two questions.
const PAUSE: Duration = Duration::from_secs(1);

/// `ombre wait`.
#[derive(Clone, Debug, clap::Args)]
pub struct WaitArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service.
    pub service: String,
    /// The state to wait for.
    #[arg(long = "for", value_enum, default_value_t = WaitFor::Stable)]
    pub what: WaitFor,
    /// Wait for the release of this version. Use it right after a policy edit: until the controller loads the edit, the
    /// current release is still the previous one.
    #[arg(long, value_name = "VERSION")]
    pub candidate: Option<String>,
    /// Wait for the release of this build.
    #[arg(long, value_name = "BUILD")]
    pub build_id: Option<String>,
    /// The maximum time to wait.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    pub timeout: Millis,
}

/// How a release can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum WaitFor {
    /// The candidate is holding its share. This includes 0% before the release has started, so pipelines should use
    /// `promoted`.
    Stable,
    /// The candidate serves all users.
    Promoted,
    /// The stable version has taken over.
    FailedBack,
}

/// What is waited for.
pub(super) struct Wanted<'a> {
    service: &'a str,
    what: WaitFor,
    candidate: Option<&'a str>,
    build_id: Option<&'a str>,
}

/// Where a release stands.
#[derive(Deserialize)]
pub(super) struct Standing {
    pub(super) phase: PhaseName,
    pub(super) share: Share,
    candidate: String,
    build_id: Option<String>,
    next: String,
    state: State,
}

#[derive(Deserialize)]
struct State {
    /// Whether it has not begun.
    #[serde(default)]
    waits: bool,
}

impl Standing {
    /// Asks the controller.
    pub(super) fn of(client: &ControllerClient, service: &str) -> anyhow::Result<Self> {
        let answer = client.get(&service_path(service, "")?)?;
        Ok(serde_json::from_value(answer)?)
    }
}

/// Waits until the release has ended, or the time is up.
pub fn run(args: &WaitArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    let client = ControllerClient::new(&args.at)?;
    let wanted = Wanted {
        candidate: args.candidate.as_deref(),
        build_id: args.build_id.as_deref(),
        ..Wanted::of(&args.service, args.what)
    };
    until(&client, &wanted, args.timeout, output)
}

/// Waits, and prints how it ended.
pub(super) fn until(
    client: &ControllerClient,
    wanted: &Wanted<'_>,
    timeout: Millis,
    output: OutputFormat,
) -> anyhow::Result<Ended> {
    let started = Instant::now();
    let is_late = || started.elapsed() >= Duration::from_millis(timeout.get());
    let mut last = None;
    let mut has_answered = false;
    loop {
        match Standing::of(client, wanted.service) {
            Ok(standing) => {
                last = Some(standing);
                has_answered = true;
            }
            Err(error) => {
                let status = error.downcast_ref::<Refused>().map(|it| it.status);
                // The controller has not read the policy yet that begins this release.
                let is_early = status == Some(404) && wanted.is_named();
                // It may restart meanwhile. What it refuses itself does not pass.
                let passes = is_early || has_answered && status.is_none_or(|status| status >= 500);
                has_answered |= is_early;
                if !passes {
                    return Err(error);
                }
                if last.is_none() && is_late() {
                    let service = wanted.service;
                    let answer = json!({ "service": service, "outcome": "time_up" });
                    output.print(&answer, format!("{service}: timed out: {error}"))?;
                    return Ok(Ended::TimeUp);
                }
                output.remark(format_args!("{error}; trying again"));
            }
        }
        if let Some(last) = &last
            && let Some(ended) = wanted.ended(last).or(is_late().then_some(Ended::TimeUp))
        {
            let has_failed = ended != Ended::Done && last.phase == PhaseName::FailedBack;
            let exemplars = has_failed
                .then(|| exemplars(client, wanted.service))
                .flatten();
            wanted.print(last, ended, &exemplars.unwrap_or_default(), output)?;
            return Ok(ended);
        }
        sleep(PAUSE);
    }
}

/// The failed requests of the service's last move. The exit code does not depend on whether they can be read.
fn exemplars(client: &ControllerClient, service: &str) -> Option<Vec<Exemplar>> {
    let query = format!("/v1/history?service={service}&kind=transition&limit=1");
    let page: Page<HistoryEntry> = typed(client.get(&query)).ok()?;
    page.entries.first().map(HistoryEntry::exemplars)
}

impl<'a> Wanted<'a> {
    /// An end of whatever release the service has.
    pub(super) const fn of(service: &'a str, what: WaitFor) -> Self {
        Self {
            service,
            what,
            candidate: None,
            build_id: None,
        }
    }

    /// Whether a certain release is waited for, which may not have begun.
    const fn is_named(&self) -> bool {
        self.candidate.is_some() || self.build_id.is_some()
    }

    /// How the release ended; `None` while it has not.
    fn ended(&self, standing: &Standing) -> Option<Ended> {
        let is_other = self.candidate.is_some_and(|it| it != standing.candidate)
            || self.build_id.is_some() && self.build_id != standing.build_id.as_deref();
        // One that fails in the shadow has not begun either, and has ended.
        let waits = standing.state.waits && standing.phase == PhaseName::Stable;
        if is_other || waits {
            return None;
        }
        self.what.ended(standing.phase, standing.share)
    }

    fn print(
        &self,
        last: &Standing,
        ended: Ended,
        exemplars: &[Exemplar],
        output: OutputFormat,
    ) -> anyhow::Result<()> {
        let Standing {
            phase,
            share,
            candidate,
            next,
            ..
        } = last;
        let service = self.service;
        let stands = match (phase, *share) {
            (PhaseName::Stable, Share::ZERO) => {
                "has no users, and its release has not begun (`--for promoted` waits until it has all)".to_owned()
            }
            (PhaseName::Stable, Share::FULL) => format!("is stable at {share}, with all users of its rollout"),
            (PhaseName::FailedBack, _) => "has failed back".to_owned(),
            _ => format!("is {phase} at {share}"),
        };
        let (outcome, mut text) = match ended {
            Ended::TimeUp => (
                "time_up",
                format!("{service}: timed out, and {candidate} {stands}: {next}"),
            ),
            Ended::Done => ("reached", format!("{service}: {candidate} {stands}")),
            Ended::Otherwise | Ended::Failed => (
                "ended_otherwise",
                format!(
                    "{service}: {candidate} {stands}: {next}; `ombre history {service}` says why"
                ),
            ),
        };
        for failed in exemplars {
            text = format!("{text}\n  {}", exemplar::line(failed));
        }
        let answer = json!({
            "service": service,
            "outcome": outcome,
            "candidate": candidate,
            "build_id": last.build_id,
            "phase": phase,
            "share": share,
            "next": next,
            "exemplars": exemplars,
        });
        output.print(&answer, text)
    }
}

impl WaitFor {
    /// Whether the release ended as asked; `None` while it has not ended.
    fn ended(self, phase: PhaseName, share: Share) -> Option<Ended> {
        match (phase, self) {
            (PhaseName::Stable, Self::Stable) | (PhaseName::FailedBack, Self::FailedBack) => {
                Some(Ended::Done)
            }
            // Below that a person promotes it, or the ramp begins.
            (PhaseName::Stable, Self::Promoted) => (share == Share::FULL).then_some(Ended::Done),
            // A candidate that keeps its share may still fail.
            (PhaseName::FailedBack, Self::Stable | Self::Promoted) => Some(Ended::Otherwise),
            // A person decides.
            (PhaseName::Aborted, _) => Some(Ended::Otherwise),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HALF: Share = Share::whole_percent(50);

    #[test]
    fn release_ends_as_asked_or_otherwise() {
        let (done, otherwise) = (Some(Ended::Done), Some(Ended::Otherwise));
        for (phase, share, stable, promoted, failed_back) in [
            (PhaseName::Stable, Share::FULL, done, done, None),
            (PhaseName::Stable, HALF, done, None, None),
            (
                PhaseName::FailedBack,
                Share::ZERO,
                otherwise,
                otherwise,
                done,
            ),
            (PhaseName::Aborted, HALF, otherwise, otherwise, otherwise),
            (PhaseName::Ramping, HALF, None, None, None),
            (PhaseName::Suspect, HALF, None, None, None),
        ] {
            assert_eq!(WaitFor::Stable.ended(phase, share), stable, "{phase}");
            assert_eq!(WaitFor::Promoted.ended(phase, share), promoted, "{phase}");
            assert_eq!(
                WaitFor::FailedBack.ended(phase, share),
                failed_back,
                "{phase}"
            );
        }
    }

    #[test]
    fn release_of_another_candidate_is_not_the_end() {
        let standing = |candidate: &str, build: Option<&str>, waits| Standing {
            phase: PhaseName::Stable,
            share: Share::FULL,
            candidate: candidate.to_owned(),
            build_id: build.map(str::to_owned),
            next: "done".to_owned(),
            state: State { waits },
        };
        let wanted = Wanted {
            candidate: Some("v3"),
            build_id: Some("b2"),
            ..Wanted::of("shop", WaitFor::Stable)
        };
        for (name, standing, expected) in [
            ("the one before", standing("v2", Some("b2"), false), None),
            ("its build before", standing("v3", Some("b1"), false), None),
            ("without a build", standing("v3", None, false), None),
            ("not begun", standing("v3", Some("b2"), true), None),
            (
                "wanted",
                standing("v3", Some("b2"), false),
                Some(Ended::Done),
            ),
        ] {
            assert_eq!(wanted.ended(&standing), expected, "{name}");
        }
    }
}
