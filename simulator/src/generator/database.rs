//! Draws a fault of a database that both slots share. Either the first new build causes it, or no build does.

use crate::random::Random;
use crate::scenario::{Database, Fault, Scenario, Service, Symptom, Target};

const BUILD: Target = Target::Build("r2");

pub fn add(scenario: &mut Scenario, random: &mut Random) {
    let shop = &mut scenario.services[0];
    match random.chance(50) {
        true => add_harmful_build(shop, random),
        false => add_own_fault(shop, random),
    }
}

pub fn add_harmful_build(shop: &mut Service, random: &mut Random) {
    if random.chance(40) {
        let pool = Symptom::GreedyPool(random.pick(&[20, 45, 75, 100]));
        return shop.faults.push(Fault::new(BUILD, pool, 0));
    }
    // Its slow query fills the pool at some step between the first and the last.
    let query_ms = random.pick(&[1500, 3000, 3000, 8000]);
    let filled_at = random.pick(&[0.04, 0.07, 0.07, 0.2, 0.4]);
    let connections = shop.traffic.rate * (filled_at * query_ms as f64 / 1000.0 + 0.04);
    shop.servers.database = Some(Database {
        connections: (connections as usize).max(2),
        timeout_ms: random.pick(&[500, 1000, 5000]),
    });
    shop.faults
        .push(Fault::new(BUILD, Symptom::Slow(query_ms), 0));
}

/// It fails once, or with a period of up to a minute. Half of the faults begin with the release.
pub fn add_own_fault(shop: &mut Service, random: &mut Random) {
    let symptom = random.pick(&[
        Symptom::Errors(15),
        Symptom::Errors(45),
        Symptom::Errors(100),
        Symptom::Slow(1500),
    ]);
    let start = match random.chance(50) {
        true => random.within(10..25),
        false => random.within(25..300),
    };
    let fault = Fault::new(Target::Shared, symptom, start);
    shop.faults.push(if random.chance(30) {
        fault.lasting(random.within(5..90))
    } else {
        let period = random.within(10..61);
        let lasts = period * random.within(2..8) / 10;
        fault.lasting(lasts).every(period)
    });
}
