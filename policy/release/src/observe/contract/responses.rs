//! The recent responses of one endpoint, in rounds, and the [test on users](crate::table::Odds) over them.

use std::collections::VecDeque;

use ombre_plan::share::Share;

use super::moves::Moves;
use super::outline::Outline;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::table::Odds;
use crate::tick::{Side, Sides};

const MAX_ROUNDS: usize = 6;
/// A round has this many users. It ignores further ones until it has lasted this long, so that the rounds of a busy
/// endpoint span more time than a difference must last.
const FULL_ROUND: (usize, Millis) = (256, Millis::from_secs(1));
/// Otherwise it ends after this many responses and this time. Those of known users count, because a few clients may poll.
const QUIET_ROUND: (usize, Millis) = (32, Millis::from_secs(60));
/// While a round has at most this many users, it keeps so many further responses of each. A few callers can then be
/// compared with themselves, before and after their move.
const FEW_USERS: usize = 32;
const MOST_REPEATS: usize = 16;
/// A round at 100% never ends, and the responses of a map all differ.
const MOST_OUTLINES: usize = 2 * FULL_ROUND.0;
/// The users of both builds, of whom those who have moved count twice.
const HANDFUL: u64 = 12;
/// A difference has subsided once so many affected users should have followed the last one.
const SUBSIDED: f64 = 6.0;

#[derive(Debug, Clone, Default)]
pub(super) struct Responses {
    rounds: VecDeque<Round>,
    /// Sorted by user, round, side and time.
    visits: Vec<Visit>,
}

/// A time in which the share stays the same.
#[derive(Debug, Clone)]
struct Round {
    share: Share,
    began: Moment,
    users: usize,
    responses: usize,
    /// Each once, because most responses are alike, with the users who got it.
    outlines: Vec<(Outline, Sides<u32>)>,
    /// The fields of these.
    size: usize,
}

#[derive(Debug, Clone, Copy)]
struct Visit {
    user: u32,
    side: Side,
    /// The positions of its round, and of its outline in that.
    round: usize,
    outline: usize,
    at: Moment,
}

/// One response, as a place gets it.
#[derive(Clone, Copy)]
pub(super) struct Response<'r> {
    pub(super) side: Side,
    pub(super) user: u32,
    pub(super) outline: &'r Outline,
    pub(super) share: Share,
    /// Whether the other build has no users now. Their data may have changed for both builds since, so it keeps only
    /// the first responses of those who have just moved, and their newest.
    pub(super) is_unmatched: bool,
    pub(super) at: Moment,
}

/// Which responses of a user in a round tell whether it is affected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Telling {
    /// A busy user would sooner or later lack any optional field.
    First,
    /// Each step counts its users anew, because it draws anew which of them move.
    Any,
}

/// The result of one test.
pub(super) struct Tested {
    /// The affected ones among the users whose responses tell.
    pub(super) users: Sides<Count>,
    pub(super) nats: f64,
    /// The users who had it on the stable build and lack it on the candidate, and the evidence that their move is the cause.
    pub(super) movers: (u64, f64),
    /// When each response of the candidate came, and whether it was affected.
    visits: Vec<(Moment, bool)>,
}

impl Responses {
    /// Returns whether it keeps the response.
    pub(super) fn add(&mut self, response: Response<'_>) -> bool {
        let Response { side, user, at, .. } = response;
        if response.is_unmatched && !self.has_visit(user, Side::Stable) {
            return false;
        }
        if self.rounds.back().is_none_or(|it| it.is_over(response)) {
            self.rounds.push_back(Round::new(response.share, at));
        }
        if self.rounds.len() > MAX_ROUNDS {
            self.forget_oldest_round();
        }
        let round = self.rounds.len() - 1;
        let start = self
            .visits
            .partition_point(|it| it.key() < (user, round, side));
        let end = self
            .visits
            .partition_point(|it| it.key() <= (user, round, side));
        let (Some(open), Some(earlier)) = (self.rounds.back_mut(), self.visits.get(start..end))
        else {
            return false;
        };
        open.responses += 1;
        if !open.has_room(response, earlier) {
            return false;
        }
        let visit = Visit {
            user,
            side,
            round,
            outline: open.add(response, earlier.len()),
            at,
        };
        // The newest one takes the place of the last, so that a user's responses reach up to its move.
        let place = end - usize::from(earlier.len() == MOST_REPEATS);
        self.visits.splice(place..end, [visit]);
        true
    }

    fn has_visit(&self, user: u32, side: Side) -> bool {
        let later = self
            .visits
            .iter()
            .skip(self.visits.partition_point(|it| it.user < user));
        later
            .take_while(|it| it.user == user)
            .any(|it| it.side == side)
    }

    pub(super) fn forget_oldest_round(&mut self) {
        self.rounds.pop_front();
        self.visits.retain(|it| it.round > 0);
        self.visits.iter_mut().for_each(|it| it.round -= 1);
    }

    pub(super) const fn visits(&self) -> usize {
        self.visits.len()
    }

    /// The number of stored fields.
    pub(super) fn size(&self) -> usize {
        self.rounds.iter().map(|it| it.size).sum()
    }

    /// Each with the users who got it in its round.
    pub(super) fn outlines(&self) -> impl Iterator<Item = (&Outline, Sides<u32>)> {
        let all = self.rounds.iter().flat_map(|it| &it.outlines);
        all.map(|(outline, users)| (outline, *users))
    }

    /// Counts each affected user once. `is_affected` returns `None` for a response that does not tell.
    pub(super) fn test(
        &self,
        telling: Telling,
        is_affected: impl Fn(&Outline) -> Sides<Option<bool>>,
    ) -> Tested {
        let answers_of =
            |round: &Round| Vec::from_iter(round.outlines.iter().map(|(it, _)| is_affected(it)));
        let answers = Vec::from_iter(self.rounds.iter().map(answers_of));
        let answer = |it: &Visit| answers.get(it.round)?.get(it.outline)?[it.side];
        let mut rounds = [Sides::<Count>::default(); MAX_ROUNDS];
        let (mut users, mut visits) = (Sides::<Count>::default(), Vec::new());
        let mut moves = Moves::default();
        for own in self.visits.chunk_by(|one, other| one.user == other.user) {
            let (mut last, mut responses) =
                (Sides::<Option<bool>>::default(), Sides::<Count>::default());
            for (visit, is_hit) in own.iter().filter_map(|it| Some((it, answer(it)?))) {
                visits.extend((visit.side == Side::Candidate).then_some((visit.at, is_hit)));
                responses[visit.side] = responses[visit.side] + one_user(Some(is_hit));
            }
            let mut counted_at = None;
            for in_round in own.chunk_by(|one, other| one.key() == other.key()) {
                let Some((visit, is_hit)) = telling.of(in_round, answer) else {
                    continue;
                };
                let share = self.rounds.get(visit.round).map(|it| it.share);
                let step = Some(share.filter(|_| telling == Telling::Any));
                if let Some(round) = rounds.get_mut(visit.round).filter(|_| counted_at != step) {
                    round[visit.side] = round[visit.side] + one_user(Some(is_hit));
                    last[visit.side] = Some(is_hit);
                    counted_at = step.filter(|_| is_hit);
                }
            }
            users = Sides::of(|side| users[side] + one_user(last[side]));
            moves.add(responses);
        }
        let rounds = rounds.into_iter().take(self.rounds.len());
        let odds = rounds.fold(Odds::default(), |odds, it| odds.restarted().with(it));
        Tested {
            users,
            nats: odds.nats(),
            movers: moves.evidence(),
            visits,
        }
    }
}

impl Telling {
    /// The first of a user's responses in a round, and whether they show it affected.
    fn of(
        self,
        visits: &[Visit],
        answer: impl Fn(&Visit) -> Option<bool>,
    ) -> Option<(&Visit, bool)> {
        let first = visits.first()?;
        let is_hit = match self {
            Self::First => answer(first),
            Self::Any => visits.iter().filter_map(answer).max(),
        };
        Some((first, is_hit?))
    }
}

impl Visit {
    const fn key(&self) -> (u32, usize, Side) {
        (self.user, self.round, self.side)
    }
}

fn one_user(is_hit: Option<bool>) -> Count {
    is_hit.map_or_else(Count::default, |it| (it.into(), 1).into())
}

impl Round {
    const fn new(share: Share, began: Moment) -> Self {
        Self {
            share,
            began,
            users: 0,
            responses: 0,
            outlines: Vec::new(),
            size: 0,
        }
    }

    /// `earlier` are the responses that it has kept of the same user.
    fn has_room(&self, response: Response<'_>, earlier: &[Visit]) -> bool {
        let is_known = |visit: &Visit| {
            let known = self.outlines.get(visit.outline);
            known.is_some_and(|(it, _)| it.form == response.outline.form)
        };
        match earlier.len() {
            0 => self.users < FULL_ROUND.0,
            _ if self.outlines.len() >= MOST_OUTLINES => false,
            _ => self.users <= FEW_USERS || !earlier.iter().any(is_known),
        }
    }

    /// Takes a user's response after so many `earlier` ones, and returns the position of its outline.
    fn add(&mut self, Response { side, outline, .. }: Response<'_>, earlier: usize) -> usize {
        let known = self.outlines.iter().position(|(it, _)| it == outline);
        let at = known.unwrap_or(self.outlines.len());
        if known.is_none() {
            self.size += outline.nodes().len();
            self.outlines.push((outline.clone(), Sides::default()));
        }
        // A second response makes a single caller worth a test.
        if let Some((_, users)) = self.outlines.get_mut(at).filter(|_| earlier < 2) {
            users[side] += 1;
        }
        self.users += usize::from(earlier == 0);
        at
    }

    fn is_over(&self, next: Response<'_>) -> bool {
        let has_reached =
            |count, (least, time)| count >= least && next.at.since(self.began) >= time;
        let is_full =
            has_reached(self.users, FULL_ROUND) || has_reached(self.responses, QUIET_ROUND);
        self.share != next.share || is_full && !next.is_unmatched
    }
}

impl Tested {
    pub(super) const fn has_affected(&self) -> bool {
        self.users.candidate.hits > 0 || self.users.stable.hits > 0
    }

    pub(super) fn is_suspect(&self) -> bool {
        let Sides { candidate, stable } = self.users;
        (candidate.hits >= 2 || self.movers.0 > 0 || self.is_of_few_callers())
            && candidate.ratio() > stable.ratio()
            && !self.has_subsided()
    }

    /// Whether the candidate has never given it to a handful of callers, in many responses.
    pub(super) fn is_of_few_callers(&self) -> bool {
        let Sides { candidate, stable } = self.users;
        candidate.trials + stable.trials <= HANDFUL
            && self.visits.len() >= MOST_REPEATS
            && self.is_total()
    }

    /// Whether it affects every response of the candidate.
    pub(super) fn is_total(&self) -> bool {
        self.visits.iter().all(|(_, is_hit)| *is_hit)
    }

    /// Whether it affects every user of the candidate up to now, and none of the stable build.
    pub(super) fn is_novel(&self) -> bool {
        let Sides { candidate, stable } = self.users;
        stable.hits == 0 && candidate.hits == candidate.trials && self.visits_since_last_hit() == 0
    }

    /// When the first and the last affected user of the candidate came.
    pub(super) fn span(&self) -> (Moment, Moment) {
        self.hits().min().zip(self.hits().max()).unwrap_or_default()
    }

    fn hits(&self) -> impl Iterator<Item = Moment> {
        let hits = self.visits.iter().filter(|(_, is_hit)| *is_hit);
        hits.map(|(at, _)| *at)
    }

    fn visits_since_last_hit(&self) -> usize {
        let last = self.hits().max();
        let later = self.visits.iter().filter(|(at, _)| Some(*at) > last);
        later.count()
    }

    fn has_subsided(&self) -> bool {
        let (hits, later) = (self.hits().count(), self.visits_since_last_hit());
        (later * hits) as f64 >= SUBSIDED * (self.visits.len() - later) as f64
    }
}
