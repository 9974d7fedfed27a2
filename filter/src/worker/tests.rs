use std::time::Duration;

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_plan::decisions::{DecisionTable, Freeze, FreezeEnd, ServiceDecision};
use ombre_plan::document::{FORMAT, join, seal};
use ombre_plan::plan::Plan;

use super::*;
use crate::host::SharedMemory;
use crate::host::fake::FakeHost;
use crate::shared_documents;

/// Compiles a policy.
pub(crate) fn plan(policy: &str) -> Plan {
    let loaded = load_text(policy).unwrap_or_else(|problems| panic!("{problems}"));
    compile(&loaded.policy, &loaded.policy.slots(&Default::default()))
}

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: shop_v1 }]
    default: v1
";

fn policy(revision: u64) -> Vec<u8> {
    let revision = Revision::new(revision);
    seal(
        Kind::Policy,
        revision,
        revision,
        &plan(POLICY).encode(&DecisionTable::default()),
    )
}

fn decisions(revision: u64, policy_revision: u64) -> Vec<u8> {
    freezing(revision, policy_revision, None)
}

/// Decisions that refuse writes until this end.
fn freezing(revision: u64, policy_revision: u64, end: Option<FreezeEnd>) -> Vec<u8> {
    let frozen = end.map(|end| Freeze {
        version: 0,
        retry_after: 30,
        end,
    });
    let table = DecisionTable {
        services: vec![ServiceDecision {
            frozen: frozen.into_iter().collect(),
            ..ServiceDecision::default()
        }],
    };
    seal(
        Kind::Decisions,
        Revision::new(revision),
        Revision::new(policy_revision),
        &table.encode(),
    )
}

const LEASE: Option<FreezeEnd> = Some(FreezeEnd::Lease {
    turn: 7,
    millis: 3000,
});
const SWITCH: Option<FreezeEnd> = Some(FreezeEnd::Prepared { turn: 7 });

fn write(fake: &FakeHost, kind: Kind, revision: u64, sealed: &[u8]) {
    shared_documents::write(fake, kind, Revision::new(revision), sealed);
}

fn started(fake: &FakeHost) -> Worker<FakeHost> {
    let mut worker = Worker::new(fake.clone(), Switches::default());
    worker.on_configure().expect("configured");
    worker
}

fn revisions(worker: &Worker<FakeHost>) -> (u64, u64) {
    (
        worker.documents.active.policy_revision().get(),
        worker.documents.active.decisions_revision().get(),
    )
}

#[test]
fn on_configure_applies_the_shared_documents() {
    let fake = FakeHost::default();
    write(&fake, Kind::Policy, 5, &policy(5));
    write(&fake, Kind::Decisions, 6, &decisions(6, 5));
    let worker = started(&fake);
    assert_eq!(revisions(&worker), (5, 6));
    assert!(
        fake.queues.borrow().is_empty(),
        "the throw-away VM must not become a queue's consumer"
    );
}

#[test]
fn worker_refuses_to_start_on_documents_of_another_release() {
    let fake = FakeHost::default();
    let mut other = policy(5);
    other[4] += 1;
    write(&fake, Kind::Policy, 5, &other);
    let mut worker = Worker::new(fake.clone(), Switches::default());
    let refused = worker.on_configure();
    assert_eq!(refused, Err(DocumentError::Format(FORMAT + 1)));
}

#[test]
fn wake_up_applies_newer_documents() {
    let fake = FakeHost::default();
    let mut worker = started(&fake);
    worker.on_tick(1);
    assert_eq!(worker.host.period.get(), Some(Duration::from_secs(1)));
    write(&fake, Kind::Policy, 5, &policy(5));
    worker.on_wake(1);
    assert_eq!(revisions(&worker), (5, 5));
    write(&fake, Kind::Decisions, 7, &decisions(7, 5));
    worker.on_wake(1);
    assert_eq!(revisions(&worker), (5, 7));
    let entry = worker.registration.expect("registered").entry;
    let status = worker_registry::status(&fake, entry.id);
    assert_eq!(
        (status.policy.get(), status.decisions.get()),
        (5, 7),
        "published at once"
    );
    assert_eq!(fake.counter("ombre_policies_taken_total"), 1);
}

#[test]
fn tick_without_new_documents_reads_only_revisions() {
    let fake = FakeHost::default();
    write(&fake, Kind::Policy, 5, &policy(5));
    let mut worker = started(&fake);
    worker.on_tick(1);
    fake.reads.borrow_mut().clear();
    worker.on_tick(1);
    assert_eq!(*fake.reads.borrow(), ["ombre/workers", "ombre/latest"]);
}

#[test]
fn damaged_document_is_tried_once_and_rejected() {
    let fake = FakeHost::default();
    write(&fake, Kind::Policy, 5, &policy(5));
    let mut worker = started(&fake);
    let mut damaged = policy(6);
    damaged.pop();
    write(&fake, Kind::Policy, 6, &damaged);
    for _ in 0..3 {
        worker.on_tick(1);
    }
    assert_eq!(revisions(&worker).0, 5);
    assert_eq!(fake.counter("ombre_documents_rejected_total"), 1);
    write(&fake, Kind::Policy, 7, &policy(7));
    worker.on_tick(1);
    assert_eq!(revisions(&worker).0, 7);
}

#[test]
fn decisions_that_arrive_first_wait_for_their_policy() {
    let fake = FakeHost::default();
    write(&fake, Kind::Policy, 5, &policy(5));
    let mut worker = started(&fake);
    write(&fake, Kind::Decisions, 9, &decisions(9, 8));
    worker.on_tick(1);
    assert_eq!(revisions(&worker), (5, 5));
    write(&fake, Kind::Policy, 8, &policy(8));
    worker.on_tick(1);
    assert_eq!(revisions(&worker), (8, 9));
    assert_eq!(fake.counter("ombre_documents_rejected_total"), 0);
}

#[test]
fn removed_worker_registers_again() {
    let fake = FakeHost::default();
    let mut worker = started(&fake);
    worker.on_tick(1);
    let first = worker.registration.expect("registered").entry;
    worker_registry::remove(&fake, first.id);
    worker.on_tick(1);
    let second = worker.registration.expect("registered again").entry;
    assert_ne!(first.queue, second.queue);
    assert_eq!(worker_registry::entries(&fake), [second]);
}

#[test]
fn living_root_takes_over_from_one_that_ended() {
    let fake = FakeHost::default();
    let mut worker = started(&fake);
    let mut queue_after = |root, now| {
        fake.now.set(now);
        worker.on_tick(root);
        let entry = worker.registration.expect("registered").entry;
        assert_eq!(
            worker_registry::entries(&fake),
            [entry],
            "one entry for one worker"
        );
        entry.queue
    };
    let first = queue_after(1, 1000);
    for (name, root, now, same) in [
        ("another root of another listener", 2, 1100, true),
        ("both go on", 1, 4000, true),
        ("the first one was silent for a while", 2, 7000, true),
        ("the first has ended", 2, 8000, false),
    ] {
        assert_eq!(queue_after(root, now) == first, same, "{name}");
    }
}

#[test]
fn configured_documents_need_no_tick_and_no_queue() {
    let fake = FakeHost::default();
    let joined = join(&policy(5), &decisions(7, 5));
    let mut worker = Worker::new(fake.clone(), Switches::default());
    worker.on_documents(&joined).expect("applied");
    assert_eq!(revisions(&worker), (5, 7));
    assert_eq!(worker.host.period.get(), None, "no tick");
    assert!(fake.queues.borrow().is_empty(), "no queue");
    assert_eq!(*fake.reads.borrow(), ["ombre/turns"], "once");
    for counter in [
        "ombre_policies_taken_total",
        "ombre_decisions_taken_total",
        "ombre_policy_take_microseconds",
        "ombre_decisions_take_microseconds",
    ] {
        assert_eq!(fake.counter(counter), 1, "{counter}");
    }
}

#[test]
fn configured_documents_are_applied_both_or_not_at_all() {
    let other_body = seal(Kind::Policy, Revision::new(5), Revision::new(5), b"no plan");
    for (name, joined) in [
        ("empty", Vec::new()),
        ("one", policy(5)),
        (
            "decisions for another policy",
            join(&policy(5), &decisions(7, 4)),
        ),
        ("no plan", join(&other_body, &decisions(7, 5))),
        (
            "no decisions",
            join(
                &policy(5),
                &seal(Kind::Decisions, Revision::new(7), Revision::new(5), b"\xff"),
            ),
        ),
    ] {
        let fake = FakeHost::default();
        let mut worker = Worker::new(fake.clone(), Switches::default());
        let before = join(&policy(3), &decisions(4, 3));
        worker.on_documents(&before).expect("applied");
        assert!(worker.on_documents(&joined).is_err(), "{name}");
        assert_eq!(
            revisions(&worker),
            (3, 4),
            "{name}: the active documents stay"
        );
        assert_eq!(fake.counter("ombre_documents_rejected_total"), 1, "{name}");
    }
}

#[test]
fn configured_documents_end_polling_and_may_be_older() {
    let fake = FakeHost::default();
    write(&fake, Kind::Policy, 8, &policy(8));
    let mut worker = started(&fake);
    worker.on_tick(1);
    let older = join(&policy(5), &decisions(7, 5));
    worker.on_documents(&older).expect("applied");
    assert_eq!(revisions(&worker), (5, 7));
    assert!(worker_registry::entries(&fake).is_empty());
    worker.on_tick(1);
    assert_eq!(worker.host.period.get(), Some(Duration::ZERO));
    assert_eq!(
        revisions(&worker),
        (5, 7),
        "the poller's documents are not applied"
    );
    worker.on_configure().expect("configured");
    assert_eq!(revisions(&worker), (8, 8));
}

/// The workers of one Envoy that are served in the same way.
struct Frozen {
    fake: FakeHost,
    by_poll: bool,
    revision: u64,
}

impl Frozen {
    /// A VM that starts now, with the newest documents.
    fn worker(&self, end: Option<FreezeEnd>) -> (Worker<FakeHost>, bool) {
        let mut worker = Worker::new(self.fake.clone(), Switches::default());
        let is_accepted = self.configure(&mut worker, end);
        (worker, is_accepted)
    }

    /// Gives a worker the newest documents. Returns whether the controller sees them confirmed.
    fn configure(&self, worker: &mut Worker<FakeHost>, end: Option<FreezeEnd>) -> bool {
        let sealed = freezing(self.revision, 5, end);
        if !self.by_poll {
            return worker.on_documents(&join(&policy(5), &sealed)).is_ok();
        }
        write(&self.fake, Kind::Policy, 5, &policy(5));
        write(&self.fake, Kind::Decisions, self.revision, &sealed);
        worker.on_configure().expect("configured");
        worker.documents.confirmed().decisions.get() == self.revision
    }

    fn second(&self, worker: &mut Worker<FakeHost>) -> bool {
        self.fake.now.set(self.fake.now.get() + 1000);
        worker.on_tick(1);
        worker.documents.active.decisions().has_freezes()
    }
}

#[test]
fn lease_lapses_in_all_workers_and_cannot_be_renewed() {
    for by_poll in [true, false] {
        let fake = FakeHost::default();
        fake.now.set(1_000_000);
        let mut envoy = Frozen {
            fake,
            by_poll,
            revision: 6,
        };
        let (mut first, _) = envoy.worker(None);
        envoy.revision = 7;
        assert!(envoy.configure(&mut first, LEASE), "{by_poll}");
        assert!(envoy.second(&mut first), "{by_poll}");
        assert_eq!(first.host.period.get(), Some(TICK), "it goes on ticking");
        envoy.revision = 8;
        let (mut second, _) = envoy.worker(LEASE);
        assert!(envoy.second(&mut second), "{by_poll}");
        assert!(!envoy.second(&mut second), "{by_poll}: not a new lease");
        first.on_tick(1);
        assert!(!first.documents.has_freezes(), "{by_poll}");
        envoy.revision = 9;
        assert!(!envoy.configure(&mut first, SWITCH), "{by_poll}: too late");
        assert!(!first.documents.has_freezes(), "{by_poll}");
        assert!(!envoy.second(&mut first), "{by_poll}");
        assert_eq!(envoy.fake.counter("ombre_documents_rejected_total"), 1);
        envoy.revision = 10;
        assert!(envoy.configure(&mut first, None), "{by_poll}: the abort");
    }
}

#[test]
fn prepared_switch_refuses_writes_until_new_decisions() {
    for by_poll in [true, false] {
        let fake = FakeHost::default();
        fake.now.set(1_000_000);
        let mut envoy = Frozen {
            fake,
            by_poll,
            revision: 6,
        };
        let (mut slow, _) = envoy.worker(LEASE);
        envoy.revision = 7;
        let (mut worker, is_accepted) = envoy.worker(SWITCH);
        assert!(is_accepted, "{by_poll}");
        assert!((0..99).all(|_| envoy.second(&mut worker)), "{by_poll}");
        assert!(envoy.second(&mut slow), "{by_poll}: nor in another worker");
        envoy.revision = 8;
        assert!(envoy.configure(&mut worker, None), "{by_poll}");
        assert!(!envoy.second(&mut worker), "{by_poll}");
    }
}

#[test]
fn freeze_of_a_person_ends_without_the_controller() {
    for by_poll in [true, false] {
        let fake = FakeHost::default();
        fake.now.set(1_000_000);
        let envoy = Frozen {
            fake,
            by_poll,
            revision: 6,
        };
        let (mut worker, _) = envoy.worker(Some(FreezeEnd::At(1_002_000)));
        assert!(envoy.second(&mut worker), "{by_poll}");
        assert!(!envoy.second(&mut worker), "{by_poll}");
        envoy.second(&mut worker);
        let period = if by_poll { TICK } else { Duration::ZERO };
        assert_eq!(worker.host.period.get(), Some(period), "{by_poll}");
    }
}

#[test]
fn noise_in_shared_memory_does_no_harm() {
    let fake = FakeHost::default();
    for key in [
        "ombre/latest",
        "ombre/workers",
        "ombre/policy",
        "ombre/decisions",
    ] {
        fake.write(key, &[0xff; 77], None);
    }
    let mut worker = started(&fake);
    worker.on_tick(1);
    worker.on_tick(1);
    assert_eq!(revisions(&worker), (0, 0));
}
