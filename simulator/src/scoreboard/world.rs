//! A drawn world: the faults of both builds, when they occur, and the traffic that meets them.

use std::ops::Range;

use crate::population::{Answer, Answers, Population, Who};
use crate::random::Random;

/// Three deadlines. Losses are counted for this many seconds, however soon the job ends.
pub const HORIZON: u64 = 900;

/// The endpoint that a fault of the candidate breaks, and that of the stable build. Rescue covers neither.
const FORMS: [&str; 2] = ["POST /pages/save", "POST /orders"];
const CART: &str = "GET /cart";
const PAGES: [&str; 4] = ["GET /", "GET /items/17", CART, "GET /search"];
const ISSUES: &str = "GET /*/*/issues";
const GRAPHQL: &str = "POST /graphql";
const ERROR: Answer = Answer::Status(500);
const SLOW: Answer = Answer::Late(2000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Healthy,
    Dead,
    /// Between 5 and 75% of the requests fail.
    Partial,
    /// A form with a tenth of the requests fails, refuses its users, or is shown again instead of its redirect.
    Endpoint,
    Refusals,
    Form,
    Slow,
    /// Requests beyond 40% of the traffic fail.
    UnderLoad,
    /// Requests fail in proportion to the other build's share.
    Crowded,
    /// The other build writes records that this one cannot read, until half of the requests fail.
    Poisoned,
    /// Both builds fail, throttle or slow down alike.
    Shared,
    /// Every GraphQL call gets errors, or one in eighty does. [`Fault::DRAWN`] ends before these.
    Database,
    Mutation,
    /// A page with names in its path, and 2% of the requests, answers 404.
    Issues,
    NoCors,
    /// Both builds fail while this one has over 1% of the users.
    SlowQuery,
    /// The other build fails while this one has users.
    GreedyPool,
    /// Both builds fail for half of a period of 10 to 60 s.
    Flapping,
}

/// What the users ask for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Site {
    Shop,
    /// This fraction of the queries is invalid.
    Graphql(f64),
    /// 200 users.
    Forge,
    /// Only a health check calls.
    Deserted,
}

#[derive(Clone, Debug)]
pub struct Build {
    pub fault: Fault,
    pub during: Range<u64>,
    /// From 0 to 1.
    pub severity: f64,
}

/// A client that repeats one request, and gets the same status from both builds.
#[derive(Clone, Debug)]
pub struct Bot {
    pub who: Who,
    pub rate: f64,
    pub during: Range<u64>,
    pub status: u16,
}

/// Times are seconds since the release began.
#[derive(Clone, Debug)]
pub struct World {
    /// The candidate comes first.
    pub builds: [Build; 2],
    pub site: Site,
    pub rate: f64,
    pub users: u64,
    pub bots: Vec<Bot>,
    pub has_probe: bool,
    /// The traffic is five times as high for three seconds in so many.
    pub burst_period: Option<u64>,
}

/// How one way of deploying has used the builds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exposure {
    shares: [f64; 2],
    /// The fraction of the records that each build has written.
    written: [f64; 2],
}

impl Fault {
    pub const DRAWN: [Self; 11] = [
        Self::Healthy,
        Self::Dead,
        Self::Partial,
        Self::Endpoint,
        Self::Refusals,
        Self::Form,
        Self::Slow,
        Self::UnderLoad,
        Self::Crowded,
        Self::Poisoned,
        Self::Shared,
    ];
}

impl World {
    /// Faults that last throughout, at 20 requests/s from 5,000 users.
    pub fn steady(faults: [Fault; 2], random: &mut Random) -> Self {
        Self {
            builds: faults.map(|fault| Build {
                fault,
                during: 0..HORIZON,
                severity: random.fraction(),
            }),
            site: Site::Shop,
            rate: 20.0,
            users: 5000,
            bots: Vec::new(),
            has_probe: false,
            burst_period: None,
        }
    }

    /// Draws the faults, their times, and traffic of up to `top_rate` requests/s.
    pub fn drawn(top_rate: f64, random: &mut Random) -> Self {
        let mut world = Self::steady([(); 2].map(|()| random.pick(&Fault::DRAWN)), random);
        for build in &mut world.builds {
            build.during = period(random);
        }
        world.rate = 0.3 * (top_rate / 0.3).powf(random.fraction());
        world.users = 10_000_f64.powf(random.fraction()) as u64;
        world.with_noise(random)
    }

    pub fn with_site(mut self, site: Site) -> Self {
        self.site = site;
        match site {
            Site::Forge => self.users = 200,
            Site::Deserted => (self.rate, self.has_probe) = (0.0, true),
            Site::Shop | Site::Graphql(_) => {}
        }
        self
    }

    /// Draws up to two bots, a probe and bursts.
    pub fn with_noise(mut self, random: &mut Random) -> Self {
        for number in 0..random.within(0..3) {
            self.bots.push(Bot {
                who: Who::user(number, random.within(1..101) as f64),
                rate: self.rate * 0.1 * random.fraction(),
                during: period(random),
                status: random.pick(&[500, 404, 301]),
            });
        }
        self.has_probe = random.chance(50);
        self.burst_period = random.chance(50).then(|| random.within(30..150));
        self
    }

    /// The users in one second, and what each build does to them.
    pub fn users(&self, second: u64, exposure: &Exposure) -> Vec<Population> {
        let is_burst = self.burst_period.is_some_and(|it| second % it >= it - 3);
        let rate = if is_burst { 5.0 * self.rate } else { self.rate };
        let population = |(line, part, usual): (&'static str, f64, Answer)| {
            let answers = [0, 1].map(|side| {
                let healthy = Answers {
                    usual,
                    ..Answers::FLAWLESS
                };
                let fault = self.fault(side, line, second, exposure);
                fault.map_or(healthy, |(answer, fraction)| healthy.with(answer, fraction))
            });
            Population::new(Who::Among(self.users), rate * part, answers).on(line)
        };
        self.endpoints().into_iter().map(population).collect()
    }

    /// The bots and the probe in one second.
    pub fn noise(&self, second: u64) -> impl Iterator<Item = Population> {
        let bots = self
            .bots
            .iter()
            .filter(move |it| it.during.contains(&second));
        let bots = bots.map(|bot| {
            let usual = Answer::Status(bot.status);
            let answers = Answers {
                usual,
                ..Answers::FLAWLESS
            };
            Population::new(bot.who, bot.rate, [answers; 2]).on("GET /items/0")
        });
        let probe = Population::new(Who::HealthCheck, 0.2, [Answers::FLAWLESS; 2]);
        bots.chain(self.has_probe.then_some(probe.on("GET /health")))
    }

    /// Each with its part of the requests and its usual answer.
    fn endpoints(&self) -> Vec<(&'static str, f64, Answer)> {
        let forms = FORMS.map(|it| (it, 0.1, Answer::Status(301)));
        let pages = PAGES.map(|it| (it, 0.2, Answer::Status(200)));
        match self.site {
            Site::Graphql(invalid) => vec![
                (GRAPHQL, 1.0 - invalid, Answer::GraphqlData),
                (GRAPHQL, invalid, Answer::GraphqlErrors),
            ],
            Site::Forge => [&forms[..], &pages, &[(ISSUES, 0.02, Answer::Status(200))]].concat(),
            Site::Shop | Site::Deserted => [&forms[..], &pages].concat(),
        }
    }

    /// The fault that a build has at an endpoint, and the fraction of the requests that it hits.
    fn fault(
        &self,
        side: usize,
        line: &str,
        second: u64,
        exposure: &Exposure,
    ) -> Option<(Answer, f64)> {
        let mut builds = self.builds.iter().enumerate();
        builds.find_map(|(owner, build)| {
            let at = |own: &str| f64::from(line == own);
            let (answer, fraction) = match build.fault {
                _ if !build.during.contains(&second) => return None,
                Fault::Shared => match build.severity {
                    ..0.2 => (SLOW, 1.0),
                    ..0.4 => (Answer::Status(429), 0.4),
                    ..0.6 => (ERROR, 0.2),
                    ..0.8 => (ERROR, 0.5),
                    _ => (ERROR, 1.0),
                },
                Fault::SlowQuery if exposure.shares[owner] <= 0.01 => return None,
                Fault::GreedyPool if owner == side || exposure.shares[owner] == 0.0 => return None,
                Fault::SlowQuery | Fault::GreedyPool => (ERROR, 0.2 + 0.8 * build.severity),
                Fault::Flapping => {
                    let period = 10 + (50.0 * build.severity) as u64;
                    let phase = (second - build.during.start) % period;
                    (ERROR, if phase < period / 2 { 0.45 } else { 0.0 })
                }
                _ if owner != side => return None,
                Fault::Healthy => return None,
                Fault::Dead => (ERROR, 1.0),
                Fault::Partial => (ERROR, 0.05 + 0.7 * build.severity),
                Fault::Endpoint => (ERROR, at(FORMS[side])),
                Fault::Refusals => (Answer::Status(403), at(FORMS[side])),
                Fault::Form => (Answer::Status(200), at(FORMS[side])),
                Fault::Database => (Answer::GraphqlErrors, 1.0),
                Fault::Mutation => (Answer::GraphqlErrors, 0.0125),
                Fault::Issues => (Answer::Status(404), at(ISSUES)),
                Fault::NoCors => (Answer::WithoutCors, at(CART)),
                Fault::Slow => (SLOW, 1.0),
                Fault::UnderLoad => (ERROR, 1.0 - 0.4 / exposure.shares[side]),
                Fault::Crowded => (ERROR, exposure.shares[1 - side]),
                Fault::Poisoned => (ERROR, exposure.written[1 - side]),
            };
            (fraction > 0.0).then_some((answer, fraction))
        })
    }
}

impl Exposure {
    /// Adds a second in which the new build has this fraction of the users.
    pub fn advance(&mut self, share: f64) {
        self.shares = [share, 1.0 - share];
        for (written, share) in self.written.iter_mut().zip(self.shares) {
            *written = (*written + share / 40.0).min(0.5);
        }
    }

    /// The requests that these users are expected to lose in that second.
    pub fn losses(&self, users: &[Population]) -> f64 {
        let of =
            |it: &Population, side: usize| it.rate * self.shares[side] * it.answers[side].fault.1;
        users.iter().map(|it| of(it, 0) + of(it, 1)).sum()
    }
}

/// Half of the periods begin with the release, and half never end.
fn period(random: &mut Random) -> Range<u64> {
    let start = random.within(0..800).saturating_sub(400);
    match random.within(0..400) {
        length @ ..200 => start..start + 5 + length,
        _ => start..HORIZON,
    }
}
