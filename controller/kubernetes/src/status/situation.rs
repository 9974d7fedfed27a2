//! Where a Release stands, by its document and the release loop.

use ombre_plan::share::Share;
use ombre_release::machine::PhaseName;

use super::observed::{FaultKind, Inspection, Outlook, Phase, Progress, Report, Revision};
use crate::document::Origin;
use crate::spec::Spec;
use crate::track::Track;

const NEEDS_ATTENTION: &str = "NeedsAttention";
pub(crate) const NOT_ISOLATED: &str = "NotIsolated";
pub(crate) const UNAVAILABLE: &str = "Unavailable";
pub(crate) const UNDECIDED: &str = "Undecided";
pub(crate) const ON_TRIAL: &str = "OnTrial";
pub(super) const FAILED_OVER: &str = "FailedOver";
const NO_ENDPOINTS: &str = "NoEndpoints";
/// The reasons whose Events are warnings, although the Release is not stalled.
pub(super) const WARNINGS: [&str; 8] = [
    ON_TRIAL,
    UNDECIDED,
    NOT_ISOLATED,
    NEEDS_ATTENTION,
    NO_ENDPOINTS,
    "Drifted",
    "NoProxy",
    "Unreadable",
];

pub(super) struct Situation {
    pub(super) phase: Phase,
    pub(super) share: Share,
    pub(super) stable: Option<Revision>,
    pub(super) candidate: Option<Revision>,
    pub(super) outlook: Outlook,
    pub(super) reason: String,
    pub(super) message: String,
}

impl Situation {
    pub(super) fn of(origin: Option<&Origin>, progress: Option<&Progress>) -> Self {
        let mut situation = Self {
            phase: Phase::Refused,
            share: Share::ZERO,
            stable: None,
            candidate: None,
            outlook: Outlook::Ready,
            reason: "Stable".to_owned(),
            message: "the stable version serves all users".to_owned(),
        };
        let Some(Origin { spec, track }) = origin else {
            return situation;
        };
        situation.phase = Phase::Stable;
        if !spec.members.is_empty() {
            "each version serves its own clients".clone_into(&mut situation.message);
        }
        [situation.stable, situation.candidate] =
            [spec.stable(), spec.candidate()].map(|version| {
                Some(Revision {
                    version: version?.to_owned(),
                    revision: spec.build_id(version).map(str::to_owned),
                    image: None,
                })
            });
        let build_id = match track {
            Some(Track::Releasing(build)) => Some(build.id()),
            _ => spec.build_id(spec.candidate()).map(str::to_owned),
        };
        // The loop ends the fail-back of one build before it follows the next.
        match progress.filter(|it| it.build_id == build_id) {
            Some(progress) => situation.follow_loop(spec, progress),
            None if situation.candidate.is_some()
                && matches!(track, None | Some(Track::Releasing(_))) =>
            {
                situation.phase = Phase::Progressing;
                situation.say(
                    Outlook::Reconciling,
                    "Progressing",
                    "the release is starting".to_owned(),
                );
            }
            None => {}
        }
        situation
    }

    pub(super) fn say(&mut self, outlook: Outlook, reason: &str, message: String) {
        (self.outlook, self.reason, self.message) = (outlook, reason.to_owned(), message);
    }

    pub(super) fn follow_workload(&mut self, report: &Report) {
        (self.stable, self.candidate) = (report.stable.clone(), report.candidate.clone());
        // The report may be a moment older than the release loop's word, and only the report ends a release.
        if matches!(self.phase, Phase::Promoted | Phase::Stable) {
            self.outlook = Outlook::Reconciling;
        }
        self.phase = report.phase.unwrap_or(self.phase);
        if let Some((outlook, reason, message)) = &report.verdict {
            self.say(*outlook, reason, message.clone());
        }
        for note in &report.notes {
            self.message += &format!("; {note}");
        }
    }

    /// Also between releases, because a forgotten entry hides the faults of the next build.
    pub(super) fn note_standing_changes(&mut self, spec: &Spec) {
        let changes = Vec::from_iter(spec.standing_changes()).join("`, `");
        if !changes.is_empty() {
            self.message += &format!(
                "; `rollout.expect` declares `{changes}` for every build, until you remove it"
            );
        }
    }

    pub(super) fn lack_proxies(&mut self) {
        let message = "no proxy runs this Release: start the gateway, and check `ombre envoys`";
        if self.outlook == Outlook::Reconciling && self.phase == Phase::Progressing {
            self.say(self.outlook, FaultKind::NoProxy.into(), message.to_owned());
        } else {
            self.message += &format!("; {message}");
        }
    }

    /// The Release is ready also without pods, because GitOps tools would otherwise hold back the commit with the fix.
    pub(super) fn fail_over(&mut self, failover: &str) {
        let (reason, message) = (
            self.reason.as_str(),
            format!("{}; {failover}", self.message),
        );
        match reason {
            "Stable" => self.say(self.outlook, FAILED_OVER, failover.to_owned()),
            UNAVAILABLE => self.say(Outlook::Ready, FAILED_OVER, message),
            _ => self.message = message,
        }
    }

    /// A pipeline may send requests as soon as the Release is ready.
    pub(super) fn await_proxies(&mut self) {
        if self.outlook == Outlook::Ready {
            let message = "a proxy does not have this Release's routes yet: see `ombre envoys`";
            self.say(Outlook::Reconciling, "Propagating", message.to_owned());
        }
    }

    /// A fault stalls nothing: `helm --wait` would fail at once, although a Release and its route never arrive together.
    pub(super) fn follow_mesh(&mut self, spec: &Spec, inspection: &Inspection) {
        let is_live = matches!(self.phase, Phase::Progressing | Phase::Promoted);
        let wants_users =
            is_live && (self.share > Share::ZERO || self.outlook == Outlook::Reconciling);
        let mut unserved = inspection.unserved.iter();
        let unserved = unserved.find(|(service, _)| Some(service) == spec.candidate_backend());
        let (reason, message) = match (&inspection.fault, unserved) {
            _ if self.outlook == Outlook::Stalled => return,
            (Some(fault), _) if wants_users || fault.kind != FaultKind::NoProxy => {
                (fault.kind.into(), fault.message.clone())
            }
            (None, Some((_, lack))) if wants_users => (
                NO_ENDPOINTS,
                format!("the candidate cannot serve users, because {lack}"),
            ),
            _ => return,
        };
        self.say(Outlook::Reconciling, reason, message);
    }

    fn follow_loop(&mut self, spec: &Spec, progress: &Progress) {
        use Outlook::{Ready, Reconciling, Stalled};
        let Progress {
            share, why, next, ..
        } = progress;
        let ahead = format!("the candidate is at {share}; next: {next}");
        let (phase, outlook, reason, message) = match progress.phase {
            PhaseName::Stable if *share == Share::FULL && !spec.is_limited() => (
                Phase::Promoted,
                Ready,
                "Promoted",
                "the candidate serves all users".to_owned(),
            ),
            PhaseName::Stable if !progress.waits => (Phase::Progressing, Ready, "AtShare", ahead),
            PhaseName::Stable | PhaseName::Ramping | PhaseName::Verifying => {
                (Phase::Progressing, Reconciling, "Progressing", ahead)
            }
            PhaseName::Suspect => (Phase::Progressing, Reconciling, "Suspect", why.clone()),
            // Each may end with the candidate's share restored.
            PhaseName::Probing
            | PhaseName::Lowering
            | PhaseName::Freezing
            | PhaseName::Draining
            | PhaseName::Preparing => (Phase::FailingBack, Reconciling, "FailingBack", why.clone()),
            PhaseName::FailedBack | PhaseName::Returning => {
                (Phase::FailedBack, Stalled, "FailedBack", why.clone())
            }
            PhaseName::Aborted => (Phase::Progressing, Stalled, "Aborted", why.clone()),
        };
        (self.phase, self.share) = (phase, *share);
        let needs = progress.needs_person.join("; ");
        match outlook {
            Stalled if !progress.is_blocked => self.say(outlook, reason, message),
            _ if progress.is_blocked => self.say(Stalled, "Blocked", needs),
            Reconciling if !needs.is_empty() => self.say(outlook, NEEDS_ATTENTION, needs),
            _ => self.say(outlook, reason, message),
        }
    }
}
