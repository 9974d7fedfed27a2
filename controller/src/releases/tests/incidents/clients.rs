//! The clients of one service: what they ask for, and the cookies that their browsers keep.

use std::collections::{BTreeMap, BTreeSet};

use super::random::Random;
use super::scenario::{Service, Traffic};

pub(super) const CHECKOUT: &str = "/checkout";
const CART: &str = "/cart/items";
/// Each has a tenth of the users' requests.
pub(super) const PATHS: [&str; 10] = [
    "/", "/", "/items", "/items", "/items", "/search", "/search", "/cart", CART, CHECKOUT,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Client {
    User(u64),
    OfV2(u64),
    Monitor,
    /// Every build answers it with this status.
    Bot(u16),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Request {
    pub(super) client: Client,
    pub(super) path: &'static str,
    pub(super) sent_ms: u64,
}

pub(super) struct Clients {
    host: String,
    traffic: Traffic,
    random: Random,
    next_ms: f64,
    has_page: BTreeSet<u64>,
    cookies: BTreeMap<u64, BTreeMap<String, String>>,
}

impl Request {
    pub(super) fn method(self) -> &'static str {
        match self.path {
            CART | CHECKOUT => "POST",
            _ => "GET",
        }
    }
}

impl Clients {
    pub(super) fn new(service: &Service, seed: u64) -> Self {
        Self {
            host: service.name.clone(),
            traffic: service.traffic,
            random: Random::new(seed, &service.name),
            next_ms: 1.0 / service.traffic.rate,
            has_page: BTreeSet::new(),
            cookies: BTreeMap::new(),
        }
    }

    /// The requests that are due. Call it every 100 ms.
    pub(super) fn requests(&mut self, sent_ms: u64) -> Vec<Request> {
        let (traffic, random) = (self.traffic, &mut self.random);
        let mut due = Vec::new();
        while self.next_ms <= sent_ms as f64 {
            self.next_ms -= 1000.0 * random.fraction().ln() / traffic.rate;
            let user = random.within(0..traffic.users);
            let opens_page = user < traffic.open_pages && !self.has_page.contains(&user);
            let path = random.pick(&PATHS);
            due.push((Client::User(user), if opens_page { "/" } else { path }));
        }
        if traffic.has_monitor && sent_ms.is_multiple_of(10_000) {
            due.push((Client::Monitor, "/"));
        }
        if let Some(status) = traffic.bot.filter(|_| sent_ms.is_multiple_of(1000)) {
            due.push((Client::Bot(status), "/search"));
        }
        if traffic.has_v2 && sent_ms.is_multiple_of(300) {
            due.push((Client::OfV2(random.within(0..50)), "/api/v2/cart"));
        }
        let request = |(client, path)| Request {
            client,
            path,
            sent_ms,
        };
        due.into_iter().map(request).collect()
    }

    pub(super) fn headers(&mut self, request: Request) -> Vec<(&'static str, String)> {
        let mut headers = vec![
            (":method", request.method().to_owned()),
            (":path", request.path.to_owned()),
            (":authority", self.host.clone()),
            match request.client {
                Client::User(user) => ("x-user-id", format!("user-{user}")),
                Client::OfV2(user) => ("x-user-id", format!("app-{user}")),
                Client::Bot(_) => ("x-user-id", "bot".to_owned()),
                Client::Monitor => ("user-agent", "curl/8.5.0".to_owned()),
            },
        ];
        if let Client::User(user) = request.client
            && user < self.traffic.open_pages
        {
            let mode = if self.has_page.insert(user) {
                "navigate"
            } else {
                "cors"
            };
            headers.push(("sec-fetch-mode", mode.to_owned()));
            if let Some(jar) = self.cookies.get(&user) {
                let pairs = jar.iter().map(|(name, value)| format!("{name}={value}"));
                headers.push(("cookie", Vec::from_iter(pairs).join("; ")));
            }
        }
        headers
    }

    pub(super) fn keep_cookie(&mut self, client: Client, set_cookie: &str) {
        let pair = set_cookie
            .split(';')
            .next()
            .and_then(|it| it.split_once('='));
        if let (Client::User(user), Some((name, value))) = (client, pair) {
            let jar = self.cookies.entry(user).or_default();
            jar.insert(name.to_owned(), value.to_owned());
        }
    }
}
