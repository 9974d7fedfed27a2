//! Makes the calls of the plan's readiness probes. Only their results leave Envoy, as signals in its reports.

use std::time::Duration;

use ombre_plan::outcomes::{Batch, Signal};
use ombre_plan::probe::Probe;

use crate::host::{CallError, Uploads};

const PERIOD_MS: u64 = 500;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Envoy drops calls without a callback when it replaces a configuration.
const LOST_MS: u64 = 6000;

/// The running probes of an Envoy.
#[derive(Debug, Default)]
pub struct Prober(Vec<Running>);

#[derive(Debug)]
struct Running {
    probe: Probe,
    sent_ms: u64,
    /// The token of the call that has no response yet.
    call: Option<u32>,
    /// `None` if this Envoy lacks the cluster.
    result: Option<Signal>,
}

impl Prober {
    /// Adds the last results to a report, and makes the calls that are due.
    pub fn on_tick(&mut self, host: &impl Uploads, probes: &[Probe], report: &mut Batch) {
        self.0.retain(|running| probes.contains(&running.probe));
        for probe in probes {
            if self.0.iter().all(|running| running.probe != *probe) {
                self.0.push(Running {
                    probe: probe.clone(),
                    sent_ms: 0,
                    call: None,
                    result: None,
                });
            }
        }
        for running in &mut self.0 {
            if let Some(result) = running.result {
                report.signal(&running.probe.service, result);
            }
            running.call_if_due(host);
        }
    }

    /// Handles the response to a call, which may be another's. `status` is `:status`, empty for a broken call.
    pub fn on_response(&mut self, token: u32, status: &[u8], body: &dyn Fn() -> Vec<u8>) {
        if let Some(running) = self.0.iter_mut().find(|it| it.call == Some(token)) {
            let Probe { id, request, .. } = &running.probe;
            running.call = None;
            running.result = Some(if request.accepts(status, body) {
                Signal::Ready(*id)
            } else {
                Signal::Unready(*id)
            });
        }
    }
}

impl Running {
    fn call_if_due(&mut self, host: &impl Uploads) {
        let now = host.now_ms();
        if now.abs_diff(self.sent_ms) < self.call.map_or(PERIOD_MS, |_| LOST_MS) {
            return;
        }
        let call = host.call(
            &self.probe.cluster,
            &self.probe.request.headers(),
            &[],
            TIMEOUT,
        );
        let unready = Some(Signal::Unready(self.probe.id));
        self.sent_ms = now;
        self.call = call.ok();
        self.result = match call {
            Ok(_) => self.result.or(unready),
            Err(CallError::Failed) => unready,
            Err(CallError::NoCluster) => None,
        };
    }
}
