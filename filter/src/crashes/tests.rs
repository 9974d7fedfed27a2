use super::*;
use crate::host::fake::FakeHost;

/// The VMs of one Envoy.
struct Envoy {
    host: FakeHost,
    vms: Vec<Heartbeat>,
    count: VmCount,
}

impl Envoy {
    fn with(vms: u8) -> Self {
        let mut envoy = Self {
            host: FakeHost::default(),
            vms: Vec::new(),
            count: VmCount::default(),
        };
        envoy.host.advance(1_000_000);
        (0..vms).for_each(|_| envoy.start());
        envoy.run(500);
        envoy
    }

    fn start(&mut self) {
        self.host.seed += 1;
        self.vms.push(Heartbeat::new(&self.host));
    }

    /// Returns how many run, and how many have crashed.
    fn run(&mut self, ms: u64) -> (usize, usize) {
        for _ in 0..ms / 250 {
            self.host.advance(250);
            self.count.refresh(&self.host);
            self.vms.iter_mut().for_each(|vm| vm.beat(&self.host));
        }
        (self.count.running, self.count.crashed)
    }
}

#[test]
fn silent_vm_has_crashed_until_another_one_replaces_it() {
    let mut envoy = Envoy::with(3);
    envoy.vms.truncate(1);
    assert_eq!(envoy.run(2000), (3, 0));
    assert_eq!(envoy.run(1500), (1, 2));
    assert_eq!(envoy.run(3_600_000), (1, 2));
    envoy.start();
    assert_eq!(envoy.run(500), (2, 1), "one VM replaces only one");
    envoy.start();
    assert_eq!(envoy.run(500), (3, 0));
}

#[test]
fn vm_that_ends_in_order_has_not_crashed() {
    let mut envoy = Envoy::with(3);
    envoy.vms.remove(0).end(&envoy.host);
    assert_eq!(envoy.run(5000), (2, 0));
}

#[test]
fn pause_of_the_process_is_no_crash() {
    let mut envoy = Envoy::with(3);
    envoy.host.advance(60_000);
    for _ in 0..4 {
        assert_eq!(envoy.run(250), (3, 0));
    }
}
