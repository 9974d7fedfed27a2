//! Users, bots and routes, and the rows in which filters report their requests.

use std::collections::{BTreeMap, VecDeque};

use ombre_plan::outcomes::Fingerprint;
use ombre_release::finding::Scope;
use ombre_release::samples::{
    Bin, Content, Details, Ending, EnvoyOutcomes, Histogram, Outcomes, Row, Shape, UserSketch,
};

use crate::random::Random;

/// The units of the crowd. The busiest are drawn one by one, and the others together.
const UNITS: u32 = 20_000;
const BUSIEST: u32 = 12;
/// So many of them are seen in a step.
const ACTIVE: u32 = 400;
/// The side of requests that a test sends to the stable version.
const DIVERTED: usize = 2;
/// After so many seconds clients give up.
const PATIENCE: usize = 5;
/// The buckets of the shipped `envoy.yaml`, in milliseconds.
const BUCKETS: [u64; 14] = [
    0, 1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10_000, 60_000,
];

/// How a version answers some requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answers {
    /// How a fraction of them ends.
    pub(super) fault: (Ending, f64),
    /// Their latency, give or take a quarter. Sockets have none.
    pub(super) millis: Option<u64>,
    /// A fraction that takes much longer, and how long.
    pub(super) streams: f64,
    pub(super) stream_millis: u64,
    /// Half of the bodies have this bit length of their size. The others are smaller or larger, unless all are empty.
    pub(super) size: u8,
    pub(super) content: Content,
    /// How many requests clients send for one that they would send to a healthy version.
    pub(super) calls: f64,
}

pub(super) const WELL: Answers = Answers {
    fault: (Ending::Ok, 0.0),
    millis: Some(20),
    streams: 0.005,
    stream_millis: 3000,
    size: 15,
    content: Content::Html,
    calls: 1.0,
};

pub(super) const fn ending(ending: Ending, fraction: f64) -> Answers {
    Answers {
        fault: (ending, fraction),
        ..WELL
    }
}

pub(super) const fn failing(fraction: f64) -> Answers {
    ending(Ending::ServerError, fraction)
}

pub(super) const fn taking(millis: u64) -> Answers {
    Answers {
        millis: Some(millis),
        ..WELL
    }
}

/// Who sends requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Who {
    /// Many units, by Zipf's law.
    Crowd,
    /// One unit, which has the candidate from this share on, in percent.
    Unit(u32, f64),
    /// Requests without a unit that the rollout does not decide: for the candidate, or for the stable version.
    Pinned(usize),
}

/// Requests of one kind. Arrays have the candidate first.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clients {
    pub(super) who: Who,
    pub(super) route: &'static str,
    /// Requests per second.
    pub(super) rate: f64,
    pub(super) answers: [Answers; 2],
    /// Whether they keep no cookies.
    pub(super) minted: bool,
    /// The Envoy that reports them, where that matters.
    pub(super) envoy: Option<&'static str>,
}

impl Clients {
    pub(super) const fn crowd(rate: f64, answers: [Answers; 2]) -> Self {
        Self {
            who: Who::Crowd,
            route: "pages",
            rate,
            answers,
            minted: false,
            envoy: None,
        }
    }

    /// One unit that has the candidate from the share `from` on.
    pub(super) const fn unit(number: u32, from: f64, rate: f64, answers: [Answers; 2]) -> Self {
        Self {
            who: Who::Unit(UNITS + number, from),
            ..Self::crowd(rate, answers)
        }
    }

    pub(super) const fn pinned(side: usize, rate: f64, answers: Answers) -> Self {
        Self {
            who: Who::Pinned(side),
            ..Self::crowd(rate, [answers; 2])
        }
    }

    pub(super) const fn on(self, route: &'static str) -> Self {
        Self { route, ..self }
    }
}

/// Requests of one unit, or of some, that ended in one way.
#[derive(Clone, Copy)]
struct Batch {
    side: usize,
    /// The index of their [`Clients`].
    clients: usize,
    unit: Option<u32>,
    ending: Ending,
    count: u64,
}

/// The requests of one service.
pub(super) struct Traffic {
    pub(super) clients: Vec<Clients>,
    /// Each reports by itself.
    pub(super) envoys: usize,
    /// The limit for slow requests, in milliseconds.
    pub(super) limit: u64,
    /// Whether latencies are in the buckets of Envoy's statistics.
    pub(super) is_coarse: bool,
    /// The requests that a test diverts, and their rows in the last second.
    pub(super) diversion: Option<Scope>,
    pub(super) diverted: Vec<Row>,
    /// The sample of the last second's users.
    pub(super) sampled: Outcomes,
    sampling: Random,
    by_envoy: BTreeMap<&'static str, Outcomes>,
    random: Random,
    sizes: Random,
    /// From which share on each of the busiest units has the candidate.
    from: Vec<f64>,
    waiting: VecDeque<Vec<Batch>>,
}

impl Traffic {
    pub(super) fn new(seed: u64, clients: &[Clients]) -> Self {
        let mut random = Random(seed);
        Self {
            clients: clients.to_vec(),
            envoys: 1,
            limit: 800,
            is_coarse: false,
            from: (0..BUSIEST).map(|_| random.fraction() * 100.0).collect(),
            diversion: None,
            diverted: Vec::new(),
            sampled: Outcomes::default(),
            sampling: Random(seed ^ u64::from(u32::MAX)),
            by_envoy: BTreeMap::new(),
            random,
            sizes: Random(!seed),
            waiting: VecDeque::new(),
        }
    }

    /// The rows of one second in which the candidate has `share` percent.
    pub(super) fn second(&mut self, share: f64) -> [Vec<Row>; 2] {
        let mut batches = Vec::new();
        self.sampled = Outcomes::default();
        for _ in 0..self.envoys {
            let mut report = Vec::new();
            for index in 0..self.clients.len() {
                self.send(index, share, &mut report);
            }
            let late = report.extract_if(.., |it| it.ending == Ending::Abandoned);
            self.waiting.push_back(late.collect());
            if self.waiting.len() > PATIENCE * self.envoys {
                report.extend(self.waiting.pop_front().unwrap_or_default());
            }
            self.sample(&report, share);
            (0..2).for_each(|side| keep_units(&mut report, side, (8, 4)));
            batches.append(&mut report);
        }
        if self.envoys > 1 {
            (0..2).for_each(|side| keep_units(&mut batches, side, (24, 8)));
        }
        self.rows(batches)
    }

    /// What filters report of the last second beside its rows.
    pub(super) fn details(&mut self, share: f64) -> Details {
        let mut users = [UserSketch::default(); 2];
        let mut add =
            |side: usize, unit: u32| users[side].add(Fingerprint::new(Random(unit.into()).next()));
        let has_crowd = self.clients.iter().any(|clients| clients.who == Who::Crowd);
        for unit in 0..if has_crowd { ACTIVE } else { 0 } {
            add(
                usize::from(f64::from(unit) >= share / 100.0 * f64::from(ACTIVE)),
                unit,
            );
        }
        for clients in &self.clients {
            if let Who::Unit(unit, from) = clients.who {
                add(usize::from(share < from), unit);
            }
        }
        let envoys = std::mem::take(&mut self.by_envoy).into_iter();
        let envoys = envoys.map(|(node, outcomes)| EnvoyOutcomes {
            node: node.to_owned(),
            zone: format!("zone-of-{node}"),
            outcomes,
        });
        Details {
            candidate_users: users[0],
            stable_users: users[1],
            envoys: envoys.collect(),
            exemplars: Vec::new(),
        }
    }

    /// Samples about 20 requests of a crowd, and every single unit. The draws do not disturb the others of a seed.
    fn sample(&mut self, report: &[Batch], share: f64) {
        for batch in report.iter().filter(|batch| batch.side != DIVERTED) {
            let Clients {
                who,
                rate,
                route,
                minted,
                ..
            } = self.clients[batch.clients];
            let (users, count) = match who {
                Who::Pinned(_) => continue,
                Who::Unit(..) => (1, batch.count),
                Who::Crowd => (self.sampling.binomial(batch.count, 20.0 / rate), 1),
            };
            for _ in 0..users {
                // The light users are in the order in which they get the candidate.
                let position = match batch.side {
                    0 => self.sampling.fraction() * share,
                    _ => 100.0 - self.sampling.fraction() * (100.0 - share),
                };
                let known = batch
                    .unit
                    .filter(|unit| who != Who::Crowd || *unit < BUSIEST);
                let Outcomes { candidate, stable } = &mut self.sampled;
                [candidate, stable][batch.side].push(Row {
                    route: format!("{route} GET /{route}"),
                    decided: true,
                    minted,
                    unit: known.or(Some(2 * UNITS + (position * 50.0) as u32)),
                    endings: [(batch.ending, count)].into(),
                    ..Row::default()
                });
            }
        }
    }

    fn send(&mut self, index: usize, share: f64, report: &mut Vec<Batch>) {
        let Clients { who, rate, .. } = self.clients[index];
        let rate = rate / self.envoys as f64;
        let side = |from: f64| usize::from(share < from);
        match who {
            Who::Unit(unit, from) => self.answer(index, side(from), Some(unit), rate, report),
            Who::Pinned(side) => self.answer(index, side, None, rate, report),
            Who::Crowd => {
                let mut rest = rate;
                for rank in 0..BUSIEST {
                    // The harmonic number of 20,000.
                    let part = rate / f64::from(rank + 1) / 10.48;
                    rest -= part;
                    let side = side(self.from[rank as usize]);
                    self.answer(index, side, Some(rank), part, report);
                }
                self.answer(index, 0, None, rest * share / 100.0, report);
                self.answer(index, 1, None, rest * (1.0 - share / 100.0), report);
            }
        }
    }

    /// Every version also fails 0.1 % of all requests, and finds nothing for 2 %.
    fn answer(
        &mut self,
        index: usize,
        side: usize,
        unit: Option<u32>,
        rate: f64,
        report: &mut Vec<Batch>,
    ) {
        let Clients {
            who,
            answers,
            route,
            ..
        } = self.clients[index];
        let is_diverted = match &self.diversion {
            Some(Scope::User(diverted)) => unit == Some(*diverted),
            Some(Scope::Route(diverted)) => route == diverted,
            _ => false,
        };
        let side = if side == 0 && is_diverted {
            DIVERTED
        } else {
            side
        };
        let answers = answers[side.min(1)];
        let mut left = self.random.arrivals(rate * answers.calls);
        let usual = [
            (Ending::ServerError, 0.001),
            (Ending::NotFound, 0.02),
            (Ending::Ok, 1.0),
        ];
        for (ending, fraction) in [answers.fault].into_iter().chain(usual) {
            let mut count = self.draw(left, fraction);
            left -= count;
            let batch = |unit, count| Batch {
                side,
                clients: index,
                unit,
                ending,
                count,
            };
            if who == Who::Crowd && unit.is_none() && !ending.is_success() {
                // A report has no room for more.
                for _ in 0..count.min(12) {
                    let span = f64::from(UNITS / BUSIEST).powf(self.random.fraction());
                    let rank = (f64::from(BUSIEST) * span) as u32;
                    report.push(batch(Some(rank - rank % 2 + side as u32), 1));
                    count -= 1;
                }
            }
            report.extend((count > 0).then(|| batch(unit, count)));
        }
    }

    /// A binomial draw; a normal one for large counts.
    fn draw(&mut self, of: u64, fraction: f64) -> u64 {
        let variance = of as f64 * fraction * (1.0 - fraction);
        if of == 0 || variance < 10.0 {
            return if of == 0 {
                0
            } else {
                self.random.binomial(of, fraction)
            };
        }
        let normal = (self.random.arrivals(10_000.0) as f64 - 10_000.0) / 100.0;
        ((of as f64 * fraction + variance.sqrt() * normal).round() as u64).min(of)
    }

    fn rows(&mut self, mut batches: Vec<Batch>) -> [Vec<Row>; 2] {
        let key = |it: &Batch| (it.side, it.clients, it.unit);
        batches.sort_unstable_by_key(key);
        let mut rows = [Vec::new(), Vec::new(), Vec::new()];
        for alike in batches.chunk_by(|one, other| key(one) == key(other)) {
            let (side, index, unit) = key(&alike[0]);
            let clients = self.clients[index];
            let mut row = Row {
                route: clients.route.to_owned(),
                decided: !matches!(clients.who, Who::Pinned(_)),
                unit,
                minted: clients.minted,
                ..Row::default()
            };
            for batch in alike {
                *row.endings.entry(batch.ending).or_default() += batch.count;
            }
            let answered = row.count(|it| it.is_success() || it.is_client_error());
            let answers = clients.answers[side.min(1)];
            row.latency = self.latencies(answered, answers);
            row.slow = row.latency.at_or_above(self.limit * 1000);
            if let Some(envoy) = clients.envoy.filter(|_| side != DIVERTED) {
                let Outcomes { candidate, stable } = self.by_envoy.entry(envoy).or_default();
                [candidate, stable][side].push(row.clone());
            }
            row.shapes = self.shapes(row.count(|ending| ending == Ending::Ok), answers);
            rows[side].push(row);
        }
        let [candidate, stable, diverted] = rows;
        self.diverted = diverted;
        [candidate, stable]
    }

    fn shapes(&mut self, count: u64, answers: Answers) -> Vec<(Shape, u64)> {
        // The sizes do not disturb the other draws of a seed.
        std::mem::swap(&mut self.random, &mut self.sizes);
        let mut left = count;
        let shapes = [(-5, 0.2), (4, 0.125), (-1, 0.3), (0, 1.0)].map(|(octaves, part)| {
            let drawn = self.draw(left, part);
            left -= drawn;
            let size = if answers.size == 0 {
                0
            } else {
                answers.size.saturating_add_signed(octaves)
            };
            (
                Shape {
                    content: answers.content,
                    is_encoded: false,
                    size,
                },
                drawn,
            )
        });
        std::mem::swap(&mut self.random, &mut self.sizes);
        shapes.into_iter().filter(|(_, count)| *count > 0).collect()
    }

    fn latencies(&mut self, count: u64, answers: Answers) -> Histogram {
        let Some(millis) = answers.millis else {
            return Histogram::default();
        };
        let streams = self.draw(count, answers.streams);
        let mut bins = vec![(self.bin(answers.stream_millis * 1000), streams)];
        let mut left = count - streams;
        for (permille, part) in [(790, 0.25), (930, 1.0 / 3.0), (1070, 0.5), (1210, 1.0)] {
            let drawn = self.draw(left, part);
            left -= drawn;
            bins.extend((drawn > 0).then(|| (self.bin(millis * permille), drawn)));
        }
        bins.into_iter().collect()
    }

    fn bin(&self, micros: u64) -> Bin {
        let (mut lower, mut upper);
        if self.is_coarse {
            let above = BUCKETS.partition_point(|edge| edge * 1000 <= micros);
            (lower, upper) = (BUCKETS[above - 1] * 1000, BUCKETS[above] * 1000);
        } else {
            let step = (250 << (micros / 250).ilog2()) / 4;
            lower = micros - micros % step;
            upper = lower + step;
            match self.limit * 1000 {
                limit if limit <= micros => lower = lower.max(limit),
                limit => upper = upper.min(limit),
            }
        }
        Bin {
            lower,
            width: upper - lower,
        }
    }
}

/// Leaves their names to so many of the most failing units of a version, and of its busiest.
fn keep_units(batches: &mut [Batch], side: usize, (failing, busiest): (usize, usize)) {
    let mut units = BTreeMap::<u32, (u64, u64)>::new();
    for batch in batches.iter().filter(|it| it.side == side) {
        if let Some(unit) = batch.unit {
            let (failed, all) = units.entry(unit).or_default();
            *failed += if batch.ending.is_success() {
                0
            } else {
                batch.count
            };
            *all += batch.count;
        }
    }
    let mut units: Vec<_> = units.into_iter().collect();
    // Of equals, none is preferred for its rank.
    units.sort_by_key(|(unit, (failed, _))| (std::cmp::Reverse(*failed), unit.reverse_bits()));
    let failed = units.iter().take(failing).filter(|(_, it)| it.0 > 0);
    let mut kept: Vec<u32> = failed.map(|(unit, _)| *unit).collect();
    units.sort_by_key(|(_, (_, all))| std::cmp::Reverse(*all));
    let busy = units.iter().take(busiest).filter(|(_, it)| it.1 >= 2);
    kept.extend(busy.map(|(unit, _)| *unit));
    for batch in batches.iter_mut().filter(|it| it.side == side) {
        batch.unit.take_if(|unit| !kept.contains(unit));
    }
}
