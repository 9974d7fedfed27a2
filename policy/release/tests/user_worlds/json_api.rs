//! A JSON API whose bodies go through the filter's sampler and scanner. Its data has maps keyed by names, mixed lists and
//! optional fields, and changes for both builds during a release.

use std::sync::Arc;

use ombre_plan::json::{JsonRules, StructureReader};
use ombre_plan::outcomes::{
    BodySampler, Content, Ending, Fingerprint, Payload, SampledBody, Sampler, build_tag,
};
use serde_json::{Value, json};

use super::site::{OK, Reply, SERVICE, Site, Verdict, reply, word};
use crate::random::Random;

/// The sizes are equal, so that only the structure can stop a build.
const JSON: Reply = Reply {
    content: Content::Json,
    ..OK
};

/// How the orders of a build differ. They have a quarter of the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Equal,
    NewField,
    RarerOptionalField,
    ShorterList,
    FilledNull,
    RenamedField,
    NullField,
    NumberAsString,
    Envelope,
    EmptyList,
    RenamedInList,
    NullBody,
    LostMap,
    /// For its first minute, it has neither a total nor items nor approvers.
    ColdProcess,
    /// For its first minute, two of three users miss its cache, and get no total.
    ColdCache,
    /// Half of its answers have only `error`, where other builds have 3% of failures.
    ErrorKey,
}

/// A request at one build.
#[derive(Clone, Copy)]
pub(crate) struct Exchange<'e> {
    pub(crate) is_candidate: bool,
    pub(crate) second: u64,
    pub(crate) user: u64,
    pub(crate) path: &'e str,
    /// From 0 to 1, and the same at both builds.
    pub(crate) luck: f64,
}

/// One release.
pub(crate) struct Api {
    pub(crate) site: Site,
    /// The requests of a second.
    pub(crate) rate: f64,
    pub(crate) users: f64,
    /// At 1, all of them send as many requests. At 3, a tenth sends about half.
    pub(crate) skew: i32,
    /// The candidate's first.
    pub(crate) builds: [Change; 2],
    /// Replaces the orders of both builds. It gets the position of the build, the second and the user.
    pub(crate) orders: Option<fn(usize, u64, u64) -> Value>,
    /// The candidate has the stable build's orders once it has served so many.
    pub(crate) cold_orders: u64,
    served_orders: u64,
    /// How each build ends a request.
    pub(crate) ending: fn(Exchange<'_>) -> Ending,
    /// What a filter reports in place of a body's JSON.
    pub(crate) payload: fn(Exchange<'_>) -> Option<Payload>,
    /// The requests of a second that a scanner without cookies sends. Both builds answer 401.
    pub(crate) scans: f64,
    /// The users who have got the candidate's orders.
    pub(crate) reached: std::collections::BTreeSet<u64>,
    /// Every name that has left the filter.
    pub(crate) names: Vec<String>,
    random: Random,
    /// The feed is empty for a minute from this second on.
    lull: u64,
    rules: JsonRules,
    body_sampler: BodySampler,
    sampler: Sampler,
}

impl Change {
    pub(crate) const HARMLESS: [Self; 7] = [
        Self::Equal,
        Self::NewField,
        Self::RarerOptionalField,
        Self::ShorterList,
        Self::FilledNull,
        Self::ColdProcess,
        Self::ColdCache,
    ];
    /// These break the contract.
    pub(crate) const BUGS: [Self; 5] = [
        Self::RenamedField,
        Self::NumberAsString,
        Self::Envelope,
        Self::RenamedInList,
        Self::ErrorKey,
    ];
    /// These lose data, which holds a build until its deadline. `json: strict` rolls it back.
    pub(crate) const BLANKS: [Self; 4] = [
        Self::NullField,
        Self::EmptyList,
        Self::NullBody,
        Self::LostMap,
    ];

    fn order(self, random: &mut Random, second: u64) -> Value {
        let length = 1 + random.next() % if self == Self::ShorterList { 2 } else { 6 };
        let sku = if self == Self::RenamedInList {
            "id"
        } else {
            "sku"
        };
        let items = (0..length).map(|it| json!({ sku: "tea", "gift": (it == 3).then_some(true) }));
        let mut order = json!({
            "code": 0,
            "total": 5,
            "items": Value::from_iter(items),
            "coupon": null,
            "approvers": { "alice": 1, "bob": 2, "carol": 3, "dan@example.com": 4 },
        });
        let rarity = if self == Self::RarerOptionalField {
            4.0
        } else {
            1.0
        };
        if random.fraction() * rarity < 0.6 {
            order["note"] = json!("ring twice");
        }
        match self {
            _ if random.fraction() < 0.03 => order = json!({ "code": 404, "message": "none" }),
            Self::NewField => order["currency"] = json!("EUR"),
            Self::FilledNull => order["coupon"] = json!("none"),
            Self::RenamedField => {
                let total = order.as_object_mut().and_then(|it| it.remove("total"));
                order["amount"] = json!(total);
            }
            Self::NullField => order["total"] = Value::Null,
            Self::NumberAsString => order["total"] = json!("5"),
            Self::Envelope => order = json!({ "code": 500, "message": "no database" }),
            Self::EmptyList => order["items"] = json!([]),
            Self::NullBody => order = Value::Null,
            Self::LostMap => order["approvers"] = json!({}),
            Self::ColdProcess if second < 60 => {
                order["total"] = Value::Null;
                (order["items"], order["approvers"]) = (json!([]), json!({}));
            }
            Self::ColdCache if second < 60 && !random.next().is_multiple_of(3) => {
                order["total"] = Value::Null
            }
            Self::ErrorKey if !random.next().is_multiple_of(2) => {
                order = json!({ "error": "no database" })
            }
            _ => {}
        }
        order
    }
}

impl Api {
    /// At 20 requests a second from 3,000 users.
    pub(crate) fn new(seed: u64, candidate: Change) -> Self {
        let mut random = Random(seed << 32);
        Self {
            site: Site::new(seed, |_, _| {}),
            rate: 20.0,
            users: 3000.0,
            skew: 3,
            builds: [candidate, Change::Equal],
            orders: None,
            cold_orders: u64::MAX,
            served_orders: 0,
            ending: |_| Ending::Ok,
            payload: |_| None,
            scans: 0.0,
            reached: Default::default(),
            names: Vec::new(),
            lull: random.next() % 300,
            random,
            rules: JsonRules::default(),
            body_sampler: BodySampler::default(),
            sampler: Sampler::default(),
        }
    }

    /// The same with `json: strict`.
    pub(crate) fn strict(seed: u64, candidate: Change) -> Self {
        Self {
            site: Site::strict(seed),
            ..Self::new(seed, candidate)
        }
    }

    /// Runs until the verdict.
    pub(crate) fn release(&mut self) -> Verdict {
        while self.site.second < 900 && self.site.verdict() == Verdict::Running {
            let declared = self.site.member().declared().iter();
            self.rules.declared = Vec::from_iter(declared.filter_map(|it| it.key(&self.rules)));
            let rules = Arc::new(self.rules.clone());
            // A request for names takes a tick to reach the filter.
            self.rules.asked = self.site.member().asked_keys();
            let requests = 0..self.random.arrivals(self.rate);
            let bodies = Vec::from_iter(requests.filter_map(|_| self.request(&rules)));
            for _ in 0..self.random.arrivals(self.scans) {
                let line = format!("GET /{}", word(self.random.next() % 60));
                self.site
                    .send(None, &line, [reply(Ending::Unauthorized); 2]);
            }
            self.site.bodies = bodies;
            self.site.tick();
        }
        self.site.verdict()
    }

    fn request(&mut self, rules: &Arc<JsonRules>) -> Option<SampledBody> {
        let user = (self.users * self.random.fraction().powi(self.skew)) as u64;
        let path = match self.random.next() % 20 {
            0..5 => "/orders/7".to_owned(),
            5..9 => "/teams/7".to_owned(),
            9..14 => "/feed".to_owned(),
            14..16 => "/online".to_owned(),
            _ => format!("/{}", word((40.0 * self.random.fraction().powi(2)) as u64)),
        };
        let (second, luck) = (self.site.second, Random(self.random.0 ^ user).fraction());
        let exchanges = [true, false].map(|is_candidate| Exchange {
            is_candidate,
            second,
            user,
            path: &path,
            luck,
        });
        let replies = exchanges.map(|it| Reply {
            ending: (self.ending)(it),
            ..JSON
        });
        let side = self.site.serve(Some(user), &format!("GET {path}"), replies);
        if side == 0 && path == "/orders/7" {
            self.reached.insert(user);
            self.served_orders += 1;
        }
        let fingerprint = Fingerprint::new(Random(user).next());
        let (step, line) = (self.site.sample_step(rules), [b"GET", path.as_bytes()]);
        if replies[side].ending != Ending::Ok
            || !self.body_sampler.picks(step, line, Some(fingerprint))
        {
            return None;
        }
        let mut reader = StructureReader::new(Arc::clone(rules));
        reader.read(self.body(&path, user, side).to_string().as_bytes());
        self.sampler.locate(b"GET", path.as_bytes(), false);
        let attempt = &self.site.spec.attempt;
        let mut body = SampledBody::default();
        SERVICE.clone_into(&mut body.service);
        body.version
            .clone_from([&attempt.candidate, &attempt.stable][side]);
        body.build = build_tag(attempt.build_id.as_deref());
        self.sampler.endpoint().clone_into(&mut body.endpoint);
        let structure = reader.conclude()?;
        self.names
            .extend(structure.names().map(|(_, name)| name.to_owned()));
        body.user = fingerprint.get();
        body.payload = (self.payload)(exchanges[side]).unwrap_or(Payload::Json(structure));
        Some(body)
    }

    /// A user always has the same data, apart from what all users share.
    fn body(&self, path: &str, user: u64, side: usize) -> Value {
        let mut own = Random(user << 16 ^ u64::from(build_tag(Some(path))));
        let second = self.site.second;
        let side = side.max((self.served_orders > self.cold_orders).into());
        match path {
            "/orders/7" if let Some(orders) = self.orders => orders(side, second, user),
            "/orders/7" => self.builds[side].order(&mut own, second),
            "/teams/7" => {
                let names = (0..3).map(|_| word(own.next() % 30));
                let members = names.map(|name| (name, json!({ "role": "owner" })));
                json!({ "members": Value::from_iter(members), "status": user % 4 })
            }
            "/feed" if (self.lull..self.lull + 60).contains(&second) => json!([]),
            "/feed" => Value::from_iter((0..own.next() % 5).map(|_| match own.next() % 4 {
                0 => json!({ "kind": "photo", "size": [640, 480] }),
                1 => json!({ "kind": "text", "size": 140 }),
                2 => json!("divider"),
                _ => json!(7),
            })),
            "/online" => Value::from_iter((0..4).map(|it| (word(second / 20 + it), json!(true)))),
            _ => Value::from_iter((0..8).filter_map(|field| {
                let is_set = own.fraction() < [0.5, 0.9, 0.97, 1.0][field as usize % 4];
                is_set.then(|| (word(field), json!(1)))
            })),
        }
    }
}
