//! Draws the scenario of a seed. An undisturbed first job ramps until about 310 s, is watched until 430 s, and is home
//! by 520 s, so the drawn times fall into every stage.

pub mod database;
mod member;
mod production;

use super::random::Random;
use super::scenario::{
    Abort, Absence, ApiTraffic, Comeback, FIRST_BUILD, Fault, Job, JobKind, Onset, Scenario,
    Service, Setup, Slot, Symptom, Target, Traffic,
};

const FIRST_JOB: u64 = 10;
const OUTAGES: [Symptom; 6] = [
    Symptom::Dead,
    Symptom::Dead,
    Symptom::Hangs,
    Symptom::Errors(100),
    Symptom::Errors(75),
    Symptom::AllButRoot,
];
const DEFECTS: [Symptom; 8] = [
    Symptom::Checkout(500),
    Symptom::Checkout(500),
    Symptom::Checkout(404),
    Symptom::Checkout(403),
    Symptom::Errors(8),
    Symptom::Errors(30),
    Symptom::Slow(1500),
    Symptom::Slow(5000),
];

pub fn draw(seed: u64) -> Scenario {
    let mut scenario = draw_release(seed);
    production::extend(&mut scenario, &mut Random::new(seed, "production"));
    // A remainder, unlike a draw, leaves the seeds that tests name as they are.
    if seed % 12 == 11 {
        production::switch_off_machine(&mut scenario, &mut Random::new(seed, "machine"));
    }
    if seed % 12 == 10 || std::env::var_os("OMBRE_MEMBERS").is_some() {
        member::add(&mut scenario, &mut Random::new(seed, "member"));
    }
    if seed % 24 == 13 {
        database::add(&mut scenario, &mut Random::new(seed, "database"));
    }
    if seed % 24 == 20 || std::env::var_os("OMBRE_CAPS").is_some() {
        add_cap(&mut scenario, &mut Random::new(seed, "cap"));
    }
    scenario.setup = match seed % 24 {
        15 => Setup::NoDeadline,
        17 => Setup::Statistics,
        19 => Setup::SyncLog,
        _ => Setup::Init,
    };
    if scenario.setup == Setup::SyncLog {
        // A sync log excludes both.
        (scenario.is_group, scenario.without_failover) = (false, true);
    }
    scenario
}

fn add_cap(scenario: &mut Scenario, random: &mut Random) {
    scenario.cap = Some(random.pick(&[10, 10, 25]));
    scenario.is_group = false;
    for job in scenario.services.iter_mut().flat_map(|it| &mut it.jobs) {
        job.pull = job.pull.max(20);
        if random.chance(20) {
            job.fails_at = Some(Slot::Home);
        }
    }
}

/// Its jobs and their faults alone: with one Envoy worker, unlimited servers and no operator.
pub fn draw_release(seed: u64) -> Scenario {
    let random = &mut Random::new(seed, "scenario");
    let mut services = vec![shop(random)];
    if random.chance(16) {
        services.push(neighbour(random));
    }
    Scenario {
        seed,
        is_group: services.len() > 1 && random.chance(50),
        services,
        absence: random.chance(20).then(|| Absence {
            start: random.within(15..520),
            lasts: random.within(2..45),
            comeback: if random.chance(60) {
                Comeback::Restart
            } else {
                Comeback::Resume
            },
        }),
        ..Scenario::default()
    }
}

fn shop(random: &mut Random) -> Service {
    let (traffic, jobs) = (traffic(random), jobs(random));
    let mut faults = Vec::new();
    for job in jobs.iter().filter(|job| job.kind != JobKind::Undo) {
        faults.extend(random.chance(40).then(|| build_fault(job, random)));
    }
    for _ in 0..random.pick(&[0, 1, 1, 1, 2, 2]) {
        faults.push(incident(random));
    }
    // Home fails unnoticed, shortly before the next job needs it.
    if let Some(next) = jobs.get(1).filter(|_| random.chance(25)) {
        let start = next.start - random.within(1..20);
        faults.push(Fault::new(
            Target::Slot(Slot::Home),
            symptom(90, random),
            start,
        ));
    }
    // The idle home is out when the build shows a defect in its watch.
    if random.chance(6) {
        let start = random.within(295..350);
        faults.push(Fault::new(
            Target::Slot(Slot::Home),
            random.pick(&OUTAGES),
            start,
        ));
        faults.push(Fault::new(
            Target::Build("r2"),
            random.pick(&DEFECTS),
            start + 5,
        ));
    }
    if traffic.v2.is_some() && random.chance(50) {
        let (symptom, start) = (random.pick(&OUTAGES), random.within(0..500));
        faults.push(Fault::new(Target::Slot(Slot::V2), symptom, start).lasting(120));
    }
    Service::new("shop", traffic, &jobs, &faults)
}

fn neighbour(random: &mut Random) -> Service {
    let job = Job::new(JobKind::Normal, "r2", FIRST_JOB);
    let traffic = Traffic {
        rate: 6.0,
        ..Traffic::BUSY
    };
    let fault = random.chance(30).then(|| build_fault(&job, random));
    Service::new("stock", traffic, &[job], fault.as_slice())
}

fn traffic(random: &mut Random) -> Traffic {
    let (rate, users) = match random.chance(12) {
        true => (random.pick(&[0.1, 1.0, 6.0]), random.pick(&[1, 3, 8])),
        false => (
            random.pick(&[5.0, 5.0, 8.0, 8.0, 12.0, 18.0, 30.0]),
            random.pick(&[20, 60, 200, 5000]),
        ),
    };
    Traffic {
        rate,
        users,
        open_pages: users.min(200) * random.pick(&[0, 0, 1, 5]) / 10,
        patience: random.pick(&[3, 10, 60]),
        has_monitor: random.chance(40),
        bot: random.chance(20).then(|| random.pick(&[404, 500])),
        v2: random.chance(15).then_some(ApiTraffic::at(3.0)),
        ..Traffic::BUSY
    }
}

fn jobs(random: &mut Random) -> Vec<Job> {
    let kind = match random.chance(15) {
        true => JobKind::Urgent,
        false => JobKind::Normal,
    };
    let mut jobs = vec![Job::new(kind, "r2", FIRST_JOB)];
    let mut start = FIRST_JOB;
    for build in ["r3", "r4"]
        .into_iter()
        .take(random.pick(&[0, 0, 1, 1, 1, 2]))
    {
        start += random.pick(&[10, 280, 280]) + random.within(0..270);
        jobs.push(match random.within(0..10) {
            0 => Job::new(JobKind::Undo, FIRST_BUILD, start + 200),
            1..=5 => Job::new(JobKind::Urgent, build, start),
            _ => Job::new(JobKind::Normal, build, start),
        });
    }
    for job in &mut jobs {
        job.pull = random.pick(&[2, 2, 20, 70]);
        let abort = random.pick(&[Abort::Cancel, Abort::Kill]);
        job.abort = random
            .chance(15)
            .then(|| (abort, job.start + random.within(5..500)));
    }
    jobs
}

/// A new build is broken from its start, or breaks later.
fn build_fault(job: &Job, random: &mut Random) -> Fault {
    let start = match random.chance(50) {
        true => 0,
        false => job.start + random.within(30..460),
    };
    Fault::new(Target::Build(job.build), symptom(30, random), start)
}

fn incident(random: &mut Random) -> Fault {
    let target = random.pick(&[
        Target::Build(FIRST_BUILD),
        Target::Build(FIRST_BUILD),
        Target::Slot(Slot::Home),
        Target::Slot(Slot::Home),
        Target::Slot(Slot::Home),
        Target::Slot(Slot::Canary),
        Target::Shared,
    ]);
    if target == Target::Build(FIRST_BUILD) && random.chance(20) {
        return Fault::new(target, Symptom::Unreadable, 0);
    }
    let at_home_deployment = if target == Target::Slot(Slot::Canary) {
        4
    } else {
        1
    };
    let onset = match random.within(0..10) {
        tenth if tenth < at_home_deployment => Onset::HomeDeployment(random.within(0..40)),
        1..=2 => Onset::At(0),
        3..=4 => Onset::At(random.within(12..60)),
        5..=6 => Onset::At(random.within(280..400)),
        _ => Onset::At(random.within(0..560)),
    };
    let ends = random.chance(if target == Target::Shared { 90 } else { 45 });
    Fault {
        target,
        symptom: symptom(75, random),
        onset,
        lasts: ends.then(|| random.pick(&[4, 20, 20, 60, 150])),
        period: None,
    }
}

fn symptom(outage_percent: u64, random: &mut Random) -> Symptom {
    match random.chance(outage_percent) {
        true => random.pick(&OUTAGES),
        false => random.pick(&DEFECTS),
    }
}
