//! What values mean, for how long, and when they are missing.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use GuardrailState::{Beyond, Missing, Within};

fn at(secs: u64) -> Moment {
    Moment::from_unix_millis(1_000_000 + secs * 1000)
}

const BOTH: Sides<bool> = Sides {
    candidate: true,
    stable: true,
};

fn rule(limits: GuardrailLimits) -> Guardrail {
    Guardrail {
        name: "orders".to_owned(),
        query: String::new(),
        stable_query: None,
        limits,
        lasting: Millis::from_secs(60),
        on_breach: OnBreach::FailBack,
        missing: OnMissing::Hold,
    }
}

#[test]
fn value_is_compared_with_each_limit() {
    let limits = |max, min, times_stable| GuardrailLimits {
        max,
        min,
        times_stable,
    };
    for (name, limits, value, stable, expected) in [
        (
            "below max",
            limits(Some(5.0), None, None),
            Some(5.0),
            None,
            Within,
        ),
        (
            "above max",
            limits(Some(5.0), None, None),
            Some(5.1),
            None,
            Beyond,
        ),
        (
            "below min",
            limits(None, Some(5.0), None),
            Some(4.9),
            None,
            Beyond,
        ),
        (
            "missing",
            limits(Some(5.0), None, None),
            None,
            Some(1.0),
            Missing,
        ),
        (
            "as stable",
            limits(None, None, Some(1.5)),
            Some(3.0),
            Some(2.0),
            Within,
        ),
        (
            "above stable",
            limits(None, None, Some(1.5)),
            Some(3.1),
            Some(2.0),
            Beyond,
        ),
        (
            "no stable",
            limits(None, None, Some(1.5)),
            Some(3.1),
            None,
            Missing,
        ),
        (
            "no stable, above max",
            limits(Some(3.0), None, Some(1.5)),
            Some(3.1),
            None,
            Beyond,
        ),
    ] {
        assert_eq!(limits.state(value, stable), expected, "{name}");
    }
}

#[test]
fn breach_must_last_and_missing_values_are_neither_good_nor_bad() {
    let rules = [rule(GuardrailLimits {
        max: Some(5.0),
        ..GuardrailLimits::default()
    })];
    let mut guardrails = Guardrails::default();
    let mut seen = Vec::new();
    // Seconds, the answer if there is one, and what follows.
    for (secs, answer) in [
        (0, None),
        (1, Some(Some(1.0))),
        (10, Some(Some(9.0))),
        (60, Some(Some(9.0))),
        (65, Some(None)),
        (70, Some(Some(9.0))),
        (100, Some(Some(9.0))),
        (130, Some(Some(9.0))),
        // The store does not answer any more.
        (189, None),
        (190, None),
    ] {
        let reading = answer.map(|value| Reading {
            at: at(secs),
            value,
            stable: None,
        });
        let new = reading.map(|reading| [("orders".to_owned(), reading)].into());
        guardrails.observe(&rules, new.as_ref(), BOTH, at(secs));
        let hold = guardrails.hold(&rules, at(secs));
        let fired = guardrails.fired(&rules, at(secs)).is_some();
        seen.push((secs, guardrails.statuses[0].state, hold, fired));
    }
    let (begun, lasting) = (Some(GuardrailHold::Begun), Some(GuardrailHold::Lasting));
    assert_eq!(
        seen,
        [
            (0, Missing, begun, false),
            (1, Within, None, false),
            (10, Beyond, begun, false),
            (60, Beyond, begun, false),
            // One answer without a value ends no breach.
            (65, Beyond, begun, false),
            (70, Beyond, lasting, true),
            (100, Beyond, lasting, true),
            (130, Beyond, lasting, true),
            (189, Beyond, lasting, true),
            (190, Missing, begun, false),
        ]
    );
}

#[test]
fn value_means_nothing_without_users() {
    let reading = |value, stable| Reading {
        at: at(0),
        value: Some(value),
        stable: Some(stable),
    };
    let max = rule(GuardrailLimits {
        max: Some(5.0),
        ..GuardrailLimits::default()
    });
    let times = rule(GuardrailLimits {
        times_stable: Some(1.5),
        ..GuardrailLimits::default()
    });
    let users = |candidate, stable| Sides { candidate, stable };
    for (name, rule, reading, before, after, expected) in [
        (
            "breach from before the candidate had users",
            &max,
            reading(9.0, 0.0),
            users(false, true),
            users(true, true),
            (Beyond, false),
        ),
        (
            "stable version without requests",
            &times,
            reading(1.0, 0.0),
            users(true, false),
            users(true, false),
            (Missing, false),
        ),
        (
            "both have users",
            &times,
            reading(1.0, 0.0),
            BOTH,
            BOTH,
            (Beyond, true),
        ),
    ] {
        let rules = std::slice::from_ref(rule);
        let mut guardrails = Guardrails::default();
        let new = [("orders".to_owned(), reading)].into();
        guardrails.observe(rules, Some(&new), before, at(0));
        guardrails.observe(rules, None, before, at(30));
        let again = Reading {
            at: at(59),
            ..reading
        };
        let new = [("orders".to_owned(), again)].into();
        guardrails.observe(rules, Some(&new), after, at(61));
        let fired = guardrails.fired(rules, at(61)).is_some();
        assert_eq!((guardrails.statuses[0].state, fired), expected, "{name}");
    }
}

#[test]
fn infinite_value_is_not_recorded_as_missing() {
    for value in [
        Some(f64::INFINITY),
        Some(f64::NEG_INFINITY),
        Some(0.5),
        None,
    ] {
        let reading = Reading {
            at: Moment::from_unix_millis(1),
            value,
            stable: value,
        };
        let recorded = serde_json::to_string(&reading).unwrap();
        assert_eq!(serde_json::from_str::<Reading>(&recorded).unwrap(), reading);
    }
}
