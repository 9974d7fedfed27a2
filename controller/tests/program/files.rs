//! Files and standard input as editors, shells and spreadsheets write them.

use std::fs::File;

use serde_json::Value;

use super::*;

const MORE: &str = "    experiment: look.yaml\n    verification: { token_file: token }\n";
const LOOK: &str = "experiment: look\ngroups: [{ name: a, weight: 50 }, { name: b, weight: 50 }]\n";

/// As Windows PowerShell writes a text.
fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn shop() -> tempfile::TempDir {
    let policy = format!("{POLICY}{MORE}");
    dir_with(&[
        ("policy.yaml", &policy),
        ("look.yaml", LOOK),
        ("token", "open-sesame\n"),
    ])
}

/// Exit code, standard output and standard error.
fn ended(output: Output) -> (i32, String, String) {
    let code = output.status.code().unwrap();
    (code, text(&output.stdout), text(&output.stderr))
}

fn assign(dir: &Path, ids: &[u8], format: &str) -> (i32, String, String) {
    fs::write(dir.join("ids"), ids).unwrap();
    let mut command = ombre(dir);
    command.args([
        "assign",
        "--policy",
        "policy.yaml",
        "--service",
        "shop",
        "-o",
        format,
    ]);
    ended(
        command
            .stdin(File::open(dir.join("ids")).unwrap())
            .output()
            .unwrap(),
    )
}

fn ask(dir: &Path, serving: &Serving, args: &[&str]) -> (i32, String, String) {
    let controller = format!("http://{}", serving.address);
    ended(run(dir, &[args, &["--controller", &controller]].concat()))
}

/// The status, once it has these words.
fn status_with(dir: &Path, serving: &Serving, words: &[&str]) -> String {
    let start = Instant::now();
    loop {
        let (_, status, error) = ask(dir, serving, &["status"]);
        if words.iter().all(|word| status.contains(word)) {
            return status;
        }
        assert!(start.elapsed() < SOON, "{status}{error}");
    }
}

#[test]
fn ids_of_an_ordinary_list_get_their_groups() {
    let dir = shop();
    let clean = assign(dir.path(), "ann\nzoë\n".as_bytes(), "text");
    assert_eq!((clean.0, clean.1.lines().count()), (0, 2));
    assert!(
        clean
            .2
            .starts_with("note: a running controller assigns different groups")
            && clean.2.lines().count() == 1
    );
    for ids in [
        "ann \n\tzoë".into(),
        "\u{feff}ann\r\n\r\n# the second\r\nzoë\r\n".into(),
        "ann\rzoë\r".into(),
        utf16("ann\nzoë\n"),
    ] {
        assert_eq!(assign(dir.path(), &ids, "text"), clean, "{ids:?}");
    }
}

#[test]
fn unclear_ids_are_refused_or_get_a_warning() {
    let dir = shop();
    assert!(
        assign(dir.path(), b"", "text")
            .2
            .contains("standard input is empty")
    );
    for (ids, code, expected) in [
        (&b"bob\nann,DE\n"[..], 0, "line 2 looks like CSV"),
        (b"\"ann\"\n", 0, "line 1 is in quotes"),
        (b"=1+1\n", 0, "line 1 looks like a formula"),
        (b"#1001\n", 0, "line 1 begins with `#` and counts as an id"),
        (b"bob\nann\tDE\n", 1, "line 2 has a tab"),
        (
            b"\x1b[2Jann\n",
            1,
            "line 1 has the control character U+001B",
        ),
        (b"zo\xeb\n", 1, "line 1 has bytes that are not UTF-8"),
    ] {
        for format in ["text", "json"] {
            let (found, rows, said) = assign(dir.path(), ids, format);
            assert_eq!((found, rows.is_empty()), (code, code == 1), "{said}");
            assert!(
                said.contains(&format!("standard input: {expected}")),
                "{said}"
            );
        }
    }
}

#[test]
fn files_in_utf16_mean_the_same() {
    let dir = shop();
    let (clean, saved) = (dir.path(), dir.path().join("saved"));
    fs::create_dir(&saved).unwrap();
    for name in ["policy.yaml", "look.yaml", "token"] {
        let text = fs::read_to_string(clean.join(name)).unwrap();
        fs::write(
            saved.join(name),
            utf16(&format!("# from Windows\n\n{text}")),
        )
        .unwrap();
    }
    fs::write(
        saved.join("access.yaml"),
        utf16("apiVersion: ombre/v1\nprincipals: []\n---\n"),
    )
    .unwrap();
    let (code, _, said) = ended(run(
        &saved,
        &["validate", "policy.yaml", "--access", "access.yaml"],
    ));
    assert_eq!(code, 0, "{said}");

    let serving = Serving::start(clean);
    status_with(clean, &serving, &["shop"]);
    let token = fs::read_to_string(clean.join("state/admin-token")).unwrap();
    fs::write(clean.join("mine"), utf16(&format!("# admin\n{token}"))).unwrap();
    let (code, plan, said) = ask(clean, &serving, &["plan", "saved", "--token-file", "mine"]);
    assert!(code == 0 && plan.contains("no changes"), "{plan}{said}");
}

#[test]
fn access_file_has_one_document() {
    let access = "apiVersion: ombre/v1\nprincipals: []\n";
    let dir = dir_with(&[("access.yaml", &format!("{access}---\n{access}"))]);
    let (code, _, said) = ended(run(dir.path(), &["validate", "--access", "access.yaml"]));
    assert_eq!(code, 1);
    assert!(
        said.contains("access.yaml:4:1: begins another document"),
        "{said}"
    );
}

#[test]
fn notes_are_shown_and_fail_no_check() {
    let dir = shop();
    let policy = format!("{POLICY}{MORE}    degrade:\n    allow: [trailing_slash]\n");
    fs::write(dir.path().join("policy.yaml"), policy).unwrap();
    let look = LOOK.replace("name: a,", "name: a, features: { country: NO },");
    fs::write(dir.path().join("look.yaml"), look).unwrap();
    let notes = [
        "note: policy.yaml:13:",
        "`degrade: {}`",
        "note: look.yaml:2:",
        "`\"NO\"`",
    ];
    let (code, _, said) = ended(run(dir.path(), &["validate", "--strict", "policy.yaml"]));
    assert!(
        code == 0 && notes.iter().all(|it| said.contains(it)),
        "{said}"
    );

    let serving = Serving::start(dir.path());
    status_with(dir.path(), &serving, &notes);
    let (_, one, _) = ask(dir.path(), &serving, &["status", "shop"]);
    assert!(notes.iter().all(|it| one.contains(it)), "{one}");
    // `ombre doctor` fails for what needs a person.
    let (_, json, _) = ask(dir.path(), &serving, &["status", "-o", "json"]);
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["notes"].as_array().unwrap().len(), 2);
    assert!(!json["needs_person"].to_string().contains("degrade"));
}

#[test]
fn endless_expansion_holds_up_no_other_file() {
    let other = "apiVersion: ombre/v1\nservices: []\n";
    let dir = dir_with(&[("policy.yaml", POLICY), ("other.yaml", other)]);
    let serving = Serving::with(dir.path(), &["--policy", "other.yaml"]);
    status_with(dir.path(), &serving, &["shop"]);
    let mut merges = format!("{other}x-0: &m0 {{ a: 1 }}\n");
    for level in 1..=10 {
        let aliases = vec![format!("*m{}", level - 1); 9].join(", ");
        merges += &format!("x-{level}: &m{level} {{ <<: [{aliases}] }}\n");
    }
    fs::write(dir.path().join("other.yaml"), merges).unwrap();
    let policy = POLICY.replace("default: v1", "default: v2");
    fs::write(dir.path().join("policy.yaml"), policy).unwrap();
    status_with(
        dir.path(),
        &serving,
        &["v2 100", "more than 1000000 values"],
    );
}

#[test]
fn plan_of_a_large_policy_names_the_way_out() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let large = format!("{POLICY}# {}\n", "-".repeat(1 << 20));
    fs::write(dir.path().join("large.yaml"), large).unwrap();
    let serving = Serving::start(dir.path());
    let (code, _, said) = ask(dir.path(), &serving, &["plan", "large.yaml"]);
    assert!(code == 1 && said.contains("`--against"), "{said}");
}

#[test]
fn swap_of_a_config_map_logs_no_warning() {
    use std::os::unix::fs::symlink;
    let dir = dir_with(&[]);
    let path = |name: &str| dir.path().join(name);
    // As the kubelet does it.
    let publish = |version: usize| {
        let (folder, policy) = (
            format!("..{version}"),
            POLICY.replace("/cart", &format!("/cart{version}")) + "    allow: [trailing_slash]\n",
        );
        fs::create_dir(path(&folder)).unwrap();
        fs::write(path(&folder).join("policy.yaml"), policy).unwrap();
        symlink(&folder, path("..data_tmp")).unwrap();
        fs::rename(path("..data_tmp"), path("..data")).unwrap();
        let _ = fs::remove_dir_all(path(&format!("..{}", version - 1)));
    };
    publish(1);
    symlink("..data/policy.yaml", path("policy.yaml")).unwrap();
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    for version in 2..5 {
        publish(version);
        serving.read_to("policy published", |_, line| {
            assert!(!line.contains("WARN"), "{line}")
        });
    }
}
