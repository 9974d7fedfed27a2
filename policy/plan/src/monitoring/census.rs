//! Counts the requests of one worker, and picks those that are followed to their end. It reads no clock for a request:
//! the probability follows the rate of the last second.

use std::sync::Arc;

use super::MonitoredService;
use crate::outcomes::{FlowName, Traffic};

/// The requests of each flow that a worker follows in a second.
const FOLLOWED: u32 = 50;
const SECOND_US: u64 = 1_000_000;
/// The probability 1, as a bound for a random `u32`.
const ALWAYS: u64 = 1 << 32;

/// The requests that one version serves, either its own or those of one other version.
#[derive(Clone, Copy, Debug)]
pub struct FlowId<'a> {
    pub(crate) service: &'a Arc<MonitoredService>,
    /// The number of the service in the plan.
    pub(crate) position: u32,
    pub(crate) version: u8,
    pub(crate) moved_from: Option<u8>,
}

/// The requests that one worker has decided since its last [`Census::take`].
#[derive(Debug, Default)]
pub struct Census {
    /// By the number of the service.
    services: Vec<Vec<Counter>>,
    /// What was counted under earlier plans.
    earlier: Traffic,
    second_began_us: u64,
    random: u64,
}

#[derive(Debug)]
struct Counter {
    service: Arc<MonitoredService>,
    version: u8,
    moved_from: Option<u8>,
    unreported: u64,
    /// The requests of this second, and those of them that are followed.
    requests: u32,
    followed: u32,
    probability: u64,
}

impl Census {
    /// Counts a request, and returns whether to follow it.
    pub fn count(&mut self, flow: FlowId<'_>) -> bool {
        // Knuth's 64-bit linear congruential generator, of which only the upper half is used.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let random = self.random >> 32;
        self.counter(flow).is_some_and(|it| it.count(random))
    }

    /// Moves the counts into `traffic`.
    pub fn take(&mut self, traffic: &mut Traffic, now_us: u64) {
        traffic.merge(&std::mem::take(&mut self.earlier));
        let elapsed_us = now_us.abs_diff(self.second_began_us);
        for counters in &mut self.services {
            counters.iter_mut().for_each(|it| it.report(traffic));
            if elapsed_us >= SECOND_US {
                counters.retain(|it| it.requests > 0);
                counters.iter_mut().for_each(|it| it.adapt(elapsed_us));
            }
        }
        if elapsed_us >= SECOND_US {
            self.second_began_us = now_us;
        }
    }

    fn counter(&mut self, flow: FlowId<'_>) -> Option<&mut Counter> {
        let position = flow.position as usize;
        if self.services.len() <= position {
            self.services.resize_with(position + 1, Vec::new);
        }
        let counters = self.services.get_mut(position)?;
        let is_outdated = |it: &Counter| !Arc::ptr_eq(&it.service, flow.service);
        if counters.first().is_some_and(is_outdated) {
            for mut counter in counters.drain(..) {
                counter.report(&mut self.earlier);
            }
        }
        let found = counters
            .iter()
            .position(|it| (it.version, it.moved_from) == (flow.version, flow.moved_from));
        let at = found.unwrap_or_else(|| {
            counters.push(Counter::new(flow));
            counters.len() - 1
        });
        counters.get_mut(at)
    }
}

impl Counter {
    fn new(flow: FlowId<'_>) -> Self {
        Self {
            service: Arc::clone(flow.service),
            version: flow.version,
            moved_from: flow.moved_from,
            unreported: 0,
            requests: 0,
            followed: 0,
            probability: ALWAYS,
        }
    }

    fn count(&mut self, random: u64) -> bool {
        self.unreported += 1;
        self.requests = self.requests.saturating_add(1);
        if random >= self.probability {
            return false;
        }
        self.followed += 1;
        // A surge must not be followed whole until the second is over.
        if self.followed.is_multiple_of(2 * FOLLOWED) {
            self.probability /= 8;
        }
        true
    }

    fn report(&mut self, traffic: &mut Traffic) {
        if self.unreported > 0
            && let Some(name) = FlowName::of(&self.service.counted, self.version, self.moved_from)
        {
            traffic.count(name, std::mem::take(&mut self.unreported));
        }
    }

    fn adapt(&mut self, elapsed_us: u64) {
        let wanted = u64::from(FOLLOWED) * elapsed_us.min(10 * SECOND_US) / SECOND_US;
        self.probability = ALWAYS * wanted / u64::from(self.requests.max(1));
        self.probability = self.probability.min(ALWAYS);
        (self.requests, self.followed) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::outcomes::{CountedService, CountedVersion};

    fn service() -> Arc<MonitoredService> {
        let version = |name: &str| CountedVersion {
            name: name.to_owned(),
            build: 0,
            cluster: name.to_owned(),
        };
        let counted = CountedService {
            name: "shop".to_owned(),
            limit: 800_000,
            versions: vec![version("v1"), version("v2")],
        };
        Arc::new(MonitoredService::new(counted, &[]))
    }

    fn flow(service: &Arc<MonitoredService>, version: u8) -> FlowId<'_> {
        FlowId {
            service,
            position: 0,
            version,
            moved_from: None,
        }
    }

    #[test]
    fn each_version_gets_about_fifty_samples_a_second() {
        let (service, mut census, mut traffic) = (service(), Census::default(), Traffic::default());
        let mut followed = [[0; 2]; 6];
        for (second, followed) in (1..).zip(&mut followed) {
            for request in 0..20_000 {
                let version = u8::from(request % 1000 == 0);
                followed[usize::from(version)] += u32::from(census.count(flow(&service, version)));
            }
            census.take(&mut traffic, second * SECOND_US);
        }
        assert!(followed[0][0] < 400, "the surge: {followed:?}");
        for [busy, quiet] in &followed[1..] {
            assert!((25..80).contains(busy), "{followed:?}");
            assert_eq!(*quiet, 20);
        }
        let counted = Vec::from_iter(traffic.of("shop").map(|it| it.requests));
        assert_eq!(counted, [6 * 19_980, 6 * 20]);
    }

    #[test]
    fn counts_survive_a_new_plan() {
        let (mut census, mut traffic) = (Census::default(), Traffic::default());
        for plan in [service(), service()] {
            census.count(flow(&plan, 1));
        }
        census.take(&mut traffic, 0);
        assert_eq!(traffic.of("shop").map(|it| it.requests).sum::<u64>(), 2);
    }
}
