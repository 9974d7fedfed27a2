//! Kills the controller at every write to its store, before or after the write reached the disk, and while
//! the stable version applies a change. Everything is real except Envoy: two workers of the filter poll the
//! API and route writes. The test checks the rules: both versions never own writes at the same time, and no
//! change is lost or applied out of order. A forwarded write takes some time, also across the freeze and the
//! controller's end. Then it is sent to the log until the log accepts it. Writes that take longer than
//! `drain.settle` are not covered.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex as Shared};
use std::time::{Duration, Instant};

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::routing::post;
use axum::{Extension, Json, Router};
use ombre_delivery::testing::{self as policies, publish};
use ombre_engine::testing::fixture::parts;
use ombre_engine::{Engine, Handle};
use ombre_listen::Peer;
use ombre_plan::active::ActivePlan;
use ombre_plan::document::Kind;
use ombre_plan::headers::HeaderMap as Headers;
use ombre_plan::verdict::{HeaderEdit, Verdict};
use ombre_release::machine::PhaseName;
use ombre_runtime::clock::Clock;
use ombre_store::fault::Side;
use ombre_store::{HistoryQuery, Store};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use crate::api::{App, router};

const LONG: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(2);
const LATE: Duration = Duration::from_millis(25);
/// The time from forwarding a write to its entry in the log.
const WRITE_TIME: Duration = Duration::from_millis(20);
const SETTLE: &str = "150ms";
const LANES: usize = 4;
/// The number of changes in the log before the fail-back, besides those of the workers.
const LOADED: u64 = 40;

const EVIDENCE: &str = "evidence: { interval: 10ms, judge: 50ms, short: 1s }";
/// A service that comes before `shop` in order.
const OTHER: &str = "  - name: cart
    routes: [{ name: cart, path: /cart }]
    versions:
      - { name: v1, cluster: stable }
      - { name: v2, cluster: canary }
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 100 }
    degrade: { evidence: { interval: 10ms, judge: 50ms, short: 1s } }
";

/// When the controller is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kill {
    Write(usize, Side),
    Apply(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
enum Owner {
    Unknown,
    Candidate,
    None,
    Stable,
}

/// The next step of the script. It continues after the controller is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
enum Step {
    /// Another service fails back, and must stay so after every restart.
    Other,
    Load,
    FailBack,
    Arrive,
    Return,
    Done,
}

/// The state of both versions and the workers, and every broken rule.
struct World {
    step: Step,
    clock: u64,
    acknowledged: BTreeMap<String, u64>,
    /// The write that each worker forwarded to the candidate, until the log has it.
    in_progress: [Option<(String, u64)>; 2],
    /// On an overloaded machine it can exceed [`SETTLE`], and then the rules do not apply.
    slowest_write: Duration,
    stable: BTreeMap<String, u64>,
    owners: [Owner; 2],
    owners_of_other: [Owner; 2],
    written_by_stable: u64,
    applied: u64,
    kill_at_apply: Option<(u64, UnboundedSender<()>)>,
    wrong: Vec<String>,
}

struct Worker {
    number: usize,
    active: ActivePlan,
}

/// The parts that several rounds share: the server of the stable version.
struct Lane {
    world: Arc<Shared<World>>,
    applier: std::net::SocketAddr,
    _runtime: Runtime,
}

struct Round {
    dir: tempfile::TempDir,
    world: Arc<Shared<World>>,
    workers: [Arc<Mutex<Worker>>; 2],
    policy: String,
}

impl World {
    fn new() -> Self {
        Self {
            step: Step::Other,
            clock: 0,
            acknowledged: BTreeMap::new(),
            in_progress: [const { None }; 2],
            slowest_write: Duration::ZERO,
            stable: BTreeMap::new(),
            owners: [Owner::Unknown; 2],
            owners_of_other: [Owner::Unknown; 2],
            written_by_stable: 0,
            applied: 0,
            kill_at_apply: None,
            wrong: Vec::new(),
        }
    }

    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// The stable version applies a change of a client or of the log.
    fn take(&mut self, key: &str, ts: u64) {
        let before = self.stable.insert(key.to_owned(), ts);
        if before.is_some_and(|before| before > ts) {
            let error = format!("{key}: {ts} applied after {before:?}");
            self.wrong.push(error);
        }
    }

    /// A worker applied a decision about the other service.
    fn owned_of_other(&mut self, worker: usize, owner: Owner) {
        let before = std::mem::replace(&mut self.owners_of_other[worker], owner);
        if self.step > Step::Other && owner != Owner::Stable {
            let error = format!("worker {worker}, other service: {before:?}, now {owner:?}");
            self.wrong.push(error);
        }
    }

    /// A worker applied a decision. During the fail-back the owner changes in one direction only.
    fn owned(&mut self, worker: usize, owner: Owner) {
        let before = std::mem::replace(&mut self.owners[worker], owner);
        let both = [Owner::Candidate, Owner::Stable].map(|owner| self.owners.contains(&owner));
        if self.step < Step::Return && (both == [true, true] || owner < before) {
            let error = format!("worker {worker}: {before:?}, now {:?}", self.owners);
            self.wrong.push(error);
        }
    }

    fn write_to_stable(&mut self, key: &str) {
        for (key, ts) in &self.acknowledged {
            if self.stable.get(key) < Some(ts) {
                let error =
                    format!("{key}: {ts} is missing in the stable version, which owns writes");
                self.wrong.push(error);
            }
        }
        let ts = self.tick();
        self.take(key, ts);
        self.written_by_stable += 1;
    }
}

impl Worker {
    fn owner(&mut self, path: &str) -> Owner {
        let headers = [(":method", "POST"), (":path", path), ("x-user-id", "ann")];
        let headers = Headers::encode(&headers);
        match self.active.decide(Headers::new(&headers), || [0; 16]) {
            Verdict::Pass => Owner::Unknown,
            Verdict::Refuse(_) => Owner::None,
            Verdict::Route(mut routed) => {
                let mut cluster = Vec::new();
                routed.write(|edit| {
                    if let HeaderEdit::Set("x-ombre-cluster", value) = edit {
                        cluster = value.to_vec();
                    }
                });
                match cluster.as_slice() {
                    b"canary" => Owner::Candidate,
                    _ => Owner::Stable,
                }
            }
        }
    }
}

/// Sends a request to the API in this process.
async fn send(app: &Router, request: Request<Body>) -> (StatusCode, Vec<u8>) {
    let answer = app.clone().oneshot(request).await.unwrap();
    let status = answer.status();
    let body = to_bytes(answer.into_body(), usize::MAX).await;
    (status, body.unwrap().to_vec())
}

fn posted(path: &str, body: &Value) -> Request<Body> {
    let request = Request::post(path).header("content-type", "application/json");
    request.body(Body::from(body.to_string())).unwrap()
}

/// The long poll of a worker for one kind of document, like the filter's.
async fn poll(app: Router, worker: Arc<Mutex<Worker>>, world: Arc<Shared<World>>, kind: Kind) {
    loop {
        let request = {
            let worker = worker.lock().await;
            let policy = worker.active.policy_revision();
            let decisions = worker.active.decisions_revision();
            let after = match kind {
                Kind::Policy => policy,
                Kind::Decisions => decisions,
            };
            Request::post(format!("/v1/delivery/{}", kind.name()))
                .header("content-type", "application/json")
                .header("x-ombre-node", format!("envoy-{}", worker.number))
                .header("x-ombre-applied", format!("{policy}/{decisions}"))
                .body(Body::from(json!({ "after": after }).to_string()))
                .unwrap()
        };
        let (status, body) = send(&app, request).await;
        if status == StatusCode::OK {
            // One worker applies documents late, so that a freeze is not applied everywhere at once.
            let late = worker.lock().await.number as u32;
            sleep(LATE * late).await;
            let mut worker = worker.lock().await;
            // Decisions for a newer policy are applied together with it.
            let _ = worker.active.apply(&body);
            let owners = (worker.owner("/shop"), worker.owner("/cart"));
            let mut world = world.lock().unwrap();
            world.owned(worker.number, owners.0);
            world.owned_of_other(worker.number, owners.1);
        }
        sleep(PAUSE).await;
    }
}

/// A client that writes through one worker.
async fn write(app: Router, worker: Arc<Mutex<Worker>>, world: Arc<Shared<World>>) {
    let number = worker.lock().await.number;
    let mut begun = Instant::now();
    loop {
        let forwarded = world.lock().unwrap().in_progress[number].clone();
        if let Some(change) = forwarded {
            // The worker applies decisions meanwhile.
            sleep(WRITE_TIME).await;
            if log(&app, &world, &[change]).await {
                let mut world = world.lock().unwrap();
                world.in_progress[number] = None;
                world.slowest_write = world.slowest_write.max(begun.elapsed());
            }
        } else {
            let mut worker = worker.lock().await;
            let owner = worker.owner("/shop");
            let mut world = world.lock().unwrap();
            let key = format!("key-{}", world.clock % 7);
            match owner {
                Owner::Candidate if world.step < Step::Return => {
                    let ts = world.tick();
                    world.in_progress[number] = Some((key, ts));
                    begun = Instant::now();
                }
                Owner::Stable if world.step < Step::Return => world.write_to_stable(&key),
                _ => {}
            }
        }
        sleep(PAUSE).await;
    }
}

/// Posts changes to the log. Returns whether it accepted them.
async fn log(app: &Router, world: &Shared<World>, changes: &[(String, u64)]) -> bool {
    let changes = changes.iter();
    let batch: Vec<Value> = changes
        .clone()
        .map(|(pk, ts)| json!({ "src_ver": "v2", "dst_ver": "v1", "pk": pk, "payload": ts, "ts": ts }))
        .collect();
    let request = posted("/v1/services/shop/sync-log", &json!(batch));
    let taken = send(app, request).await.0 == StatusCode::OK;
    if taken {
        let known = &mut world.lock().unwrap().acknowledged;
        for (pk, ts) in changes {
            let newest = known.entry(pk.clone()).or_default();
            *newest = (*newest).max(*ts);
        }
    }
    taken
}

async fn command(app: &Router, service: &str, command: Value) {
    let body = json!({ "command": command, "actor": "ann", "reason": "because" });
    // A command without an answer is repeated if the phase still requires it.
    let path = format!("/v1/services/{service}/commands");
    send(app, posted(&path, &body)).await;
}

/// Runs the script to its end.
async fn operate(app: Router, world: Arc<Shared<World>>, releases: Handle) {
    loop {
        let phase_of = |service: &str| {
            let snapshot = releases.snapshot();
            let mut services = snapshot.services.iter();
            let view = services.find(|view| view.service == service);
            view.map(|view| view.phase)
        };
        let phase = phase_of("shop");
        let others = world.lock().unwrap().owners_of_other;
        let (step, owners, acknowledged, written) = {
            let world = world.lock().unwrap();
            let sizes = (world.acknowledged.len(), world.written_by_stable);
            (world.step, world.owners, sizes.0, sizes.1)
        };
        let next = match (step, phase) {
            (Step::Other, _) if phase_of("cart") == Some(PhaseName::FailedBack) => {
                (others == [Owner::Stable; 2]).then_some(Step::Load)
            }
            (Step::Other, Some(_)) => {
                command(&app, "cart", json!({ "rollback": { "force": false } })).await;
                None
            }
            (Step::Load, Some(_)) if owners == [Owner::Candidate; 2] => {
                let load: Vec<_> = (0..LOADED)
                    .map(|number| (format!("loaded-{number}"), world.lock().unwrap().tick()))
                    .collect();
                log(&app, &world, &load).await;
                log(&app, &world, &load).await;
                (acknowledged > 45).then_some(Step::FailBack)
            }
            (Step::FailBack, Some(PhaseName::FailedBack)) => Some(Step::Arrive),
            (Step::FailBack, Some(PhaseName::Stable)) => {
                command(&app, "shop", json!({ "rollback": { "force": false } })).await;
                None
            }
            (Step::Arrive, _) if owners == [Owner::Stable; 2] && written > 4 => Some(Step::Return),
            (Step::Return, Some(PhaseName::Stable)) => Some(Step::Done),
            (Step::Return, Some(_)) => {
                command(&app, "shop", json!("promote")).await;
                None
            }
            _ => None,
        };
        if let Some(next) = next {
            world.lock().unwrap().step = next;
        }
        if next == Some(Step::Done) {
            return;
        }
        sleep(PAUSE).await;
    }
}

impl Lane {
    fn new() -> Self {
        let runtime = Runtime::new().unwrap();
        let world = Arc::new(Shared::new(World::new()));
        let app = applier(Arc::clone(&world));
        let applier = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::spawn(async move { axum::serve(listener, app).await });
            address
        });
        Self {
            world,
            applier,
            _runtime: runtime,
        }
    }

    fn round(&self) -> Round {
        *self.world.lock().unwrap() = World::new();
        Round::new(self.applier, &self.world)
    }

    fn kill(&self, number: usize, kill: Kill) {
        let round = self.round();
        let done = || self.world.lock().unwrap().step == Step::Done;
        round.run(Some(kill));
        // In every third round the controller is killed again soon after its restart.
        let again = number
            .is_multiple_of(3)
            .then_some(Kill::Write(number / 3 % 4, Side::After));
        if let Some(again) = again.filter(|_| !done()) {
            round.run(Some(again));
        }
        if !done() {
            round.run(None);
        }
        round.check(&format!("round {number}, {kill:?}, {again:?}"));
    }
}

impl Round {
    fn new(applier: std::net::SocketAddr, world: &Arc<Shared<World>>) -> Self {
        let worker = |number| {
            Arc::new(Mutex::new(Worker {
                number,
                active: ActivePlan::default(),
            }))
        };
        Self {
            dir: tempfile::tempdir().unwrap(),
            world: Arc::clone(world),
            workers: [worker(0), worker(1)],
            policy: format!(
                "{}    verification: open\n    degrade: {{ sync_log: {{ apply_url: \"http://{applier}/apply\" }}, drain: {{ settle: {SETTLE} }}, {EVIDENCE} }}\n{OTHER}",
                policies::text("canary").replace("weight: 10", "weight: 100"),
            ),
        }
    }

    /// Runs the controller until the script ends or it is killed. Returns the number of writes to its store.
    fn run(&self, kill: Option<Kill>) -> usize {
        let runtime = Runtime::new().unwrap();
        let (killed, mut kills) = unbounded_channel();
        let (release, store) = runtime.block_on(async {
            let (parts, stored) = parts(self.dir.path(), Clock::start());
            let (store, publisher) = (Arc::clone(&parts.store), Arc::clone(&parts.publisher));
            let envoys = Arc::clone(&parts.envoys);
            publish(&publisher, &self.policy);
            let (mut engine, handle) = Engine::new(parts).unwrap();
            engine.restore(&stored.releases);
            let release = match kill {
                Some(Kill::Write(at, side)) => Some(store.faults().plan(at, side, killed.clone())),
                Some(Kill::Apply(at)) => {
                    self.world.lock().unwrap().kill_at_apply = Some((at, killed.clone()));
                    None
                }
                None => None,
            };
            let (stop, stopped) = watch::channel(false);
            let app = router(App {
                outcomes: Arc::default(),
                experiments: ombre_experiments::Experiments::new(&store, Default::default()),
                configurations: Default::default(),
                certificates: Arc::default(),
                sign_in: Arc::new(crate::api::SignIn::usual(&store)),
                store: Arc::clone(&store),
                publisher,
                envoys,
                releases: handle.clone(),
                access: Arc::default(),
                audit: Default::default(),
                metrics: Arc::default(),
                patience: LONG,
                loopback: true,
                started: Instant::now(),
                stop: stopped.clone(),
            });
            let app = app.layer(Extension(Peer::AdminSocket { uid: 0 }));
            let mut tasks = JoinSet::new();
            for worker in &self.workers {
                for kind in [Kind::Policy, Kind::Decisions] {
                    let (worker, world) = (Arc::clone(worker), Arc::clone(&self.world));
                    tasks.spawn(poll(app.clone(), worker, world, kind));
                }
                let (worker, world) = (Arc::clone(worker), Arc::clone(&self.world));
                tasks.spawn(write(app.clone(), worker, world));
            }
            let script = operate(app, Arc::clone(&self.world), handle);
            tokio::select! {
                () = engine.run(true, stopped) => panic!("the release loop ended"),
                _ = kills.recv() => {}
                ended = timeout(LONG, script) => {
                    let step = self.world.lock().unwrap().step;
                    ended.unwrap_or_else(|_| panic!("{kill:?}: stuck at {step:?}"));
                }
            }
            drop(stop);
            (release, store)
        });
        // Nothing reads from the store any more: now its thread may end.
        drop(release);
        runtime.shutdown_timeout(LONG);
        self.world.lock().unwrap().kill_at_apply = None;
        store.faults().written()
    }

    /// Checks the result of the script.
    fn check(&self, round: &str) {
        let world = self.world.lock().unwrap();
        assert!(
            world.wrong.is_empty(),
            "{round}, with writes of up to {:?} and a `drain.settle` of {SETTLE}: {:?}",
            world.slowest_write,
            world.wrong
        );
        for (key, ts) in &world.acknowledged {
            assert!(world.stable.get(key) >= Some(ts), "{round}: {key} is lost");
        }
        let store = Store::open(self.dir.path()).unwrap();
        assert_eq!(store.backlog("shop").unwrap().waiting, 0, "{round}");
        let query = HistoryQuery {
            kind: None,
            service: Some("shop".to_owned()),
            before: None,
            limit: 99,
        };
        let history = store.history(&query).unwrap();
        let moves: Vec<String> = history
            .iter()
            .rev()
            .filter(|entry| entry.kind == "transition")
            .map(|entry| {
                let of = |field: &str| entry.detail["transition"][field].to_string();
                format!(
                    "{} {} -> {} {}",
                    of("from"),
                    of("from_share"),
                    of("to"),
                    of("to_share")
                )
            })
            .collect();
        let expected = [
            r#""stable" 100 -> "freezing" 100"#,
            r#""freezing" 100 -> "draining" 100"#,
            r#""draining" 100 -> "preparing" 100"#,
            r#""preparing" 100 -> "failed_back" 0"#,
            r#""failed_back" 0 -> "verifying" 0"#,
            r#""verifying" 0 -> "ramping" 1"#,
        ];
        assert_eq!(moves.get(..6).unwrap(), expected, "{round}");
        assert_eq!(moves.len(), 12, "{round}: every transition once: {moves:?}");
    }
}

/// The server of the stable version, which applies the changes of the log.
fn applier(world: Arc<Shared<World>>) -> Router {
    let apply = async move |Json(change): Json<Value>| {
        let mut world = world.lock().unwrap();
        world.applied += 1;
        let due = world.kill_at_apply.take_if(|(at, _)| *at == 0);
        if let Some((_, killed)) = due {
            let _ = killed.send(());
        }
        if let Some((at, _)) = &mut world.kill_at_apply {
            *at -= 1;
        }
        world.take(
            change["pk"].as_str().unwrap(),
            change["ts"].as_u64().unwrap(),
        );
        StatusCode::OK
    };
    Router::new().route("/apply", post(apply))
}

/// The least number of rounds. `OMBRE_ROUNDS` changes it.
fn rounds() -> usize {
    let asked = std::env::var("OMBRE_ROUNDS").ok();
    asked.and_then(|asked| asked.parse().ok()).unwrap_or(100)
}

mod long {
    use super::*;

    #[test]
    fn controller_killed_at_any_write_loses_nothing() {
        let lane = Lane::new();
        let round = lane.round();
        let writes = round.run(None);
        round.check("without a kill");
        let of_write =
            (0..writes).flat_map(|at| [Side::Before, Side::After].map(|s| Kill::Write(at, s)));
        let of_apply = (0..LOADED).step_by(5).map(Kill::Apply);
        let points: Vec<Kill> = of_write.chain(of_apply).collect();
        let planned = rounds().max(points.len());
        let rounds = points.iter().copied().cycle().enumerate().take(planned);
        // Rounds run in parallel, because they mostly wait.
        std::thread::scope(|scope| {
            for first in 0..LANES {
                let rounds = rounds.clone().skip(first).step_by(LANES);
                scope.spawn(move || {
                    let lane = Lane::new();
                    for (round, kill) in rounds {
                        lane.kill(round, kill);
                    }
                });
            }
        });
        println!("{planned} rounds over {} points", points.len());
    }
}
