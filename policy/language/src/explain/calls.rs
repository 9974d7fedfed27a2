//! Says which version a request gets at each service behind its own.

use std::collections::BTreeMap;

use ombre_plan::active::{PlanSnapshot, Scratch};
use ombre_plan::targeting::Client;
use ombre_plan::trace::{RoutedTrace, Trace, TracedVerdict};
use ombre_plan::verdict::{Count, Verdict};

use super::{Question, decide, why};

/// Gives chances to within about two percentage points. Each visitor costs a decision at every service.
const VISITORS: u32 = 2_000;

/// Each service with its version and the reason, the nearest first. For a new visitor, each version has a chance.
pub(super) fn outcomes(
    plan: &PlanSnapshot,
    question: &Question,
    client: &dyn Client,
) -> Vec<(String, String)> {
    let headers = question.encoded();
    let mut scratch = Scratch::default();
    let is_new = decide(plan, &headers, client, &mut scratch, [0; 16])
        .counts()
        .any(|count| count == Count::Minted);
    let mut follow = |visitor: u32| match decide(
        plan,
        &headers,
        client,
        &mut scratch,
        u128::from(visitor).to_be_bytes(),
    ) {
        Verdict::Route(routed) => plan.follow_calls(routed),
        Verdict::Pass | Verdict::Refuse(_) => Vec::new(),
    };

    let calls = follow(0);
    let mut visitors = BTreeMap::<String, BTreeMap<String, u32>>::new();
    if is_new && !calls.is_empty() {
        for trace in (0..VISITORS).flat_map(follow) {
            if let TracedVerdict::Routed(call) = trace.verdict {
                *visitors
                    .entry(call.service)
                    .or_default()
                    .entry(call.version)
                    .or_default() += 1;
            }
        }
    }
    let outcomes = calls.iter().filter_map(|trace| {
        let call = routed(trace)?;
        let outcome = match visitors.get(&call.service) {
            Some(versions) if versions.len() > 1 => chances(versions),
            _ => format!("{}, because {}", call.version, why(call, trace)),
        };
        Some((call.service.clone(), outcome))
    });
    outcomes.collect()
}

fn routed(trace: &Trace) -> Option<&RoutedTrace> {
    match &trace.verdict {
        TracedVerdict::Routed(routed) => Some(routed),
        TracedVerdict::Pass | TracedVerdict::Refused(_) => None,
    }
}

fn chances(versions: &BTreeMap<String, u32>) -> String {
    let parts = versions.iter().map(|(version, visitors)| {
        let percent = f64::from(*visitors) * 100.0 / f64::from(VISITORS);
        format!("{}% go to {version}", percent.round().max(1.0))
    });
    format!(
        "of new visitors, about {}",
        Vec::from_iter(parts).join(", ")
    )
}
