//! Experiments with several controllers, and in backups.

use ombre_tests::postgres::Postgres;
use serde_json::{Value, json};

use super::leader::{database, start, wait_until};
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
        text(&controller.ombre(&["status"]).stdout)
            .contains("the store of experiments is unavailable")
    );
    group(&controller, 1);
    controller.command(&["rollback", "shop"]);
    controller.command(&["experiment", "stop", "shop", "button"]);
    succeeds(dir.path(), &["backup", "--state-dir", "state", "backup"]);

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
