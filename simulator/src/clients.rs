//! The clients of one service: what they ask for, and the cookies that their browsers keep.

use std::collections::{BTreeMap, BTreeSet};

use super::application::{Application, Call, Visit};
use super::random::Random;
use super::request::{API_READ, API_WRITE, Client, KEYSTROKE_MS, LONG_POLL, PATHS, Request};
use super::scenario::{ApiTraffic, MEMBER, Service, Traffic};

pub struct Clients {
    /// The service that they call, and whether they ask it for v2.
    host: String,
    asks_for_v2: bool,
    traffic: Traffic,
    application: Option<Application>,
    visits: u64,
    random: Random,
    next_ms: f64,
    api_random: Random,
    next_api_ms: f64,
    /// Each with the time at which it is due.
    retries: Vec<Request>,
    has_page: BTreeSet<u64>,
    cookies: BTreeMap<u64, BTreeMap<String, String>>,
}

impl Clients {
    pub fn new(service: &Service, seed: u64) -> Self {
        Self {
            host: service.name.trim_end_matches("-v2").to_owned(),
            asks_for_v2: service.name == MEMBER,
            traffic: service.traffic,
            application: service.application.clone(),
            visits: 0,
            random: Random::new(seed, &service.name),
            next_ms: 1.0 / service.traffic.rate,
            api_random: Random::new(seed, "api"),
            next_api_ms: 1.0,
            retries: Vec::new(),
            has_page: BTreeSet::new(),
            cookies: BTreeMap::new(),
        }
    }

    /// The requests that are due. Call it every 100 ms.
    pub fn requests(&mut self, sent_ms: u64) -> Vec<Request> {
        let (traffic, random) = (self.traffic, &mut self.random);
        let mut due = Vec::new();
        while self.next_ms <= sent_ms as f64 {
            self.next_ms -= 1000.0 * random.fraction().ln() / traffic.rate_at(sent_ms / 1000);
            let user = random.within(0..traffic.users);
            let opens_page = user < traffic.open_pages && !self.has_page.contains(&user);
            let path = random.pick(&PATHS);
            self.visits += 1;
            let visit = (self.application.is_some() && !opens_page).then_some(self.visits);
            let path = if opens_page { "/" } else { path };
            due.push((Client::User(user), path, visit));
        }
        if traffic.has_monitor && sent_ms.is_multiple_of(10_000) {
            due.push((Client::Monitor, "/", None));
        }
        if let Some(status) = traffic.bot.filter(|_| sent_ms.is_multiple_of(1000)) {
            due.push((Client::Bot(status), "/search", None));
        }
        let mut requests = Vec::from_iter(due.into_iter().map(|(client, path, visit)| Request {
            visit,
            patience_ms: traffic.patience * 1000,
            ..Request::new(client, path, sent_ms)
        }));
        while let Some(api) = traffic.v2.filter(|_| self.next_api_ms <= sent_ms as f64) {
            self.next_api_ms -= 1000.0 * self.api_random.fraction().ln() / api.rate;
            // Requests of one step must not always queue behind those of the other version.
            let position = self.api_random.within(0..requests.len() as u64 + 1);
            requests.insert(position as usize, self.api_request(api, sent_ms));
        }
        let retries = self.retries.extract_if(.., |it| it.sent_ms <= sent_ms);
        requests.extend(retries.map(|it| Request { sent_ms, ..it }));
        requests
    }

    /// Notes a request that fails at this time.
    pub fn fail(&mut self, request: Request, ended_ms: u64) {
        let is_user = matches!(request.client, Client::User(_) | Client::OfV2(_));
        if self.traffic.retries && is_user && !request.is_retry {
            self.retries.push(Request {
                sent_ms: ended_ms + 500,
                is_retry: true,
                ..request
            });
        }
    }

    fn api_request(&mut self, api: ApiTraffic, sent_ms: u64) -> Request {
        if api
            .silence
            .is_some_and(|(from, to)| (from..to).contains(&(sent_ms / 1000)))
        {
            return Request::new(Client::HealthCheck, API_READ, sent_ms);
        }
        let random = &mut self.api_random;
        let user = if random.chance(api.dominant) {
            0
        } else {
            random.within(0..api.users)
        };
        if random.chance(api.long_polls) {
            return Request::new(Client::OfV2(user), LONG_POLL, sent_ms);
        }
        let path = if random.chance(api.writes) {
            API_WRITE
        } else {
            API_READ
        };
        let cancels = api.cancels_from.is_some_and(|it| sent_ms >= it * 1000) && random.chance(25);
        Request {
            patience_ms: if cancels {
                KEYSTROKE_MS
            } else {
                self.traffic.patience * 1000
            },
            ..Request::new(Client::OfV2(user), path, sent_ms)
        }
    }

    /// Changes the users' requests per second from now on.
    pub fn set_rate(&mut self, rate: f64, now_ms: u64) {
        if rate != self.traffic.rate {
            self.traffic.rate = rate;
            self.next_ms = now_ms as f64 - 1000.0 * self.random.fraction().ln() / rate;
        }
    }

    /// The headers of a request. An application may also give it another sender.
    pub fn headers(&mut self, request: &mut Request) -> Vec<(&'static str, String)> {
        let call = self.call(*request);
        if let Some(sender) = call.sender {
            request.client = sender.client;
            request.envoy = sender.envoy.unwrap_or(request.envoy);
            request.patience_ms = sender.patience_ms;
        }
        let mut headers = vec![
            (":method", call.method.to_owned()),
            (":path", call.path),
            (":authority", call.host.unwrap_or(&self.host).to_owned()),
        ];
        if !call.is_anonymous {
            headers.push(match request.client {
                Client::User(user) => ("x-user-id", format!("user-{user}")),
                Client::OfV2(user) => ("x-user-id", format!("app-{user}")),
                Client::Bot(_) => ("x-user-id", "bot".to_owned()),
                Client::Monitor => ("user-agent", "curl/8.5.0".to_owned()),
                Client::HealthCheck => ("user-agent", "kube-probe/1.30".to_owned()),
            });
        }
        headers.extend(call.headers);
        if self.asks_for_v2 {
            headers.push(("accept", "application/vnd.api.v2+json".to_owned()));
        }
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

    fn call(&self, request: Request) -> Call {
        match (&self.application, request.client, request.visit) {
            (Some(application), Client::User(user), Some(number)) => {
                application.call(Visit { user, number })
            }
            _ => Call::new(request.method(), request.path),
        }
    }

    pub fn keep_cookie(&mut self, client: Client, set_cookie: &str) {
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
