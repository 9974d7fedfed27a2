//! The slow requests of v2 hold the connections of a database that home needs too.

use super::failovers::{limited, lost_for_v2, moved, standing};
use super::*;
use crate::scenario::{ApiTraffic, Database, Overload};

const ONSET: u64 = 60;

/// Each version has ten requests a second, and those of v2 take `hold_ms`.
fn sharing(connections: usize, timeout_ms: u64, hold_ms: u64) -> Scenario {
    let fault = Fault::new(V2, Slow(hold_ms), ONSET);
    let mut scenario = standing(10.0, ApiTraffic::at(10.0), &[fault], 300);
    scenario.services[0].servers.database = Some(Database {
        connections,
        timeout_ms,
    });
    scenario
}

/// From this second on, home loses nothing, and v2 only its tries.
#[track_caller]
fn is_cured(scenario: &Scenario, from: u64) -> Trace {
    let trace = world::play(scenario);
    let plain = &world::without_failover(scenario, &trace)[0];
    let later = trace.services[0].exchanges(from..);
    let lost = later.filter(|it| it.is_lost()).count();
    assert!(
        lost == lost_for_v2(&trace, from..) && lost < 20,
        "{scenario}{trace}{lost} requests were lost"
    );
    assert!(2 * trace.services[0].lost() < plain.lost());
    trace
}

#[test]
fn move_is_kept_while_v2_holds_the_database() {
    let trace = is_cured(&sharing(35, 1000, 6000), ONSET + 20);
    assert!(!says(&trace, "is full"));
}

/// Home stops answering while requests of v2 end late, as it does in a backlog.
#[test]
fn home_that_was_full_gets_no_whole_move_when_it_fails() {
    let faults = [
        Fault::new(V2, Hangs, ONSET),
        Fault::new(HOME, Errors(75), 200),
    ];
    let scenario = standing(8.0, ApiTraffic::at(16.0), &faults, 330);
    let trace = expect(&limited(scenario, 12.0, Overload::Shed(429)), &[], 1000);
    assert!(says(&trace, "home is full"));
    assert!(moved(&trace, 220..) < 50);
}

mod long {
    use super::*;

    #[test]
    fn any_backlog_drains_before_the_move_is_judged() {
        for (connections, timeout_ms, hold_ms, patience) in [
            (35, 100, 6000, 5),
            (20, 10_000, 3000, 5),
            (50, 30_000, 6000, 5),
            (120, 3000, 20_000, 60),
            (10, 2000, 1500, 3),
        ] {
            for seed in 0..4 {
                let mut scenario = sharing(connections, timeout_ms, hold_ms);
                (scenario.seed, scenario.services[0].traffic.patience) = (seed, patience);
                is_cured(&scenario, ONSET + 100);
            }
        }
    }

    #[test]
    fn clients_return_once_v2_is_quick_again() {
        let mut scenario = sharing(20, 10_000, 3000);
        scenario.services[0].faults[0].lasts = Some(100);
        let trace = is_cured(&scenario, ONSET + 30);
        assert_eq!(trace.alerts.last().unwrap(), "version_recovered");
        assert!(!trace.services[0].exchanges(270..).any(|it| it.is_moved()));
    }
}
