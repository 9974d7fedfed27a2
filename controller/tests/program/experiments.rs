//! Experiments with several controllers, and in backups.

use ombre_tests::postgres::Postgres;
use serde_json::{Value, json};

use super::leader::{database, start, wait_for, wait_until};
use super::state::Stored;
use super::*;

const EXPERIMENT: &str = "    experiment:
      experiment: button
      groups: [{ name: control, weight: 50 }, { name: green, weight: 50, features: { color: green } }]
      goals: [{ name: revenue, event: order, value: sum }]
";

pub(super) fn folder() -> tempfile::TempDir {
    dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}{EXPERIMENT}"))])
}

fn post(controller: &Stored, path: &str, body: &Value) -> Value {
    let (status, answer) = controller.ask("POST", path, &body.to_string());
    assert_eq!(status, 200, "{answer}");
    body_of(&answer)
}

fn body_of(answer: &str) -> Value {
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn group(controller: &Stored, user: u32) -> Value {
    let context = json!({ "context": { "targetingKey": user } });
    post(controller, "/ofrep/v1/evaluate/flags/color", &context)["variant"].take()
}

/// The units and the revenue of both groups together.
fn totals(controller: &Stored) -> [f64; 2] {
    let (_, answer) = controller.ask("GET", "/v1/services/shop/experiments/button", "");
    let groups = &body_of(&answer)["goals"][0]["groups"];
    ["units", "total"].map(|field| (0..2).filter_map(|at| groups[at][field].as_f64()).sum())
}

fn succeeds(dir: &Path, arguments: &[&str]) {
    let output = run(dir, arguments);
    assert!(output.status.success(), "{}", text(&output.stderr));
}

fn answers(database: &Postgres, dir: &Path) -> Stored {
    let controller = start(dir, database);
    wait_until("it has the policy", || {
        controller
            .ask("GET", "/v1/services/shop/experiments/button", "")
            .0
            == 200
    });
    controller
}

#[test]
fn several_controllers_share_results_and_a_backup_moves_them() {
    let (database, dirs) = (database(), [folder(), folder(), folder()]);
    let both = [0, 1].map(|at| answers(&database, dirs[at].path()));
    for user in 0..20 {
        assert_eq!(group(&both[0], user), group(&both[1], user));
    }
    let orders = Vec::from_iter(
        (0..20).map(|user| json!({ "id": user, "event": "order", "unit": user, "value": 2.5 })),
    );
    let receipts = [1, 0].map(|at| {
        post(
            &both[at],
            "/v1/services/shop/events",
            &json!({ "events": orders }),
        )
    });
    assert_eq!(
        (&receipts[0]["accepted"], &receipts[1]["duplicates"]),
        (&json!(20), &json!(20))
    );
    wait_until("both count all", || {
        both.iter().all(|it| totals(it) == [20.0, 50.0])
    });

    both[1].command(&["experiment", "ship", "shop", "button", "green"]);
    wait_until("the follower serves it", || {
        (0..20).all(|user| group(&both[1], user) == "green")
    });

    let (moved, url) = (dirs[2].path(), database.url());
    succeeds(moved, &["backup", "--store", &url, "backup"]);
    succeeds(moved, &["restore", "--state-dir", "state", "backup"]);
    let alone = Stored {
        serving: Serving::start(moved),
        state: moved.join("state"),
    };
    wait_until("the file has all", || totals(&alone) == [20.0, 50.0]);
    assert!((0..20).all(|user| group(&alone, user) == "green"));
    succeeds(moved, &["backup", "--state-dir", "state", "second"]);
    succeeds(moved, &["restore", "--store", &url, "second"]);
    wait_until("PostgreSQL has all again", || {
        totals(&both[0]) == [20.0, 50.0]
    });

    let refused = run(
        dirs[0].path(),
        &["assign", "--service", "shop", "--state-dir", "state"],
    );
    assert!(
        text(&refused.stderr)
            .contains("use `--controller URL` if it keeps its state in PostgreSQL")
    );
}

#[test]
fn damaged_store_of_experiments_holds_up_nothing_else() {
    let dir = folder();
    fs::create_dir(dir.path().join("state")).unwrap();
    fs::write(dir.path().join("state/experiments.db"), [b'x'; 8192]).unwrap();
    let controller = Stored {
        serving: Serving::start(dir.path()),
        state: dir.path().join("state"),
    };
    controller.ready(200);
    controller.begun();
    let events = json!({ "events": [{ "id": 1, "event": "order", "unit": 1, "value": 1 }] });
    assert_eq!(
        controller
            .ask("POST", "/v1/services/shop/events", &events.to_string())
            .0,
        503
    );
    assert!(
        text(&controller.ombre(&["status"]).stdout).contains("the experiment store is unavailable")
    );
    group(&controller, 1);
    controller.command(&["rollback", "shop"]);
    controller.command(&["experiment", "stop", "shop", "button"]);
    wait_for(
        &controller,
        "/metrics",
        "ombre_store_healthy{store=\"experiments\"} 0",
    );
    let backup = run(dir.path(), &["backup", "backup"]);
    assert_eq!(backup.status.code(), Some(1));
    assert!(text(&backup.stderr).contains("incomplete") && !dir.path().join("backup").exists());
    succeeds(dir.path(), &["restore", "--dry-run", "backup.partial"]);

    fs::remove_file(dir.path().join("state/experiments.db")).unwrap();
    controller.command(&["experiment", "resume", "shop", "button"]);
    group(&controller, 2);
    wait_until("the lost exposure is shown", || {
        let printed = controller.ombre(&["experiment", "results", "shop", "button"]);
        text(&printed.stdout).contains("1 exposures and goals were lost")
    });
}

#[test]
fn import_names_rejected_rows_and_can_be_repeated() {
    let dir = folder();
    let controller = Stored {
        serving: Serving::start(dir.path()),
        state: dir.path().join("state"),
    };
    controller.ready(200);
    group(&controller, 7);
    wait_until("it is exposed", || totals(&controller) == [1.0, 0.0]);
    let file = dir.path().join("orders.csv");
    let rows: String = (0..2500).map(|id| format!("{id};7;0,50\r\n")).collect();
    fs::write(&file, format!("Order;Unit;Value\r\n{rows}x;7;1.000\r\n")).unwrap();
    for (flags, code, printed, total) in [
        (
            &["--dry-run"][..],
            1,
            "2500 accepted, 0 duplicates, 1 rejected",
            0.0,
        ),
        (&[], 1, "line 2502: `value` has a separator", 1250.0),
        (
            &["--decimal", "comma"],
            0,
            "1 accepted, 2500 duplicates",
            2250.0,
        ),
        (&["--delete", "--dry-run"], 0, "2501 deleted", 2250.0),
        (&["--delete"], 0, "2501 deleted", 0.0),
    ] {
        let import = [
            "experiment",
            "import",
            file.to_str().unwrap(),
            "--event",
            "order",
            "--column",
            "id=Order",
        ];
        let output = controller.ombre(&[&import, flags].concat());
        assert!(text(&output.stdout).contains(printed), "{output:?}");
        assert_eq!(
            (output.status.code(), totals(&controller)),
            (Some(code), [1.0, total]),
            "{flags:?}"
        );
    }
    let results = controller.ombre(&["experiment", "results", "shop", "button"]);
    assert!(text(&results.stdout).contains("rejected as invalid: 1\n"));
}

#[test]
fn import_asks_for_the_time_before_it_stores() {
    let dir = folder();
    let controller = Stored::start(dir.path());
    controller.begun();
    shop(&controller, 0..1);
    let file = dir.path().join("orders.csv");
    fs::write(
        &file,
        "id,event,unit,value,paid_at\na,order,0,5,2020-01-01 UTC\n",
    )
    .unwrap();
    for (flags, printed, total) in [
        (&[][..], "--column 'at=paid_at'", 1.0),
        (&["--column", "at=paid_at"], "1 accepted", 1.0),
        (&["--column", "at=now", "--replace"], "1 replaced", 6.0),
    ] {
        let output =
            controller.ombre(&[&["experiment", "import", file.to_str().unwrap()], flags].concat());
        assert!(
            (text(&output.stdout) + &text(&output.stderr)).contains(printed),
            "{output:?}"
        );
        assert_eq!(totals(&controller), [1.0, total]);
    }
}

/// Exposes these users, who each order for 1.
fn shop(controller: &Stored, users: std::ops::Range<u32>) {
    let orders = Vec::from_iter(users.clone().map(|user| {
        group(controller, user);
        json!({ "id": user, "event": "order", "unit": user, "value": 1 })
    }));
    post(
        controller,
        "/v1/services/shop/events",
        &json!({ "events": orders }),
    );
    wait_until("all count", || {
        totals(controller) == [f64::from(users.end); 2]
    });
}

fn restore_lists_what_it_undoes(controller: &Stored, dir: &Path, store: &[&str]) {
    let printed = |arguments: &[&str]| {
        let output = run(dir, &[arguments, store].concat());
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
    };
    controller.begun();
    shop(controller, 0..10);
    controller.command(&["route", "off", "cart"]);
    printed(&["backup", "first"]);
    let unchanged = printed(&["restore", "--dry-run", "first", "-o", "json"]);
    assert!(unchanged.contains(r#""changes": []"#), "{unchanged}");

    shop(controller, 10..35);
    controller.command(&["route", "on", "cart"]);
    controller.command(&["pause", "shop"]);
    controller.command(&["experiment", "stop", "shop", "button", "green"]);
    printed(&["backup", "second"]);
    let dry_run = printed(&["restore", "--dry-run", "first"]);
    for line in [
        "shop: the stop of group green of experiment button is undone, and `ombre experiment stop shop button green --reason WHY`",
        "shop: the pause of v2 is undone",
        "shop: events of experiment button: 35 -> 10 (25 lost)",
        "shop: exposures of experiment button: 35 -> 10 (25 lost)",
        "shop: history entries: ",
        "shop: the override ",
    ] {
        assert!(dry_run.contains(line), "{line}\n{dry_run}");
    }
    assert_eq!(totals(controller), [35.0; 2]);

    controller.command(&["experiment", "ship", "shop", "button", "green"]);
    let restored = printed(&["restore", "second"]);
    for line in [
        "shipping group green of experiment button is undone",
        "the stop of experiment button is restored",
    ] {
        assert!(restored.contains(line), "{line}\n{restored}");
        wait_for(controller, "/v1/history", line);
    }
}

#[test]
fn restore_lists_lost_decisions_and_records() {
    let dir = folder();
    restore_lists_what_it_undoes(&Stored::start(dir.path()), dir.path(), &[]);
}

#[test]
fn restore_into_postgres_lists_the_same() {
    let (database, dir) = (database(), folder());
    restore_lists_what_it_undoes(
        &answers(&database, dir.path()),
        dir.path(),
        &["--store", &database.url()],
    );
}

#[test]
fn results_and_stops_survive_the_loss_of_either_file() {
    let dir = folder();
    let file = |name: &str| dir.path().join("state").join(name);
    let mut controller = Stored::start(dir.path());
    controller.begun();
    shop(&controller, 0..20);
    controller.command(&["experiment", "stop", "shop", "button", "green"]);
    assert_eq!(totals(&controller), [20.0; 2]);
    succeeds(dir.path(), &["backup", "backup"]);
    let recoveries: [&dyn Fn(); 2] = [&|| fs::remove_file(file("ombre.db")).unwrap(), &|| {
        let _ = fs::remove_file(file("experiments.db-wal"));
        fs::write(file("experiments.db"), [b'x'; 8192]).unwrap();
        succeeds(dir.path(), &["restore", "backup"]);
    }];
    for recover in recoveries {
        controller.serving.terminate();
        recover();
        controller = Stored::start(dir.path());
        controller.begun();
        assert_eq!(totals(&controller), [20.0; 2]);
        assert!((0..20).all(|user| group(&controller, user) != "green"));
    }
    wait_for(
        &controller,
        "/metrics",
        "ombre_store_healthy{store=\"experiments\"} 1",
    );
    fs::remove_file(file("experiments.db")).unwrap();
    wait_for(&controller, "/v1/status", "was moved or replaced");
}

#[test]
fn backup_from_before_an_experiment_keeps_its_results() {
    let dir = dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))]);
    let mut controller = Stored::start(dir.path());
    controller.begun();
    succeeds(dir.path(), &["backup", "backup"]);
    fs::write(
        dir.path().join("policy.yaml"),
        format!("{POLICY}{RELEASED}{EXPERIMENT}"),
    )
    .unwrap();
    wait_for(&controller, "/v1/experiments", "button");
    shop(&controller, 0..5);
    controller.serving.terminate();
    succeeds(dir.path(), &["restore", "backup"]);
    let controller = Stored::start(dir.path());
    wait_until("they are back", || totals(&controller) == [5.0; 2]);
}
