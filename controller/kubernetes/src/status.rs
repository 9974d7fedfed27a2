//! The status of a Release. Its conditions follow the convention that `kubectl wait`, `helm --wait` and Flux read:
//! exactly one of Ready, Reconciling and Stalled is true.

mod observed;
mod situation;

use ombre_language::problem::Problem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::document::in_release;
use crate::names::Key;
use crate::objects::{Objects, Release};
use crate::reconcile::Standing;
pub(crate) use observed::Outlook;
pub use observed::{Fault, FaultKind, Inspection, Observed, Phase, Progress, Report, Revision};
use situation::{FAILED_OVER, Situation};
pub(crate) use situation::{NOT_ISOLATED, ON_TRIAL, UNAVAILABLE, UNDECIDED};

/// The limit of an Event's note, in bytes.
const LONGEST_NOTE: usize = 1024;
/// A condition has room for a verdict and the longest declaration that it may advise.
const LONGEST_MESSAGE: usize = 16 << 10;

/// What ombre does with the Release.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// The generation of the spec that this status describes.
    pub observed_generation: i64,
    /// Where it stands.
    pub phase: Option<Phase>,
    /// The candidate's share of the users, in percent.
    pub share: f64,
    /// The default version.
    pub stable: Option<Revision>,
    /// The version that is being released.
    pub candidate: Option<Revision>,
    /// The candidate while it is promoted, otherwise the default version. Pipelines wait for this.
    pub promoted: Option<Revision>,
    /// With a `workload`: the ConfigMaps and Secrets that both versions use. An edit in place reaches all users at once.
    pub shared: Option<Vec<String>>,
    /// Accepted, Ready, Reconciling and Stalled, with a mesh Routed, and during a failover FailedOver.
    pub conditions: Vec<Condition>,
}

/// One aspect of the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Condition {
    /// Its name.
    pub r#type: String,
    /// `True` or `False`.
    pub status: String,
    /// Why, in one word.
    pub reason: String,
    /// Why, and what to do.
    pub message: String,
    /// The generation of the spec that it describes.
    pub observed_generation: i64,
    /// When `status` changed last.
    pub last_transition_time: String,
}

/// An event about a Release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Whether it is of type Warning.
    pub is_warning: bool,
    /// One word in CamelCase.
    pub reason: String,
    /// A sentence.
    pub note: String,
}

/// How a status differs from the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Not at all.
    None,
    /// Only in its messages, whose numbers may change with every tick.
    Wording,
    /// In a value that programs read.
    Values,
}

impl Status {
    /// The status that a Release has now. One that cannot be read is replaced.
    pub fn of(release: &Release) -> Self {
        serde_json::from_str(&release.status).unwrap_or_default()
    }

    /// The status that follows `self`. `None` while the policy or the release loop has not caught up with the objects.
    /// `now` is in the format of RFC 3339.
    pub fn next(
        &self,
        key: &Key,
        standing: &Standing,
        objects: &Objects,
        progress: Option<&Progress>,
        now: &str,
    ) -> Option<Self> {
        self.next_in_mesh(key, standing, objects, progress, None, now)
    }

    /// [`Self::next`], with what the objects of a mesh show, if they are known.
    pub fn next_in_mesh(
        &self,
        key: &Key,
        standing: &Standing,
        objects: &Objects,
        progress: Option<&Progress>,
        inspection: Option<&Inspection>,
        now: &str,
    ) -> Option<Self> {
        let observed = Observed {
            progress: progress.cloned(),
            inspection: inspection.cloned(),
            ..Observed::default()
        };
        self.after(key, standing, objects, &observed, now)
    }

    /// [`Self::next`], with everything that is observed.
    pub fn after(
        &self,
        key: &Key,
        standing: &Standing,
        objects: &Objects,
        observed: &Observed,
        now: &str,
    ) -> Option<Self> {
        let (progress, inspection) = (observed.progress.as_ref(), observed.inspection.as_ref());
        let is_current = objects.releases.get(key)?.edition == standing.edition;
        if !is_current || !standing.is_in_force && standing.verdict.is_ok() {
            return None;
        }
        let mut situation = Situation::of(standing.origin.as_deref(), progress);
        if standing
            .origin
            .as_ref()
            .is_some_and(|origin| origin.spec.workload.is_some())
        {
            let report = observed.workload.as_ref()?;
            // The candidate has left the policy, and only the next report knows whether it has failed.
            if report.verdict.is_none() && situation.phase == Phase::Stable {
                return None;
            }
            situation.follow_workload(report);
        }
        if observed.lacks_proxies && inspection.is_none() {
            situation.lack_proxies();
        }
        if let Some((inspection, origin)) = inspection.zip(standing.origin.as_deref()) {
            situation.follow_mesh(&origin.spec, inspection);
        }
        let accepted = match &standing.verdict {
            Ok(warnings) => ("Valid", sentences(warnings.iter())),
            Err(problems) => {
                let kept = standing
                    .origin
                    .iter()
                    .map(|_| "the last good spec remains active; ");
                let message = String::from_iter(kept) + &sentences(problems.iter());
                // `helm --wait` fails at once for a stall, and no two Releases arrive together.
                let (outlook, reason) = match standing.mismatch {
                    Some(mismatch) => (Outlook::Reconciling, mismatch.into()),
                    None => (Outlook::Stalled, "Refused"),
                };
                if outlook == Outlook::Stalled || situation.outlook != Outlook::Stalled {
                    situation.say(outlook, reason, message.clone());
                }
                (reason, message)
            }
        };
        if let Some(origin) = &standing.origin {
            situation.note_standing_changes(&origin.spec);
        }
        let generation = standing.edition.generation;
        if observed.awaits_proxies && !self.is_ready_at(generation) {
            situation.await_proxies();
        }
        if let Some(message) = &observed.failover {
            situation.fail_over(message);
        }
        if let Some(message) = &observed.overflow {
            situation.message += &format!("; {message}");
        }
        let condition = |name: &str, holds: bool, (reason, message): (&str, String)| {
            let status = if holds { "True" } else { "False" };
            let before = self.condition(name).filter(|it| it.status == status);
            Condition {
                r#type: name.to_owned(),
                status: status.to_owned(),
                reason: reason.to_owned(),
                message: shortened(&message, LONGEST_MESSAGE),
                observed_generation: generation,
                last_transition_time: before.map_or(now, |it| &it.last_transition_time).to_owned(),
            }
        };
        let outlooks = [Outlook::Ready, Outlook::Reconciling, Outlook::Stalled].map(|outlook| {
            let holds = situation.outlook == outlook;
            let message = match holds || outlook == Outlook::Ready {
                true => situation.message.clone(),
                false => String::new(),
            };
            condition(outlook.into(), holds, (&situation.reason, message))
        });
        let accepted = condition("Accepted", standing.verdict.is_ok(), accepted);
        let routed = inspection.map(|inspection| match &inspection.fault {
            Some(fault) => condition("Routed", false, (fault.kind.into(), fault.message.clone())),
            None => condition("Routed", true, ("Routed", String::new())),
        });
        let failed_over = observed.failover.clone();
        let failed_over = failed_over.map(|it| condition(FAILED_OVER, true, (FAILED_OVER, it)));
        let is_promoted = matches!(situation.phase, Phase::Promoted | Phase::Finishing);
        Some(Self {
            observed_generation: generation,
            phase: Some(situation.phase),
            share: situation.share.as_percent(),
            promoted: if is_promoted && situation.candidate.is_some() {
                &situation.candidate
            } else {
                &situation.stable
            }
            .clone(),
            stable: situation.stable,
            shared: observed
                .workload
                .as_ref()
                .map(|report| report.shared.clone())
                .filter(|shared| !shared.is_empty()),
            candidate: situation.candidate,
            conditions: [accepted]
                .into_iter()
                .chain(outlooks)
                .chain(routed)
                .chain(failed_over)
                .collect(),
        })
    }

    /// Whether it says that this generation of the spec is ready.
    pub fn is_ready_at(&self, generation: i64) -> bool {
        let ready = self.condition("Ready");
        self.observed_generation == generation && ready.is_some_and(|it| it.status == "True")
    }

    /// How it differs from the status before.
    pub fn change(&self, before: &Self) -> Change {
        let values = |status: &Self| {
            let mut status = status.clone();
            status
                .conditions
                .iter_mut()
                .for_each(|it| it.message.clear());
            status
        };
        match () {
            () if self == before => Change::None,
            () if values(self) == values(before) => Change::Wording,
            () => Change::Values,
        }
    }

    /// The Event for the change to this status, if it is worth one.
    pub fn event(&self, before: &Self) -> Option<Event> {
        let ready = self.condition("Ready")?;
        if let (None, Some(failover)) = (before.condition(FAILED_OVER), self.condition(FAILED_OVER))
        {
            return Some(Event {
                is_warning: true,
                reason: FAILED_OVER.to_owned(),
                note: shortened(&failover.message, LONGEST_NOTE),
            });
        }
        let is_same = before
            .condition("Ready")
            .is_some_and(|it| it.reason == ready.reason)
            && (self.share, &self.candidate) == (before.share, &before.candidate)
            && (ready.reason != "Refused"
                || self.observed_generation == before.observed_generation);
        let is_stalled = self.condition("Stalled")?.status == "True";
        let is_refused = self.condition("Accepted")?.status != "True";
        (!is_same).then(|| Event {
            is_warning: is_stalled
                || is_refused
                || situation::WARNINGS.contains(&ready.reason.as_str()),
            reason: ready.reason.clone(),
            note: shortened(&ready.message, LONGEST_NOTE),
        })
    }

    /// The condition of this type.
    pub fn condition(&self, name: &str) -> Option<&Condition> {
        self.conditions.iter().find(|it| it.r#type == name)
    }
}

fn sentences<'p>(problems: impl Iterator<Item = &'p Problem>) -> String {
    Vec::from_iter(problems.map(in_release)).join("; ")
}

/// Messages quote the spec, and `kubectl` prints them.
fn shortened(message: &str, bytes: usize) -> String {
    let mut message = message.replace(char::is_control, " ");
    message.truncate(message.floor_char_boundary(bytes));
    message
}

#[cfg(test)]
mod tests;
