//! What an operator sees of several controllers: who leads, who is gone, and what a restore does.

use super::leader::{database, folder, start, wait_for};
use super::state::Stored;
use super::*;

/// Waits until `ombre status` shows controllers in these states.
fn wait_for_states(controller: &Stored, expected: &[&str]) -> String {
    let begun = Instant::now();
    loop {
        let status = text(&controller.ombre(&["status"]).stdout);
        let line = status
            .lines()
            .find_map(|it| it.strip_prefix("controllers: "));
        let mut states = Vec::from_iter(
            line.unwrap_or_default()
                .split(['(', ')'])
                .skip(1)
                .step_by(2),
        );
        states.sort_unstable();
        if states == expected {
            return status;
        }
        assert!(begun.elapsed() < 3 * SOON, "not {expected:?}: {status}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

#[test]
fn cli_tries_the_next_controller_but_repeats_no_command() {
    let dir = folder();
    let controller = Stored::start(dir.path());
    controller.begun();
    let refusing = ombre_tests::ports::Port::free().unwrap();
    let closing = TcpListener::bind("127.0.0.1:0").unwrap();
    let (down, broken) = (refusing.address(), closing.local_addr().unwrap());
    std::thread::spawn(move || {
        closing
            .incoming()
            .for_each(|it| drop(it.unwrap().read(&mut [0; 64])))
    });
    for (first, command, succeeds) in [
        (down, "status", true),
        (down, "explain /shop", true),
        (down, "set-weight shop 20 --reason test", true),
        (broken, "status", true),
        (broken, "set-weight shop 30 --reason test", false),
    ] {
        let command = format!(
            "{command} --controller {first},{}",
            controller.serving.address
        );
        let output = controller.ombre(&Vec::from_iter(command.split(' ')));
        let errors = text(&output.stderr);
        assert_eq!(output.status.success(), succeeds, "{command}: {errors}");
        assert_eq!(
            errors.contains("may still be applied"),
            !succeeds,
            "{errors}"
        );
    }
    wait_for(&controller, "/v1/decisions", "\"share\":20");
    let live = &controller.serving.address;
    let link = text(
        &controller
            .ombre(&["console", "--controller", &format!("{down},{live}")])
            .stdout,
    );
    assert!(link.starts_with(&format!("http://{live}/#link=")), "{link}");
}

#[test]
fn restore_names_rising_shares_and_is_audited() {
    let database = database();
    let url = database.url();
    for store in [&["--state-dir", "state"], &["--store", &url]] {
        let dir = folder();
        let controller = match store[0] {
            "--store" => start(dir.path(), &database),
            _ => Stored::start(dir.path()),
        };
        let on_store = |args: &[&str]| {
            let output = run(dir.path(), &[args, store, &["backup.db"]].concat());
            assert!(output.status.success(), "{}", text(&output.stderr));
            text(&output.stdout)
        };
        controller.begun();
        controller.command(&["set-weight", "shop", "50"]);
        on_store(&["backup"]);
        controller.command(&["rollback", "shop"]);
        controller.command(&["route", "off", "cart"]);
        wait_for(&controller, "/v1/services/shop", "\"failed_back\"");
        let rises = "shop: v2 rises from 0% to 50%\n  shop: the rollback of v2 is undone, and `ombre rollback shop --reason WHY` repeats it\n  shop: the override";
        // The second sees the same change only if the first has restored nothing.
        for args in [
            &["restore", "--dry-run"][..],
            &["restore", "--reason", "a drill"],
        ] {
            let printed = on_store(args);
            assert!(printed.contains(rises), "{printed}");
        }
        wait_for(
            &controller,
            "/v1/history",
            "restored a backup: v2 rises from 0% to 50%",
        );
        wait_for(
            &controller,
            "/v1/audit",
            r#""file":"backup.db","reason":"a drill""#,
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn status_misses_a_controller_that_crashed_but_not_one_that_stopped() {
        let (database, dirs) = (database(), [folder(), folder(), folder()]);
        let first = start(dirs[0].path(), &database);
        first.begun();
        let (second, mut third) = (
            start(dirs[1].path(), &database),
            start(dirs[2].path(), &database),
        );
        wait_for_states(&second, &["follower", "follower", "leader"]);
        third.serving.terminate();
        wait_for_states(&second, &["follower", "leader"]);
        drop(first);
        let status = wait_for_states(&second, &["gone", "leader"]);
        assert!(status.contains("has not reached the database"), "{status}");
        let _again = start(dirs[0].path(), &database);
        let status = wait_for_states(&second, &["follower", "leader"]);
        assert!(!status.contains("has not reached the database"), "{status}");
    }
}
