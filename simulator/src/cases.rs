//! Incidents that are written out. Each also has to keep the guarantees.

mod backlogs;
mod capacity;
mod caps;
mod database;
mod failovers;
mod health;
mod hotfixes;
mod idle_home;
mod members;
mod new_room;
mod operators;
mod populations;
mod releases;
mod rollouts;
mod scoreboard;
mod shared_faults;
mod verdicts;

use super::guarantees::{self, Verdict};
use super::pipeline::KILLED;
use super::scenario::JobKind::{Normal, Undo, Urgent};
use super::scenario::Symptom::{AllButRoot, Checkout, Dead, Errors, Hangs, Slow, Unreadable};
use super::scenario::{
    Abort, Absence, Comeback, Fault, Job, Onset, Scenario, Service, Slot, Target, Traffic,
};
use super::trace::Trace;
use super::world;
pub(crate) use verdicts::renamed_field_and_its_fix;

const HOME: Target = Target::Slot(Slot::Home);
const CANARY: Target = Target::Slot(Slot::Canary);
const V2: Target = Target::Slot(Slot::V2);
const R1: Target = Target::Build("r1");
const R2: Target = Target::Build("r2");
const RELEASE: Job = Job::new(Normal, "r2", 10);
const HOTFIX: Job = Job::new(Urgent, "r2", 10);
/// A second in the watch of [`RELEASE`], and one in that of [`HOTFIX`].
const WATCH: u64 = 340;
const EARLY_WATCH: u64 = 60;
const TRAFFIC: Traffic = Traffic {
    rate: 8.0,
    ..Traffic::BUSY
};

fn shop(traffic: Traffic, jobs: &[Job], faults: &[Fault]) -> Scenario {
    Scenario {
        services: vec![Service::new("shop", traffic, jobs, faults)],
        ..Scenario::default()
    }
}

/// Plays a scenario whose first service's jobs exit with these codes, and lose at most so many requests.
#[track_caller]
fn expect(scenario: &Scenario, exit_codes: &[u8], most_lost: usize) -> Trace {
    let trace = world::play(scenario);
    let lost = trace.services[0].lost();
    println!("{scenario}{trace}  {lost} requests were lost");
    for (guarantee, verdict) in guarantees::check(scenario, &trace) {
        assert!(
            matches!(verdict, Verdict::Untested | Verdict::Kept),
            "{guarantee:?}: {verdict:?}"
        );
    }
    assert_eq!(trace.services[0].exit_codes(), exit_codes);
    assert!(lost <= most_lost, "{lost} requests were lost");
    trace
}

fn says(trace: &Trace, words: &str) -> bool {
    trace.timeline.iter().any(|(_, line)| line.contains(words))
}

/// The slots that a job has deployed to.
fn deployments(trace: &Trace, job: usize) -> Vec<Slot> {
    let deployments = trace.services[0].jobs[job].deployments.iter();
    deployments.map(|(_, slot)| *slot).collect()
}

const fn aborted(mut job: Job, abort: Abort, second: u64) -> Job {
    job.abort = Some((abort, second));
    job
}

pub(crate) fn restart_of_home_beside_a_broken_build(breaks_at: u64) -> Scenario {
    let faults = [
        Fault::new(HOME, Dead, 15).lasting(20),
        Fault::new(R2, Checkout(500), breaks_at),
    ];
    shop(Traffic::BUSY, &[RELEASE], &faults)
}

pub(crate) fn open_pages_on_a_dead_home() -> Scenario {
    let traffic = Traffic {
        users: 20,
        open_pages: 8,
        ..TRAFFIC
    };
    shop(traffic, &[RELEASE], &[Fault::new(HOME, Dead, 7)])
}

pub(crate) fn hotfix_beside_a_dead_idle_home() -> Scenario {
    let jobs = [HOTFIX, Job::new(Urgent, "r3", EARLY_WATCH)];
    shop(TRAFFIC, &jobs, &[Fault::new(HOME, Dead, 50)])
}

/// One to three browsers with a request a minute in all. With an even seed, they keep their first page open.
pub(crate) fn quiet_browsers(seed: u64) -> Scenario {
    let users = 1 + seed % 3;
    let traffic = Traffic {
        rate: 1.0 / 60.0,
        users,
        open_pages: if seed.is_multiple_of(2) { users } else { 0 },
        ..TRAFFIC
    };
    // The build's ID decides which users get it first.
    let job = Job::new(Normal, format!("b{seed}").leak(), 10 + seed % 60);
    Scenario {
        seed,
        ..shop(traffic, &[job], &[])
    }
}
