//! Makes the calls of the plan's readiness probes. Only their results leave Envoy, as signals in its reports.

mod survey;

use std::time::Duration;

use ombre_plan::outcomes::{Batch, Signal};
use ombre_plan::probe::{Pace, Probe, Shown};

use crate::host::{CallError, Uploads};
use survey::Survey;

const PERIOD_MS: u64 = 500;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Envoy drops calls without a callback when it replaces a configuration.
const LOST_MS: u64 = 6000;
/// With round robin, a run of this many successes has reached as many hosts.
const RUN: u32 = 32;
/// A run of slow calls ends after this time, so that it fits into a short `--ready-timeout`.
const LONGEST_RUN_MS: u64 = 10_000;
/// A success counts for this long, which outlasts a call that times out at another host.
const PASSED_MS: u64 = 2 * LOST_MS;

/// The running probes of an Envoy.
#[derive(Debug, Default)]
pub struct Prober {
    running: Vec<Running>,
    surveys: Vec<Survey>,
}

#[derive(Debug)]
struct Running {
    probe: Probe,
    sent_ms: u64,
    /// The token of the call that has no response yet.
    call: Option<u32>,
    progress: Progress,
    /// The status of the last call that failed.
    failure: Option<u16>,
    /// When the last call that succeeded was sent.
    passed_ms: Option<u64>,
    /// The build that the last answer has shown.
    shown: Option<Shown>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// No call was made, or this Envoy lacks the cluster.
    Unknown,
    Unready,
    /// The calls of a run follow each other without a pause. One at a time passes the strictest circuit breaker.
    InRun {
        successes: u32,
        since_ms: u64,
    },
    Ready,
}

impl Prober {
    /// Adds the last results to a report, and makes the calls that are due.
    pub fn on_tick(&mut self, host: &impl Uploads, probes: &[Probe], report: &mut Batch) {
        self.running.retain(|it| probes.contains(&it.probe));
        self.surveys.retain(|it| probes.contains(&it.probe));
        for probe in probes {
            if probe.options.pace == Pace::UntilAnswer {
                if self.surveys.iter().all(|it| it.probe != *probe) {
                    self.surveys.push(Survey::new(probe.clone()));
                }
            } else if self.running.iter().all(|it| it.probe != *probe) {
                self.running.push(Running {
                    probe: probe.clone(),
                    sent_ms: 0,
                    call: None,
                    progress: Progress::Unknown,
                    failure: None,
                    passed_ms: None,
                    shown: None,
                });
            }
        }
        for running in &mut self.running {
            running.report(report);
            running.call_if_due(host);
        }
        for survey in &mut self.surveys {
            survey.report(report);
            survey.advance(host);
        }
    }

    /// Handles the response to a call, which may be another's. `status` is `:status`, empty for a broken call.
    pub fn on_response(&mut self, token: u32, status: &[u8], body: &dyn Fn() -> Vec<u8>) {
        for survey in &mut self.surveys {
            survey.on_response(token, status, body);
        }
        let Some(running) = self.running.iter_mut().find(|it| it.call == Some(token)) else {
            return;
        };
        running.call = None;
        let is_accepted = running.probe.request.accepts(status, body);
        let evidence = running.probe.evidence.as_ref().filter(|_| is_accepted);
        running.shown = evidence.and_then(|it| it.shown(&body()));
        if is_accepted && running.shown != Some(Shown::Stale) {
            running.progress = running.after_success();
            running.passed_ms = Some(running.sent_ms);
        } else {
            running.progress = Progress::Unready;
            running.failure = str::from_utf8(status).ok().and_then(|it| it.parse().ok());
        }
    }

    /// Makes the next call of each run, without waiting for a tick. Call it after a response.
    pub fn continue_runs(&mut self, host: &impl Uploads) {
        for survey in &mut self.surveys {
            survey.advance(host);
        }
        for running in &mut self.running {
            if matches!(running.progress, Progress::InRun { .. }) {
                running.call_if_due(host);
            }
        }
    }
}

impl Running {
    fn report(&self, report: &mut Batch) {
        let Probe { service, id, .. } = &self.probe;
        if let Some(shown) = self.shown {
            report.signal(service, Signal::shown(shown, *id));
        }
        match self.progress {
            Progress::Unknown => {}
            Progress::Ready => report.signal(service, Signal::Ready(*id)),
            Progress::Unready | Progress::InRun { .. } => {
                report.signal(service, Signal::Unready(*id));
                if let Some(status) = self.failure {
                    report.signal(service, Signal::ProbeStatus(*id, status));
                    if Signal::NO_ANSWER.contains(&status) && self.has_just_passed() {
                        report.signal(service, Signal::PartlyReady(*id));
                    }
                }
            }
        }
    }

    fn has_just_passed(&self) -> bool {
        self.passed_ms
            .is_some_and(|at| self.sent_ms.abs_diff(at) < PASSED_MS)
    }

    fn after_success(&self) -> Progress {
        let (successes, since_ms) = match self.progress {
            Progress::Unknown | Progress::Unready if self.probe.options.pace == Pace::Run => {
                (1, self.sent_ms)
            }
            Progress::InRun {
                successes,
                since_ms,
            } => (successes + 1, since_ms),
            _ => return Progress::Ready,
        };
        if successes >= RUN || self.sent_ms.abs_diff(since_ms) >= LONGEST_RUN_MS {
            return Progress::Ready;
        }
        Progress::InRun {
            successes,
            since_ms,
        }
    }

    fn call_if_due(&mut self, host: &impl Uploads) {
        let pause = match (self.call, self.progress) {
            (Some(_), _) => LOST_MS,
            (None, Progress::InRun { .. }) => 0,
            (None, _) => PERIOD_MS,
        };
        let now = host.now_ms();
        if now.abs_diff(self.sent_ms) < pause {
            return;
        }
        let call = host.call(&self.probe.cluster, &self.probe.headers(), &[], TIMEOUT);
        self.sent_ms = now;
        self.call = call.ok();
        self.progress = match (call, self.progress) {
            (Err(CallError::NoCluster), _) => Progress::Unknown,
            (Err(CallError::Failed), _) | (Ok(_), Progress::Unknown) => Progress::Unready,
            (Ok(_), progress) => progress,
        };
    }
}

#[cfg(test)]
mod tests {
    use ombre_plan::active::ActivePlan;
    use ombre_plan::decisions::DecisionTable;
    use ombre_plan::document::{Kind, Revision, seal};
    use ombre_plan::plan::PlanBuilder;
    use ombre_plan::probe::{ProbeOptions, ProbeRequest, ReadyCheck};

    use super::*;
    use crate::host::fake::FakeHost;

    type Call = (ProbeRequest, ProbeOptions);

    fn probe(call: Call, hosts: &[&str]) -> (usize, Vec<Signal>) {
        probe_for(100, call, hosts, 0)
    }

    /// Probes a cluster whose hosts answer in turn, each after `ms`. Returns the calls, and the last report's signals.
    fn probe_for(ticks: u32, call: Call, hosts: &[&str], ms: u64) -> (usize, Vec<Signal>) {
        let mut plan = PlanBuilder::default();
        plan.probe("shop", ["canary", "home"], 7, call, None);
        let body = plan.finish().encode(&DecisionTable::default());
        let (revision, mut active) = (Revision::new(1), ActivePlan::default());
        active
            .apply(&seal(Kind::Policy, revision, revision, &body))
            .unwrap();
        let (host, mut prober) = (FakeHost::default(), Prober::default());
        let (mut answered, mut report) = (0, Batch::default());
        host.advance(1000);
        for _ in 0..ticks {
            report = Batch::default();
            prober.on_tick(&host, active.snapshot().probes(), &mut report);
            while answered < host.uploads.borrow().len() {
                let status = hosts[answered % hosts.len()];
                host.advance(ms);
                prober.on_response(answered as u32, status.as_bytes(), &Vec::new);
                prober.continue_runs(&host);
                answered += 1;
            }
            host.advance(50);
        }
        (answered, report.signals("shop").collect())
    }

    fn of_url() -> Call {
        ReadyCheck::of_url("/up", None).unwrap().call().unwrap()
    }

    #[test]
    fn url_is_ready_only_if_every_host_is() {
        for bad in 0..32 {
            let mut hosts = ["200"; 32];
            hosts[bad] = "301";
            let (_, signals) = probe(of_url(), &hosts);
            let expected = [Signal::Unready(7), Signal::ProbeStatus(7, 301)];
            assert_eq!(signals, expected, "host {bad}");
        }
        assert_eq!(probe(of_url(), &["200"]), (32 + 9, vec![Signal::Ready(7)]));
    }

    #[test]
    fn slot_with_a_host_down_is_partly_ready() {
        let is_partly_ready = |hosts| probe(of_url(), hosts).1.contains(&Signal::PartlyReady(7));
        assert!(is_partly_ready(&["200", "200", "503"]));
        assert!(!is_partly_ready(&["503"]) && !is_partly_ready(&["200", "404"]));
    }

    #[test]
    fn run_of_slow_calls_ends_in_time() {
        let (calls, signals) = probe_for(2, of_url(), &["200"], 4000);
        assert_eq!((calls, signals), (4 + 1, vec![Signal::Ready(7)]));
    }

    #[test]
    fn default_probe_stops_once_the_slot_is_ready() {
        let call = ReadyCheck::any_answer().call().unwrap();
        assert_eq!(probe(call, &["400"]), (32, vec![Signal::Ready(7)]));
        let steady = (ProbeRequest::default(), ProbeOptions::default());
        assert_eq!(probe(steady, &["400"]).0, 10);
    }
}
