//! One kind of answer affects more users of the candidate. Errors that last roll it back. If the release has a deadline,
//! so do refusals and a form that has stopped working.
//!
//! The test conditions on the users that each version had, because the configured share is wrong for audiences and
//! while a step propagates. Its likelihood ratio is exact only when a round ends, so simulations confirm the
//! rate of false alarms.

use ombre_plan::outcomes::Endpoint;
use ombre_plan::share::Share;

use super::{Part, Situation};
use crate::duration::Millis;
use crate::finding::{Check, Finding, Level, Scope};
use crate::table::{Answer, Entry, Episode};
use crate::tick::Side;
use crate::triggers::drift::NOTICEABLE;

/// Up to three users may be bots, which [`crate::evidence::Outlier`] covers.
pub(crate) const FEWEST_USERS: u64 = 4;
/// A harm that the stable version has never done needs this much less evidence, in nats. Equal builds have few such
/// cells, and a deadline would withdraw the build for that doubt in any case.
const NOVEL: f64 = 2.0;
/// The evidence of requests, in nats, that a difference between users is current.
const CURRENT: f64 = 6.0;
/// Without a deadline, an excess that nothing confirms stops holding the ramp after this time.
const FORGOTTEN: Millis = Millis::from_secs(3600);
/// An answer is widespread from this fraction of all requests on.
const WIDESPREAD: f64 = 0.25;

/// A build with this fraction of GraphQL errors answers nothing else.
const NEARLY_ALL: f64 = 0.95;

/// A cell with an episode.
struct Excess<'a> {
    part: &'a Part<'a>,
    answer: Answer,
    episode: &'a Episode,
}

pub(super) fn check(part: &Part<'_>) -> Vec<Finding> {
    let episodes = part.entry.totals.episodes();
    episodes
        .filter_map(|(answer, episode)| {
            Excess {
                part,
                answer,
                episode,
            }
            .finding()
        })
        .collect()
}

impl Excess<'_> {
    fn finding(&self) -> Option<Finding> {
        let Self {
            part,
            answer,
            episode,
        } = *self;
        let check = match part.scope {
            Scope::Route(_) if answer == Answer::NoCors => Check::Shape,
            Scope::Route(_) => Check::Route,
            Scope::All if answer.is_failure() => Check::Errors,
            Scope::All if answer.is_status() && part.release.settings.drift.is_some() => {
                Check::Drift
            }
            _ => return None,
        };
        let is_forgotten = part.release.terms.within.is_none()
            && part.release.now.since(episode.last_hit()) > FORGOTTEN;
        if is_forgotten || !self.has_reference() {
            return None;
        }
        let counted = match episode.requests.candidate.hits {
            ..2 => Level::Clear,
            _ => self.by_users().max(self.by_requests()),
        };
        let level = match counted {
            Level::Clear if self.has_never_worked() => Level::Watch,
            Level::Clear => return None,
            Level::Watch if episode.has_subsided() => return None,
            // An operator need not look at what a trigger is about to decide.
            Level::Hold if check == Check::Errors => Level::Watch,
            level => level,
        };
        let finding = Finding::new(check, level, answer.measure(&part.release.settings.limits));
        Some(finding.counting(episode.requests.candidate, episode.requests.stable))
    }

    /// Whether the stable version shows what the answer should have been.
    fn has_reference(&self) -> bool {
        let totals = &self.part.entry.totals;
        let endpoint = self.part.scope.endpoint();
        match self.answer {
            // A form that is shown again instead of its redirect has failed.
            Answer::Ok => {
                endpoint.is_some_and(|it| !it.is_section() && it.name().starts_with("POST"))
                    && totals
                        .count(Side::Stable, |it| it == Answer::Redirect)
                        .ratio()
                        > 0.5
            }
            // A stable version that used to redirect may have stopped serving the endpoint.
            Answer::Redirect
                if self.episode.requests.stable.trials == 0
                    && !self.is_unheard_of(self.part.entry) =>
            {
                false
            }
            answer if answer.is_status() => {
                totals.successes(Side::Stable).hits > 0
                    && !endpoint.is_some_and(Endpoint::is_hashed_file)
            }
            // Any client can send an `Origin` that both builds reject.
            Answer::NoCors => totals.count(Side::Stable, |it| it == Answer::Ok).hits > 0,
            Answer::Slow | Answer::Unfinished | Answer::GraphqlErrors => totals.requests.stable > 0,
            _ => true,
        }
    }

    /// Whether an endpoint that works on the stable version has only given an answer that stable gives nowhere. A deadline
    /// would promote a quiet service before more users come. A single refused user is no evidence: the client may be at fault.
    fn has_never_worked(&self) -> bool {
        let Self { part, answer, .. } = *self;
        let refuses_several = answer.is_refusal()
            && answer != Answer::NotFound
            && part.entry.users(answer).candidate.hits > 1;
        part.release.terms.within.is_some()
            && (answer.is_failure() || refuses_several)
            && part.entry.totals.successes(Side::Candidate).hits == 0
            && part.entry.totals.successes(Side::Stable).hits > 0
            && self.is_unheard_of(part.all)
    }

    fn is_novel_harm(&self) -> bool {
        let Self { part, answer, .. } = *self;
        let may_be_old_files = answer == Answer::NotFound && part.scope.endpoint().is_none();
        part.release.terms.within.is_some()
            && !may_be_old_files
            && (answer == Answer::Error || answer.is_refusal() || answer.is_remark())
            && self.is_unheard_of(part.entry)
            && self.is_unheard_of(part.all)
    }

    fn is_unheard_of(&self, entry: &Entry) -> bool {
        entry.totals.usual(self.answer).hits == 0
    }

    fn by_users(&self) -> Level {
        let Self {
            part,
            answer,
            episode,
        } = *self;
        let users = part.entry.users(answer).candidate;
        if users.hits < 2 || answer.is_status() && users.ratio() <= NOTICEABLE {
            return Level::Clear;
        }
        let evidence = part.entry.evidence(answer, part.release.share);
        let is_most = users.ratio() > 0.5 && episode.requests.candidate.ratio() > 0.5;
        let is_novel = self.is_novel_harm();
        let allowance = if is_novel { NOVEL } else { 0.0 };
        if evidence > part.budget.users - allowance
            && users.hits >= FEWEST_USERS
            && episode.contrast() > CURRENT
        {
            return self.confirmed(is_most);
        }

        let is_doubtful = if answer.is_failure() {
            evidence > part.budget.doubt || self.is_unheard_of(part.all)
        } else {
            // A scanner without cookies looks like many users, and gets its answer all over the service.
            let surprise = -(users.hits as f64) * part.all.totals.usual(answer).ratio().ln();
            let is_every_user = users.hits == users.trials
                && users.hits >= 3
                && self.is_unheard_of(part.entry)
                && surprise > part.budget.doubt;
            is_every_user
                || evidence > part.budget.doubt + if is_most || is_novel { 0.0 } else { 3.0 }
        };
        if is_doubtful {
            Level::Watch
        } else {
            Level::Clear
        }
    }

    /// The level of a significant excess. `is_most` says whether it hits most of many users.
    fn confirmed(&self, is_most: bool) -> Level {
        let Self { part, episode, .. } = *self;
        let lasted = episode.last_hit().since(episode.since);
        let has_lasted = self.patience(is_most).is_some_and(|least| lasted >= least)
            && episode.outlasts_a_burst();
        let goes_on =
            part.release.now.since(episode.last_hit()) < part.release.settings.evidence.window;
        // With all users, the reference is the past, and the fault may be one that both versions would have.
        if has_lasted && goes_on && part.release.share < Share::FULL {
            Level::FailBack
        } else {
            Level::Hold
        }
    }

    /// How long the excess must last to roll the candidate back. `None` if it only holds the ramp.
    fn patience(&self, is_most: bool) -> Option<Millis> {
        let Situation {
            settings, terms, ..
        } = self.part.release;
        let all = self.part.all;
        let requests = self.episode.requests;
        let rolls_back = if self.answer.is_failure() || self.answer == Answer::GraphqlErrors {
            settings.sustained.is_some() && all.totals.requests.candidate >= terms.min_requests
        } else if self.answer == Answer::NoCors {
            terms.within.is_some()
        } else {
            let is_large =
                requests.candidate.ratio() - requests.stable.ratio() > settings.drift?.difference;
            terms.within.is_some()
                && (self.answer.is_refusal() || self.answer == Answer::Ok)
                && is_large
        };
        // Hosts need time to restart, and users who lose their sessions at a step need time to sign in again.
        let may_pass = match self.answer {
            Answer::Error | Answer::GraphqlErrors | Answer::NoCors => false,
            Answer::Interrupted | Answer::Unauthorized => true,
            _ if !is_most => true,
            Answer::Ok => false,
            answer => all.totals.count(Side::Candidate, |it| it == answer).ratio() > WIDESPREAD,
        };
        let least = if may_pass {
            settings.evidence.window
        } else {
            Millis::ZERO
        };
        rolls_back.then_some(least.max(terms.lasting))
    }

    fn by_requests(&self) -> Level {
        let Self {
            part,
            answer,
            episode,
        } = *self;
        let own = episode.requests.candidate;
        if answer.is_remark() {
            // Over a background of invalid queries, every regular user of both builds is affected sooner or later.
            let is_dead = own.ratio() > NEARLY_ALL && episode.contrast() > part.budget.requests;
            return match part.entry.users(answer).candidate.hits {
                _ if !is_dead => Level::Clear,
                ..2 => Level::Watch,
                _ => self.confirmed(true),
            };
        }
        let is_endpoint = part.scope.endpoint().is_some();
        // The few callers of an endpoint may ask for different things.
        let may_be_callers =
            answer.is_status() && (*part.scope == Scope::All || is_endpoint && own.ratio() < 0.5);
        let is_total = own.hits == own.trials && own.hits >= 3 && episode.requests.stable.hits == 0;
        if may_be_callers || part.has_crowd && (is_endpoint || answer.is_status()) {
            Level::Clear
        } else if episode.contrast() > part.budget.requests
            && own.hits >= 3
            && *part.scope != Scope::All
        {
            if is_endpoint && answer.is_status() {
                self.confirmed(false)
            } else {
                Level::Hold
            }
        } else if is_total
            || part.release.terms.within.is_some()
                && !part.has_crowd
                && episode.contrast() > part.budget.doubt + 1.0
        {
            Level::Watch
        } else {
            Level::Clear
        }
    }
}
