//! Whether an ID stands for one build, and whether a slot has shown that it runs that build.

use ombre_plan::outcomes::Signal;
use ombre_plan::probe::{BuildEvidence, is_distinct};
use serde::{Deserialize, Serialize};

use super::{BuildRefusal, BuildRequest, BuildState, HomeState, Signals, Slots};
use crate::jobs::Stage;
use crate::machine::Release;

/// An old process is hardly more releases behind.
const MOST_EARLIER: usize = 8;

/// A build that has answered a probe with its ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ShownBuild {
    build: String,
    slot: String,
    /// `None` for the default probe.
    url: Option<String>,
}

impl Slots {
    /// What can show whether the slot that a job waits for runs its build.
    #[must_use]
    pub fn build_evidence(&self) -> Option<BuildEvidence> {
        let awaited = self.awaited_build()?;
        let known = self
            .stable
            .build
            .iter()
            .chain(self.ended.iter().map(|it| &it.id));
        let earlier = known.filter(|id| **id != awaited.build && is_distinct(id));
        Some(BuildEvidence {
            earlier: earlier.take(MOST_EARLIER).cloned().collect(),
            is_expected: self.shown.as_ref().is_some_and(|it| {
                (&it.build, &it.url) == (&awaited.build, &awaited.url) && it.slot != awaited.slot
            }),
            deployed: awaited.build,
        })
    }

    /// The slots once that build has first answered with its ID. `None` if there is nothing new.
    #[must_use]
    pub fn with_shown_build(&self, signals: &Signals) -> Option<Self> {
        let (awaited, (probing, _)) = (self.awaited_build()?, self.probe()?);
        let is_known = self
            .shown
            .as_ref()
            .is_some_and(|it| it.build == awaited.build);
        let is_shown = signals.is_repeated(Signal::Deployed(probing.id(self.deployed())));
        (is_shown && !is_known).then(|| Self {
            shown: Some(awaited),
            ..self.clone()
        })
    }

    /// The slots to which a pipeline's command applies. An ID such as `latest` names another build each time, so its
    /// finished release says nothing about this one.
    ///
    /// # Errors
    /// When the command repeats such a release, and is no retry.
    pub fn for_moving_tag(
        mut self,
        request: &BuildRequest,
        release: Option<&Release>,
    ) -> Result<Self, BuildRefusal> {
        let Some(id) = request.command.build().filter(|it| is_moving_tag(it)) else {
            return Ok(self);
        };
        let state = self
            .builds(release)
            .find(|it| it.id == id)
            .map(|it| it.state);
        let is_stable = self.stable.build.as_deref() == Some(id);
        let is_home = matches!(self.home_state(release), None | Some(HomeState::Serving));
        if state != Some(BuildState::Promoted) || self.is_rolling() || is_stable && !is_home {
            return Ok(self);
        }
        if !request.retry {
            return Err(BuildRefusal::MovingTag(id.to_owned()));
        }
        if is_stable {
            self.stable.build = None;
        }
        Ok(self)
    }

    fn awaited_build(&self) -> Option<ShownBuild> {
        let table = self.job_table();
        let job = table.holder()?;
        let Stage::AwaitingReady(check) = &job.stage else {
            return None;
        };
        Some(ShownBuild {
            build: job.build.clone()?,
            slot: self.deployed().name.clone(),
            url: check.url(),
        })
    }
}

fn is_moving_tag(id: &str) -> bool {
    !id.bytes().any(|it| it.is_ascii_digit()) && !id.bytes().all(|it| it.is_ascii_hexdigit())
}
