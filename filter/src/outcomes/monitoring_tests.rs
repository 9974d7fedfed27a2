//! When a filter reports between releases.

use std::time::Duration;

use ombre_plan::outcomes::{FlowName, Report};

use super::{Reporter, Uplink};
use crate::host::fake::FakeHost;

const IDLE: Duration = Duration::from_secs(5);

struct Envoy {
    host: FakeHost,
    reporter: Reporter,
}

impl Envoy {
    fn new() -> Self {
        let host = FakeHost::default();
        host.advance(60_000);
        let mut reporter = Reporter::new(&host);
        reporter.set_monitoring(true);
        reporter.set_zone("west");
        Self { host, reporter }
    }

    /// The format and the requests of the report that is sent after `millis`, which the controller answers with `status`.
    fn tick(&mut self, millis: u64, status: &str) -> Option<(u8, u64)> {
        let uplink = Uplink {
            cluster: "ombre_controller".to_owned(),
            token: None,
            node: "edge".to_owned(),
            instance: 1,
        };
        let before = self.host.uploads.borrow().len();
        self.host.advance(millis);
        self.reporter.on_tick(&self.host, &uplink, IDLE);
        let bytes = self.host.uploads.borrow().get(before)?.clone();
        self.reporter
            .on_response(&self.host, before as u32, status.as_bytes());
        let batch = Report::decode(&bytes).unwrap().batch;
        let flows = batch.traffic().into_iter().flat_map(|it| it.of("shop"));
        Some((bytes[4], flows.map(|flow| flow.requests).sum()))
    }

    fn serve(&mut self) {
        let traffic = self.reporter.open().traffic_mut();
        traffic.count(FlowName::new("shop", "v2", 0), 1);
    }
}

#[test]
fn idle_envoy_reports_rarely_and_a_request_at_once() {
    let mut envoy = Envoy::new();
    assert_eq!(envoy.tick(0, "204"), Some((3, 0)));
    assert_eq!(envoy.tick(4900, "204"), None);
    assert_eq!(envoy.tick(100, "204"), Some((3, 0)));
    assert_eq!(envoy.tick(1000, "204"), None);
    envoy.serve();
    assert_eq!(envoy.tick(50, "204"), Some((3, 1)));
    envoy.serve();
    assert_eq!(envoy.tick(50, "204"), None);
    assert_eq!(envoy.tick(450, "204"), Some((3, 1)));
}
