//! `ombre wait`: waits for the end of a release, for pipelines.

mod template;
mod waiting;

use ombre_api::builds::{BuildsStatus, BuildsView};
use ombre_api::records::HistoryEntry;
use ombre_api::services::ReleaseView;
use ombre_api::whole::Page;
use ombre_plan::outcomes::Exemplar;
use ombre_plan::share::Share;
use ombre_release::builds::{Build, BuildState};
use ombre_release::duration::Millis;
use ombre_release::machine::PhaseName;
use ombre_runtime::terminal::exemplar;
use serde_json::json;

use super::build_outcome;
use super::controller_client::{ControllerArgs, ControllerClient, is_not_found, typed};
use super::exit::Ended;
use super::output::OutputFormat;
use super::polling::{Polling, Progress, UNAPPLIED};
use super::progress::Waiting;
use super::values::duration;
pub(super) use waiting::waiting_for;

/// `ombre wait`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WaitArgs {
    /// The controller.
    #[command(flatten)]
    pub at: ControllerArgs,
    /// The name of the service. `NAMESPACE/RELEASE` instead waits for the current pod template of a Kubernetes Release, and
    /// needs only a kubeconfig.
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
pub(crate) enum WaitFor {
    /// The candidate is holding its share. This includes 0% before the release has started, so pipelines should use
    /// `promoted`.
    Stable,
    /// The candidate serves all users.
    Promoted,
    /// The candidate was rolled back.
    FailedBack,
}

/// What is waited for.
pub(super) struct Wanted<'a> {
    service: &'a str,
    what: WaitFor,
    candidate: Option<&'a str>,
    build_id: Option<&'a str>,
}

/// What a wait saw last.
enum Seen {
    Nothing,
    Release(Box<ReleaseView>),
    Build(Box<BuildsStatus>, Build),
}

/// Waits until the release has ended, or the time is up.
pub(crate) fn run(args: &WaitArgs, output: OutputFormat) -> anyhow::Result<Ended> {
    if let Some((namespace, name)) = args.service.split_once('/') {
        anyhow::ensure!(
            args.candidate.is_none() && args.build_id.is_none() && args.what != WaitFor::FailedBack,
            "`NAMESPACE/RELEASE` waits for the promotion of the current template: remove `--candidate`, `--build-id` and `--for`"
        );
        return template::wait(namespace, name, args.timeout, output);
    }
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
    let service = wanted.service;
    let (seen, ended) =
        Polling::new(timeout, output).until(|polling| wanted.look(client, polling))?;
    match seen {
        Seen::Build(status, build) => {
            return build_outcome::print(client, (&status.view, &build), (ended, None), output);
        }
        Seen::Release(last) => {
            let has_failed = ended != Ended::Done && last.phase == PhaseName::FailedBack;
            let exemplars = has_failed.then(|| exemplars(client, service)).flatten();
            wanted.print(&last, ended, &exemplars.unwrap_or_default(), output)?;
        }
        Seen::Nothing => {
            let answer = json!({ "service": service, "outcome": ended.outcome() });
            output.print(
                &answer,
                format!("{service}: timed out: {}", wanted.unseen()),
            )?;
        }
    }
    Ok(ended)
}

/// The failed requests of the service's last move. The exit code does not depend on whether they can be read.
fn exemplars(client: &ControllerClient, service: &str) -> Option<Vec<Exemplar>> {
    let query = format!("/v1/history?service={service}&kind=transition&limit=1");
    let page: Page<HistoryEntry> = typed(client.get(&query)).ok()?;
    Some(page.entries.first()?.samples())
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

    fn is_other(&self, standing: &ReleaseView) -> bool {
        !self.is_of(&standing.candidate, standing.build_id.as_deref())
    }

    fn is_of(&self, candidate: &str, build: Option<&str>) -> bool {
        self.candidate.is_none_or(|wanted| wanted == candidate)
            && self.build_id.is_none_or(|wanted| Some(wanted) == build)
    }

    /// The wanted build, or else the newest one, if its release has ended.
    fn ended_build<'v>(&self, view: &'v BuildsView) -> Option<(&'v Build, Ended)> {
        let build = self
            .build_id
            .map_or(view.builds.first(), |id| view.build(id));
        let build = build.filter(|build| {
            build.state != BuildState::Running && self.is_of(&build.slot, Some(&build.id))
        })?;
        let is_wanted = (build.state == BuildState::Promoted) != (self.what == WaitFor::FailedBack);
        Some((
            build,
            if is_wanted {
                Ended::Done
            } else {
                Ended::Otherwise
            },
        ))
    }

    /// What to say while the controller has another release, or none.
    fn unseen(&self) -> String {
        let name = Vec::from_iter(self.candidate.into_iter().chain(self.build_id)).join(" ");
        format!(
            "waiting for the release of {name} to start in `{}`; `ombre status` shows the services and any refused policy",
            self.service
        )
    }

    fn look(
        &self,
        client: &ControllerClient,
        polling: &Polling,
    ) -> anyhow::Result<(Seen, Progress)> {
        let answer = client.release(self.service);
        let is_gone = answer
            .as_ref()
            .map_or_else(is_not_found, |it| self.is_other(&it.release));
        let has_serial = answer
            .as_ref()
            .is_ok_and(|it| it.release.state.serial.is_some());
        let slots = match (is_gone || has_serial).then(|| client.builds(self.service)) {
            Some(Err(error)) if !is_not_found(&error) => return Err(error),
            answer => answer.and_then(Result::ok),
        };
        // The release of a build in a slot is gone once it is stable. One that follows it only brings it home.
        if let Some(status) = &slots
            && let Some((build, ended)) = self.ended_build(&status.view)
            && (is_gone || build.state != BuildState::Failed)
        {
            let progress = polling.when_applied(client, status.view.envoys, ended);
            return Ok((Seen::Build(status.clone().into(), build.clone()), progress));
        }
        let detail = match answer {
            Err(_) if is_gone && self.is_named() => {
                return Ok((Seen::Nothing, Progress::waiting(self.unseen())));
            }
            answer => answer?.view,
        };
        let standing = &detail.release;
        let is_watched =
            slots.is_some() && standing.phase == PhaseName::Stable && standing.share == Share::FULL;
        let progress = match self.ended(standing) {
            Some(ended) if !is_watched => polling.when_applied(client, standing.envoys, ended),
            _ if is_gone => Progress::waiting(self.unseen()),
            _ => Progress::Waiting(Box::new(Waiting {
                is_routine: false,
                ..waiting_for(client, &detail)
            })),
        };
        Ok((Seen::Release(detail.release.into()), progress))
    }

    /// How the release ended; `None` while it has not.
    fn ended(&self, standing: &ReleaseView) -> Option<Ended> {
        // One that fails in the shadow has not begun either, and has ended.
        let waits = standing.state.waits && standing.phase == PhaseName::Stable;
        if self.is_other(standing) || waits {
            return None;
        }
        self.what.ended(standing.phase, standing.share)
    }

    fn print(
        &self,
        last: &ReleaseView,
        ended: Ended,
        exemplars: &[Exemplar],
        output: OutputFormat,
    ) -> anyhow::Result<()> {
        let ReleaseView {
            phase,
            share,
            candidate,
            next,
            ..
        } = last;
        let service = self.service;
        let stands = match (phase, *share) {
            (PhaseName::Stable, Share::ZERO) => {
                "is at 0%, and its release has not started (use `--for promoted` to wait for promotion)".to_owned()
            }
            (PhaseName::Stable, Share::FULL) => format!("is stable at {share}, serving all users of its rollout"),
            (PhaseName::FailedBack, _) => "was rolled back".to_owned(),
            _ => format!("is {} at {share}", phase.shown(*share)),
        };
        let mut text = match ended {
            Ended::TimeUp
                if self.ended(last).is_some() && last.envoys.running < last.envoys.serving =>
            {
                format!("{service}: {candidate} {stands}, but timed out {UNAPPLIED}")
            }
            Ended::TimeUp => {
                format!("{service}: timed out, and {candidate} {stands}; next: {next}")
            }
            Ended::Done => format!("{service}: {candidate} {stands}"),
            Ended::Otherwise | Ended::Failed => format!(
                "{service}: {candidate} {stands}; next: {next}; see `ombre history {service}`"
            ),
        };
        for line in exemplar::lines(exemplars) {
            text = format!("{text}\n  {line}");
        }
        let answer = json!({
            "service": service,
            "outcome": ended.outcome(),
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
    use ombre_engine::testing::Story;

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
        let standing = |candidate: &str, build: Option<&str>, waits| ReleaseView {
            phase: PhaseName::Stable,
            share: Share::FULL,
            candidate: candidate.to_owned(),
            build_id: build.map(str::to_owned),
            ..Story::new("").detail(|it| it.waits = waits).release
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
