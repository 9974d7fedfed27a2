//! v2 is dead, home is full, and then home gets four times its hosts.

use super::failovers::{DEAD_V2, ONSET, limited, standing};
use super::*;
use crate::scenario::{ApiTraffic, Overload};

/// v2 has more requests than home has room for.
fn full(own: f64, overload: Overload) -> Scenario {
    limited(
        standing(own, ApiTraffic::at(30.0), &[DEAD_V2], 0),
        25.0,
        overload,
    )
}

/// Home grows so long after the death of v2, and has all its clients `within` so many seconds.
#[track_caller]
fn uses_new_room(mut scenario: Scenario, after: u64, within: u64) {
    let end = ONSET + after + within;
    (scenario.seed, scenario.duration) = (after, end + 10);
    scenario.services[0].servers.scales_up_at = Some(ONSET + after);
    let trace = world::play(&scenario);
    let requests = trace.services[0].exchanges(end..);
    let left = requests.filter(|it| it.slot == Slot::V2).count();
    assert!(says(&trace, "home is full"));
    assert!(left <= 1, "{scenario}{trace}v2 still gets {left} requests");
}

#[test]
fn new_room_is_used_within_a_minute() {
    uses_new_room(full(10.0, Overload::Queue), 120, 60);
}

mod long {
    use super::*;

    #[test]
    fn latency_shows_new_room_at_any_time() {
        for overload in [Overload::Queue, Overload::Shed(503), Overload::Shed(429)] {
            for after in [60, 100, 200, 370] {
                uses_new_room(full(10.0, overload), after, 60);
                uses_new_room(full(17.0, overload), after, 75);
            }
        }
    }

    #[test]
    fn any_new_room_is_used_within_five_minutes() {
        for (own, overload) in [
            (21.0, Overload::Queue),
            (10.0, Overload::Shed(429)),
            (5.0, Overload::Refuse),
        ] {
            for after in [120, 300, 500, 700] {
                let mut scenario = full(own, overload);
                scenario.services[0].servers.is_work_varied = true;
                uses_new_room(scenario, after, 300);
            }
        }
    }
}
