//! Endpoints that have stopped working. A streak needs no comparison, so it also shows at 100%, and includes the users
//! who are set aside: a success of anybody else ends it.

use std::collections::BTreeSet;

use super::{Answer, Entry, Table};
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level, Scope};
use crate::samples::Row;
use crate::settings::Settings;
use crate::tick::Sides;

/// Up to three users may be bots.
const SEVERAL_USERS: usize = 4;
const MANY_USERS: usize = 8;
const LEAST_REQUESTS: u64 = 4;
/// A streak of fewer users has to be less likely than this.
const CHANCE: f64 = 1e-6;
/// An endpoint is new if the stable version should have had this many of its requests, and had none.
const NEW: f64 = 8.0;
/// A shorter streak may be a burst.
const SHORTEST: Millis = Millis::from_secs(5);
/// A streak of few users expires after this time without a request.
const EXPIRY: Millis = Millis::from_secs(180);

/// The sampled requests of one version at one endpoint.
#[derive(Debug, Clone, Default)]
pub(super) struct Answers {
    /// Those that failed or were refused.
    harmed: Count,
    streak: Option<Streak>,
}

/// The errors and refusals since the last success.
#[derive(Debug, Clone)]
struct Streak {
    /// The newest of them.
    answer: Answer,
    first: Moment,
    last: Moment,
    requests: u64,
    users: BTreeSet<Option<u32>>,
}

impl Streak {
    /// Whether the endpoint's earlier requests explain it, as with a bot that fails between the successes of a few users.
    fn may_be_chance(&self, all: Count) -> bool {
        let earlier = Count {
            hits: all.hits.saturating_sub(self.requests),
            trials: all.trials.saturating_sub(self.requests),
        };
        earlier.ratio().powf(self.requests as f64) > CHANCE
    }
}

impl Answers {
    pub(super) fn add(&mut self, rows: &[&Row], now: Moment) {
        let successes = self.successes();
        for row in rows {
            for (answer, count) in Answer::in_row(row) {
                if answer.is_success() {
                    self.harmed = self.harmed + (0, count).into();
                } else if answer.is_failure() || answer.is_refusal() {
                    self.harmed = self.harmed + (count, count).into();
                    self.extend_streak(answer, count, row.unit, now);
                }
            }
        }
        if self.successes() > successes {
            self.streak = None;
        }
    }

    fn extend_streak(&mut self, answer: Answer, count: u64, user: Option<u32>, now: Moment) {
        let streak = self.streak.get_or_insert(Streak {
            answer,
            first: now,
            last: now,
            requests: 0,
            users: BTreeSet::new(),
        });
        (streak.answer, streak.last) = (answer, now);
        streak.requests = streak.requests.saturating_add(count);
        if streak.users.len() < MANY_USERS {
            streak.users.insert(user);
        }
    }

    const fn successes(&self) -> u64 {
        self.harmed.trials.saturating_sub(self.harmed.hits)
    }
}

impl Table {
    /// The endpoints at which the candidate no longer serves anybody, with their unmasked names.
    pub(crate) fn broken_endpoints(&self, settings: &Settings, now: Moment) -> Vec<Finding> {
        let streaks = self.entries.iter().filter_map(|(scope, entry)| {
            let streak = entry.answers.candidate.streak.as_ref()?;
            let is_current = now.since(streak.last) < EXPIRY || streak.users.len() >= MANY_USERS;
            is_current.then_some((scope, entry, streak))
        });
        // A monitor may be all that a quiet service has served. Then every error of a user counts.
        let is_unproven = self.served_endpoints().nth(1).is_none();
        let broken = streaks.filter(|(_, entry, streak)| {
            let has_never_worked =
                streak.answer == Answer::Error && entry.answers.candidate.successes() == 0;
            is_unproven && has_never_worked || self.is_broken(entry, streak)
        });
        let findings = broken.map(|(scope, _, streak)| {
            Finding::new(
                Check::Route,
                Level::Test,
                streak.answer.measure(&settings.limits),
            )
            .within(scope.clone())
            .counting((streak.requests, streak.requests), (0, 0))
        });
        findings.collect()
    }

    /// The sampled requests at an endpoint that have failed or were refused, since the release began.
    pub(crate) fn harmed_at(&self, scope: &Scope) -> Sides<Count> {
        let entry = self.entries.get(scope);
        Sides::of(|side| entry.map(|it| it.answers[side].harmed).unwrap_or_default())
    }

    fn served_endpoints(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .values()
            .filter(|it| it.answers.candidate.successes() > 0)
    }

    fn is_broken(&self, entry: &Entry, streak: &Streak) -> bool {
        let Sides { candidate, stable } = &entry.answers;
        let has_worked = candidate.successes() > 0 || stable.successes() > 0;
        // Browsers and scanners ask for files that no build has.
        let is_usual = stable
            .streak
            .as_ref()
            .is_some_and(|it| it.answer.is_refusal());
        // The stable version would have had such requests too, unless only the new build's pages send them.
        let all = Sides::of(|side| self.count(side, Answer::is_success).hits as f64);
        let is_new =
            stable.harmed.trials == 0 && streak.requests as f64 * all.stable > NEW * all.candidate;
        let usual = stable.harmed + (streak.requests, streak.requests).into();
        let least_users = match (has_worked, self.has_crowd()) {
            (false, _) if streak.answer.is_refusal() && (is_usual || is_new) => return false,
            (false, _) if streak.answer.is_refusal() => MANY_USERS,
            // A scanner without cookies looks like many users, and both builds refuse it.
            (true, true) if streak.answer.is_refusal() && streak.may_be_chance(usual) => {
                return false;
            }
            (_, true) => SEVERAL_USERS,
            (true, false) if streak.may_be_chance(candidate.harmed + stable.harmed) => {
                SEVERAL_USERS
            }
            (_, false) => 1,
        };
        streak.users.len() >= least_users
            && streak.requests >= LEAST_REQUESTS
            && streak.last.since(streak.first) >= SHORTEST
    }
}
