//! Released names that ombre no longer uses.

use super::*;

/// Decides the current request of the host, behind a listener that has ombre's lines.
#[deprecated = "use `decide_protected`"]
#[expect(deprecated, reason = "forwards to its successor")]
pub fn decide(
    host: &(impl HttpStream + Counters + Entropy),
    plan: &PlanSnapshot,
    metrics: &FilterMetrics,
    buffers: &mut RequestBuffers,
) -> Flow {
    decide_in(&Form::Listener, host, plan, metrics, buffers)
}

/// Decides the current request of the host.
#[deprecated = "use `decide_protected`"]
pub fn decide_in(
    form: &Form,
    host: &(impl HttpStream + Counters + Entropy),
    plan: &PlanSnapshot,
    metrics: &FilterMetrics,
    buffers: &mut RequestBuffers,
) -> Flow {
    let nothing = Protecting {
        has_xds: false,
        admit: &mut |_, _| None,
    };
    decide_protected((form, nothing), host, plan, metrics, buffers)
}
