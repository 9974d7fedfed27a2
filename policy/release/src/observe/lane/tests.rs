use super::*;
use crate::samples::Ending::{self, Forbidden, Ok, Rescued, ServerError};

const CART: &str = "shop GET /cart";
const PAY: &str = "shop POST /pay";
const HEALTHY: LaneFacts = LaneFacts {
    is_healthy: true,
    is_most_traffic: false,
    is_moved: false,
};
const SUSPECT: LaneFacts = LaneFacts {
    is_healthy: false,
    ..HEALTHY
};

type Requests<'r> = &'r [(&'r str, Ending, u64)];

#[derive(Default)]
struct Lane {
    filter: LaneFilter,
    now: Moment,
}

impl Lane {
    /// Repeats a tick ten times, and returns how many symptoms count against the candidate.
    fn run(
        &mut self,
        facts: LaneFacts,
        percent: f64,
        candidate: Requests<'_>,
        stable: Requests<'_>,
    ) -> u64 {
        let symptoms = |rows: &[Row]| rows.iter().map(|row| row.count(|it| it != Ok)).sum::<u64>();
        let mut counted = 0;
        for _ in 0..10 {
            self.now = self.now.after(Millis::from_secs(1));
            let mut totals = Outcomes {
                candidate: rows(candidate),
                stable: rows(stable),
            };
            let mut sample = totals.clone();
            self.filter.apply(
                &mut totals,
                &mut sample,
                facts,
                Share::percent(percent).unwrap(),
                self.now,
            );
            assert_eq!(symptoms(&totals.stable) + symptoms(&sample.stable), 0);
            counted += symptoms(&sample.candidate);
        }
        counted
    }
}

fn rows(requests: Requests<'_>) -> Vec<Row> {
    let rows = requests.iter().map(|(label, ending, count)| Row {
        route: (*label).to_owned(),
        decided: true,
        endings: [(*ending, *count)].into(),
        ..Row::default()
    });
    rows.collect()
}

#[test]
fn only_the_candidates_own_symptoms_count() {
    let fails: Requests<'_> = &[(PAY, ServerError, 2)];
    let works: Requests<'_> = &[(PAY, Ok, 2)];
    for (name, facts, candidate, stable, expected) in [
        ("both fail", SUSPECT, fails, fails, 0),
        (
            "both fail, and the lane answers 200",
            HEALTHY,
            fails,
            fails,
            0,
        ),
        ("all testers are on the candidate", HEALTHY, fails, &[], 0),
        (
            "testers use different endpoints",
            SUSPECT,
            fails,
            &[(CART, Ok, 9)],
            0,
        ),
        (
            "rescue hides a flaky lane",
            SUSPECT,
            &[(PAY, Rescued, 3), (PAY, Ok, 7)],
            &[(PAY, ServerError, 3), (PAY, Ok, 7)],
            0,
        ),
        (
            "a small difference",
            SUSPECT,
            &[(PAY, ServerError, 400), (PAY, Ok, 600)],
            &[(PAY, ServerError, 300), (PAY, Ok, 700)],
            0,
        ),
        (
            "the candidate fails a healthy lane",
            HEALTHY,
            fails,
            works,
            20,
        ),
        ("it refuses one", HEALTHY, &[(PAY, Forbidden, 1)], works, 10),
        (
            "an unmonitored lane needs evidence first",
            SUSPECT,
            fails,
            works,
            16,
        ),
        (
            "another endpoint excuses nothing",
            SUSPECT,
            fails,
            &[(PAY, Ok, 2), (CART, ServerError, 9)],
            16,
        ),
    ] {
        assert_eq!(
            Lane::default().run(facts, 50.0, candidate, stable),
            expected,
            "{name}"
        );
    }
}

#[test]
fn at_full_share_the_lanes_own_health_decides() {
    for (facts, expected) in [(SUSPECT, 0), (HEALTHY, 50)] {
        let mut lane = Lane::default();
        let background = [(PAY, Ok, 50), (PAY, Forbidden, 1)];
        lane.run(HEALTHY, 50.0, &background, &background);
        assert_eq!(
            lane.run(
                facts,
                100.0,
                &[(PAY, ServerError, 5), (PAY, Forbidden, 45)],
                &[]
            ),
            expected
        );
    }
}

#[test]
fn earlier_successes_do_not_clear_a_lane_that_breaks() {
    let mut lane = Lane::default();
    lane.run(HEALTHY, 50.0, &[], &[(PAY, Ok, 50)]);
    assert_eq!(lane.run(SUSPECT, 50.0, &[(PAY, ServerError, 5)], &[]), 0);
}
