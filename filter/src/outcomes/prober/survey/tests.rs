use std::cell::{Cell, RefCell};
use std::time::Duration;

use ombre_plan::probe::ReadyCheck;

use super::*;
use crate::host::Clock;

/// From which second on a host answers.
#[derive(Clone, Copy)]
enum Machine {
    Starts(u64),
    Refuses,
    Off,
}

use Machine::{Off, Refuses, Starts};

const UP: Machine = Starts(0);

/// Balances the calls of each cluster by round robin.
#[derive(Default)]
struct Envoy {
    now_ms: Cell<u64>,
    /// Whether each call went to home.
    calls: RefCell<Vec<bool>>,
}

impl Clock for Envoy {
    fn now_us(&self) -> u64 {
        self.now_ms.get() * 1000
    }
}

impl Uploads for Envoy {
    fn upload(&self, cluster: &str, _: &[(&str, &str)], _: &[u8], _: Duration) -> Option<u32> {
        let mut calls = self.calls.borrow_mut();
        calls.push(cluster == "home");
        Some(calls.len() as u32 - 1)
    }
}

/// The second in which the canary is ready, and otherwise whether it seems to be starting after 100 s.
fn survey(canary: &[Machine], home: &[Machine]) -> Result<u64, bool> {
    let (request, options) = ReadyCheck::any_answer().call().unwrap();
    let mut plan = ombre_plan::plan::PlanBuilder::default();
    plan.probe("shop", ["canary", "home"], 7, (request, options), None);
    let mut active = ombre_plan::active::ActivePlan::default();
    active.replace(plan.finish(), Default::default(), Default::default());
    let mut survey = Survey::new(active.snapshot().probes()[0].clone());
    let (envoy, mut answered, mut turns) = (Envoy::default(), 0, [0, 0]);
    let mut signals = Vec::new();
    for now_ms in (0..100_000).step_by(50) {
        envoy.now_ms.set(now_ms);
        survey.advance(&envoy);
        while let Some(is_home) = { envoy.calls.borrow().get(answered).copied() } {
            let (hosts, turn) = (
                [canary, home][usize::from(is_home)],
                &mut turns[usize::from(is_home)],
            );
            *turn += 1;
            match hosts[*turn % hosts.len()] {
                Off => {}
                Starts(second) if now_ms >= second * 1000 => {
                    survey.on_response(answered as u32, b"404", &Vec::new);
                }
                _ => survey.on_response(answered as u32, b"503", &Vec::new),
            }
            answered += 1;
            survey.advance(&envoy);
        }
        let mut report = Batch::default();
        survey.report(&mut report);
        signals = report.signals("shop").collect();
        if signals == [Signal::Ready(7)] {
            return Ok(now_ms / 1000);
        }
    }
    Err(signals.contains(&Signal::Starting(7)))
}

#[test]
fn slot_is_ready_once_it_refuses_no_more_than_the_other() {
    let staggered = [Starts(2), Starts(14), Starts(6), Starts(10)];
    for (name, canary, home, expected) in [
        ("started", &[UP; 4][..], &[UP; 4][..], Ok(0)),
        ("four hosts start in turn", &staggered, &[UP; 4], Ok(14)),
        ("one slow host", &[Starts(70)], &[UP], Ok(70)),
        (
            "one of four is slow",
            &[UP, UP, UP, Starts(70)],
            &[UP; 4],
            Ok(70),
        ),
        ("it never starts", &[Refuses], &[UP], Err(true)),
        (
            "a port is closed in both",
            &[UP, UP, UP, Refuses],
            &[UP, UP, UP, Refuses],
            Ok(0),
        ),
        (
            "and another starts",
            &[UP, UP, Starts(9), Refuses],
            &[UP, UP, UP, Refuses],
            Ok(9),
        ),
        ("a machine is off", &[UP, UP, UP, Off], &[UP], Ok(0)),
        ("home is dead", &[Starts(5), Refuses], &[Refuses], Ok(5)),
        (
            "neither takes the probe",
            &[Refuses],
            &[Refuses],
            Err(false),
        ),
        ("it never answers", &[Off], &[UP], Err(false)),
    ] {
        assert_eq!(survey(canary, home), expected, "{name}");
    }
}
