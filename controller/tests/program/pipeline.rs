//! What pipelines rely on: every command answers and fails in JSON, and its exit code says how it ended.

use std::collections::BTreeSet;

use ombre_controller::cli;
use ombre_engine::recording::{Input, Line};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Tick;
use serde_json::{Value, json};

use super::*;

const REASON: [&str; 2] = ["--reason", "test"];
const EXPERIMENT: &str =
    "    experiment: { experiment: look, groups: [{ name: dark, weight: 100 }] }\n";

/// Each command in an order in which it has something to answer, and its exit code.
const COMMANDS: [(&str, &[&str], i32); 55] = [
    ("validate", &["policy.yaml"], 0),
    ("plan", &["policy.yaml"], 0),
    ("plan", &["next.yaml"], 2),
    ("plan", &["next.yaml", "--against", "policy.yaml"], 2),
    ("explain", &["/shop"], 0),
    (
        "assign",
        &["--service", "shop", "--policy", "policy.yaml"],
        0,
    ),
    ("token create", &[], 0),
    ("schema", &[], 0),
    ("filter", &[], 0),
    ("example", &["minimal"], 0),
    ("status", &[], 0),
    ("status", &["shop"], 0),
    ("why", &["shop"], 0),
    ("envoys", &[], 0),
    ("override send", &["shop", "v2", "--to", "v1"], 0),
    ("override freeze", &["shop", "v1", "--for", "1m"], 0),
    ("override list", &[], 0),
    ("override end", &["shop"], 0),
    ("route off", &["shop", "--until", "1h"], 0),
    ("route on", &["shop"], 0),
    ("route off", &["none"], 1),
    ("blackout", &["--until", "1h"], 0),
    ("blackout", &["end"], 0),
    ("approve", &["shop"], 1),
    ("accept", &["shop"], 1),
    ("completions", &["bash"], 0),
    ("completions", &["zsh"], 0),
    ("completions", &["fish"], 0),
    ("doctor", &[], 2),
    ("man", &["man1"], 0),
    ("pause", &["shop"], 0),
    ("resume", &["shop"], 0),
    ("set-weight", &["shop", "30"], 0),
    ("promote", &["shop"], 0),
    ("follow-policy", &["shop"], 0),
    (
        "wait",
        &["shop", "--for", "promoted", "--timeout", "1ms"],
        3,
    ),
    ("rollback", &["shop", "--force"], 0),
    ("wait", &["shop", "--for", "failed-back"], 0),
    ("wait", &["shop", "--for", "promoted"], 2),
    ("unlock", &["shop"], 1),
    ("release", &["shop", "--idle"], 1),
    ("experiment list", &[], 0),
    ("experiment import", &["missing.csv"], 1),
    ("experiment results", &["shop", "look"], 0),
    ("experiment ship", &["shop", "look"], 1),
    ("experiment ship", &["shop", "look", "dark"], 0),
    ("experiment stop", &["shop", "look"], 0),
    ("experiment resume", &["shop", "look"], 0),
    ("history", &[], 0),
    ("releases", &[], 0),
    ("audit", &[], 0),
    ("console", &[], 0),
    (
        "simulate",
        &["--policy", "policy.yaml", "--recording", "recording"],
        0,
    ),
    ("recover", &["--above", "1"], 0),
    ("bootstrap", &["--node", "e1", "--cluster", "edge"], 0),
];
/// Those with tests of their own: they write files, need a database, or run until they are ended.
const OTHERS: [&str; 8] = [
    "serve",
    "run",
    "record",
    "backup",
    "restore",
    "init",
    "migrate",
    "accept-store",
];

/// The names of all commands that do something.
fn all() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for command in cli::command().get_subcommands() {
        let name = command.get_name();
        let mut inner = command.get_subcommands().peekable();
        match inner.peek() {
            None => drop(names.insert(name.to_owned())),
            Some(_) => names.extend(inner.map(|inner| format!("{name} {}", inner.get_name()))),
        }
    }
    names
}

fn ask(dir: &Path, controller: &str, args: &[&str]) -> Output {
    let mut command = ombre(dir);
    command.env("OMBRE_STATE_DIR", "state");
    command.env("OMBRE_CONTROLLER", controller);
    command.args(args).args(["--output", "json"]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // Only `assign` reads it.
    let _ = child.stdin.take().unwrap().write_all(b"ann\n");
    child.wait_with_output().unwrap()
}

/// The one document, or one a line.
fn documents(bytes: &[u8]) -> Vec<Value> {
    let text = text(bytes);
    if let Ok(document) = serde_json::from_str(&text) {
        return vec![document];
    }
    let lines = text.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// A tick in which v2 fails.
fn recording() -> String {
    let sample = |errors: u64| json!({ "counted": { "requests": 100, "errors": errors, "timed": 100, "slow": 0, "latency": [] } });
    let samples = json!({ "candidate": sample(100), "stable": sample(0) });
    let line = |second: u64| Line {
        at: Moment::from_unix_millis(second * 1000),
        input: Input::Tick(Box::new(Tick {
            interval: Millis::from_secs(1),
            releases: [(
                "shop".to_owned(),
                serde_json::from_value(samples.clone()).unwrap(),
            )]
            .into(),
            ..Tick::default()
        })),
    };
    let lines = (1..4).map(|second| serde_json::to_string(&line(second)).unwrap() + "\n");
    lines.collect()
}

fn served() -> (tempfile::TempDir, Serving, String) {
    let policy = format!("{POLICY}{RELEASED}{EXPERIMENT}");
    let dir = dir_with(&[
        ("policy.yaml", &policy),
        ("next.yaml", &policy.replace("weight: 10 ", "weight: 25 ")),
        ("recording", &recording()),
    ]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let controller = format!("http://{}", serving.address);
    let start = Instant::now();
    while !ask(dir.path(), &controller, &["status", "shop"])
        .status
        .success()
    {
        assert!(start.elapsed() < SOON, "no release");
    }
    (dir, serving, controller)
}

#[test]
fn every_command_answers_in_json_and_with_its_exit_code() {
    let known = COMMANDS.iter().map(|(name, ..)| *name).chain(OTHERS);
    let known: BTreeSet<String> = known.map(str::to_owned).collect();
    assert_eq!(all(), known, "each command belongs into `COMMANDS`");
    let (dir, _serving, controller) = served();
    for (name, args, code) in COMMANDS {
        let mut all: Vec<&str> = name.split(' ').chain(args.iter().copied()).collect();
        let is_command = [
            "pause",
            "resume",
            "set-weight",
            "promote",
            "follow-policy",
            "rollback",
            "unlock",
            "override send",
            "override freeze",
            "override end",
            "route off",
            "route on",
            "blackout",
            "approve",
            "accept",
            "experiment ship",
            "experiment stop",
            "experiment resume",
        ];
        if is_command.contains(&name) {
            all.extend(REASON);
        }
        let output = ask(dir.path(), &controller, &all);
        let (answer, error) = (text(&output.stdout), text(&output.stderr));
        assert_eq!(output.status.code(), Some(code), "{all:?}: {answer}{error}");
        if code == 1 {
            assert!(
                documents(&output.stderr)[0]["error"].is_string(),
                "{all:?}: {error}"
            );
            assert_eq!(answer, "", "{all:?}");
        } else {
            let found = documents(&output.stdout);
            assert!(
                !found.is_empty() && found.iter().all(Value::is_object),
                "{all:?}: {answer}"
            );
            assert_eq!(error, "", "{all:?}");
        }
    }
}

#[test]
fn commands_that_write_files_answer_in_json() {
    let (dir, mut serving, controller) = served();
    let output = ask(dir.path(), &controller, &["backup", "copy"]);
    assert_eq!(documents(&output.stdout), [json!({ "file": "copy" })]);
    let output = ask(
        dir.path(),
        &controller,
        &["restore", "copy", "--state-dir", "other"],
    );
    assert_eq!(documents(&output.stdout), [json!({ "file": "copy" })]);
    let mut command = ombre(dir.path());
    command.env("OMBRE_STATE_DIR", "state");
    command.args(["record", "--recording", "written", "--output", "json"]);
    command.args(["--controller", &controller]);
    let recording = command.stdout(Stdio::piped()).spawn().unwrap();
    let written = dir.path().join("written");
    let start = Instant::now();
    while fs::read_to_string(&written).unwrap_or_default().is_empty() {
        assert!(start.elapsed() < SOON, "nothing is recorded");
    }
    serving.terminate();
    let output = recording.wait_with_output().unwrap();
    let [answer] = &documents(&output.stdout)[..] else {
        panic!("{}", text(&output.stdout));
    };
    assert!(answer["lines"].as_u64() >= Some(1), "{answer}");
}

#[test]
fn every_command_fails_in_json() {
    let dir = dir_with(&[]);
    for name in all() {
        let args = name
            .split(' ')
            .chain(["--no-such-option"])
            .collect::<Vec<_>>();
        let output = ask(dir.path(), "http://127.0.0.1:1", &args);
        let error = text(&output.stderr);
        // 2 and 3 say how a release ended.
        assert_eq!(output.status.code(), Some(1), "{name}: {error}");
        assert_eq!(text(&output.stdout), "", "{name}");
        assert_eq!(error.lines().count(), 1, "{name}: {error}");
        let message = documents(&output.stderr)[0]["error"].to_string();
        assert!(message.contains("--no-such-option"), "{name}: {message}");
    }
    for (args, expected) in [
        (&["status"][..], "no response from http://127.0.0.1:1/"),
        (&["wait", "shop"], "no response from http://127.0.0.1:1/"),
        (&["plan", "none.yaml"], "the files are not valid"),
        (&["validate", "none.yaml"], "the files are not valid"),
    ] {
        let output = ask(dir.path(), "http://127.0.0.1:1", args);
        let found = &documents(&output.stderr)[0];
        assert!(
            found["error"].as_str().unwrap().contains(expected),
            "{found}"
        );
        assert_eq!(output.status.code(), Some(1), "{args:?}");
    }
}

#[test]
fn exit_codes_are_documented() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/releasing/pipelines.md"
    );
    let docs = fs::read_to_string(path).unwrap();
    let (_, table) = docs.split_once("## Exit codes").unwrap();
    let reference = include_str!("../../../docs/reference/cli.md");
    for (name, _, code) in COMMANDS {
        let name = name.split(' ').next().unwrap();
        assert!(reference.contains(&format!("`ombre {name}`")), "{name}");

        let row = table
            .lines()
            .find(|line| line.starts_with(&format!("| {code} |")));
        let row = row.unwrap_or_else(|| panic!("no row for {code}"));
        assert!(
            code < 2 || row.contains(&format!("`{name}`")),
            "{name}: {row}"
        );
    }
}

/// Answers every request with a release that ramps at 25 %, and passes on the commands that it gets.
fn ramping(listener: &TcpListener, commands: &mpsc::Sender<Value>) {
    let mut release = json!(ombre_engine::testing::Story::new("").detail(|_| {}));
    let own = json!({ "phase": "ramping", "share": 25, "done": "-", "moved": false });
    json_patch::merge(&mut release, &own);
    let release = release.to_string();
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.unwrap());
        let mut head = String::new();
        while stream.read_line(&mut head).unwrap() > 2 {}
        let mut fields = head.lines();
        let length = fields.find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).unwrap();
        if head.starts_with("POST") {
            commands
                .send(serde_json::from_slice(&body).unwrap())
                .unwrap();
        }
        let length = release.len();
        let head =
            format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
        let answer = format!("{head}{release}");
        stream.get_mut().write_all(answer.as_bytes()).unwrap();
    }
}

#[test]
fn promote_is_for_the_release_that_was_there() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let controller = format!("http://{}", listener.local_addr().unwrap());
    let (sender, commands) = mpsc::channel();
    std::thread::spawn(move || ramping(&listener, &sender));
    let dir = dir_with(&[]);
    let promote = ["promote", "shop", "--reason", "test"];
    let output = ask(dir.path(), &controller, &promote);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let command = commands.recv_timeout(SOON).unwrap();
    let expected = (&json!("ramping"), &json!(25));
    assert_eq!((&command["if_phase"], &command["if_weight"]), expected);
}

#[test]
fn glossary_for_users_is_short() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/start/concepts.md");
    let text = std::fs::read_to_string(path).unwrap();
    let (_, glossary) = text.split_once("# Glossary").unwrap();
    let (glossary, _) = glossary.split_once("## Internal terms").unwrap();
    let rows = glossary.lines().filter_map(|line| line.strip_prefix("| "));
    let words = rows.filter_map(|row| row.split(" | ").next()).skip(2);
    let words: Vec<&str> = words.flat_map(|words| words.split(", ")).collect();
    assert!(
        (10..=30).contains(&words.len()),
        "{}: {words:?}",
        words.len()
    );
}

#[test]
fn error_is_one_line_whatever_it_quotes() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let forged = "a\nerror: \x1b[2Jb";
    for args in [
        &["why", forged][..],
        &["validate", forged],
        &["set-weight", "shop", forged],
        &[forged],
    ] {
        let errors = text(&run(dir.path(), args).stderr);
        assert_eq!(errors.lines().count(), 1, "{errors}");
        assert!(!errors.contains('\x1b'), "{errors}");
    }
}
