//! The audit log: what is recorded by itself, and what nothing can change.

use super::*;

on_both_databases!(
    commands_and_overrides_are_recorded_with_their_change,
    policy_changes_are_recorded_with_the_files,
    history_drives_nothing_out_of_the_audit_log,
    rows_cannot_be_changed_or_deleted,
    only_entries_older_than_the_retention_are_forgotten,
    too_large_log_takes_from_the_largest_principal,
);

const DAY: Millis = Millis::from_secs(86_400);

fn actions(store: &Store) -> Vec<String> {
    let query = AuditQuery {
        limit: Some(99_999),
        ..AuditQuery::default()
    };
    let records = store.audit(&query).unwrap().into_iter();
    records.map(|record| record.entry.action).collect()
}

fn new(principal: &str, action: &str, at: Moment) -> NewAudit {
    let entry = AuditEntry {
        principal: Some(principal.to_owned()),
        action: action.to_owned(),
        service: None,
        detail: json!({}),
        outcome: AuditOutcome::Done,
    };
    NewAudit {
        at,
        times: 1,
        entry,
    }
}

fn commands_and_overrides_are_recorded_with_their_change(place: &Place) {
    let store = place.open();
    let command = |kind, command: Value| NewEntry {
        detail: json!({ "command": command }),
        ..entry(kind)
    };
    let entries = [
        entry(EntryKind::Begun),
        command(EntryKind::Command, json!("pause")),
        command(EntryKind::Refused, json!({ "rollback": { "force": true } })),
        entry(EntryKind::Transition),
    ];
    store.save_release(&record(1), &entries).unwrap();
    store
        .save_entries("shop", &[entry(EntryKind::Override)])
        .unwrap();
    assert_eq!(actions(&store), ["override", "rollback", "pause"]);
    let query = AuditQuery {
        service: Some("shop".to_owned()),
        ..AuditQuery::default()
    };
    let records = store.audit(&query).unwrap();
    let refused = &records[1];
    assert_eq!(refused.entry.outcome, AuditOutcome::Refused);
    assert_eq!(refused.entry.principal.as_deref(), Some("ann"));
    assert_eq!(refused.entry.detail["reason"], "because");
    assert!(records[0].id > refused.id);
}

fn policy_changes_are_recorded_with_the_files(place: &Place) {
    let store = place.open();
    for _ in 0..2 {
        published::publish(&store, 7).unwrap();
    }
    let records = store.audit(&AuditQuery::default()).unwrap();
    assert_eq!(
        records.len(),
        1,
        "the same files are no change: {records:?}"
    );
    assert_eq!(records[0].entry.action, "policy");
    assert!(records[0].entry.detail["files"].is_object());
}

fn history_drives_nothing_out_of_the_audit_log(place: &Place) {
    let store = place.open();
    let command = |name: &str| NewEntry {
        detail: json!({ "command": name }),
        ..entry(EntryKind::Command)
    };
    store
        .save_release(&record(1), &[command("promote")])
        .unwrap();
    let pauses = vec![command("pause"); 1001];
    store.save_release(&record(1), &pauses).unwrap();
    assert_eq!(ids(&store, "shop").len(), 1000);
    assert_eq!(actions(&store).len(), 1002);
    assert_eq!(actions(&store).last().unwrap(), "promote");
}

fn rows_cannot_be_changed_or_deleted(place: &Place) {
    let store = place.open();
    let now = crate::clock::wall();
    store.save_audit(&[new("ann", "kept", now)]).unwrap();
    for sql in [
        "DELETE FROM audit",
        "UPDATE audit SET action = 'forged'",
        "INSERT INTO audit SELECT * FROM audit WHERE id > 0 ON CONFLICT (id) DO UPDATE SET action = 'forged'",
    ] {
        let error = store.execute(sql).unwrap_err().to_string();
        assert!(error.contains("append-only"), "{sql}: {error}");
    }
    assert_eq!(actions(&store), ["kept"]);
}

fn only_entries_older_than_the_retention_are_forgotten(place: &Place) {
    let settings = StoreSettings {
        audit_retention: DAY.saturating_mul(2),
        ..StoreSettings::default()
    };
    let store = place.open_with(settings);
    // The first check sets how long entries are kept.
    store.probe().unwrap();
    let now = crate::clock::wall();
    let old = new("ann", "old", now.before(DAY.saturating_mul(3)));
    let fresh = new("ann", "fresh", now.before(DAY));
    store.save_audit(&[old, fresh]).unwrap();
    store.probe().unwrap();
    assert_eq!(actions(&store), ["fresh"]);
}

fn too_large_log_takes_from_the_largest_principal(place: &Place) {
    let store = place.open();
    let now = crate::clock::wall();
    store.save_audit(&[new("ann", "promote", now)]).unwrap();
    let detail = "0".repeat(4000);
    let sql = format!(
        "WITH RECURSIVE line(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM line WHERE n < 3000)
        INSERT INTO audit SELECT 9000000000000000 + n, unixepoch() * 1000, 1, 'eve', 'pause', NULL, 'done', '{detail}' FROM line;
        UPDATE audit_retention SET bytes = 2000000;"
    );
    store.execute(&sql).unwrap();
    store.probe().unwrap();
    let kept = actions(&store);
    assert_eq!(kept.len(), 2001, "1000 go at once");
    assert_eq!(kept.last().unwrap(), "promote");
}

#[test]
fn restored_backup_takes_nothing_from_the_audit_log() {
    let base = tempfile::tempdir().unwrap();
    let (dir, backup) = (base.path().join("state"), base.path().join("backup"));
    let store = Store::open(&dir).unwrap();
    let now = crate::clock::wall();
    store.save_audit(&[new("ann", "before", now)]).unwrap();
    Store::backup(&dir, &backup).unwrap();
    store.save_audit(&[new("ann", "after", now)]).unwrap();
    drop(store);
    Store::restore(&dir, &backup).unwrap();
    assert_eq!(actions(&Store::open(&dir).unwrap()), ["after", "before"]);
    let other = base.path().join("other");
    Store::restore(&other, &backup).unwrap();
    assert_eq!(actions(&Store::open(&other).unwrap()), ["before"]);
}
