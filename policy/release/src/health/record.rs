//! What is stored of a version, so that a restart or a failover neither moves a request nor repeats an alert.

use ombre_plan::outcomes::build_tag;
use serde::{Deserialize, Serialize};

use super::background::Background;
use super::episode::Episode;
use super::fault::Fault;
use super::monitor::Monitor;
use super::moves::{Pair, Setback};
use super::stage::Stage;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::settings::Settings;
use crate::timing::RESTART;

/// The newest periods are kept.
const PERIODS: usize = 8;
/// A fault within this time after another is a relapse, and makes the guard and the alerts more patient.
const RELAPSE: Millis = Millis::from_secs(1800);
/// A version has recovered when it has not failed for this long. The time doubles with each relapse, up to the second.
const RECOVERED: [Millis; 2] = [Millis::from_secs(10), Millis::from_secs(600)];

/// The stored state of a version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VersionRecord {
    #[serde(skip_serializing_if = "Option::is_none")]
    episode: Option<Episode>,
    /// For a member, the builds that the episode is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_slots: Option<FailedSlots>,
    /// Whether an alert has said that it fails, and none that it has recovered.
    is_alerted: bool,
    /// Whether that alert has said that it keeps its requests, which a failover makes untrue.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_alerted_unmoved: bool,
    /// When it last recovered, and how many relapses there were in a row before that.
    recovered: (Moment, u32),
    /// The episodes that are over, oldest first.
    periods: Vec<Period>,
    pub(super) background: Background,
    /// For a candidate, the hashes of the JSON keys whose names filters are to report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub asked_keys: Vec<u32>,
    /// For a candidate, the users whose streams filters are to close.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reconnects: Vec<u32>,
    /// For a candidate, the users who have carried much of its release's traffic. Filters split those that are tokens.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub heavy_users: Vec<u32>,
    /// Whether an alert has said that an Envoy cannot reach it, and that still holds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unreached: bool,
}

/// The build tags of a member's slots whose requests fail over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct FailedSlots {
    stable: u32,
    candidate: Option<u32>,
}

/// How the candidate of a member is doing.
#[derive(Debug, Clone, Copy)]
pub struct MemberCandidate {
    pub(super) build: u32,
    pub(super) is_failing: bool,
    /// Whether it fails for longer than a restart takes.
    pub(super) is_lasting: bool,
    pub(super) has_all_users: bool,
}

/// A time in which the stable version served another version's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// Its beginning.
    pub began: Moment,
    /// Its end. `None` while it lasts.
    pub ended: Option<Moment>,
}

/// What operators are told about a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// Its requests begin to move. This is no alert, because a restart does that too.
    Moved(Fault),
    /// It has all its requests back. This is no alert either.
    Returned,
    /// It keeps failing, and keeps its requests.
    Failing(Count),
    /// It keeps failing, and the stable version has its requests.
    Degraded(Fault),
    /// The move was taken back.
    Reverted(Setback),
    /// It serves again after an alert.
    Recovered,
    /// It keeps failing, and the stable version has room for only a part of its requests.
    StableFull(Fault),
    /// It has become slower than the policy allows, and keeps its requests.
    Slow(Fault),
    /// An Envoy sends its requests to another cluster.
    Unreached,
}

impl VersionRecord {
    /// Its present episode.
    #[must_use]
    pub const fn episode(&self) -> Option<&Episode> {
        self.episode.as_ref()
    }

    /// Whether a member's episode is about an earlier stable build than the one with this tag, and so is over. A
    /// slot whose build is unknown, as during a roll, is no fix yet.
    #[must_use]
    pub fn is_fixed_by(&self, stable: u32) -> bool {
        stable != build_tag(None) && self.failed_slots.is_some_and(|it| it.stable != stable)
    }

    /// Whether a member's candidate with this build tag has failed too, so that its requests fail over.
    #[must_use]
    pub fn moves_candidate(&self, build: u32) -> bool {
        self.failed_slots
            .is_some_and(|it| it.candidate == Some(build))
    }

    /// Notes which of a member's builds its episode is about. A candidate whose requests have moved can hardly show a
    /// recovery, so a blip of a fix does not count.
    pub(super) fn follow_slots(
        &mut self,
        stable: u32,
        candidate: Option<MemberCandidate>,
        now: Moment,
    ) {
        let is_new = self.episode.is_some_and(|it| now.since(it.began) < RESTART);
        let failed = candidate.filter(|it| it.is_lasting || it.is_failing && is_new);
        let known = self.failed_slots.and_then(|it| it.candidate);
        let candidate = failed.map(|it| it.build).or(known);
        self.failed_slots = self.episode.map(|_| FailedSlots { stable, candidate });
    }

    /// Its newest episodes, oldest first.
    pub fn periods(&self) -> impl Iterator<Item = Period> {
        let present = self.episode.map(|episode| Period {
            began: episode.began,
            ended: None,
        });
        self.periods.iter().copied().chain(present)
    }

    /// Runs its guard. Without a pair it has none, or an operator has taken over.
    pub(super) fn guard(&mut self, pair: Option<Pair<'_>>, now: Moment) -> Option<Notice> {
        let Some(before) = self.episode else {
            let ended = self.periods.iter().filter_map(|period| period.ended);
            let relapses = ended.filter(|at| now.since(*at) < RELAPSE).count();
            self.episode = Episode::begin(pair?, relapses as u32, now);
            return self.episode.map(|episode| Notice::Moved(episode.fault));
        };
        self.episode = pair.and_then(|pair| before.step(pair, now));
        if let Some(episode) = &self.episode {
            let setback = episode.first_setback(&before)?;
            (self.is_alerted, self.is_alerted_unmoved) = (true, false);
            return Some(if episode.is_stable_full() {
                Notice::StableFull(episode.fault)
            } else {
                Notice::Reverted(setback)
            });
        }
        self.periods.push(Period {
            began: before.began,
            ended: Some(now),
        });
        self.periods
            .drain(..self.periods.len().saturating_sub(PERIODS));
        let has_returned = pair.is_some() && matches!(before.stage, Stage::Returning(_));
        has_returned.then_some(Notice::Returned)
    }

    /// Raises one alert for a fault that lasts, and another at its end.
    pub(super) fn alert(
        &mut self,
        monitor: &Monitor,
        settings: &Settings,
        may_alert: bool,
        now: Moment,
    ) -> Option<Notice> {
        let (recovered_at, relapses) = self.recovered;
        if self.is_alerted && !(self.is_alerted_unmoved && self.episode.is_some()) {
            let calm = RECOVERED[0].doubled(relapses as usize).min(RECOVERED[1]);
            let has_recovered =
                self.episode.is_none() && monitor.has_served_for(calm, &settings.limits, now);
            if has_recovered {
                (self.is_alerted, self.recovered) = (false, (now, relapses));
            }
            return has_recovered.then_some(Notice::Recovered);
        }
        let notice = match self.episode {
            _ if !may_alert => None,
            Some(episode) => episode
                .is_lasting(now)
                .then_some(Notice::Degraded(episode.fault)),
            None => monitor
                .lasting_failure()
                .map(Notice::Failing)
                .or_else(|| monitor.slowdown().map(Notice::Slow)),
        }?;
        let is_relapse = now.since(recovered_at) < RELAPSE;
        self.recovered.1 = if is_relapse {
            relapses.saturating_add(1)
        } else {
            0
        };
        (self.is_alerted, self.is_alerted_unmoved) = (true, self.episode.is_none());
        Some(notice)
    }
}
