//! A deterministic simulation of the whole system.
//!
//! The engine, the store, the jobs and their runners, the plan and the filter are the real ones, with pins, rescue and
//! the local breaker. They run on a virtual clock. Only Envoy's I/O, the upstreams, the clients and the deploy command are
//! models.
//!
//! A seed draws a [`Scenario`](scenario::Scenario). The [`world`] plays it and keeps a [`trace`] of what clients and
//! upstreams saw, against which the [`guarantees`] are checked. A seed that breaks one is written out in [`cases`].
//! The cases of verdicts bring an [`application`], whose responses have headers and bodies.

mod application;
mod cases;
mod clients;
mod envoy;
mod generator;
mod guarantees;
mod host;
mod operator;
mod outcome;
mod peers;
mod pipeline;
mod policy;
mod queues;
mod random;
mod replay;
mod scenario;
mod statistics;
mod sweep;
mod trace;
mod upstreams;
mod warmth;
mod world;

use std::ops::Range;

use sweep::sweep;

#[test]
fn first_seeds_keep_the_guarantees() {
    // Few seeds have a wrong move, or a failover that does not fit. Seed 10 has a member, 11 a machine that is off, and
    // 20 a cap.
    let sweep = sweep((0..8).chain([9, 10, 11, 20, 224]));
    assert_eq!(sweep.failed, [0; 0]);
    assert_eq!(sweep.untested, [], "add a seed that tests each of these");
}

#[test]
fn same_seed_gives_the_same_trace() {
    let scenario = generator::draw(3);
    let [first, second] = [(); 2].map(|()| world::play(&scenario));
    assert!(first.services == second.services, "{first}\n{second}");
}

/// The seeds that `bench/run incidents FROM..TO` names.
fn seeds() -> Range<u64> {
    let seeds = std::env::var("OMBRE_SEEDS").unwrap_or_else(|_| "8..100".to_owned());
    let (from, to) = seeds.split_once("..").expect("write the seeds as FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

mod long {
    use super::*;

    #[test]
    fn quiet_services_promote_most_good_builds() {
        let refused = Vec::from_iter(seeds().filter(|seed| {
            world::play(&cases::quiet_browsers(*seed)).services[0].exit_codes() != [0]
        }));
        println!(
            "{} of {} refused: {refused:?}",
            refused.len(),
            seeds().count()
        );
        assert!(refused.len() * 20 <= seeds().count());
    }

    /// `docs/reference/limits.md` names the incidents in which a guarantee cannot be kept.
    #[test]
    fn drawn_incidents_keep_the_guarantees() {
        let failed = sweep(seeds()).failed;
        assert!(failed.len() * 100 < seeds().count(), "{failed:?}");
    }
}
