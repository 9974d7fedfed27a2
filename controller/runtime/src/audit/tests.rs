use ombre_store::AuditQuery;
use serde_json::json;

use super::*;

fn refused(address: &str) -> AuditEntry {
    AuditEntry {
        principal: None,
        action: "POST /v1/services/{service}/commands".to_owned(),
        service: None,
        detail: json!({ "address": address }),
        outcome: AuditOutcome::Refused,
    }
}

fn done(action: &str) -> AuditEntry {
    AuditEntry {
        principal: Some("ann".to_owned()),
        action: action.to_owned(),
        outcome: AuditOutcome::Done,
        ..refused("::1")
    }
}

#[test]
fn equal_refusals_are_counted_together() {
    let mut pending = Pending::default();
    let at = Moment::from_unix_millis;
    for _ in 0..1000 {
        pending.add(refused("192.0.2.1"), at(1));
        pending.add(refused("192.0.2.2"), at(1));
        pending.add(done("pause"), at(1));
    }
    pending.end_window(at(2));
    pending.end_window(at(3));
    let written = pending.entries.iter();
    let refusals = written.filter(|new| new.entry.outcome == AuditOutcome::Refused);
    let mut times: Vec<u64> = refusals.map(|new| new.times).collect();
    times.sort_unstable();
    assert_eq!(times, [1, 1, 999, 999]);
    assert_eq!(pending.entries.len(), 1004, "nothing else is counted");
}

#[test]
fn flood_of_different_refusals_is_bounded() {
    let mut pending = Pending::default();
    for address in 0..100_000 {
        pending.add(refused(&address.to_string()), Moment::default());
    }
    pending.end_window(Moment::default());
    assert_eq!(pending.entries.len(), MOST_REFUSALS + 2);
    let times: u64 = pending.entries.iter().map(|new| new.times).sum();
    assert_eq!(times, 100_000, "each is counted");
}

#[tokio::test]
async fn entries_are_written_before_the_controller_ends() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(StoreAccess::new(dir.path(), Arc::default()));
    let audit = Audit::default();
    audit.record(done("recover"));
    let (stop, stopped) = watch::channel(false);
    let writing = tokio::spawn(audit.clone().run(Arc::clone(&store), stopped));
    // The store may open late.
    store.open().unwrap();
    audit.record(refused("::1"));
    audit.record(refused("::1"));
    tokio::task::yield_now().await;
    stop.send_replace(true);
    writing.await.unwrap();
    let records = store.read(|store| store.audit(&AuditQuery::default()));
    let times: u64 = records.unwrap().iter().map(|record| record.times).sum();
    assert_eq!(times, 3);
}

#[test]
fn flood_displaces_no_entry_of_another_principal() {
    let of = |name: Option<&str>, address: usize| AuditEntry {
        principal: name.map(str::to_owned),
        ..refused(&address.to_string())
    };
    // Over many windows, the store is unavailable too.
    for (flooder, windows) in [(None, 1), (Some("ci"), 1), (None, 30)] {
        let mut pending = Pending::default();
        for _ in 0..windows {
            pending.end_window(Moment::default());
            for address in 0..2 * MOST_REFUSALS {
                pending.add(of(flooder, address), Moment::default());
            }
        }
        for entry in [of(Some("viewer"), 0), done("recover")] {
            pending.add(entry.clone(), Moment::default());
            assert_eq!(pending.entries.last().unwrap().entry, entry);
        }
    }
}
