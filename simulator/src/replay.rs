//! Plays a scenario in real time, with the real Envoy, `ombre init`, `ombre serve` and `ombre release`. The clients and
//! the upstreams are the simulation's, behind sockets.

use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ombre_tests::client::{Ask, ask};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::standing::{Gateway, GatewaySettings, ServiceSettings};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::application::{Headers, Response};
use super::clients::Clients;
use super::pipeline::KILLED;
use super::request::{API_READ, Client, PATHS, Request};
use super::scenario::{Abort, Job, JobKind, Scenario, Service, Slot};
use super::upstreams::{Reply, Upstreams};
use super::world::{self, STEP_MS};

/// The exit codes of the jobs, and the number of requests that users have lost.
type Outcome = (Vec<u8>, usize);

struct Site {
    service: Service,
    start: Instant,
    clients: Mutex<Clients>,
    upstreams: Mutex<Upstreams>,
    lost: Mutex<usize>,
}

/// The outcomes of a scenario with one service and a controller that stays up: simulated, and real.
fn compare(scenario: &Scenario) -> [Outcome; 2] {
    let simulate = |scenario: &Scenario| world::play(scenario).services.remove(0);
    let (real, duration) = replay(scenario, simulate(scenario).seconds.len() as u64);
    // A real job that ends later may reach a further fault, so both count their losses over the same time.
    let simulated = simulate(&Scenario {
        duration,
        ..scenario.clone()
    });
    let outcomes = [(simulated.exit_codes(), simulated.lost()), real];
    println!(
        "seed {}: simulated {:?}, real {:?}\n{scenario}",
        scenario.seed, outcomes[0], outcomes[1]
    );
    outcomes
}

/// Also returns how many seconds it has taken.
#[tokio::main(flavor = "current_thread")]
async fn replay(scenario: &Scenario, least_seconds: u64) -> (Outcome, u64) {
    let service = &scenario.services[0];
    let mut settings =
        GatewaySettings::new([ServiceSettings::new(&service.name).with_degrade_to()]);
    settings.workers = 1;
    let gateway = Gateway::start(settings).await.unwrap();
    let site = Arc::new(Site {
        service: service.clone(),
        start: Instant::now(),
        clients: Clients::new(service, scenario.seed).into(),
        upstreams: Upstreams::new(service, scenario.seed).into(),
        lost: Mutex::default(),
    });
    let stubs = gateway.service(&service.name).unwrap();
    for (slot, stub) in [
        (Slot::Home, &stubs.stable),
        (Slot::Canary, &stubs.canary),
        (Slot::V2, &stubs.v2),
    ] {
        stub.close();
        let bind = async || Ok(TcpListener::bind(stub.address()).await?);
        let listener = eventually(SOON, "the port is free", bind).await.unwrap();
        tokio::spawn(Arc::clone(&site).serve(slot, listener));
    }
    tokio::spawn(Arc::clone(&site).send_requests(gateway.envoy.address()));
    let exit_codes = join_all(service.jobs.iter().map(|job| site.run(*job, &gateway))).await;
    sleep_until(site.second(least_seconds)).await;
    let history = gateway
        .ombre(&format!("why {} --limit 60", service.name))
        .await;
    println!("history of seed {}:\n{}", scenario.seed, history.unwrap());
    ((exit_codes, *site.lost.lock()), site.now_ms() / 1000)
}

impl Site {
    fn second(&self, second: u64) -> Instant {
        self.start + Duration::from_secs(second)
    }

    fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    /// The deploy command appends a line to a file when it starts, and another one when it has pulled its image.
    async fn run(&self, job: Job, gateway: &Gateway) -> u8 {
        sleep_until(self.second(job.start)).await;
        let (name, log) = (&self.service.name, tempfile::NamedTempFile::new().unwrap());
        let mut command = gateway
            .controller
            .cli(&["release", name, "--build", job.build])
            .unwrap();
        command.args(match job.kind {
            JobKind::Normal => None,
            JobKind::Urgent => Some("--urgent"),
            JobKind::Undo => Some("--undo"),
        });
        let deploy = format!(
            "exec >>$0; echo begin $OMBRE_SLOT; sleep {}; echo restart $OMBRE_SLOT; sleep 0.2",
            job.pull
        );
        command.args(["--", "sh", "-c", &deploy]).arg(log.path());
        let mut child = command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let (mut abort, mut seen) = (job.abort, 0);
        while child.try_wait().unwrap().is_none() {
            sleep(Duration::from_millis(STEP_MS)).await;
            for line in std::fs::read_to_string(log.path())
                .unwrap()
                .lines()
                .skip(seen)
            {
                seen += 1;
                self.follow_deployment(job, line);
            }
            match abort.take_if(|(_, at)| Instant::now() >= self.second(*at)) {
                Some((Abort::Kill, _)) => child.kill().unwrap(),
                Some((Abort::Cancel, _)) => drop(
                    gateway
                        .ombre(&format!("release {name} --cancel --build {}", job.build))
                        .await,
                ),
                None => {}
            }
        }
        child
            .wait()
            .unwrap()
            .code()
            .map_or(KILLED, |code| code as u8)
    }

    fn follow_deployment(&self, job: Job, line: &str) {
        let mut upstreams = self.upstreams.lock();
        match line.split_once(' ').unwrap() {
            ("begin", slot) => upstreams.begin_deployment(Slot::named(slot), self.now_ms()),
            (_, slot) => upstreams.restart(Slot::named(slot), job.build, self.now_ms()),
        }
    }

    async fn send_requests(self: Arc<Self>, envoy: SocketAddr) {
        for now in (0..).step_by(STEP_MS as usize) {
            sleep_until(self.start + Duration::from_millis(now)).await;
            for request in self.clients.lock().requests(now) {
                tokio::spawn(Arc::clone(&self).send(request, envoy));
            }
        }
    }

    async fn send(self: Arc<Self>, request: Request, envoy: SocketAddr) {
        let headers = self.clients.lock().headers(&mut { request });
        let value = |name| &headers.iter().find(|it| it.0 == name).unwrap().1;
        let mut sent = Ask::new(value(":method"), value(":path")).host(&self.service.name);
        for (name, value) in headers.iter().filter(|(name, _)| !name.starts_with(':')) {
            sent = sent.header(name, value);
        }
        let patience = Duration::from_secs(self.service.traffic.patience);
        let answer = timeout(patience, ask(envoy, &sent))
            .await
            .ok()
            .and_then(Result::ok);
        for cookie in answer.iter().flat_map(|it| it.all("set-cookie")) {
            self.clients.lock().keep_cookie(request.client, cookie);
        }
        if matches!(request.client, Client::User(_)) && answer.is_none_or(|it| it.status != 200) {
            *self.lost.lock() += 1;
        }
    }

    async fn serve(self: Arc<Self>, slot: Slot, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&self).answer(slot, stream));
        }
    }

    /// A dead slot keeps its port, so that no other test takes it, and closes each connection without an answer.
    async fn answer(self: Arc<Self>, slot: Slot, stream: TcpStream) -> Option<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut head).await.ok()? > "\r\n".len() {}
        let target = head.split(' ').nth(1)?;
        let bot = self
            .service
            .traffic
            .bot
            .filter(|_| head.contains("x-user-id: bot"));
        let path = PATHS
            .into_iter()
            .find(|it| *it == target)
            .unwrap_or(API_READ);
        let request = Request::new(
            bot.map_or(Client::Monitor, Client::Bot),
            path,
            self.now_ms(),
        );
        let headers = || parse_head(&head);
        let (reply, response) = self.upstreams.lock().respond(slot, request, headers, None);
        match reply {
            Reply::Refused | Reply::ConnectTimeout => None,
            Reply::Never => stream.read_line(&mut head).await.ok().map(drop),
            Reply::Status { code, after } | Reply::Overloaded { code, after } => {
                sleep(Duration::from_millis(after)).await;
                let response = response.unwrap_or_else(|| Response::page(code));
                stream.write_all(&encode(&response)).await.ok()
            }
        }
    }
}

fn parse_head(head: &str) -> Headers {
    let mut lines = head.lines();
    let start = [":method", ":path"].into_iter();
    let start = start.zip(lines.next().unwrap().split(' '));
    let headers = start.chain(lines.filter_map(|line| line.split_once(": ")));
    headers
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn encode(response: &Response) -> Vec<u8> {
    let mut head = format!("HTTP/1.1 {} \r\n", response.status);
    for (name, value) in &response.headers {
        head += &format!("{name}: {value}\r\n");
    }
    let length = response.body.len();
    head += &format!("connection: close\r\ncontent-length: {length}\r\n\r\n");
    [head.as_bytes(), &response.body].concat()
}

mod long {
    use super::*;
    use crate::tests::seeds;
    use crate::{cases, generator};

    fn agrees(scenario: &Scenario) {
        let [(expected, simulated), (exit_codes, lost)] = compare(scenario);
        assert_eq!(exit_codes, expected);
        assert!(lost <= simulated * 3 / 2 + 50, "{lost} requests were lost");
    }

    #[test]
    fn restart_of_home_excuses_no_broken_build() {
        agrees(&cases::restart_of_home_beside_a_broken_build(0));
    }

    #[test]
    fn failing_build_keeps_no_pins() {
        agrees(&cases::open_pages_on_a_dead_home());
    }

    #[test]
    fn hotfix_ramps_on_a_home_that_fails() {
        agrees(&cases::hotfix_beside_a_dead_idle_home());
    }

    /// Replays the first ten seeds in which users lose requests, and that end within twelve minutes. No seed draws JSON,
    /// so a written case joins them.
    #[test]
    #[ignore = "`bench/run replay` runs it"]
    fn drawn_incidents_end_alike() {
        let scenarios = seeds()
            .map(generator::draw_release)
            .filter(|it| it.services.len() == 1 && it.absence.is_none());
        let incidents = scenarios.filter(|scenario| {
            let simulated = world::play(scenario).services.remove(0);
            simulated.lost() > 0 && simulated.seconds.len() <= 720
        });
        std::thread::scope(|scope| {
            for scenario in incidents
                .take(10)
                .chain([cases::renamed_field_and_its_fix()])
            {
                scope.spawn(move || agrees(&scenario));
            }
        });
    }
}
