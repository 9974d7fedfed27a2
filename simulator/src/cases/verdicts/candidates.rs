//! Rollouts of a candidate that the policy names. They have no jobs, no deadline, no rescue and no local breaker.

use ombre_release::breaker::Circuit;
use ombre_release::machine::{Command, PhaseName};

use super::*;
use crate::request::Client;
use crate::trace::Exchange;

/// The candidate has half of the users, and each step lasts for `hold`.
fn rollout(hold: &str, duration: u64) -> Scenario {
    let mut scenario = Scenario {
        duration,
        without_failover: true,
        ..shop(USERS, &[], &[])
    };
    scenario.services[0].canary_build = Some("r2");
    let steps = "weight: 50, steps: [5, 25, 50, 100]";
    scenario
        .with("{ rollout: null, local_breaker: null, degrade: { rescue: null, json: null } }")
        .with(&format!(
            "rollout: {{ candidate: canary, {steps}, hold: {hold} }}"
        ))
}

impl Scenario {
    fn serving(mut self, application: Application) -> Self {
        self.services[0].application = Some(application);
        self
    }

    fn failing(mut self, fault: Fault) -> Self {
        self.services[0].faults.push(fault);
        self
    }
}

fn transitions(trace: &Trace) -> impl Iterator<Item = &HistoryEntry> {
    trace.history.iter().filter(|it| it.kind == "transition")
}

/// The first transition to this phase.
fn entered<'t>(trace: &'t Trace, phase: &str) -> Option<&'t HistoryEntry> {
    transitions(trace).find(|it| it.detail["transition"]["to"] == phase)
}

#[test]
fn five_percent_errors_fail_the_candidate_back() {
    let scenario = rollout("1h", 300).failing(Fault::new(R2, Errors(5), 60));
    let trace = play(&scenario);
    let second = second_of(entered(&trace, "failed_back").unwrap());
    let shop = &trace.services[0];
    assert!((1..shop.exchanges(..second).count() / 20).contains(&shop.lost()));
    let mut afterwards = shop.exchanges(second + 1..second + 30).peekable();
    assert!(afterwards.peek().is_some() && afterwards.all(|it| it.slot == Slot::Home));
}

#[test]
fn fault_of_both_versions_moves_nothing() {
    let mut scenario = rollout("1h", 120).failing(Fault::new(Target::Shared, Errors(100), 60));
    scenario.snapshots.push(110);
    let trace = play(&scenario);
    let status = &trace.snapshots[&110];
    let shop = &status.services[0];
    assert!(shop.held_by.contains(&"shared fault"), "{shop:?}");
    assert_eq!(shop.phase, PhaseName::Suspect);
    assert_eq!(shop.share.fraction(), 0.5);
    for cluster in ["shop", "shop_canary"] {
        let mut views = status.clusters.iter();
        let view = views.find(|it| it.breaker.cluster_name == cluster).unwrap();
        assert_ne!(view.state, Circuit::Closed);
        assert!(view.breaker.failure_rate.get() > 900_000, "{view:?}");
    }
    assert!(entered(&trace, "failed_back").is_none());
}

/// Every fifth request is a tester's.
#[test]
fn recovered_candidate_is_verified_and_ramps_up() {
    let is_tester = |number: u64| number.is_multiple_of(5);
    let call = move |visit: Visit| match is_tester(visit.number) {
        true => Call::get("/shop/a").header("x-stage", "canary"),
        false => Call::get("/shop/a"),
    };
    let scenario = rollout("30s", 900)
        .with("verification: open\ndegrade: { guards: { cooldown: 1m } }")
        .serving(Application::new(call, |_| Response::page(200)))
        .failing(Fault::new(R2, Errors(100), 10).lasting(20));
    let trace = play(&scenario);

    let steps = transitions(&trace).map(|entry| {
        let to = &entry.detail["transition"];
        (to["to"].as_str().unwrap(), to["to_share"].as_u64().unwrap())
    });
    let expected = [
        ("failed_back", 0),
        ("verifying", 0),
        ("ramping", 5),
        ("ramping", 25),
        ("ramping", 50),
        ("ramping", 100),
        ("stable", 100),
    ];
    let steps = steps.skip_while(|(to, _)| *to != "failed_back");
    assert_eq!(Vec::from_iter(steps), expected);

    let [from, to] = ["verifying", "ramping"].map(|it| second_of(entered(&trace, it).unwrap()));
    assert!(from + 1 < to);
    for exchange in trace.services[0].exchanges(from + 1..to) {
        let is_tester = is_tester(exchange.request.visit.unwrap());
        assert_eq!(exchange.slot == Slot::Canary, is_tester, "{exchange:?}");
    }
}

/// Up to a twentieth of all requests may fail, and the purchases are a fiftieth of them.
#[test]
fn failing_purchases_fail_the_candidate_back() {
    let call = |visit: Visit| match visit.number % 50 {
        0 => Call::post("/purchases"),
        _ => Call::get("/shop/a"),
    };
    let application = Application::new(call, |received| {
        let fails = received.is_new() && received.path() == "/purchases";
        Response::page(if fails { 500 } else { 200 })
    });
    let scenario = rollout("1h", 400)
        .with("routes: [{ name: purchases, methods: [POST], path: /purchases, critical: true }]")
        .with("degrade: { sustained: { errors: 0.05 }, disable: [test, route, user] }")
        .serving(application);
    let trace = play(&scenario);
    let judgement = &entered(&trace, "failed_back").unwrap().detail["judgement"];
    assert_eq!(judgement["route"], "purchases");
    let candidate = &judgement["candidate"];
    assert_eq!(candidate["errors"], candidate["requests"]);
}

#[test]
fn accepted_difference_lets_the_ramp_go_on() {
    let retyped = Response::with_body("application/json", Response::page(200).body);
    let application = Application::changing(Call::get("/shop/a"), [Response::page(200), retyped]);
    let mut scenario = rollout("30s", 400).serving(application);
    scenario.services[0].commands.push((200, Command::Accept));
    scenario.snapshots = vec![190, 390];
    let trace = play(&scenario);
    let [held, accepted] = [190, 390].map(|second| &trace.snapshots[&second].services[0]);
    assert!(held.next.contains("ombre accept shop"), "{}", held.next);
    assert_eq!(held.share.fraction(), 0.5);
    assert_eq!(accepted.phase, PhaseName::Stable);
    assert_eq!(accepted.share.fraction(), 1.0);
}

/// There are three tenants: one of home, one of the candidate, and one whose requests the candidate fails. Home answers
/// the last one with this status, if a trial sends it there.
fn tenants(status_at_home: u16) -> Trace {
    let draw = world::play(&rollout("1h", 20));
    let mut users = Slot::BOTH.map(|slot| {
        let served = draw.services[0].exchanges(5..);
        served.filter_map(move |it| match it.request.client {
            Client::User(user) if it.slot == slot => Some(user),
            _ => None,
        })
    });
    let tenants = [0, 1, 1].map(|slot| users[slot].next().unwrap());
    assert_ne!(tenants[1], tenants[2]);

    let call = move |visit: Visit| {
        let position = visit.number as usize % 3;
        let call = Call::get(["/shop/a", "/shop/a", "/shop/broken"][position]).anonymous();
        call.header("x-user-id", format!("user-{}", tenants[position]))
    };
    let application = Application::new(call, move |received| {
        Response::page(match received.path() {
            "/shop/a" => 200,
            _ if received.is_new() => 500,
            _ => status_at_home,
        })
    });
    let trace = play(&rollout("1h", 200).serving(application));
    let of_broken = |it: &&Exchange| it.request.visit.unwrap() % 3 == 2;
    let broken = trace.services[0].exchanges(1..).filter(of_broken);
    assert_ne!(broken.filter(|it| it.slot == Slot::Home).count(), 0);
    trace
}

#[test]
fn tenant_that_home_cures_fails_the_candidate_back() {
    let trace = tenants(200);
    assert!(entered(&trace, "failed_back").is_some());
    assert_printed(&trace, "in a trial with home");
}

#[test]
fn bot_that_fails_on_both_moves_no_share() {
    let trace = tenants(500);
    let trial_entries = trace.history.iter().filter(|it| it.kind == "test");
    assert!(trial_entries.count() >= 2, "no trial has begun and ended");
    assert!(entered(&trace, "failed_back").is_none());
}
