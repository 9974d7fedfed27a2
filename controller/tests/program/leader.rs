//! Controllers with their store in PostgreSQL: what they say without it, which of them leads, and that all answer.

use std::thread::sleep;

use ombre_tests::postgres::Postgres;

use super::sockets::{DELIVERY, status};
use super::state::Stored;
use super::*;

/// A server with the tables of ombre.
pub(super) fn database() -> Postgres {
    let database = Postgres::start().unwrap();
    let dir = dir_with(&[]);
    let output = run(dir.path(), &["migrate", "--store", &database.url()]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    database
}

/// A folder for a controller with a release of `shop`.
pub(super) fn folder() -> tempfile::TempDir {
    dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))])
}

pub(super) fn start(dir: &Path, database: &Postgres) -> Stored {
    Stored {
        serving: Serving::with(dir, &["--store", &database.url()]),
        state: dir.join("state"),
    }
}

/// The release of `shop` as JSON.
fn shown(controller: &Stored) -> String {
    let (status, answer) = controller.ask("GET", "/v1/services/shop", "");
    assert_eq!(status, 200, "{answer}");
    answer.replace(' ', "")
}

/// Whether it decides. The others follow.
fn leads(controller: &Stored) -> bool {
    let (_, metrics) = controller.ask("GET", "/metrics", "");
    metrics.lines().any(|line| line == "ombre_standby 0")
}

pub(super) fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < SOON, "not in time: {what}");
        sleep(Duration::from_millis(20));
    }
}

fn wait_for_lead(controller: &Stored) {
    wait_until("it leads", || leads(controller));
}

fn signal(controller: &Stored, name: &str) {
    let pid = controller.serving.child.id().to_string();
    let sent = Command::new("kill").args([name, &pid]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn empty_database_needs_a_migration() {
    let database = Postgres::start().unwrap();
    let dir = folder();
    let url = database.url();
    let serve = [
        "serve",
        "--policy",
        "policy.yaml",
        "--listen",
        "127.0.0.1:0",
    ];
    let output = run(dir.path(), &[&serve[..], &["--store", &url]].concat());
    let expected = format!("run `ombre migrate --store {url}`");
    let errors = text(&output.stderr);
    assert!(errors.contains(&expected), "{errors}");
    assert_eq!(output.status.code(), Some(1));
    for expected in ["migrated the tables to schema", "the tables are up to date"] {
        let output = run(dir.path(), &["migrate", "--store", &url]);
        assert!(
            text(&output.stdout).contains(expected),
            "{}",
            text(&output.stderr)
        );
    }
}

#[test]
fn nothing_moves_while_the_database_is_away() {
    let mut database = database();
    let dir = folder();
    let controller = start(dir.path(), &database);
    controller.ready(200);
    controller.begun();
    controller.command(&["set-weight", "shop", "20"]);
    database.crash().unwrap();
    let answer = controller.ready(503);
    assert!(answer.contains("the store is not writable"), "{answer}");
    // Envoys prefer a controller that reaches it, and get everything here if there is none.
    let (socket, away) = (dir.path().join(DELIVERY), Instant::now());
    while status(&socket, "GET", "/healthz") != "503" {
        assert!(away.elapsed() < SOON, "it looks well");
        sleep(Duration::from_millis(50));
    }
    assert_eq!(status(&socket, "POST", "/v1/delivery/policy"), "200");
    let by = ["--reason", "test", "--actor", "ann"];
    let refused = controller.ombre(&[&["rollback", "shop"], &by[..]].concat());
    assert!(!refused.status.success());
    let answer = text(&controller.ombre(&["status"]).stdout);
    assert!(answer.contains("20%"), "{answer}");
    let answer = text(&controller.ombre(&["explain", "/shop"]).stdout);
    assert!(answer.contains("cluster shop_v"), "{answer}");

    database.restart().unwrap();
    controller.ready(200);
    controller.command(&["rollback", "shop"]);
    let answer = shown(&controller);
    assert!(answer.contains("\"failed_back\""), "{answer}");
}

#[test]
fn every_controller_answers_and_one_decides() {
    let database = database();
    let dirs = [folder(), folder()];
    let first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    let (_, metrics) = second.ask("GET", "/metrics", "");
    let line = "ombre_standby 1";
    assert!(metrics.lines().any(|it| it == line), "{metrics}");
    let socket = dirs[1].path().join(DELIVERY);
    assert_eq!(status(&socket, "GET", "/healthz"), "200");
    assert_eq!(status(&socket, "POST", "/v1/delivery/policy"), "200");

    second.command(&["set-weight", "shop", "20"]);
    for controller in [&first, &second] {
        let answer = shown(controller);
        assert!(answer.contains("\"share\":20"), "{answer}");
    }
    let history = text(&second.ombre(&["history", "shop"]).stdout);
    assert!(history.contains("20%"), "{history}");
    let (status, answer) = second.ask("GET", "/v1/services/none", "");
    assert_eq!(status, 404, "{answer}");
    let (status, answer) = second.ask("POST", "/v1/services/shop/commands", "{}");
    assert_eq!(status, 400, "{answer}");
    let kept = database.number("SELECT COUNT(*) FROM requests WHERE question = 'api'");
    assert_eq!(kept.unwrap(), 0.0, "answers that were read");

    // It writes a refusal into the audit log by itself, and follows all the same.
    let mut stranger = ombre(dirs[1].path());
    stranger
        .env("OMBRE_TOKEN", "wrong")
        .args(["pause", "shop", "--reason", "test"]);
    stranger
        .args(["--controller", &second.serving.address])
        .output()
        .unwrap();
    wait_for(&first, "/v1/audit", "refused");
    let (mut second, mut log) = (second.serving, String::new());
    second.terminate();
    second.log.read_to_string(&mut log).unwrap();
    assert!(!log.contains("the store is writable"), "{log}");
}

#[test]
fn another_controller_takes_over_from_a_killed_one() {
    let database = database();
    let dirs = [folder(), folder()];
    let mut first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let mut second = start(dirs[1].path(), &database);
    second.ready(200);
    first.command(&["rollback", "shop"]);
    let heartbeat = || database.number("SELECT heartbeat FROM leader").unwrap();
    let later = heartbeat() + 8.0;
    wait_until("it has outlived a lease", || heartbeat() >= later);
    assert!(!leads(&second), "the first one lives");

    first.serving.child.kill().unwrap();
    wait_for_lead(&second);
    second.begun();
    let answer = shown(&second);
    assert!(answer.contains("\"failed_back\""), "{answer}");

    // One that ends in order is replaced at once.
    drop(first);
    let mut third = start(dirs[0].path(), &database);
    third.ready(200);
    assert_eq!(second.serving.terminate().code(), Some(0));
    wait_for_lead(&third);
    assert_eq!(third.serving.terminate().code(), Some(0));
    assert_eq!(heartbeat(), 0.0, "it has released the lease");
}

#[test]
fn stopped_leader_writes_nothing_when_it_goes_on() {
    let database = database();
    let dirs = [folder(), folder()];
    let mut first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    signal(&first, "-STOP");
    wait_for_lead(&second);
    second.begun();
    second.command(&["set-weight", "shop", "30"]);

    signal(&first, "-CONT");
    wait_until("it follows", || !leads(&first));
    for controller in [&first, &second] {
        controller.ready(200);
        let answer = shown(controller);
        assert!(answer.contains("\"share\":30"), "{answer}");
    }
    let (_, metrics) = first.ask("GET", "/metrics", "");
    assert!(!metrics.contains("ombre_release_held{"), "{metrics}");

    // Its next term begins from the store, not from what it knew.
    first.command(&["set-weight", "shop", "40"]);
    drop(second);
    wait_for_lead(&first);
    first.begun();
    assert!(shown(&first).contains("\"share\":40"));
    first.command(&["rollback", "shop"]);
    assert_eq!(first.serving.terminate().code(), Some(0));
    let mut log = String::new();
    first.serving.log.read_to_string(&mut log).unwrap();
    assert!(log.contains("another controller leads"), "{log}");
    assert_eq!(log.matches("the store is writable").count(), 1, "{log}");
}

#[test]
fn controllers_go_on_from_a_restored_backup() {
    for count in [1, 2] {
        let database = database();
        let dirs: Vec<_> = (0..count).map(|_| folder()).collect();
        let controllers: Vec<_> = dirs
            .iter()
            .map(|dir| start(dir.path(), &database))
            .collect();
        let on_store = |command| {
            let output = run(
                dirs[0].path(),
                &[command, "--store", &database.url(), "backup.db"],
            );
            assert!(output.status.success(), "{}", text(&output.stderr));
        };
        controllers[0].ready(200);
        controllers[0].begun();
        controllers[0].command(&["set-weight", "shop", "20"]);
        on_store("backup");
        controllers[0].command(&["set-weight", "shop", "60"]);
        on_store("restore");
        for controller in &controllers {
            wait_for(controller, "/v1/decisions", "\"share\":20");
            controller.ready(200);
        }
        controllers[0].command(&["set-weight", "shop", "30"]);
    }
}

#[test]
fn follower_reads_history_and_audit_without_the_leader() {
    let database = database();
    let dirs = [folder(), folder()];
    let first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    first.command(&["set-weight", "shop", "20"]);
    // No request can be relayed without this table.
    drop(database.number("DROP TABLE requests"));
    assert_eq!(second.ask("GET", "/v1/services/shop", "").0, 503);
    wait_for(&second, "/v1/history", "20%");
    wait_for(&second, "/v1/audit", "shop");
    assert!(!leads(&second));
}

#[test]
fn slow_query_costs_neither_the_lease_nor_a_command() {
    let database = database();
    let dirs = [folder(), folder()];
    let first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    let number = |sql: &str| database.number(sql).unwrap();
    let locks = |kind: &str| {
        number(&format!(
            "SELECT COUNT(*) FROM pg_locks WHERE relation = 'series'::regclass AND {kind}"
        ))
    };
    let epoch = number("SELECT epoch FROM leader");
    std::thread::scope(|scope| {
        scope.spawn(|| database.number("BEGIN; LOCK TABLE series; SELECT pg_sleep(60)"));
        wait_until("the table is locked", || {
            locks("granted AND mode = 'AccessExclusiveLock'") > 0.0
        });
        let chart = || first.ask("GET", "/v1/services/shop/series?seconds=86400", "");
        // Two at a time, so that together they outlast the lease.
        let charts = [(); 4].map(|()| scope.spawn(chart));
        wait_until("the charts wait", || locks("NOT granted") > 0.0);
        first.command(&["set-weight", "shop", "20"]);
        assert!(charts.iter().any(|chart| !chart.is_finished()));
        for (status, answer) in charts.map(|chart| chart.join().unwrap()) {
            assert!(status == 503 && answer.contains("timeout"), "{answer}");
        }
        number(
            "SELECT COUNT(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
        );
    });
    assert_eq!(number("SELECT epoch FROM leader"), epoch);
    assert!(leads(&first) && !leads(&second));
}

/// Waits until the policy in force has this text, or `needs_person` of the status.
pub(super) fn wait_for(controller: &Stored, path: &str, expected: &str) {
    let start = Instant::now();
    loop {
        let (_, answer) = controller.ask("GET", path, "");
        if answer.contains(expected) {
            return;
        }
        assert!(start.elapsed() < SOON, "no {expected}: {answer}");
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn edit_on_any_machine_becomes_active_on_all() {
    let database = database();
    let dirs = [folder(), folder()];
    let mut first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    let edit = |number: usize, text: &str| {
        let path = dirs[number].path().join("policy.yaml");
        let before = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, format!("{before}# {text}\n")).unwrap();
    };
    edit(1, "by the second");
    wait_for(&first, "/v1/policy", "by the second");
    // The first one has missed it, and must not take it back.
    wait_for(&first, "/v1/status", "held back: it is the version of");
    edit(0, "by the first");
    wait_for(&first, "/v1/status", "was made from an earlier version");
    let (_, policy) = second.ask("GET", "/v1/policy", "");
    assert!(!policy.contains("by the first"), "{policy}");

    // Neither does it when it takes over.
    first.serving.child.kill().unwrap();
    wait_for_lead(&second);
    drop(first);
    let third = start(dirs[0].path(), &database);
    third.ready(200);
    drop(second);
    wait_for_lead(&third);
    third.begun();
    let (_, policy) = third.ask("GET", "/v1/policy", "");
    assert!(policy.contains("by the second"), "{policy}");
}

#[test]
fn nothing_old_comes_back_with_the_database() {
    let mut database = database();
    let dir = folder();
    let first = start(dir.path(), &database);
    first.ready(200);
    first.begun();
    first.command(&["set-weight", "shop", "20"]);
    database.save().unwrap();
    let rollback = ["rollback", "shop", "--reason", "test", "--actor", "ann"];
    let begun = Instant::now();
    while !first.ombre(&rollback).status.success() {
        assert!(begun.elapsed() < SOON, "the database is back");
        sleep(Duration::from_millis(50));
    }
    database.go_back().unwrap();
    wait_for(&first, "/readyz", "went back in time");
    let accept = |more: &[&str]| {
        let url = database.url();
        let line = ["accept-store", "--store", &url, "--reason", "test"];
        run(dir.path(), &[&line[..], more].concat())
    };
    let refused = text(&accept(&[]).stderr);
    assert!(refused.contains("shop: v2 with 20%"), "{refused}");
    // Envoys still get what was decided last.
    let answer = text(&first.ombre(&["explain", "/shop"]).stdout);
    assert!(!answer.contains("shop_v2"), "{answer}");
    let accepted = accept(&["--stable", "shop"]);
    assert!(accepted.status.success(), "{}", text(&accepted.stderr));
    first.ready(200);
    wait_for_lead(&first);
    first.begun();
    let answer = shown(&first);
    assert!(answer.contains("\"failed_back\""), "{answer}");
    let refused = text(&accept(&["--stable", "shop"]).stderr);
    assert!(refused.contains("nothing to accept"), "{refused}");
}

#[test]
fn one_controller_becomes_several() {
    let database = database();
    let dir = folder();
    let mut alone = Stored::start(dir.path());
    alone.ready(200);
    alone.begun();
    alone.command(&["set-weight", "shop", "20"]);
    assert_eq!(alone.serving.terminate().code(), Some(0));
    let url = database.url();
    for line in [
        &["backup", "--state-dir", "state", "backup"][..],
        &["restore", "--store", &url, "backup"],
    ] {
        let output = run(dir.path(), line);
        assert!(output.status.success(), "{}", text(&output.stderr));
    }
    let shared = start(dir.path(), &database);
    shared.ready(200);
    shared.begun();
    let answer = shown(&shared);
    assert!(answer.contains("\"share\":20"), "{answer}");
}

#[test]
fn request_with_an_id_is_carried_out_once() {
    let database = database();
    let dirs = [folder(), folder()];
    let mut first = start(dirs[0].path(), &database);
    first.ready(200);
    first.begun();
    let second = start(dirs[1].path(), &database);
    second.ready(200);
    let raise = ["set-weight", "shop", "50", "--id", "run 7"];
    let send = r#"{"id":"run 7","reason":"test","services":{"shop":{"degraded":{"v2":"v1"}}}}"#;
    second.command(&raise);
    let (status, answer) = second.ask("PATCH", "/v1/overrides", send);
    assert!(status == 200 && answer.contains("degraded"), "{answer}");
    // A person takes both back. The pipeline has not got its answers, and asks the next leader.
    first.command(&["override", "end", "shop", "v2"]);
    first.command(&["set-weight", "shop", "5"]);
    first.serving.terminate();
    wait_for_lead(&second);
    second.begun();
    let again = second.ombre(&[&raise[..], &["--reason", "again"]].concat());
    assert!(
        text(&again.stdout).contains("was already applied"),
        "{again:?}"
    );
    assert!(!shown(&second).contains("\"share\":50"));
    let (status, answer) = second.ask("PATCH", "/v1/overrides", send);
    assert!(status == 200 && !answer.contains("degraded"), "{answer}");

    second.command(&["set-weight", "shop", "60", "--id", "run 7"]);
    assert!(shown(&second).contains("\"share\":60"), "another command");
    let empty = second.ombre(&["pause", "shop", "--reason", "test", "--id", ""]);
    assert!(text(&empty.stderr).contains("`id` is empty"), "{empty:?}");
}
