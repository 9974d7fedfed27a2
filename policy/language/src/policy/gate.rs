//! The gates of a `rollout`, and the steps that wait for them.

use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::machine::{GateCall, GateMoment, GateRule};

use super::names::Unique;
use crate::raw::{GateAfter, GateBefore, RawGate};
use crate::report::Field;
use crate::similar::did_you_mean;

const TIMEOUT: Millis = Millis::from_secs(10);
const LONGEST: Millis = Millis::from_secs(300);

/// A step that names a gate.
pub(super) struct GatedStep<'r> {
    pub(super) at: Field<'r>,
    pub(super) share: Share,
    pub(super) gate: &'r str,
}

/// The gates, each with what it opens.
pub(super) fn gates(at: &Field<'_>, raw: &[RawGate], steps: &[GatedStep<'_>]) -> Vec<GateRule> {
    let names: Vec<&str> = raw.iter().map(|gate| gate.name.as_str()).collect();
    for GatedStep { at, gate, .. } in steps {
        if !names.contains(gate) {
            let hint = did_you_mean(gate, &names);
            at.error(format!(
                "`{gate}` is not the name of a gate: add it to `rollout.gates`{hint}"
            ));
        }
    }
    let mut unique = Unique::default();
    let gates = at.items(raw).map(|(at, gate)| {
        unique.check_name(&at.key("name"), &gate.name);
        super::check_url(&at.key("url"), &gate.url);
        let timeout = gate.timeout.unwrap_or(TIMEOUT);
        if timeout == Millis::ZERO || timeout > LONGEST {
            let at = at.key("timeout");
            at.error(format!("{timeout} is not between 1ms and 5m"));
        }
        let named = steps.iter().filter(|step| step.gate == gate.name);
        let named = named.map(|step| GateMoment::After(step.share));
        let before = match gate.before {
            Some(GateBefore::Rollout) => Some(GateMoment::Rollout),
            Some(GateBefore::Step) => Some(GateMoment::Step),
            Some(GateBefore::Promote) => Some(GateMoment::Promote),
            Some(GateBefore::FailBack) | None => None,
        };
        let after = gate.after.map(|GateAfter::FailBack| GateMoment::Return);
        let opens: Vec<GateMoment> = named.chain(before).chain(after).collect();
        let fails_back = gate.before == Some(GateBefore::FailBack);
        match (fails_back, opens.is_empty()) {
            (false, true) => at.error("is never asked: add `before` or `after`, or name it in a step"),
            (true, false) => at.error("fails the candidate back when it opens, and so can open nothing else: use two gates"),
            _ => {}
        }
        GateRule {
            name: gate.name.clone(),
            opens,
            fails_back,
            call: GateCall {
                url: gate.url.clone(),
                timeout,
                opens_on: opens_on(&at.key("opens_on"), gate.opens_on.as_deref()),
                on_error: gate.on_error,
                namespace: gate.namespace.clone().unwrap_or_else(|| "default".to_owned()),
                metadata: gate.metadata.clone(),
            },
        }
    });
    gates.collect()
}

fn opens_on(at: &Field<'_>, codes: Option<&[u16]>) -> Vec<u16> {
    if codes.is_some_and(<[u16]>::is_empty) {
        at.error(
            "is empty, so the gate would never open: list status codes, or remove it for every 2xx",
        );
    }
    let codes = codes.unwrap_or_default();
    for (at, code) in at
        .items(codes)
        .filter(|(_, code)| !(200..300).contains(*code))
    {
        at.error(format!(
            "{code} is not a success: use a status code between 200 and 299"
        ));
    }
    codes.to_vec()
}
