//! Adds what production has to a drawn release: several Envoys, servers that fill up, failovers and operators.

use ombre_release::machine::Command;

use crate::random::Random;
use crate::scenario::{
    ApiTraffic, ColdStart, Comeback, Connections, Fault, Fleet, Job, JobKind, Machine, Overload,
    Peak, Pool, Scenario, Servers, Service, Slot, Symptom, Target,
};

pub(crate) fn extend(scenario: &mut Scenario, random: &mut Random) {
    scenario.fleet = fleet(random);
    let is_alone = scenario.services.len() == 1;
    let shop = &mut scenario.services[0];
    shop.traffic.retries = random.chance(10);
    if shop.traffic.users >= 20 {
        match random.within(0..100) {
            0..14 => scenario.duration = add_failover(shop, random),
            14..22 => add_cold_start(shop, random),
            22..25 => shrink_canary(shop, random),
            _ => {}
        }
    }
    if is_alone && !shop.jobs.is_empty() {
        add_operations(shop, random);
    }
    if let Some(absence) = scenario.absence.as_mut().filter(|_| random.chance(15)) {
        let backup = random.within(1..absence.start);
        absence.comeback = random.pick(&[Comeback::Reinstall, Comeback::Restore(backup)]);
    }
}

/// Takes a host of both slots away, or all hosts of one Envoy.
pub(crate) fn switch_off_machine(scenario: &mut Scenario, random: &mut Random) {
    let machines = random.pick(&[4, 8, 12]);
    let machine = random.pick(&[Machine::BehindFirstEnvoy, Machine::OneOf(machines)]);
    if machine == Machine::BehindFirstEnvoy {
        scenario.fleet = Fleet {
            envoys: machines as usize,
            workers: 1,
        };
    }
    let connections = random.pick(&[Connections::Refused, Connections::TimeOut]);
    let start = random.pick(&[0, 0, 1]) * random.within(12..500);
    let fault = Fault::new(Target::Shared, Symptom::Off(machine, connections), start);
    // The services of a group have no rescue.
    scenario.is_group = false;
    scenario.services[0].faults.push(fault);
}

/// Large fleets are rare, because they take long to simulate.
fn fleet(random: &mut Random) -> Fleet {
    let (envoys, workers) = match random.within(0..200) {
        0 => (50, 16),
        1..4 => (12, 8),
        4..24 => (4, 4),
        24..60 => (2, 2),
        _ => (1, 1),
    };
    Fleet { envoys, workers }
}

/// Servers that the users fill to this fraction at their peak.
fn servers(shop: &Service, utilization: f64, random: &mut Random) -> Servers {
    let capacity = shop.traffic.highest_rate() / utilization;
    let pool = Pool {
        hosts: (capacity / 30.0).ceil() as usize,
        workers: 3,
        overload: random.pick(&[
            Overload::Queue,
            Overload::Queue,
            Overload::Shed(503),
            Overload::Shed(429),
        ]),
    };
    Servers::limited(pool, capacity)
}

/// v2 fails, and home has room for some of its requests. Returns the end of the ten minutes that follow.
fn add_failover(shop: &mut Service, random: &mut Random) -> u64 {
    let start = random.within(40..160);
    // Most failovers happen between releases.
    if random.chance(65) {
        shop.jobs.clear();
        shop.faults.retain(|it| it.lasts.is_some());
    }
    shop.traffic.peak = random.chance(25).then(|| Peak {
        start: start + random.within(0..300),
        lasts: 120,
        factor: 2.0,
    });
    shop.traffic.v2 = Some(ApiTraffic {
        writes: random.pick(&[20, 20, 20, 100]),
        long_polls: random.pick(&[0, 0, 0, 0, 50]),
        dominant: random.pick(&[0, 0, 0, 0, 0, 70]),
        cancels_from: random.chance(15).then(|| random.within(0..300)),
        ..ApiTraffic::at(shop.traffic.rate * random.pick(&[0.5, 1.0, 2.0, 2.5, 4.0]))
    });
    shop.servers = servers(shop, random.pick(&[0.3, 0.5, 0.7, 0.83]), random);
    let symptom = random.pick(&[
        Symptom::Dead,
        Symptom::Dead,
        Symptom::Hangs,
        Symptom::Errors(100),
        Symptom::Errors(25),
        Symptom::Slow(1500),
    ]);
    shop.faults.push(
        Fault::new(Target::Slot(Slot::V2), symptom, start)
            .lasting(random.pick(&[8, 120, 600, 600])),
    );
    let home = Target::Slot(Slot::Home);
    shop.faults.extend(match random.within(0..10) {
        0 => Some(Fault::new(home, Symptom::BadHost, random.within(0..300))),
        1 => Some(Fault::new(home, Symptom::Errors(20), start + random.within(5..100)).lasting(3)),
        2 | 3 => Some(Fault::new(Target::Build("r2"), Symptom::Api(500), 0)),
        _ => None,
    });
    start + 600
}

fn add_cold_start(shop: &mut Service, random: &mut Random) {
    shop.servers = servers(shop, 0.4, random);
    shop.servers.cold_start = Some(random.pick(&[
        ColdStart::StaleConnections(4),
        ColdStart::StaleConnections(16),
        ColdStart::EmptyCache,
        ColdStart::ScaledDown,
    ]));
    // Only a fault in the watch sends users to the idle home.
    if random.chance(50) {
        shop.faults.push(Fault::new(
            Target::Build("r2"),
            random.pick(&super::DEFECTS),
            random.within(320..380),
        ));
    }
}

fn shrink_canary(shop: &mut Service, random: &mut Random) {
    shop.servers = servers(shop, 0.5, random);
    shop.servers.pools[Slot::Canary as usize]
        .as_mut()
        .unwrap()
        .workers = 1;
}

fn add_operations(shop: &mut Service, random: &mut Random) {
    let at = random.within(20..400);
    match random.within(0..100) {
        0..3 => shop.commands.push((at, Command::Pause)),
        3..7 => shop.commands.extend([
            (at, Command::Pause),
            (at + 1, Command::Rollback { force: false }),
        ]),
        7..9 => shop.commands.push((at, Command::Promote)),
        9..13 => shop.jobs[0].fails_at = Some(random.pick(&Slot::BOTH)),
        13 => lock(shop),
        _ => {}
    }
}

/// An operator keeps retrying a broken build, which locks the release before the next job.
fn lock(shop: &mut Service) {
    shop.faults
        .push(Fault::new(Target::Build("r2"), Symptom::Errors(100), 0));
    shop.commands
        .extend((2..7).map(|minute| (60 * minute, Command::Promote)));
    shop.jobs.truncate(1);
    shop.jobs.push(Job::new(JobKind::Urgent, "r3", 450));
}
