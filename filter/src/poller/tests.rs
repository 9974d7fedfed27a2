use std::time::Duration;

use ombre_plan::document::seal;

use super::*;
use crate::documents::Inbox;
use crate::host::SharedMemory;
use crate::host::fake::{FakeHost, SentCall};
use crate::shared_workers::{INSTANCE, WorkerSet};
use crate::{shared_documents, worker_registry};

fn poller(fake: &FakeHost) -> Poller<FakeHost, WorkerSet> {
    let config = PollerConfig {
        cluster: "controller".to_owned(),
        token: None,
    };
    fake.now.set(1_000_000);
    let mut poller = Poller::new(
        fake.clone(),
        WorkerSet::new(fake),
        config,
        "node\n1",
        &Switches::default(),
    );
    poller.on_tick();
    poller
}

fn policy(revision: u64) -> Vec<u8> {
    seal(
        Kind::Policy,
        Revision::new(revision),
        Revision::new(revision),
        b"plan",
    )
}

fn decisions(revision: u64) -> Vec<u8> {
    seal(
        Kind::Decisions,
        Revision::new(revision),
        Revision::new(1),
        b"",
    )
}

fn sent(fake: &FakeHost) -> Vec<SentCall> {
    std::mem::take(&mut *fake.sent.borrow_mut())
}

/// What was asked for: `policy {"after":5}`.
fn polls(sent: &[SentCall]) -> Vec<String> {
    let poll = |sent: &SentCall| {
        let kind = header(sent, ":path").strip_prefix("/v1/delivery/");
        format!("{} {}", kind.unwrap_or("other"), sent.body)
    };
    sent.iter().map(poll).collect()
}

fn header<'a>(sent: &'a SentCall, name: &str) -> &'a str {
    sent.headers
        .iter()
        .find(|(known, _)| known == name)
        .map(|(_, value)| value.as_str())
        .unwrap_or("missing")
}

#[test]
fn first_tick_polls_after_the_revisions_in_shared_memory() {
    let fake = FakeHost::default();
    shared_documents::write(&fake, Kind::Policy, Revision::new(5), b"");
    shared_documents::write(&fake, Kind::Decisions, Revision::new(7), b"");
    let config = PollerConfig {
        cluster: "controller".to_owned(),
        token: None,
    };
    let mut poller = Poller::new(
        fake.clone(),
        WorkerSet::new(&fake),
        config,
        "n",
        &Switches::default(),
    );
    assert!(
        fake.sent.borrow().is_empty(),
        "the throw-away VM must not poll"
    );
    poller.on_tick();
    let sent = sent(&fake);
    assert_eq!(
        polls(&sent),
        [r#"policy {"after":5}"#, r#"decisions {"after":7}"#]
    );
}

#[test]
fn received_document_is_stored_and_workers_are_woken() {
    let fake = FakeHost::default();
    let mut poller = poller(&fake);
    let entry = worker_registry::register(&fake).expect("registered");
    poller.on_response(1, b"200", || policy(8));
    assert_eq!(fake.latest().policy, Revision::new(8));
    assert_eq!(fake.sealed(Kind::Policy), Some(policy(8)));
    assert_eq!(*fake.woken.borrow(), [entry.queue]);
    assert_eq!(
        polls(&sent(&fake)).last().map(String::as_str),
        Some(r#"policy {"after":8}"#)
    );
}

#[test]
fn invalid_response_is_rejected_and_polled_again_later() {
    let mut damaged = policy(8);
    damaged.pop();
    for (name, status, body) in [
        ("garbage", "200", b"garbage".to_vec()),
        ("empty", "200", vec![]),
        ("damaged", "200", damaged),
        ("other kind", "200", decisions(8)),
        ("not newer", "200", policy(0)),
        ("error", "500", policy(8)),
        ("reset", "503", vec![]),
        ("no status", "", vec![]),
    ] {
        let fake = FakeHost::default();
        let mut poller = poller(&fake);
        sent(&fake);
        poller.on_response(1, status.as_bytes(), || body);
        assert_eq!(fake.latest(), LatestRevisions::default(), "{name}");
        assert_eq!(fake.counter("ombre_polls_failed_total"), 1, "{name}");
        assert!(sent(&fake).is_empty(), "{name}: it waits");
        let period = poller.host.period.get().expect("a timer");
        assert!(period < Duration::from_secs(1), "{name}");
        fake.advance(60);
        poller.on_tick();
        assert_eq!(polls(&sent(&fake)), [r#"policy {"after":0}"#], "{name}");
    }
}

#[test]
fn not_modified_is_followed_by_the_next_poll_at_once() {
    let fake = FakeHost::default();
    let mut poller = poller(&fake);
    sent(&fake);
    fake.advance(30_000);
    poller.on_response(2, b"304", Vec::new);
    assert_eq!(polls(&sent(&fake)), [r#"decisions {"after":0}"#]);
    assert_eq!(fake.counter("ombre_polls_failed_total"), 0);
}

#[test]
fn unsent_and_lost_calls_are_sent_again() {
    let fake = FakeHost::default();
    fake.unreachable.set(true);
    let mut unreachable = poller(&fake);
    fake.unreachable.set(false);
    fake.advance(60);
    unreachable.on_tick();
    assert_eq!(sent(&fake).len(), 2);
    fake.advance(poll::LOST_MS);
    unreachable.on_tick();
    assert_eq!(sent(&fake).len(), 2, "no response came");
    unreachable.on_response(77, b"200", || policy(9));
    assert_eq!(
        fake.latest(),
        LatestRevisions::default(),
        "the response to an unknown call"
    );
}

#[test]
fn controller_gets_the_state_of_the_workers() {
    let fake = FakeHost::default();
    let mut poller = poller(&fake);
    let first = sent(&fake);
    assert_eq!(header(&first[0], "x-ombre-node"), "node_1");
    assert_eq!(header(&first[0], "x-ombre-applied"), "0/0");
    assert_eq!(header(&first[0], "x-ombre-format"), FORMAT.to_string());
    fake.sent.borrow_mut().extend(first);
    poller.on_response(1, b"200", || policy(8));
    poller.on_response(2, b"200", || decisions(9));
    let entry = worker_registry::register(&fake).expect("registered");
    let status = worker_registry::WorkerStatus {
        heartbeat: 1,
        policy: Revision::new(8),
        decisions: Revision::new(9),
        rejected: 2,
    };
    worker_registry::publish(&fake, entry.id, status);
    assert_eq!(
        poller.host.period.get(),
        Some(Duration::from_millis(LOOK_MS))
    );
    fake.advance(LOOK_MS);
    poller.on_tick();
    let report = fake.sent.borrow().last().cloned().expect("reported");
    assert_eq!(
        polls(std::slice::from_ref(&report)),
        [r#"decisions {"after":0}"#]
    );
    assert_eq!(header(&report, "x-ombre-sequence"), "1000000005");
    assert_eq!(header(&report, "x-ombre-workers"), "1");
    assert_eq!(header(&report, "x-ombre-applied"), "8/9");
    assert_eq!(header(&report, "x-ombre-rejected"), "2");
    assert_eq!(poller.host.period.get(), Some(Duration::from_secs(1)));
    poller.on_response(report.token, b"200", || decisions(9));
    let calls = fake.sent.borrow().len();
    fake.advance(1000);
    poller.on_tick();
    assert_eq!(fake.sent.borrow().len(), calls, "reported once");
}

#[test]
fn token_is_sent_as_authorization() {
    for (token, expected) in [(None, "missing"), (Some("t0p"), "Bearer t0p")] {
        let fake = FakeHost::default();
        let config = PollerConfig {
            cluster: "controller".to_owned(),
            token: token.map(|token| Token(token.to_owned())),
        };
        Poller::new(
            fake.clone(),
            WorkerSet::new(&fake),
            config,
            "n",
            &Switches::default(),
        )
        .on_tick();
        for sent in sent(&fake) {
            assert_eq!(header(&sent, "authorization"), expected);
            assert_eq!(header(&sent, "content-type"), "application/json");
        }
    }
}

#[test]
fn instance_number_outlives_the_poller() {
    let fake = FakeHost::default();
    let number = || {
        poller(&fake);
        header(&sent(&fake)[0], "x-ombre-instance").to_owned()
    };
    assert_eq!(number(), "07".repeat(8), "drawn");
    fake.write(INSTANCE, &[1; 8], None);
    assert_eq!(number(), "01".repeat(8), "known");
    fake.write(INSTANCE, b"noise", None);
    assert_eq!(number(), "07".repeat(8));
}
