//! The built program `ombre`, as an operator runs it.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::string_slice,
    reason = "what fails here fails a test"
)]

#[path = "program/directories.rs"]
mod directories;
#[path = "program/docs.rs"]
mod docs;
#[path = "program/experiments.rs"]
mod experiments;
#[path = "program/files.rs"]
mod files;
#[path = "program/leader.rs"]
mod leader;
#[path = "program/limits.rs"]
mod limits;
#[path = "program/outside.rs"]
mod outside;
#[path = "program/pipeline.rs"]
mod pipeline;
#[path = "program/postgres.rs"]
mod postgres;
#[path = "program/reference.rs"]
mod reference;
#[path = "program/several_controllers.rs"]
mod several_controllers;
#[path = "program/shared_access.rs"]
mod shared_access;
#[path = "program/sockets.rs"]
mod sockets;
#[path = "program/state.rs"]
mod state;
#[path = "program/waiting.rs"]
mod waiting;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

const SOON: Duration = Duration::from_secs(10);

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: shop, path: /shop }
      - { name: cart, path: /cart }
    versions:
      - { name: v1, cluster: shop_v1 }
      - { name: v2, cluster: shop_v2 }
    default: v1
";

fn ombre(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ombre"));
    command.current_dir(dir).env_clear();
    command
}

/// A command beside a controller that has its state directory in `state`.
fn run(dir: &Path, args: &[&str]) -> Output {
    let mut command = ombre(dir);
    command.env("OMBRE_STATE_DIR", "state").args(args);
    command.output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn dir_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    dir
}

/// A running controller. Ended by its own id when the test ends.
struct Serving {
    child: Child,
    log: BufReader<ChildStderr>,
    /// The lines before that with the address: a policy may be published before the controller listens.
    early: Vec<String>,
    address: String,
    /// The address for pollers, when it has one of their own.
    delivery: Option<String>,
}

impl Serving {
    fn start(dir: &Path) -> Self {
        Self::with(dir, &[])
    }

    /// With at most so many open files.
    fn with_files(dir: &Path, files: usize) -> Self {
        let mut limited = Command::new("/bin/sh");
        limited.current_dir(dir).env_clear();
        let script = format!("ulimit -n {files} && exec \"$0\" \"$@\"");
        Self::run(limited.args(["-c", &script, env!("CARGO_BIN_EXE_ombre"), "serve"]))
    }

    /// With these options more.
    fn with(dir: &Path, options: &[&str]) -> Self {
        Self::run(ombre(dir).arg("serve").args(options))
    }

    fn run(command: &mut Command) -> Self {
        let delivers = command
            .get_args()
            .any(|argument| argument == "--delivery-listen");
        let mut child = command
            .args(["--policy", "policy.yaml", "--state-dir", "state"])
            .args(["--listen", "127.0.0.1:0", "--log-format", "json"])
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let log = BufReader::new(child.stderr.take().unwrap());
        let mut serving = Self {
            child,
            log,
            early: Vec::new(),
            address: String::new(),
            delivery: None,
        };
        if delivers {
            serving.delivery = Some(serving.address("listening for envoys"));
        }
        serving.address = serving.address("\"listening\"");
        serving
    }

    /// The address in the next line with this in it.
    fn address(&mut self, expected: &str) -> String {
        let line = self.read_to(expected, |early, line| early.push(line));
        let line: serde_json::Value = serde_json::from_str(&line).unwrap();
        line["address"].as_str().unwrap().to_owned()
    }

    /// Reads the log up to a line with this in it; ends with the log when there is none.
    fn until(&mut self, expected: &str) -> String {
        let early = self.early.iter().position(|line| line.contains(expected));
        if let Some(found) = early {
            return self.early.drain(..=found).next_back().unwrap();
        }
        self.early.clear();
        self.read_to(expected, |_, _| {})
    }

    fn read_to(&mut self, expected: &str, skip: impl Fn(&mut Vec<String>, String)) -> String {
        let mut seen = String::new();
        loop {
            let mut line = String::new();
            let read = self.log.read_line(&mut line).unwrap();
            assert!(read > 0, "no `{expected}` in:\n{seen}");
            if line.contains(expected) {
                return line;
            }
            seen += &line;
            skip(&mut self.early, line);
        }
    }

    fn terminate(&mut self) -> std::process::ExitStatus {
        let pid = self.child.id().to_string();
        Command::new("kill").arg(&pid).status().unwrap();
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(start.elapsed() < SOON, "it does not end");
            std::thread::yield_now();
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn version_names_the_commit() {
    let dir = dir_with(&[]);
    let printed = |flag| text(&run(dir.path(), &[flag]).stdout);
    let number = concat!("ombre ", env!("CARGO_PKG_VERSION"));
    assert_eq!(printed("-V").trim(), number);
    let long = printed("--version");
    assert!(long.starts_with(number), "{long}");
    let git = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.git");
    if git.exists() && option_env!("OMBRE_COMMIT").is_none() {
        let mut head = Command::new("git");
        let head = text(&head.args(["rev-parse", "HEAD"]).output().unwrap().stdout);
        assert_eq!(long.trim(), format!("{number} ({head:.7})"));
    }
}

#[test]
fn validate_says_what_is_in_a_good_policy() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let output = run(dir.path(), &["validate", "policy.yaml"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert_eq!(
        text(&output.stdout),
        "valid: 1 service, 2 routes, 2 versions\n"
    );
}

/// They load, since each could be meant.
#[test]
fn validate_warns_of_the_wildcards_of_other_routers() {
    let policy = format!("{POLICY}    allow: [trailing_slash]\n");
    let meant = policy.replace("/cart", "\"/%2A/%3Aid/a:b/{*rest}\"");
    let foreign = policy.replace("path: /shop", "path: /shop/:id/*");
    let dir = dir_with(&[("meant.yaml", &meant), ("foreign.yaml", &foreign)]);
    let output = run(dir.path(), &["validate", "meant.yaml"]);
    assert!(output.status.success());
    assert_eq!(text(&output.stderr), "");
    let output = run(dir.path(), &["validate", "foreign.yaml"]);
    assert!(output.status.success());
    let shown = text(&output.stderr);
    let lines: Vec<&str> = shown.lines().collect();
    let allow = "if this is intended, write `allow: [foreign_parameter]` in the service";
    let place = "warning: foreign.yaml:5:29: services[0].routes[0].path: ";
    assert_eq!(
        lines,
        [
            format!(
                "{place}`:id` matches only this text: write `{{id}}` to match any segment, or `%3Aid` to match exactly this text; {allow}"
            ),
            format!(
                "{place}`*` matches only this text: write `{{*rest}}` to match the rest of the path, `{{name}}` to match one segment, or `%2A` to match exactly this text; {allow}"
            ),
        ]
    );
}

#[test]
fn validate_names_file_place_and_fix_one_line_each() {
    let bad = POLICY.replace("default: v1", "default: v7");
    let dir = dir_with(&[("bad.yaml", &bad)]);
    fs::create_dir(dir.path().join("directory")).unwrap();
    for (file, expected) in [
        ("bad.yaml", "bad.yaml:10:14: services[0].default: "),
        ("none.yaml", "none.yaml: no such file; check the path"),
        (
            "directory",
            "directory: is a directory; name the file in it",
        ),
    ] {
        let output = run(dir.path(), &["validate", file]);
        assert_eq!(output.status.code(), Some(1), "{file}");
        let errors = text(&output.stderr);
        assert!(errors.starts_with(expected), "{file}: {errors}");
        assert_eq!(errors.lines().count(), 1, "{file}: {errors}");
    }
}

#[test]
fn validate_quotes_no_token() {
    for mistake in [
        "verification: sesame-sesame",
        "verification: { token sesame-sesame }",
        "verification: { token_file: sesame-sesame }",
    ] {
        let dir = dir_with(&[("bad.yaml", &format!("{POLICY}    {mistake}\n"))]);
        let output = run(dir.path(), &["validate", "bad.yaml"]);
        let shown = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{shown}");
        assert!(shown.starts_with("bad.yaml:11:"), "{shown}");
        assert!(!shown.contains("sesame"), "{shown}");
    }
}

#[test]
fn explain_says_the_decision_and_why() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let ask = |more: &[&str]| {
        let args = [&["explain", "--policy", "policy.yaml"], more].concat();
        let output = run(dir.path(), &args);
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
    };
    let answer = ask(&["-H", "X-API-Version: 2", "http://shop.example/shop"]);
    assert!(answer.contains("goes to v2 (cluster shop_v2)"), "{answer}");
    // The variable is for the commands that ask a controller: no reason to refuse a file.
    let output = ombre(dir.path())
        .env("OMBRE_CONTROLLER", "http://127.0.0.1:1")
        .args(["explain", "--policy", "policy.yaml", "/shop"])
        .output()
        .unwrap();
    let shown = text(&output.stdout) + &text(&output.stderr);
    assert!(shown.contains("goes to v1 (cluster shop_v1)"), "{shown}");
    let answer = ask(&["-X", "POST", "--output", "json", "/cart"]);
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["cluster"], "shop_v1");
    assert_eq!(answer["route"], "cart");
}

/// Containers often set variables to nothing.
#[test]
fn empty_variables_count_as_not_set() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let mut command = ombre(dir.path());
    for name in [
        "OMBRE_TOKEN",
        "OMBRE_TOKEN_FILE",
        "OMBRE_CA_FILE",
        "OMBRE_CONTROLLER",
        "USER",
    ] {
        command.env(name, "");
    }
    let address = serving.address.as_str();
    let args = [
        "route",
        "off",
        "cart",
        "--reason",
        "test",
        "--state-dir",
        "state",
        "--controller",
        address,
    ];
    let output = command.args(args).output().unwrap();
    let (shown, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{errors}");
    let (_, actor) = shown.split_once("admin-token for ").unwrap_or_default();
    assert!(actor.contains('@'), "{shown}");
}

#[test]
fn failed_command_prints_one_line() {
    let dir = dir_with(&[]);
    let output = ombre(dir.path())
        .env("RUST_BACKTRACE", "1")
        .args(["status", "--controller", "http://127.0.0.1:1"])
        .output()
        .unwrap();
    let shown = text(&output.stderr);
    assert!(!output.status.success(), "{shown}");
    assert_eq!(shown.lines().count(), 1, "{shown}");
    assert!(
        shown.starts_with("error: no response from http://127.0.0.1:1/: "),
        "{shown}"
    );
}

#[test]
fn status_says_why_a_policy_is_refused() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let status = || text(&run(dir.path(), &["status", "--controller", &controller]).stdout);
    let shown = status();
    assert!(!shown.contains("refused"), "{shown}");
    let broken = POLICY.replace("default: v1", "default: v7");
    fs::write(dir.path().join("policy.yaml"), broken).unwrap();
    serving.until("policy file refused");
    let shown = status();
    assert!(
        shown.contains("policy.yaml:10:14: services[0].default: `v7`"),
        "{shown}"
    );
}

/// A warning is logged once, and a person may look much later.
#[test]
fn status_keeps_warnings_until_they_are_gone() {
    let good = format!("{POLICY}    allow: [trailing_slash]\n");
    let foreign = good.replace("path: /shop", "path: /shop/:id");
    let dir = dir_with(&[("policy.yaml", &foreign)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let status = |format: &str| {
        let args = ["status", "--controller", &controller, "--output", format];
        text(&run(dir.path(), &args).stdout)
    };
    let expected = "warning: policy.yaml:5:29: services[0].routes[0].path";
    let shown = status("text");
    assert!(shown.starts_with("needs attention:\n"), "{shown}");
    assert!(
        shown.contains(expected) && status("json").contains(expected),
        "{shown}"
    );
    fs::write(dir.path().join("policy.yaml"), good).unwrap();
    serving.until("policy published");
    let shown = status("text");
    assert!(!shown.contains("needs attention"), "{shown}");
    // A service without a release has its line too.
    assert!(
        shown.contains("shop     v1 100%  -    by default"),
        "{shown}"
    );
    let output = run(dir.path(), &["validate", "--strict", "policy.yaml"]);
    assert!(output.status.success());
    fs::write(dir.path().join("foreign.yaml"), foreign).unwrap();
    let output = run(dir.path(), &["validate", "--strict", "foreign.yaml"]);
    assert_eq!(output.status.code(), Some(1));
}

/// Weights that changed leave units where they were; only the state knows where that is.
#[test]
fn explain_finds_the_groups_of_a_state_directory() {
    let experiment = |control: u32| {
        let treatment = 100 - control;
        format!(
            "{POLICY}    unit: [{{ header: x-user-id }}]\n    experiment: {{ experiment: look, groups: [{{ name: control, weight: {control} }}, {{ name: treatment, weight: {treatment} }}] }}\n"
        )
    };
    let dir = dir_with(&[("policy.yaml", &experiment(50))]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    fs::write(dir.path().join("policy.yaml"), experiment(60)).unwrap();
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let group = |about: &[&str], user: u32| {
        let user = format!("x-user-id: u{user}");
        let output = run(
            dir.path(),
            &[&["explain", "-H", &user, "/shop"], about].concat(),
        );
        let answer = text(&output.stdout);
        let line = answer.lines().find(|line| line.contains("look="));
        line.unwrap_or_else(|| panic!("{answer}{}", text(&output.stderr)))
            .to_owned()
    };
    let file = ["--policy", "policy.yaml"];
    let with_state = [&file[..], &["--state-dir", "state"]].concat();
    let mut moved = 0;
    for user in 0..30 {
        let now = group(&["--controller", &controller], user);
        assert_eq!(group(&with_state, user), now, "u{user}");
        moved += u32::from(group(&file, user) != now);
    }
    assert!(moved > 0, "a first load plans other groups");
    let output = run(
        dir.path(),
        &[&["explain", "/shop"], &file[..], &["--state-dir", "none"]].concat(),
    );
    let errors = text(&output.stderr);
    assert!(errors.contains("`none/ombre.db`"), "{errors}");
}

#[test]
fn serve_answers_until_it_is_told_to_end_and_then_ends_well() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let args = [
        "explain",
        "--controller",
        &controller,
        "-H",
        "x-api-version: v2",
        "/shop",
    ];
    let output = run(dir.path(), &args);
    let (answer, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(answer.contains("goes to v2 (cluster shop_v2)"), "{errors}");
    fs::write(dir.path().join("policy.yaml"), "services: [").unwrap();
    let line = serving.until("policy file refused");
    assert!(line.contains("policy.yaml:1:"), "{line}");
    let status = serving.terminate();
    assert_eq!(status.code(), Some(0));
    drop(serving);

    fs::write(dir.path().join("policy.yaml"), POLICY).unwrap();
    let mut serving = Serving::start(dir.path());
    serving.until("policy files reloaded: no changes");
    let args = ["serve", "--policy", "policy.yaml", "--state-dir", "state"];
    let output = run(
        dir.path(),
        &[&args[..], &["--listen", "127.0.0.1:0"]].concat(),
    );
    assert!(text(&output.stderr).contains("is in use by another ombre"));
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn an_address_that_is_taken_is_said_before_anything_is_served() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    for (option, other) in [
        ("--listen", "--delivery-listen"),
        ("--delivery-listen", "--listen"),
    ] {
        let args = ["serve", "--policy", "policy.yaml", other, "127.0.0.1:0"];
        let output = run(dir.path(), &[&args[..], &[option, &taken]].concat());
        let (said, errors) = (text(&output.stdout), text(&output.stderr));
        let expected = format!("cannot listen on {taken} ({option})");
        assert!(errors.contains(&expected), "{option}: {errors}");
        assert!(errors.contains("in use"), "{option}: {errors}");
        assert!(!errors.contains("published") && said.is_empty(), "{errors}");
        assert_eq!(output.status.code(), Some(1), "{option}");
    }
}

/// A client that polls with a token, and has this revision.
fn polls(address: &str, token: &str, after: u64) -> TcpStream {
    let body = format!("{{\"after\":{after}}}");
    let length = body.len();
    let mut client = TcpStream::connect(address).unwrap();
    client.set_read_timeout(Some(SOON)).unwrap();
    let request = format!(
        "POST /v1/delivery/policy HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         authorization: Bearer {token}\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n\r\n{body}"
    );
    client.write_all(request.as_bytes()).unwrap();
    client
}

/// A client that has asked for this.
fn asks(address: &str, path: &str) -> TcpStream {
    let mut client = TcpStream::connect(address).unwrap();
    client.set_read_timeout(Some(SOON)).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    client.write_all(request.as_bytes()).unwrap();
    client
}

fn answer(mut client: TcpStream) -> String {
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn polls_that_wait_at_either_address_are_answered_when_it_is_told_to_end() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::with(dir.path(), &["--delivery-listen", "127.0.0.1:0"]);
    serving.until("policy published");
    let token = fs::read_to_string(dir.path().join("state/admin-token")).unwrap();
    let token = token.trim();
    let addresses = [serving.address.clone(), serving.delivery.clone().unwrap()];
    let waiting = addresses.clone().map(|address| {
        let first = answer(polls(&address, token, 0));
        assert!(first.starts_with("HTTP/1.1 200 "), "{first}");
        let revision = first.split("x-ombre-revision: ").nth(1).unwrap();
        polls(
            &address,
            token,
            revision.lines().next().unwrap().parse().unwrap(),
        )
    });
    let start = Instant::now();
    while !answer(asks(&serving.address, "/metrics")).contains("ombre_polls_waiting 2\n") {
        assert!(start.elapsed() < SOON, "they do not wait");
    }
    for (path, served) in [
        ("/healthz", "200"),
        ("/v1/status", "404"),
        ("/metrics", "404"),
    ] {
        let answer = answer(asks(&addresses[1], path));
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {served} ")),
            "{path}: {answer}"
        );
    }
    assert_eq!(serving.terminate().code(), Some(0));
    for client in waiting {
        let answer = answer(client);
        assert!(answer.starts_with("HTTP/1.1 304 "), "{answer}");
    }
}

#[test]
fn connections_wait_while_no_file_is_left_and_are_taken_when_there_is_one() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::with_files(dir.path(), 64);
    serving.until("policy published");
    let connect = || TcpStream::connect(&serving.address).unwrap();
    let crowd: Vec<_> = (0..64).map(|_| connect()).collect();
    let mut waiting = connect();
    let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    waiting.write_all(request).unwrap();
    serving.until("cannot accept connections");
    drop(crowd);
    let mut answer = String::new();
    waiting.set_read_timeout(Some(SOON)).unwrap();
    waiting.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert_eq!(serving.terminate().code(), Some(0));
}

/// A policy that cannot be read for a reason that passes is read again.
#[test]
fn policy_is_read_when_descriptors_are_free_again() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    // A crowd of connections would leave a descriptor free whenever another task closes one.
    let (pid, usual) = (Pid::from_child(&serving.child), getrlimit(Resource::Nofile));
    let none = Rlimit {
        current: Some(0),
        ..usual
    };
    prlimit(Some(pid), Resource::Nofile, none).unwrap();
    let edited = POLICY.replace("/cart", "/basket");
    fs::write(dir.path().join("policy.yaml"), edited).unwrap();
    let refused = serving.until("policy file refused");
    assert!(refused.contains("Too many open files"), "{refused}");
    prlimit(Some(pid), Resource::Nofile, usual).unwrap();
    serving.until("policy published");
    assert_eq!(serving.terminate().code(), Some(0));
}

/// Each client of the program, with a real server that redirects it to another address on this machine.
#[test]
fn no_client_follows_a_redirect() {
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    target.set_nonblocking(true).unwrap();
    let redirecting = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", redirecting.local_addr().unwrap());
    let answer = format!(
        "HTTP/1.1 307 Temporary Redirect\r\nlocation: http://{}/healthcheck/fail\r\ncontent-length: 0\r\nconnection: close\r\n\r\n",
        target.local_addr().unwrap()
    );
    let (seen, asked) = mpsc::channel();
    std::thread::spawn(move || {
        for client in redirecting.incoming() {
            let mut client = client.unwrap();
            let mut line = String::new();
            BufReader::new(&client).read_line(&mut line).unwrap();
            // The client may have gone.
            let _ = client.write_all(answer.as_bytes());
            let _ = seen.send(line);
        }
    });
    let asks_for = |path: &str| {
        while !asked.recv_timeout(SOON).expect(path).contains(path) {}
    };
    let dir = dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))]);
    let hook = format!("{url}/hook");
    let mut serving = Serving::with(dir.path(), &["--envoy-admin", &url, "--webhook", &hook]);
    asks_for("GET /clusters");
    asks_for("GET /stats");
    asks_for("POST /hook");
    let line = serving.until("webhook did not accept an event");
    assert!(line.contains("redirects to"), "{line}");
    serving.terminate();
    let mut serving = Serving::with(dir.path(), &["--evidence-promql", &url]);
    asks_for("POST /api/v1/query");
    serving.terminate();
    let output = run(dir.path(), &["status", "--controller", &url]);
    asks_for("GET /v1/");
    let shown = text(&output.stderr);
    assert!(shown.contains("redirects to"), "{shown}");
    let followed = target.accept().map(|(_, client)| client);
    assert!(followed.is_err(), "a client has followed: {followed:?}");
}

const RELEASED: &str = "    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 10 }
    degrade: {}
";

#[test]
fn command_line_shows_and_moves_releases() {
    let policy = format!("{POLICY}{RELEASED}");
    let dir = dir_with(&[("policy.yaml", &policy)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let ombre = |args: &[&str]| {
        let output = run(dir.path(), &[args, &["--controller", &controller]].concat());
        (
            output.status.success(),
            text(&output.stdout) + &text(&output.stderr),
        )
    };
    let start = Instant::now();
    while !ombre(&["status"]).1.contains("v2 10%") {
        assert!(start.elapsed() < SOON, "{}", ombre(&["status"]).1);
    }
    let by = ["--actor", "ann", "--reason", "looks bad"];
    let (done, shown) = ombre(&[&["rollback", "shop"], &by[..]].concat());
    let expected = "shop: v2 rolled back from 10%: requested by admin-token for ann (looks bad)";
    assert!(done && shown.contains(expected), "{shown}");
    let (done, shown) = ombre(&[&["rollback", "shop", "--force"], &by[..]].concat());
    assert!(!done && shown.contains("already rolled back"), "{shown}");
    assert!(shown.contains("discarding 0 sync log entries"), "{shown}");
    let (done, shown) = ombre(&[&["set-weight", "shop", "40"], &by[..]].concat());
    assert!(done && shown.contains("v2 weight 0% -> 40%"), "{shown}");
    for command in ["history", "why"] {
        let (_, shown) = ombre(&[command, "shop"]);
        assert!(shown.contains(&expected[6..]), "{shown}");
    }
    let (done, shown) = ombre(&["history", "shpo"]);
    assert!(!done && shown.contains("did you mean `shop`?"), "{shown}");
    let (done, shown) = ombre(&[&["promote", "other"], &by[..]].concat());
    assert!(
        !done && shown.contains("`other` is not a service"),
        "{shown}"
    );
}

#[test]
fn damaged_database_is_reported_and_the_last_documents_are_served() {
    let policy = format!("{POLICY}{RELEASED}");
    let damaged = "this is no database".repeat(99);
    let dir = dir_with(&[("policy.yaml", &policy)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    assert_eq!(serving.terminate().code(), Some(0));
    let db = dir.path().join("state/ombre.db");
    fs::write(&db, &damaged).unwrap();
    let mut serving = Serving::start(dir.path());
    let controller = format!("http://{}", serving.address);
    let output = run(dir.path(), &["status", "--controller", &controller]);
    let shown = text(&output.stdout);
    assert!(
        shown.contains("releases are on hold") && shown.contains("is damaged"),
        "{shown}"
    );
    let output = run(
        dir.path(),
        &["explain", "--controller", &controller, "/shop"],
    );
    assert!(
        text(&output.stdout).contains("cluster shop_v1"),
        "the last policy is not served"
    );
    let promote = ["promote", "shop", "--actor", "ann", "--reason", "why not"];
    let output = run(
        dir.path(),
        &[&promote[..], &["--controller", &controller]].concat(),
    );
    assert!(
        text(&output.stderr).contains("not running"),
        "{}",
        text(&output.stderr)
    );
    assert_eq!(serving.terminate().code(), Some(0));
    assert_eq!(
        fs::read_to_string(&db).unwrap(),
        damaged,
        "left as it was found"
    );
}

/// The answer to any request.
fn sent(address: &str, request: &str) -> String {
    let mut client = TcpStream::connect(address).unwrap();
    client.set_read_timeout(Some(SOON)).unwrap();
    client.write_all(request.as_bytes()).unwrap();
    answer(client)
}

/// What any web page can send to the loopback, and a program without a token.
#[test]
fn strangers_move_no_release() {
    let dir = dir_with(&[("policy.yaml", &format!("{POLICY}{RELEASED}"))]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let token = fs::read_to_string(dir.path().join("state/admin-token")).unwrap();
    let token = token.trim();
    let body = r#"{"command":{"set_weight":100},"actor":"ceo","reason":"csrf"}"#;
    let command = |headers: &str| {
        let length = body.len();
        let request = format!(
            "POST /v1/services/shop/commands HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
        );
        sent(&serving.address, &request)
    };
    let json = "content-type: application/json\r\n";
    let proof = format!("authorization: Bearer {token}\r\n");
    for (name, headers, expected) in [
        (
            "page",
            "origin: https://evil.example\r\ncontent-type: text/plain\r\n".to_owned(),
            "403",
        ),
        (
            "form without an origin",
            "content-type: text/plain\r\n".to_owned(),
            "415",
        ),
        ("program", json.to_owned(), "401"),
        (
            "wrong token",
            format!("{json}authorization: Bearer ombre_0\r\n"),
            "401",
        ),
        (
            "page with the token",
            format!("{json}{proof}origin: null\r\n"),
            "403",
        ),
        (
            "form with the token",
            format!("{proof}content-type: text/plain\r\n"),
            "415",
        ),
    ] {
        let answer = command(&headers);
        let start = format!("HTTP/1.1 {expected} ");
        assert!(answer.starts_with(&start), "{name}: {answer}");
    }
    let start = Instant::now();
    let status = || {
        text(
            &run(
                dir.path(),
                &[
                    "status",
                    "shop",
                    "--controller",
                    &format!("http://{}", serving.address),
                ],
            )
            .stdout,
        )
    };
    while !status().contains("10%") {
        assert!(start.elapsed() < SOON, "{}", status());
    }
    let answer = command(&format!("{json}{proof}"));
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    assert!(status().contains("100%"), "{}", status());
}

#[test]
fn command_line_says_which_token_is_missing() {
    let dir = dir_with(&[("policy.yaml", POLICY), ("wrong", "ombre_wröng")]);
    let serving = Serving::start(dir.path());
    let controller = format!("http://{}", serving.address);
    let status = |args: &[&str]| {
        let args = [&["status", "--controller", &controller], args].concat();
        let output = ombre(dir.path()).args(args).output().unwrap();
        (output.status.success(), text(&output.stderr))
    };
    for (name, args, expected) in [
        ("state directory", &["--state-dir", "state"][..], None),
        (
            "no state directory",
            &[],
            Some("`ombre-state/admin-token` cannot be read"),
        ),
        (
            "wrong token",
            &["--token-file", "wrong"],
            Some("the token was read from `wrong`"),
        ),
    ] {
        let (done, errors) = status(args);
        assert_eq!(done, expected.is_none(), "{name}: {errors}");
        assert!(
            errors.contains(expected.unwrap_or_default()),
            "{name}: {errors}"
        );
        assert!(errors.lines().count() <= 1, "{name}: {errors}");
    }
}

#[test]
fn access_file_is_followed_and_its_last_good_version_stays() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let created = |name: &str| {
        let output = run(
            dir.path(),
            &["token", "create", "--name", name, "--role", "operator"],
        );
        fs::write(dir.path().join(name), &output.stdout).unwrap();
        let lines = text(&output.stderr);
        lines.lines().last().unwrap().to_owned()
    };
    let (ann, bob) = (created("ann"), created("bob"));
    let write = |principals: &str| {
        let text = format!("apiVersion: ombre/v1\nprincipals:\n{principals}\n");
        fs::write(dir.path().join("access.yaml"), text).unwrap();
    };
    write(&ann);
    let output = run(dir.path(), &["validate", "--access", "access.yaml"]);
    assert_eq!(text(&output.stdout), "valid: 1 principal\n");
    let options = ["--access", "access.yaml"];
    let mut serving = Serving::with(dir.path(), &options);
    let allowed = |serving: &Serving, name: &str| {
        let controller = format!("http://{}", serving.address);
        let args = ["status", "--controller", &controller, "--token-file", name];
        run(dir.path(), &args).status.success()
    };
    assert!(allowed(&serving, "ann") && !allowed(&serving, "bob"));
    write(&bob);
    serving.until("access file active");
    assert!(!allowed(&serving, "ann") && allowed(&serving, "bob"));
    write("  - { name: bob }");
    let line = serving.until("access file rejected");
    assert!(line.contains("principals[0]"), "{line}");
    assert!(!allowed(&serving, "ann") && allowed(&serving, "bob"));
    assert_eq!(serving.terminate().code(), Some(0));
    drop(serving);

    let serving = Serving::with(dir.path(), &options);
    assert!(!allowed(&serving, "bob"), "no good version is left");
    for (path, expected) in [
        ("/healthz", "200"),
        ("/metrics", "401"),
        ("/v1/status", "401"),
    ] {
        let answer = answer(asks(&serving.address, path));
        let start = format!("HTTP/1.1 {expected} ");
        assert!(answer.starts_with(&start), "{path}: {answer}");
    }
    let by_socket = |args: &[&str]| {
        let output = run(
            dir.path(),
            &[args, &["--admin-socket", "state/admin.sock"]].concat(),
        );
        text(&output.stdout) + &text(&output.stderr)
    };
    let shown = by_socket(&["pause", "shop", "--reason", "no token works"]);
    assert!(shown.contains("`shop` has no `rollout`"), "{shown}");
    let start = Instant::now();
    let expected = ["admin-socket:", "pause", "GET /v1/status"];
    while !expected
        .iter()
        .all(|part| by_socket(&["audit"]).contains(part))
    {
        assert!(start.elapsed() < SOON, "{}", by_socket(&["audit"]));
    }
}
