//! What both versions did in one scope, with a cell for each kind of answer.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, AnswerSet};
use super::episode::Episode;
use super::odds::Odds;
use super::profile::Profile;
use super::streak::Answers;
use super::trend::{Harm, Trend};
use super::visitors::{Visitors, count};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::{Ending, Histogram, Row};
use crate::tick::{Side, Sides, TickRows};

const MOST_COUNTED: usize = 256;
const MOST_STORED: usize = 16;

#[derive(Debug, Clone, Default)]
pub(crate) struct Entry {
    pub(crate) totals: Totals,
    /// Latencies and shapes, which fade.
    pub(crate) profile: Sides<Profile>,
    /// Kept for all requests, and for single endpoints.
    pub(crate) trend: Trend,
    /// Kept for single endpoints.
    pub(super) latency: Sides<Histogram>,
    pub(super) answers: Sides<Answers>,
    pub(super) visitors: Visitors,
    /// The statuses behind [`Answer::ClientError`], among all requests and not only the sampled ones. They are not stored.
    pub(crate) statuses: BTreeMap<u16, Sides<u64>>,
    /// For an endpoint: its route, whether filters know it well, and whether its name may be shown.
    pub(crate) route: String,
    pub(super) is_established: bool,
    pub(super) is_public: bool,
    /// Whether it repeats the requests of other endpoints, as a section or a pattern does.
    pub(super) is_aggregate: bool,
}

/// The part of an entry that belongs to the build, and survives a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) requests: Sides<u64>,
    /// Most scopes have one or two, but a node of the map has room for eleven.
    pub(crate) cells: BTreeMap<Answer, Box<Cell>>,
    /// Whether some errors of the candidate are rescued requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_rescues: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cell {
    hits: Sides<u64>,
    pub(crate) episode: Option<Episode>,
    /// The evidence of the rounds that have ended, the users that it counts already, and how often it has restarted.
    odds: Odds,
    counted: BTreeSet<u32>,
    restarts: u32,
}

impl Totals {
    /// How many of a version's requests got such answers.
    pub(crate) fn count(&self, side: Side, is_counted: impl Fn(Answer) -> bool) -> Count {
        let cells = self.cells.iter().filter(|(answer, _)| is_counted(**answer));
        let hits = cells.fold(0, |sum, (_, cell)| cell.hits[side].saturating_add(sum));
        (hits, self.requests[side]).into()
    }

    /// How many requests of the stable version got what this answer of the candidate is compared with.
    pub(crate) fn usual(&self, answer: Answer) -> Count {
        self.count(Side::Stable, |it| self.compared(answer).stable.has(it))
    }

    /// The answers that count in a cell.
    fn compared(&self, answer: Answer) -> Sides<AnswerSet> {
        Sides::of(|side| answer.counterparts(side == Side::Stable && self.has_rescues))
    }

    pub(crate) fn successes(&self, side: Side) -> Count {
        self.count(side, Answer::is_success)
    }

    pub(crate) fn episodes(&self) -> impl Iterator<Item = (Answer, &Episode)> {
        self.cells
            .iter()
            .filter_map(|(answer, cell)| Some((*answer, cell.episode.as_ref()?)))
    }

    /// Adds a tick, and returns its harm.
    pub(super) fn add(&mut self, rows: &Sides<Vec<&Row>>, tick: &TickRows<'_>) -> Sides<Harm> {
        let mut requests = Sides::<u64>::default();
        let mut hits = BTreeMap::<Answer, Sides<u64>>::new();
        for side in Side::BOTH {
            for row in &rows[side] {
                requests[side] =
                    requests[side].saturating_add(row.count(|it| it != Ending::Misrouted));
                self.has_rescues |= row.count(|it| it == Ending::Rescued) > 0;
                for (answer, count) in Answer::counted(side, row, tick) {
                    let sum = &mut hits.entry(answer).or_default()[side];
                    *sum = sum.saturating_add(count);
                    self.cells.entry(answer).or_default();
                }
            }
            self.requests[side] = self.requests[side].saturating_add(requests[side]);
        }
        let sum = |side: Side, is_counted: &dyn Fn(Answer) -> bool| {
            let counted = hits.iter().filter(|(answer, _)| is_counted(**answer));
            let sum = counted.fold(0, |sum, (_, hits)| hits[side].saturating_add(sum));
            Count::from((sum, requests[side]))
        };
        let harm = Sides::of(|side| Harm {
            failed: sum(side, &Answer::is_failure),
            refused: sum(side, &Answer::is_refusal),
        });
        let past = Harm {
            failed: self.count(Side::Stable, Answer::is_failure),
            refused: self.count(Side::Stable, Answer::is_refusal),
        };
        for (answer, new) in &hits {
            let cell = self.cells.entry(*answer).or_default();
            cell.hits = Sides::of(|side| cell.hits[side].saturating_add(new[side]));
        }
        for answer in Vec::from_iter(self.cells.keys().copied()) {
            let requests = Sides {
                stable: harm.stable.comparable(answer),
                ..requests
            };
            let (compared, usual_hits) = (self.compared(answer), self.usual(answer).hits);
            let hits = Sides::of(|side| sum(side, &|it| compared[side].has(it)).hits);
            let cell = self.cells.entry(answer).or_default();
            if hits.candidate > 0 {
                cell.episode.get_or_insert_with(|| Episode::begin(tick.now));
            }
            let Some(episode) = &mut cell.episode else {
                continue;
            };
            let goes_on = episode.add(
                Sides::of(|side| (hits[side], requests[side]).into()),
                tick.now,
            );
            if tick.share == Share::FULL {
                episode.requests.stable = (usual_hits, past.comparable(answer)).into();
            }
            let usual = episode.requests.stable.ratio();
            let most = (usual * tick.settings.guards.relative.times)
                .max(usual + answer.tolerated(&tick.settings.limits));
            if !goes_on || episode.requests.candidate.ratio() <= most {
                cell.episode = None;
            }
        }
        harm
    }

    fn end_round(&mut self, visitors: &Visitors) {
        for answer in Vec::from_iter(self.cells.keys().copied()) {
            let compared = self.compared(answer);
            self.cells
                .entry(answer)
                .or_default()
                .end_round(visitors, compared);
        }
    }

    /// Takes back a row of a user who has been set aside since.
    pub(super) fn retract(&mut self, side: Side, row: &Row) {
        self.requests[side] = self.requests[side].saturating_sub(row.count(|_| true));
        for (answer, count) in Answer::in_row(row) {
            let cell = self.cells.entry(answer).or_default();
            cell.hits[side] = cell.hits[side].saturating_sub(count);
            if let Some(episode) = &mut cell.episode {
                episode.requests[side].hits = episode.requests[side].hits.saturating_sub(count);
            }
        }
    }
}

impl Entry {
    /// The evidence, in nats, that an answer affects more users of the candidate. Each restart of the test was another
    /// chance of a false alarm, and raises the bar so that all of them together have a finite chance.
    pub(crate) fn evidence(&self, answer: Answer, share: Share) -> f64 {
        let Some(cell) = self.totals.cells.get(&answer) else {
            return 0.0;
        };
        let mut nats = cell
            .odds
            .with(cell.round(&self.visitors, self.totals.compared(answer)))
            .nats();
        if share == Share::FULL {
            // Only the stable version's earlier users are left to compare with.
            nats = nats.max(Odds::default().with(self.users(answer)).nats());
        }
        nats - 2.0 * (f64::from(cell.restarts) / 4.0).ln_1p()
    }

    /// The affected users among the recent ones. Those of the candidate are counted from the start of the episode.
    pub(crate) fn users(&self, answer: Answer) -> Sides<Count> {
        let episode = self
            .totals
            .cells
            .get(&answer)
            .and_then(|cell| cell.episode.as_ref());
        let start = episode
            .map(|it| it.since.before(Millis::new(1)))
            .unwrap_or_default();
        let compared = self.totals.compared(answer);
        let users = Sides {
            candidate: count(
                self.visitors
                    .after(start, Side::Candidate, compared.candidate),
            ),
            stable: count(
                self.visitors
                    .after(Moment::default(), Side::Stable, compared.stable),
            ),
        };
        // The users before a restart may be the same ones, so the counts do not add up.
        let earlier = episode.map(|it| it.earlier_users);
        earlier
            .filter(|it| it.candidate.hits > users.candidate.hits)
            .unwrap_or(users)
    }

    pub(super) fn end_round(&mut self, now: Moment) {
        self.totals.end_round(&self.visitors);
        self.visitors.end_round(now);
    }

    /// Its totals as if the round ended now.
    pub(super) fn stored(&self) -> Totals {
        let mut totals = self.totals.clone();
        totals.cells.retain(|answer, _| !answer.is_remark());
        totals.end_round(&self.visitors);
        for (answer, cell) in &mut totals.cells {
            if let Some(episode) = &mut cell.episode {
                episode.earlier_users = self.users(*answer);
            }
            // So many users were no few bots, and may count again.
            if cell.counted.len() > MOST_STORED {
                cell.counted.clear();
            }
        }
        totals
    }
}

impl Cell {
    fn round(&self, visitors: &Visitors, compared: Sides<AnswerSet>) -> Sides<Count> {
        Sides::of(|side| {
            let users = visitors.after(visitors.round, side, compared[side]);
            count(users.filter(|(user, _)| !self.counted.contains(user)))
        })
    }

    fn end_round(&mut self, visitors: &Visitors, compared: Sides<AnswerSet>) {
        let odds = self.odds.with(self.round(visitors, compared));
        self.odds = odds.restarted();
        self.restarts = self.restarts.saturating_add((odds != self.odds).into());
        if self.odds == Odds::default() {
            return self.counted.clear();
        }
        if self.counted.len() > MOST_COUNTED {
            self.counted.clear();
        }
        for side in Side::BOTH {
            let users = visitors.after(visitors.round, side, compared[side]);
            self.counted
                .extend(users.filter_map(|(user, is_affected)| is_affected.then_some(user)));
        }
    }
}
