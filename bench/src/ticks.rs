//! Measures how long the evidence of one service can keep the release loop from the others. The Envoys that report it are
//! simulated.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ombre_plan::json::{Structure, StructureReader};
use ombre_plan::outcomes::{
    Batch, Content, Ending, Fingerprint, Latency, Outcome, OutcomeDetails, Payload, SampledBody,
    Sampler, Shape, TallyKind,
};
use ombre_tests::controller::Controller;
use ombre_tests::simulated::SimulatedEnvoy;
use ombre_tests::stack::{Setup, Stack};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{cpu, report};

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: api, path: "/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50, ramp: manual }
    degrade: { json: true }
"#;
/// Each reports twice a second. Their largest reports have all the bodies that a tick takes.
const ENVOYS: u64 = 4;
/// The most labels and bodies of a report. Sixteen users at each label fill its cells.
const LABELS: u64 = 255;
const BODIES: u64 = 256;
const USERS_PER_LABEL: u64 = 16;
/// The labels change every second, until the table of endpoints is full.
const ENDPOINTS: u64 = 4 * LABELS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum World {
    /// Five endpoints answer each user with 50 keys out of 10,000, at 40 requests/s.
    Maps,
    /// The others send the largest reports, and say how the candidate differs at every endpoint.
    Equal,
    LostFields,
    OtherContent,
    Slower,
    NotFound,
}

/// The traffic of one Envoy.
struct Traffic {
    world: World,
    random: u64,
    reports: u64,
    sampler: Sampler,
    /// The stable build's and the candidate's.
    structures: Arc<[Vec<Structure>; 2]>,
}

/// Measures each world for this time.
pub(crate) async fn measure(time: Duration) -> Result<()> {
    use World::{Equal, LostFields, Maps, NotFound, OtherContent, Slower};

    let mut text = "| evidence | mean tick, ms | longest tick, ms | all CPU for one tick, ms | phase |\n| --- | --- | --- | --- | --- |\n".to_owned();
    let mut all = Vec::new();
    for world in [Maps, Equal, LostFields, OtherContent, Slower, NotFound] {
        let setup = Setup::new(POLICY).admin(String::new());
        let measured = setup.run(async |stack| measure_one(stack, world, time).await);
        let ([mean, longest, cpu], phase) = measured.await?;
        writeln!(
            text,
            "| {world:?} | {mean:.1} | {longest:.1} | {cpu:.1} | {phase} |"
        )?;
        all.push(json!({ "evidence": format!("{world:?}"), "mean": mean, "longest": longest, "cpu": cpu }));
    }
    print!("{text}");
    report::write("ticks", &text, &Value::Array(all))
}

/// The times in milliseconds, and the phase in which the release ends up.
async fn measure_one(
    stack: &mut Stack,
    world: World,
    time: Duration,
) -> Result<([f64; 3], String)> {
    let (pid, socket) = (
        stack.controller.process().id(),
        stack.controller.local_socket(),
    );
    let structures = Arc::new([false, true].map(|it| world.structures(it)));
    let mut envoys = Vec::from_iter((1..=ENVOYS).map(|number| {
        let mut traffic = Traffic {
            world,
            random: number << 32,
            reports: 0,
            sampler: Sampler::default(),
            structures: Arc::clone(&structures),
        };
        SimulatedEnvoy::sending(&socket, &format!("simulated-{number}"), move || {
            traffic.report()
        })
    }));
    let (first, used, begun) = (
        ticks(&stack.controller).await?,
        cpu::of(pid)?,
        Instant::now(),
    );
    let (mut last, mut longest) = (first, 0.0_f64);
    while begun.elapsed() < time {
        sleep(Duration::from_millis(400)).await;
        let now = ticks(&stack.controller).await?;
        // Early ticks may come between two readings, which makes this an upper bound.
        longest = longest.max(now.0 - last.0);
        last = now;
    }
    for envoy in &mut envoys {
        envoy.check().await?;
    }
    let used = cpu::of(pid)?.saturating_sub(used).as_secs_f64();
    let count = last.1 - first.1;
    let release = stack.controller.json("/v1/services/shop").await?;
    let seconds = [(last.0 - first.0) / count, longest, used / count];
    let phase = release.get("phase").and_then(Value::as_str);
    let phase = phase.context("the release has no phase")?;
    Ok((seconds.map(|it| it * 1e3), phase.to_owned()))
}

/// The seconds of all ticks so far, and their number.
async fn ticks(controller: &Controller) -> Result<(f64, f64)> {
    let (_, page) = controller.text("/metrics").await?;
    Ok((tick_metric(&page, "sum")?, tick_metric(&page, "count")?))
}

/// The series of `ombre_tick_seconds` with this suffix.
pub(crate) fn tick_metric(page: &str, suffix: &str) -> Result<f64> {
    let mut lines = page
        .lines()
        .filter_map(|line| line.strip_prefix("ombre_tick_seconds_"));
    let found = lines.find_map(|line| line.strip_prefix(suffix)?.trim().parse().ok());
    found.with_context(|| format!("the ticks have no {suffix}"))
}

impl World {
    /// The largest bodies have the most paths, of which a different quarter is null in each.
    fn structures(self, is_candidate: bool) -> Vec<Structure> {
        let mut random = 0;
        let mut body = || match self {
            Self::Maps => Value::from_iter((0..50).map(|_| (word(draw(&mut random) % 10_000), 1))),
            _ => Value::from_iter((1..Structure::MOST_FIELDS as u64).map(|key| {
                let is_lost = is_candidate && self == Self::LostFields && key % 2 == 0;
                let value = (!draw(&mut random).is_multiple_of(4)).then_some(1);
                (word(key + 1000 * u64::from(is_lost)), value)
            })),
        };
        Vec::from_iter((0..1000).filter_map(|_| {
            let mut reader = StructureReader::new(Arc::default());
            reader.read(body().to_string().as_bytes());
            reader.conclude()
        }))
    }
}

impl Traffic {
    fn report(&mut self) -> Batch {
        let mut batch = Batch::default();
        let (labels, users, bodies) = match self.world {
            World::Maps => (0..5, 1, 5),
            _ => {
                let first = self.reports / 2 * LABELS % ENDPOINTS;
                (first..first + LABELS, 2 * USERS_PER_LABEL, BODIES)
            }
        };
        self.reports += 1;
        for endpoint in labels {
            (0..users).for_each(|_| self.add_request(&mut batch, endpoint));
        }
        // Few endpoints have the most responses each.
        (0..bodies).for_each(|number| self.add_body(&mut batch, number % 5));
        batch
    }

    /// Draws a user, and whether it has the candidate.
    fn visit(&mut self, endpoint: u64) -> (Fingerprint, bool) {
        let path = format!("/{}/{}", word(endpoint % 40), word(endpoint));
        self.sampler.locate(b"GET", path.as_bytes(), false);
        let mut user = draw(&mut self.random) % 50_000;
        let is_candidate = user.is_multiple_of(2);
        (Fingerprint::new(draw(&mut user)), is_candidate)
    }

    fn add_request(&mut self, batch: &mut Batch, endpoint: u64) {
        let (user, is_candidate) = self.visit(endpoint);
        let differs = |world| is_candidate && self.world == world;
        let micros = if differs(World::Slower) {
            200_000
        } else {
            5000
        };
        let (ending, content, bytes) = match self.world {
            _ if differs(World::NotFound) => (Ending::NotFound, Content::Json, 0),
            _ if differs(World::OtherContent) => (Ending::Ok, Content::Html, 100),
            _ => (Ending::Ok, Content::Json, 4000),
        };
        let mut outcome = Outcome {
            route: "api",
            decided: true,
            unit: Some(user),
            ending,
            latency: Some(Latency::new(
                micros + draw(&mut self.random) % 45_000,
                800_000,
            )),
        };
        let details = OutcomeDetails {
            minted: false,
            shape: (ending == Ending::Ok).then(|| Shape::new(content, false, bytes)),
        };
        batch.add_detailed(
            TallyKind::Requests,
            ("shop", version(is_candidate), 0),
            &outcome,
            details,
        );
        outcome.route = self.sampler.label("api", ending);
        batch.add_detailed(
            TallyKind::Sample,
            ("shop", version(is_candidate), 0),
            &outcome,
            details,
        );
    }

    fn add_body(&mut self, batch: &mut Batch, endpoint: u64) {
        let (user, is_candidate) = self.visit(endpoint);
        let [stable, candidate] = &*self.structures;
        let all = if is_candidate { candidate } else { stable };
        let mut body = SampledBody::default();
        "shop".clone_into(&mut body.service);
        version(is_candidate).clone_into(&mut body.version);
        self.sampler.endpoint().clone_into(&mut body.endpoint);
        body.user = user.get();
        let structure = all.get(user.get() as usize % all.len().max(1)).cloned();
        body.payload = structure.map_or(Payload::Unread, Payload::Json);
        batch.add_body(body);
    }
}

const fn version(is_candidate: bool) -> &'static str {
    if is_candidate { "v2" } else { "v1" }
}

/// A word that looks like neither an ID nor a file.
fn word(number: u64) -> String {
    let letters = (0..4).map(|at| char::from(b'b' + (number >> (4 * at) & 15) as u8));
    letters.flat_map(|letter| [letter, 'a']).collect()
}

fn draw(state: &mut u64) -> u64 {
    *state = state.wrapping_add(1);
    xxhash_rust::xxh64::xxh64(&state.to_le_bytes(), 0)
}
