#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::outcomes::{Ending, Outcome};

/// How the stable build answers in a second.
#[derive(Clone, Copy)]
enum Home {
    /// So many of its twenty requests fail.
    Fails(usize),
    /// It has no requests, and answers probes.
    Idle,
    /// It ends neither requests nor probes.
    Hangs,
}

struct Envoy {
    expiry: Expiry,
    wall_ms: u64,
    /// Of the candidate's ten requests in a second.
    candidate_failures: usize,
}

impl Envoy {
    fn new(candidate_failures: usize) -> Self {
        Self {
            expiry: Expiry::default(),
            wall_ms: 0,
            candidate_failures,
        }
    }

    /// Returns whether the share has expired after so many seconds.
    fn runs(&mut self, seconds: u64, home: Home) -> bool {
        let lapses = (0..seconds).map(|_| {
            self.wall_ms += 1000;
            let counted = self.counted(home);
            self.expiry.advance(&[share()], [&counted; 2], self.wall_ms)
        });
        Vec::from_iter(lapses).pop().flatten() == Some(Lapse::default())
    }

    fn counted(&self, home: Home) -> Batch {
        let mut batch = Batch::default();
        add(&mut batch, "canary", self.candidate_failures, 10);
        match home {
            Home::Fails(failures) => add(&mut batch, "home", failures, 20),
            Home::Idle if !self.expiry.probes(&[share()]).is_empty() => {
                batch.signal("shop", Signal::Ready(PROBE_ID));
            }
            Home::Idle | Home::Hangs => {}
        }
        batch
    }
}

fn add(batch: &mut Batch, version: &str, failures: usize, requests: usize) {
    for request in 0..requests {
        let outcome = Outcome {
            route: "shop",
            unit: None,
            decided: true,
            ending: [Ending::Ok, Ending::ServerError][usize::from(request < failures)],
            latency: None,
        };
        batch.add(("shop", version, 0), &outcome);
    }
}

fn share() -> LeasedShare {
    let version = |name: &str| CountedVersion {
        name: name.to_owned(),
        build: 0,
        cluster: name.to_owned(),
    };
    LeasedShare {
        service: Arc::new(CountedService {
            name: "shop".to_owned(),
            limit: 1,
            versions: vec![version("home"), version("canary")],
        }),
        lease: ShareLease {
            candidate: 1,
            stable: 0,
            group: 7,
        },
    }
}

#[test]
fn share_expires_unless_home_does_worse() {
    for (name, candidate_failures, home, expires) in [
        ("both serve", 0, Home::Fails(0), true),
        ("home has no requests", 1, Home::Idle, true),
        ("both fail a tenth", 1, Home::Fails(2), true),
        ("only home fails a tenth", 0, Home::Fails(2), false),
        ("home is dead", 1, Home::Fails(20), false),
        ("home hangs", 1, Home::Hangs, false),
    ] {
        let mut envoy = Envoy::new(candidate_failures);
        assert!(!envoy.runs(44, home), "{name}");
        assert_eq!(envoy.runs(2, home), expires, "{name}");
    }
}

#[test]
fn users_leave_a_home_that_fails_later_and_return_after_it() {
    for (fault, seconds) in [(Home::Fails(20), 1), (Home::Hangs, 3)] {
        let mut envoy = Envoy::new(1);
        assert!(envoy.runs(50, Home::Fails(0)));
        assert!(!envoy.runs(seconds, fault));
        assert!(!envoy.runs(100, fault));
        assert!(envoy.runs(31, Home::Fails(0)));
    }
}

#[test]
fn renewal_returns_the_users_and_a_clock_step_moves_none() {
    let mut envoy = Envoy::new(0);
    envoy.expiry.run_out();
    assert!(envoy.runs(1, Home::Idle));
    envoy.expiry.renew();
    assert!(!envoy.runs(1, Home::Idle));
    envoy.wall_ms += 3_600_000;
    assert!(!envoy.runs(1, Home::Idle));
}
