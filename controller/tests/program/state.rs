//! What the controller stores: who can read it, what is left when the disk is full, and what it says of damage.

use std::fs::{File, Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::*;

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(50);

/// A disk of 18 MB for the state directory, which only the controllers of this test see.
struct SmallDisk {
    dir: PathBuf,
    holder: Child,
}

impl SmallDisk {
    fn for_state_of(dir: &Path) -> Self {
        fs::create_dir(dir.join("state")).unwrap();
        let script = "mount -t tmpfs -o size=18m tmpfs state && mkdir state/mounted && exec cat";
        let mut command = Command::new("unshare");
        let args = ["--map-root-user", "--mount", "sh", "-c", script];
        let command = command.current_dir(dir).args(args);
        let holder = command.stdin(Stdio::piped()).spawn().unwrap();
        let disk = Self {
            dir: dir.to_owned(),
            holder,
        };
        let start = Instant::now();
        while !disk.state().join("mounted").exists() {
            assert!(start.elapsed() < SOON, "this test needs mount namespaces");
            sleep(PAUSE);
        }
        fs::remove_dir(disk.state().join("mounted")).unwrap();
        disk
    }

    /// The state directory, for everybody else.
    fn state(&self) -> PathBuf {
        let root = format!("/proc/{}/root{}", self.holder.id(), self.dir.display());
        Path::new(&root).join("state")
    }

    fn start(&self) -> Stored {
        let holder = self.holder.id().to_string();
        let enter = ["-t", &holder, "-U", "-m", "--preserve-credentials"];
        let script = "cd \"$0\" && exec \"$@\"";
        let mut command = Command::new("nsenter");
        command
            .args(enter)
            .args(["sh", "-c", script])
            .arg(&self.dir);
        let serving = Serving::run(command.args([env!("CARGO_BIN_EXE_ombre"), "serve"]));
        let state = self.state();
        Stored { serving, state }
    }

    /// What another program does.
    fn fill(&self) -> PathBuf {
        let path = self.state().join("of another program");
        let mut file = File::create(&path).unwrap();
        while file.write_all(&[7; 4096]).is_ok() {}
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

/// A running controller and its state directory.
pub(super) struct Stored {
    pub(super) serving: Serving,
    pub(super) state: PathBuf,
}

impl Stored {
    pub(super) fn start(dir: &Path) -> Self {
        let serving = Serving::start(dir);
        let state = dir.join("state");
        Self { serving, state }
    }

    pub(super) fn ombre(&self, args: &[&str]) -> Output {
        let mut command = ombre(Path::new("/"));
        command.env("OMBRE_STATE_DIR", &self.state);
        command.env(
            "OMBRE_CONTROLLER",
            format!("http://{}", self.serving.address),
        );
        command.args(args).output().unwrap()
    }

    pub(super) fn command(&self, args: &[&str]) {
        let by = ["--reason", "test", "--actor", "ann"];
        let output = self.ombre(&[args, &by].concat());
        assert!(
            output.status.success(),
            "{args:?}: {}",
            text(&output.stderr)
        );
    }

    /// Sends a request as an admin, and returns the status and the text of the answer.
    pub(super) fn ask(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let token = fs::read_to_string(self.state.join("admin-token")).unwrap_or_default();
        let mut client = TcpStream::connect(&self.serving.address).unwrap();
        client.set_read_timeout(Some(SOON)).unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Bearer {}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
            token.trim(),
            body.len()
        );
        client.write_all(head.as_bytes()).unwrap();
        client.write_all(body.as_bytes()).unwrap();
        let answer = answer(client);
        let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
        (status, answer)
    }

    /// Waits until `/readyz` has this status.
    pub(super) fn ready(&self, expected: u16) -> String {
        self.until("/readyz", expected)
    }

    /// Waits until the release has begun.
    pub(super) fn begun(&self) {
        self.until("/v1/services/shop", 200);
    }

    fn until(&self, path: &str, expected: u16) -> String {
        let start = Instant::now();
        loop {
            let (status, text) = self.ask("GET", path, "");
            if status == expected {
                return text;
            }
            assert!(start.elapsed() < SOON, "{status}: {text}");
            sleep(PAUSE);
        }
    }
}

fn released() -> tempfile::TempDir {
    dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))])
}

#[test]
fn full_disk_is_reported_while_nothing_happens() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let disk = SmallDisk::for_state_of(dir.path());
    let mut stored = disk.start();
    stored.serving.until("policy published");
    stored.ready(200);
    let file = disk.fill();
    assert!(stored.ready(503).contains("is full"));
    let start = Instant::now();
    while start.elapsed() < SOON {
        assert_eq!(stored.ask("GET", "/readyz", "").0, 503, "it is still full");
        sleep(PAUSE);
    }
    fs::remove_file(file).unwrap();
    stored.ready(200);
    assert_eq!(stored.serving.terminate().code(), Some(0));
}

#[test]
fn releases_and_policies_are_stored_on_a_full_disk() {
    let dir = released();
    let disk = SmallDisk::for_state_of(dir.path());
    let mut stored = disk.start();
    stored.serving.until("policy published");
    stored.begun();
    let value = "x".repeat(80_000);
    let mut refused = 0;
    for batch in 0..20 {
        let change = |key| json!({ "src_ver": "v2", "dst_ver": "v1", "pk": format!("{batch}/{key}"), "payload": value, "ts": 1 });
        let body = Value::from_iter((0..10).map(change)).to_string();
        let (status, answer) = stored.ask("POST", "/v1/services/shop/sync-log", &body);
        assert!([200, 503].contains(&status), "{answer}");
        refused += u32::from(status == 503);
    }
    assert!(refused > 0, "the disk is too large for this test");
    disk.fill();
    stored.ready(503);
    stored.command(&["rollback", "shop"]);
    for weight in 1..=20 {
        stored.command(&["set-weight", "shop", &weight.to_string()]);
    }
    let edited = format!("{POLICY}{RELEASED}").replace("/cart", "/basket");
    fs::write(dir.path().join("policy.yaml"), edited).unwrap();
    stored.serving.until("policy published");
    assert_eq!(stored.ask("GET", "/readyz", "").0, 503);
    // Also by a controller that starts on the full disk. The one before has given its log of the database back.
    assert_eq!(stored.serving.terminate().code(), Some(0));
    disk.fill();
    let stored = disk.start();
    stored.ready(503);
    let shown = text(&stored.ombre(&["status"]).stdout);
    assert!(
        shown.contains("stable, 20%") || shown.contains("20%"),
        "{shown}"
    );
    stored.command(&["rollback", "shop"]);
}

#[test]
fn rollbacks_are_stored_while_another_program_takes_all_freed_space() {
    let dir = released();
    let disk = SmallDisk::for_state_of(dir.path());
    let mut stored = disk.start();
    stored.begun();
    // The other program wins every race for what the controller gives back.
    fs::rename(disk.state().join("reserve"), disk.state().join("taken")).unwrap();
    disk.fill();
    // These writes exceed the write-ahead log.
    for _ in 0..100 {
        stored.command(&["set-weight", "shop", "20"]);
        stored.command(&["rollback", "shop", "--force"]);
        // An unread log would block the controller.
        for _ in 0..2 {
            stored.serving.until("command applied");
        }
    }
    stored.ready(503);
    let shown = text(&stored.ombre(&["status"]).stdout);
    assert!(shown.contains("v1 100%"), "{shown}");
}

#[test]
fn change_from_the_far_future_hides_no_later_one() {
    let dir = released();
    let mut stored = Stored::start(dir.path());
    stored.serving.until("policy published");
    stored.begun();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let send = |value: &str, ts: u64| {
        let change =
            json!([{ "src_ver": "v2", "dst_ver": "v1", "pk": "a", "payload": value, "ts": ts }]);
        let (status, answer) =
            stored.ask("POST", "/v1/services/shop/sync-log", &change.to_string());
        assert_eq!(status, 200, "{answer}");
        answer
    };
    let wrong = send("wrong", u64::MAX);
    assert!(wrong.contains("\"ahead\":[\"a\"]"), "{wrong}");
    let right = send("right", now + 100);
    assert!(right.contains("\"news\":1"), "{right}");
}

#[test]
fn flood_of_refused_requests_is_counted_together() {
    const MANY: u64 = 500;
    let dir = released();
    let mut stored = Stored::start(dir.path());
    stored.serving.until("policy published");
    let route = "/v1/services/shop/commands";
    for _ in 0..MANY {
        let mut client = TcpStream::connect(&stored.serving.address).unwrap();
        let head = format!("POST {route} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        client.write_all(head.as_bytes()).unwrap();
        let answer = answer(client);
        assert!(answer.starts_with("HTTP/1.1 4"), "{answer}");
    }
    // What waits is written when the controller ends.
    assert_eq!(stored.serving.terminate().code(), Some(0));
    let mut stored = Stored::start(dir.path());
    stored.serving.until("reloaded: no changes");
    let output = stored.ombre(&["audit", "--output", "json"]);
    let audit: Value = serde_json::from_slice(&output.stdout).unwrap();
    let entries = audit["entries"].as_array().unwrap();
    let refused: Vec<&Value> = entries
        .iter()
        .filter(|entry| entry["outcome"] == "refused")
        .collect();
    assert!(refused.len() <= 2, "{audit:#}");
    let times = refused.iter().filter_map(|entry| entry["times"].as_u64());
    assert_eq!(times.sum::<u64>(), MANY);
    assert_eq!(refused[0]["detail"]["address"], "127.0.0.1");
}

#[test]
fn only_the_owner_can_read_the_state_directory() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let state = dir.path().join("state");
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
    for run in ["new", "as an earlier release left it"] {
        let mut stored = Stored::start(dir.path());
        stored.ready(200);
        assert_eq!(mode(&state), 0o700, "{run}");
        for file in fs::read_dir(&state).unwrap() {
            let path = file.unwrap().path();
            let is_safe = mode(&path) == 0o600 || path.ends_with(".gitignore");
            assert!(is_safe, "{run}: {}", path.display());
        }
        stored.serving.terminate();
        for file in fs::read_dir(&state).unwrap() {
            set_permissions(file.unwrap().path(), Permissions::from_mode(0o644)).unwrap();
        }
        set_permissions(&state, Permissions::from_mode(0o755)).unwrap();
    }
}

#[test]
fn empty_database_and_damaged_copy_are_reported() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    serving.terminate();
    let state = dir.path().join("state");
    fs::write(state.join("ombre.db"), "").unwrap();
    let copy = state.join("policy.sealed");
    let mut bytes = fs::read(&copy).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(copy, bytes).unwrap();
    let mut command = ombre(dir.path());
    let args = ["serve", "--policy", "policy.yaml", "--state-dir", "state"];
    let args = command.args(args).args(["--listen", "127.0.0.1:0"]);
    let mut child = args.stderr(Stdio::piped()).spawn().unwrap();
    let mut serving = Serving {
        early: Vec::new(),
        log: BufReader::new(child.stderr.take().unwrap()),
        child,
        address: String::new(),
        delivery: None,
    };
    serving.until("the copy of a published document is damaged");
    serving.until("ombre.db` is damaged: it is empty");
    assert_eq!(serving.terminate().code(), Some(0));
}

#[test]
fn repeated_rollback_has_a_code_and_fails_no_pattern() {
    let dir = dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))]);
    let controller = Stored::start(dir.path());
    controller.ready(200);
    controller.begun();
    controller.command(&["rollback", "shop"]);
    let body = r#"{ "command": { "rollback": { "force": false } }, "reason": "again" }"#;
    let (status, answer) = controller.ask("POST", "/v1/services/shop/commands", body);
    assert!(
        status == 409 && answer.contains(r#""code":"already_done""#),
        "{answer}"
    );
    let output = controller.ombre(&["rollback", "*", "--reason", "again"]);
    let refusal = ombre_release::machine::CommandRefusal::FailedBack;
    assert_eq!(text(&output.stdout).trim(), format!("shop: {refusal}"));
    assert!(output.status.success());
}

#[test]
fn full_disk_is_left_to_releases_by_experiments() {
    let dir = super::experiments::folder();
    let disk = SmallDisk::for_state_of(dir.path());
    let stored = disk.start();
    stored.begun();
    super::leader::wait_for(
        &stored,
        "/metrics",
        "ombre_store_healthy{store=\"experiments\"} 0",
    );
    let events = json!({ "events": [{ "id": 1, "event": "order", "unit": 1, "value": 1 }] });
    let (status, answer) = stored.ask("POST", "/v1/services/shop/events", &events.to_string());
    assert!(
        status == 503 && answer.contains("kept for releases"),
        "{answer}"
    );
    stored.ready(200);
}

mod long {
    use super::*;

    #[test]
    fn many_commands_drive_nothing_out_of_the_audit_log() {
        let dir = released();
        // Each command is logged, and this test does not read the log.
        let mut command = ombre(dir.path());
        let filter = "info,ombre_engine=warn";
        let serving = Serving::run(command.env("RUST_LOG", filter).arg("serve"));
        let state = dir.path().join("state");
        let mut stored = Stored { serving, state };
        stored.serving.until("policy published");
        stored.begun();
        stored.command(&["set-weight", "shop", "40"]);
        let pause = json!({ "command": "pause", "actor": "eve", "reason": "flood" }).to_string();
        for _ in 0..1001 {
            let (status, answer) = stored.ask("POST", "/v1/services/shop/commands", &pause);
            assert_eq!(status, 200, "{answer}");
        }
        let output = stored.ombre(&["audit", "--service", "shop", "--output", "json"]);
        let audit: Value = serde_json::from_slice(&output.stdout).unwrap();
        let entries = audit["entries"].as_array().unwrap();
        assert_eq!(entries.len(), 1002);
        assert_eq!(entries[1001]["action"], "set_weight");
        assert_eq!(entries[1001]["detail"]["reason"], "test");
    }
}
