//! No message, value or document shows a secret of a policy, however the policy spells it and wherever a mistake puts
//! it.

use ombre_language::compile::compile;
use ombre_language::load::{Files, SourceFile, has_secret, load};
use ombre_plan::decisions::DecisionTable;
use proptest::prelude::*;
use proptest::sample::select;

/// Files beside the policy: each has the token.
struct TokenFiles(String);

impl Files for TokenFiles {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        match path {
            "token.txt" => Ok(SourceFile {
                name: path.to_owned(),
                text: format!("{}\n", self.0),
            }),
            _ => Err(format!("`{path}`: no such file; check the path")),
        }
    }
}

/// What a service may say with a token `T`, or a mistake for it. `P` is the token as a plain scalar.
const PLACES: &[&str] = &[
    "verification: { token: T }",
    "verification:\n      token: T",
    "verification: { token: other-token, old_token: T }",
    r#"verification: { "tok\x65n": T }"#,
    "verification: { token: &t T }",
    "verification: { token: &t T }\n    default: *t",
    "verification: { token: &t T }\n    colors: { a: *t }",
    "verification: { token: &t T }\n    unit: [*t]",
    "verification: { token: T, token: T }",
    "verification: T",
    "verification: [T]",
    "verification: { tokn: T }",
    "verification: { token: [T] }",
    "verification: { token: { T: x } }",
    "verification: { T: x }",
    "verification: { T: x, T: x }",
    "verification: { P }",
    "verification: { token P }",
    "verification: { token: !P x }",
    "verification: { token: P x: y }",
    "verification: { header: x P, token: T }",
    "verification: { header: [T] }",
    "verification: { token: sha256:P }",
    "verification: { T: x }\n    default: [",
    "verification: { token: T }\n    default: \"\\q\"",
    "verification: { token_file: T }",
    "verification: { token_file: token.txt }\n    experiment: token.txt",
    "verification: { token_file: token.txt, token: T }",
    "experiment: token.txt",
    "degrade: { sync_log: { apply_url: T } }",
    "degrade: { sync_log: { apply_url: \"ftp://ann:P@host/\" } }",
    "degrade: { sync_log: { apply_url: \"http://ann:P@host/\" } }",
    "token: T",
    "# the token: P",
];

/// Each spelling of a text in YAML.
fn spelled(token: &str, style: usize) -> String {
    let escaped = |escape: fn(char) -> String| token.chars().map(escape).collect::<String>();
    match style {
        0 => token.to_owned(),
        1 => format!("'{token}'"),
        2 => format!("\"{token}\""),
        3 => format!("\"{}\"", escaped(|it| format!("\\x{:02x}", u32::from(it)))),
        4 => format!("\"{}\"", escaped(|it| format!("\\u{:04X}", u32::from(it)))),
        5 => format!("!!str {token}"),
        _ => format!("\"{token}\\\n      \""),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn no_message_or_document_shows_a_token(
        token in "([a-zA-Z][a-zA-Z0-9/+=_.]{9,20}|[1-9][0-9]{9,12}|0[0-7]{9})",
        style in 0_usize..7,
        place in select(PLACES),
        in_debug in any::<bool>(),
    ) {
        let field = place.replace('T', &spelled(&token, style)).replace('P', &token);
        let mut text = format!(
            "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: [{{ name: shop, path: /shop }}]\n    versions: [{{ name: v1, cluster: shop_v1 }}]\n    {field}\n"
        );
        if !field.contains("default:") {
            text.push_str("    default: v1\n");
        }
        if in_debug && !field.contains('\n') {
            text.push_str(&field.replace("verification:", "debug:"));
        }
        let file = SourceFile { name: "policy.yaml".to_owned(), text };
        match load(std::slice::from_ref(&file), &TokenFiles(token.clone())) {
            Ok(loaded) => {
                let shown = format!("{loaded:?}");
                let is_url = field.contains("apply_url");
                prop_assert!(is_url || !shown.contains(&token), "{shown}\n{}", file.text);
                let plan = compile(&loaded.policy, &loaded.policy.slots(&Default::default()));
                let document = plan.encode(&DecisionTable::default());
                let document = String::from_utf8_lossy(&document);
                prop_assert!(!document.contains(&token), "{}", file.text);
                let is_shown = !has_secret(&file);
                prop_assert!(!is_shown || !file.text.contains(&token), "{}", file.text);
                prop_assert!(!is_shown || !field.contains('"'), "{}", file.text);
            }
            Err(problems) => {
                let shown = format!("{problems} {problems:?}");
                prop_assert!(!shown.contains(&token), "{shown}\n{}", file.text);
            }
        }
    }
}

#[test]
fn files_with_a_secret_are_recognized() {
    let hash = "ab".repeat(32);
    let hashed = format!("verification: {{ token: 'sha256:{hash}' }}");
    for (field, expected) in [
        ("verification: { token: abcdefgh }", true),
        ("verification:\n      token : abcdefgh", true),
        ("verification: {\"token\":\"abcdefgh\"}", true),
        (r#"verification: { "tok\x65n": abcdefgh }"#, true),
        ("verification: open # 'token': abc", true),
        ("verification: open # TOKEN=abc", true),
        (
            "degrade: { sync_log: { apply_url: 'http://ann:secret@host/' } }",
            true,
        ),
        ("verification: { token_file: secret }", false),
        ("verification: open # no token", false),
        (hashed.as_str(), false),
    ] {
        let text = format!(
            "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes: []\n    versions: []\n    default: v1\n    {field}\n"
        );
        let name = "policy.yaml".to_owned();
        let file = SourceFile { name, text };
        assert_eq!(has_secret(&file), expected, "{field}");
    }
}
