//! One Envoy with two workers, and a controller that ticks every second. Reports and plans take a tick to arrive.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on must stop"
)]

use std::collections::BTreeMap;

use ombre_language::compile::compile;
use ombre_language::decisions::{Decisions, ServiceDecisions};
use ombre_language::load::load_text;
use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::active::{ActivePlan, Scratch};
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::headers::HeaderMap;
use ombre_plan::monitoring::Census;
use ombre_plan::outcomes::{Batch, CountedRequest, Ending, Report};
use ombre_plan::verdict::{Edit, Verdict};
use ombre_release::duration::{Millis, Moment};
use ombre_release::health::{Health, Notice, Oversight, ServiceHealth, Stage, VersionRecord};

use crate::random::Random;

pub(super) const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: v1 }, { name: v2, cluster: v2, degrade_to: stable }]
    default: v1
    unit: [{ header: x-user-id }]
    verification: { token: sesame-sesame }
    degrade: {}
";
const ASKS_FOR_V2: (&str, &str) = ("accept", "application/vnd.api+v2");
const BEGUN: Moment = Moment::from_unix_millis(1_767_225_600_000);

/// How an upstream answers some kind of request.
#[derive(Clone, Copy)]
pub(super) struct Answers {
    /// The fraction of the requests that end with `ending`.
    pub(super) bad: f64,
    pub(super) ending: Ending,
    pub(super) millis: u64,
}

/// A steady stream of requests.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) name: &'static str,
    pub(super) per_second: f64,
    pub(super) users: u64,
    pub(super) method: &'static str,
    pub(super) headers: Vec<(&'static str, &'static str)>,
    /// Whether every version fails their requests, or only v2.
    pub(super) fails_at: &'static [&'static str],
}

/// A request as its client and the upstream saw it.
pub(super) struct Seen {
    pub(super) second: u64,
    pub(super) clients: &'static str,
    /// Empty if the filter refused it.
    pub(super) version: String,
    pub(super) is_lost: bool,
    pub(super) headers: BTreeMap<String, String>,
}

pub(super) struct World {
    pub(super) second: u64,
    pub(super) clients: Vec<Clients>,
    pub(super) v1: Answers,
    /// What v1 does with v2's requests, if that differs.
    pub(super) v1_for_v2: Option<Answers>,
    pub(super) v2: Answers,
    pub(super) oversight: Oversight,
    pub(super) has_controller: bool,
    pub(super) seen: Vec<Seen>,
    pub(super) notices: Vec<(u64, String, Notice)>,
    policy: Policy,
    stored: SlotTables,
    decided: ServiceDecisions,
    health: ServiceHealth,
    plan: ActivePlan,
    workers: [(Scratch, Census); 2],
    /// Each with the second in which it ends.
    in_flight: Vec<(u64, CountedRequest, Ending, u64)>,
    report: Batch,
    random: Random,
}

impl Answers {
    pub(super) const WELL: Self = Self::failing(0.003);
    pub(super) const DEAD: Self = Self::failing(1.0);
    pub(super) const HANGING: Self = Self {
        ending: Ending::Abandoned,
        millis: 3000,
        ..Self::DEAD
    };
    pub(super) const SLOW: Self = Self {
        millis: 900,
        ..Self::WELL
    };
    pub(super) const NOT_FOUND: Self = Self {
        ending: Ending::NotFound,
        ..Self::DEAD
    };

    pub(super) const fn failing(bad: f64) -> Self {
        Self {
            bad,
            ending: Ending::ServerError,
            millis: 20,
        }
    }
}

impl Clients {
    pub(super) fn of_v1(per_second: f64) -> Self {
        Self {
            name: "v1",
            per_second,
            users: 200,
            method: "GET",
            headers: Vec::new(),
            fails_at: &[],
        }
    }

    pub(super) fn of_v2(per_second: f64) -> Self {
        Self {
            name: "v2",
            headers: vec![ASKS_FOR_V2],
            ..Self::of_v1(per_second)
        }
    }
}

impl World {
    /// Both versions have had 20 requests/s, with 0.3 % errors, for five minutes.
    pub(super) fn usual(seed: u64) -> Self {
        Self::new(
            POLICY,
            seed,
            vec![Clients::of_v1(20.0), Clients::of_v2(20.0)],
        )
        .warm()
    }

    pub(super) fn new(policy: &str, seed: u64, clients: Vec<Clients>) -> Self {
        let policy = load_text(policy).unwrap().policy;
        let (_, spec) = policy.health().next().unwrap();
        let mut world = Self {
            second: 0,
            clients,
            v1: Answers::WELL,
            v1_for_v2: None,
            v2: Answers::WELL,
            oversight: Oversight::Own,
            has_controller: true,
            seen: Vec::new(),
            notices: Vec::new(),
            stored: SlotTables::default(),
            decided: ServiceDecisions::default(),
            health: ServiceHealth::new(spec, None, &BTreeMap::new()),
            policy,
            plan: ActivePlan::default(),
            workers: Default::default(),
            in_flight: Vec::new(),
            report: Batch::default(),
            random: Random(seed),
        };
        world.publish();
        world
    }

    /// The same five minutes later. What its clients saw until then is forgotten.
    pub(super) fn warm(mut self) -> Self {
        self.pass(300);
        self.seen.clear();
        self
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            for clients in self.clients.clone() {
                for _ in 0..self.random.arrivals(clients.per_second) {
                    self.request(&clients);
                }
            }
            self.tick();
        }
    }

    /// The seconds until something holds. Panics after `most`.
    #[track_caller]
    pub(super) fn until(&mut self, most: u64, holds: impl Fn(&Self) -> bool) -> u64 {
        let begun = self.second;
        while !holds(self) {
            let (stage, notices) = (self.stage(), &self.notices);
            assert!(
                self.second - begun < most,
                "not within {most} s: {stage:?} {notices:?}"
            );
            self.pass(1);
        }
        self.second - begun
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        Some(self.record("v2").episode()?.stage)
    }

    pub(super) fn is_degraded(&self) -> bool {
        self.stage() == Some(Stage::Degraded)
    }

    pub(super) fn health(&self, version: &str) -> Health {
        self.health.monitor(version).unwrap().health()
    }

    /// Whether v2 is usually beyond the policy's limits.
    pub(super) fn is_beyond_limits(&self) -> bool {
        let v2 = self.health.monitor("v2").unwrap();
        v2.usual_excess(&self.health.spec().settings).is_some()
    }

    /// The alerts so far, such as `v2 degraded`.
    pub(super) fn alerts(&self) -> Vec<String> {
        let alerts = self.notices.iter().filter_map(|(_, version, notice)| {
            let name = match notice {
                Notice::Failing(_) => "failing",
                Notice::Degraded(_) => "degraded",
                Notice::Reverted(_) => "reverted",
                Notice::Recovered => "recovered",
                _ => return None,
            };
            Some(format!("{version} {name}"))
        });
        alerts.collect()
    }

    /// The requests of some clients after a second.
    pub(super) fn of(&self, clients: &str, after: u64) -> impl Iterator<Item = &Seen> + Clone {
        let seen = self.seen.iter();
        seen.filter(move |it| it.clients == clients && it.second > after)
    }

    /// The requests for v2 that v1 has served.
    pub(super) fn moved(&self) -> usize {
        self.of("v2", 0).filter(|it| it.version == "v1").count()
    }

    pub(super) fn decide(&mut self, decided: ServiceDecisions) {
        self.decided = decided;
        self.publish();
    }

    /// The controller loses all that it has not stored.
    pub(super) fn restart_controller(&mut self) {
        let json = serde_json::to_string(&self.stored).unwrap();
        self.stored = serde_json::from_str(&json).unwrap();
        let records = self.stored.health.get("shop").cloned().unwrap_or_default();
        self.health = ServiceHealth::new(self.health.spec().clone(), None, &records);
        self.has_controller = true;
        self.publish();
    }

    fn record(&self, version: &str) -> VersionRecord {
        let records = self.stored.health.get("shop");
        records
            .and_then(|it| it.get(version))
            .cloned()
            .unwrap_or_default()
    }

    fn request(&mut self, clients: &Clients) {
        let user = format!("{}-{}", clients.name, self.random.next() % clients.users);
        let usual = [
            (":method", clients.method),
            (":path", "/cart"),
            ("x-user-id", &user),
        ];
        let bytes = HeaderMap::encode(&[&usual[..], &clients.headers].concat());
        let (scratch, census) = &mut self.workers[(self.random.next() % 2) as usize];
        let mut seen = Seen {
            second: self.second,
            clients: clients.name,
            version: String::new(),
            is_lost: true,
            headers: BTreeMap::new(),
        };
        match self
            .plan
            .snapshot()
            .decide(HeaderMap::new(&bytes), scratch, || [0; 16])
        {
            Verdict::Pass => panic!("the request belongs to no service"),
            Verdict::Refuse(_) => {}
            Verdict::Route(mut routed) => {
                routed.version().clone_into(&mut seen.version);
                routed.write(|edit| {
                    if let Edit::Set(name, value) = edit {
                        let value = String::from_utf8_lossy(value).into_owned();
                        seen.headers.insert(name.to_owned(), value);
                    }
                });
                let answers = match routed.version() {
                    version if clients.fails_at.contains(&version) => Answers::DEAD,
                    "v2" => self.v2,
                    _ if clients.headers.contains(&ASKS_FOR_V2) => {
                        self.v1_for_v2.unwrap_or(self.v1)
                    }
                    _ => self.v1,
                };
                seen.is_lost = self.random.fraction() <= answers.bad;
                let ending = if seen.is_lost {
                    answers.ending
                } else {
                    Ending::Ok
                };
                let ends = self.second + answers.millis / 1000;
                let followed = routed.followed(|flow| census.count(flow));
                self.in_flight
                    .extend(followed.map(|it| (ends, it, ending, answers.millis * 1000)));
            }
        }
        self.seen.push(seen);
    }

    fn tick(&mut self) {
        let now = BEGUN.after(Millis::from_secs(self.second));
        let mut batch = Batch::default();
        for (_, request, ending, micros) in self.in_flight.extract_if(.., |it| it.0 <= self.second)
        {
            request.sample_health(&mut batch, ending, micros, false);
        }
        for (_, census) in &mut self.workers {
            census.take(batch.traffic_mut(), now.unix_millis() * 1000);
        }
        let batch = std::mem::replace(&mut self.report, batch);
        if !self.has_controller {
            return;
        }
        let sent = Report {
            batch,
            ..Report::default()
        };
        let report = Report::decode(&sent.encode()).unwrap();
        let flows = report
            .batch
            .traffic()
            .into_iter()
            .flat_map(|it| it.of("shop"));
        self.health.observe(flows, now);
        for (version, oversight) in [("v1", Oversight::Own), ("v2", self.oversight)] {
            let stored = self.record(version);
            if let Some((record, notices)) = self.health.step(version, &stored, oversight, now) {
                let records = self.stored.health.entry("shop".to_owned()).or_default();
                records.insert(version.to_owned(), record);
                let notices = notices
                    .into_iter()
                    .map(|it| (self.second, version.to_owned(), it));
                self.notices.extend(notices);
                self.publish();
            }
        }
    }

    fn publish(&mut self) {
        let policy = self.policy.clone().with_builds(&self.stored);
        self.stored = policy.slots(&self.stored);
        let services = [("shop".to_owned(), self.decided.clone())].into();
        let body = compile(&policy, &self.stored).encode(&Decisions { services }.table(&policy));
        let revision = Revision::new(self.plan.policy_revision().get() + 1);
        self.plan
            .apply(&seal(Kind::Policy, revision, revision, &body))
            .unwrap();
    }
}
