//! Files as people write them mean what clean ones do, and files past a limit are refused with the cause.
#![expect(clippy::expect_used, reason = "a test that cannot go on must stop")]

use ombre_language::compile::compile;
use ombre_language::load::{Files, Loaded, SourceFile, has_secret, hashed_tokens, load};
use ombre_language::policy::SlotTables;
use ombre_plan::decisions::DecisionTable;
use proptest::prelude::*;

const HEAD: &str = "apiVersion: ombre/v1\nservices:\n";
const TOKEN_FILE: &str = "verification: { token_file: t.txt }";

/// Every file that a policy names has this text.
struct Beside<'t>(&'t str);

impl Files for Beside<'_> {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        Ok(file(path, self.0))
    }
}

fn file(name: &str, text: &str) -> SourceFile {
    let (name, text) = (name.to_owned(), text.to_owned());
    SourceFile { name, text }
}

/// Five lines, of which the last is `more`.
fn service(name: &str, more: &str) -> String {
    format!(
        "  - name: {name}
    routes: [{{ name: {name}, path: '/{name}/{{*rest}}' }}]
    versions: [{{ name: v1, cluster: a }}, {{ name: v2, cluster: b }}]
    default: v1
    {more}\n"
    )
}

fn policy(more: &str) -> String {
    format!("{HEAD}{}", service("shop", more))
}

fn loaded(text: &str, beside: &str) -> Result<Loaded, String> {
    load(&[file("p.yaml", text)], &Beside(beside)).map_err(|problems| problems.to_string())
}

fn refusal(text: &str) -> String {
    loaded(text, "").expect_err("refused")
}

/// What filters and releases get.
fn meaning(text: &str, beside: &str) -> (Vec<u8>, String) {
    let policy = loaded(text, beside).expect("valid").policy;
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let releases = format!("{:?}", policy.releases());
    (plan.encode(&DecisionTable::default()), releases)
}

fn notes(text: &str, beside: &str) -> Vec<String> {
    let loaded = loaded(text, beside).expect("valid");
    assert_eq!(loaded.warnings, []);
    loaded
        .policy
        .notes()
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[track_caller]
fn assert_begins(found: &str, expected: &str) {
    assert!(found.starts_with(expected), "{found}");
}

#[test]
fn comment_in_a_token_file_is_no_token() {
    let policy = policy(TOKEN_FILE);
    let clean = meaning(&policy, "new-sesame\nold-sesame");
    for text in [
        "# staging token\nnew-sesame\n#older-sesame\nold-sesame\n",
        "\u{feff}\r\n  new-sesame \r\n\r\n\told-sesame\u{a0}\r\n  # done\r\n",
        "new-sesame\rold-sesame\r",
    ] {
        assert_eq!(meaning(&policy, text), clean, "{text:?}");
        assert_eq!(meaning(&policy, &hashed_tokens(text)), clean, "{text:?}");
    }
    let refused = loaded(&policy, "#only-a-comment\n").unwrap_err();
    assert!(refused.contains("token_file: has no token"), "{refused}");
    assert!(notes(&policy, "new-sesame # staging")[0].contains("count as part of it"));
}

#[test]
fn empty_block_gets_a_note_and_keeps_its_meaning() {
    for empty in [
        "degrade:",
        "degrade:\n      # fallback: v1",
        "degrade: null",
    ] {
        assert_eq!(meaning(&policy(empty), ""), meaning(&policy(""), ""));
        let notes = notes(&policy(empty), "").join("\n");
        assert_begins(&notes, "p.yaml:7:");
        assert!(notes.contains("services[0].degrade: is empty") && notes.contains("`degrade: {}`"));
    }
    assert!(notes(&policy("rollout:"), "")[0].contains("counts as no `rollout`"));
    assert_eq!(notes(&policy("degrade: {}\n    rollout: ~"), ""), [""; 0]);
}

#[test]
fn word_that_yaml_reads_as_boolean_gets_a_note() {
    let policy = policy("experiment: e.yaml");
    let group = |value: &str| {
        format!(
            "experiment: e\ngroups:\n  - {{ name: g, weight: 100, features: {{ c: {value} }} }}"
        )
    };
    for (word, value) in [
        ("NO", "false"),
        ("y", "true"),
        ("Off", "false"),
        ("on", "true"),
    ] {
        assert_eq!(
            meaning(&policy, &group(word)),
            meaning(&policy, &group(value))
        );
        let expected = format!(
            "e.yaml:3:44: groups[0].features.c: YAML reads `{word}` as a boolean, so the upstream gets `{value}`: write `\"{word}\"` for the text, or `{value}`"
        );
        assert_eq!(notes(&policy, &group(word)), [expected]);
    }
    for clear in ["'NO'", "false", "DE", "~", ""] {
        assert_eq!(notes(&policy, &group(clear)), [""; 0], "{clear}");
    }
}

#[test]
fn many_aliases_of_one_anchor_load() {
    let services = |first: &str, others: &str| {
        let others = (1..=300).map(|number| service(&format!("s{number}"), others));
        format!("{}{}", policy(first), String::from_iter(others))
    };
    let written = "unit: [{ header: x-user }]";
    let aliased = services("unit: &u [{ header: x-user }]", "unit: *u");
    assert_eq!(
        meaning(&aliased, ""),
        meaning(&services(written, written), "")
    );
}

#[test]
fn expansion_past_the_limit_is_refused() {
    // Expanded, the last map would have 9^30 entries.
    let mut merges = String::from("degrade:\n      m0: &m0 { a: 1 }");
    let mut lists = String::from("x-0: &m0 [a]\n");
    for level in 1..=30 {
        let aliases = vec![format!("*m{}", level - 1); 9].join(", ");
        merges += &format!("\n      m{level}: &m{level} {{ <<: [{aliases}] }}");
        lists += &format!("x-{level}: &m{level} [{aliases}]\n");
    }
    for text in [policy(&merges), lists + &policy("")] {
        assert!(refusal(&text).contains("stand for more than 1000000 values"));
    }
    let long = format!(
        "x-a: &a {}\nx-b: [{}]",
        "a".repeat(100_000),
        "*a,".repeat(700)
    );
    assert!(refusal(&long).contains("64 MiB of text"));
}

#[test]
fn damage_is_named_with_its_fix() {
    let nested = |depth: usize| format!("x-a: {}{}\n", "[".repeat(depth), "]".repeat(depth));
    assert!(loaded(&(nested(63) + &policy("")), "").is_ok());
    for (text, expected) in [
        (
            nested(64),
            "1:69: maps and lists are nested more than 64 deep",
        ),
        (
            format!("```yaml\n{}```", policy("")),
            "1:1: YAML allows no backtick here",
        ),
        (
            "apiVersion:".to_owned(),
            "1:11: apiVersion: an empty value cannot be used here: write a text",
        ),
        ("- ".repeat(100_000), "1:129: maps and lists are nested"),
        (
            policy("mint: &a { a: *a }"),
            "7:19: this alias is inside the anchor",
        ),
        (
            policy("mint: &a { <<: *a }"),
            "7:20: this alias is inside the anchor",
        ),
        (
            policy("mint: *a"),
            "7:11: services[0]: this alias has no anchor",
        ),
        (
            policy("minors: {{ minors }}"),
            "7:14: a map or a list cannot be a key",
        ),
        (
            policy("minors:\u{a0}exact\n    caching: vary"),
            "7:12: has a no-break space (U+00A0)",
        ),
        (
            policy("mint: { secure:\u{a0}true }"),
            "7:20: has a no-break space",
        ),
        (
            policy("\u{a0}\u{a0}minors: exact"),
            "7:5: has a no-break space",
        ),
        (
            policy("minors: exact\u{200b}"),
            "7:18: has an invisible character (U+200B)",
        ),
        (
            policy("minors: exakt # \u{a0}"),
            "7:13: services[0].minors: `exakt`",
        ),
    ] {
        assert_begins(&refusal(&text), &format!("p.yaml:{expected}"));
    }
    assert!(refusal(&nested(100_000)).contains("nested more than 64"));
    assert!(refusal(&policy("colors: { a: v2\u{a0} }")).contains("no-break space"));
    assert!(refusal(&policy("").replace("    default", "\tdefault")).contains("no tab"));
}

#[test]
fn documents_without_content_do_not_count() {
    let clean = policy("");
    for text in [
        format!("{clean}---"),
        format!("{clean}---\n# nothing\n---\n"),
        format!("---\n# Source: chart\n---\n{clean}...\n"),
        format!("\u{feff}%YAML 1.2\n---\n{clean}...\n%YAML 1.2\n---\nnull\n"),
        format!("# grün\n---\n---\n{clean}---\n").replace('\n', "\r\n"),
    ] {
        assert_eq!(meaning(&text, ""), meaning(&clean, ""), "{text}");
    }
    assert!(refusal("---\n---\n").contains("is empty"));
}

#[test]
fn several_documents_load_like_several_files() {
    let two = |more: &str| format!("{}---\n{HEAD}{}", policy(""), service("cart", more));
    assert_eq!(
        meaning(&two(""), ""),
        meaning(&(policy("") + &service("cart", "")), "")
    );
    assert_begins(
        &refusal(&two("colors: { a: v3 }")),
        "p.yaml:15:18: services[0].colors.a",
    );
    assert_begins(
        &refusal(&two("minors: exakt")),
        "p.yaml:15:13: services[0].minors",
    );
    assert_begins(&notes(&two("degrade:"), "")[0], "p.yaml:15:");
    assert!(has_secret(&file(
        "p",
        &two("verification: { token: open-sesame }")
    )));

    let experiment =
        |name| format!("{{ experiment: {name}, groups: [{{ name: g, weight: 100 }}] }}");
    let (a, b) = (experiment("a"), experiment("b"));
    assert_eq!(
        meaning(
            &policy("experiment: e.yaml"),
            &format!("{a}\n---\n{b}\n---\n")
        ),
        meaning(&policy(&format!("experiments: [{a}, {b}]")), "")
    );
}

#[test]
fn spellings_with_one_meaning_are_accepted() {
    let rollout = |more: &str| policy(&format!("rollout: {{ candidate: v2, weight: 1, {more} }}"));
    let window = |more: &str| rollout(&format!("windows: [{{ {more} }}]"));
    let degrade = |more: &str| {
        policy(&format!(
            "rollout: {{ candidate: v2, weight: 1 }}\n    degrade: {{ {more} }}"
        ))
    };
    let json = |more: &str| format!(r#"{{ {more} "apiVersion": "ombre/v1", "services": [] }}"#);
    for (written, clean) in [
        (rollout("hold: 1h30m"), rollout("hold: 90m")),
        (window("days: [Mon-Fri]"), window("days: [mon-fri]")),
        (
            window("days: [Monday – TUES, thurs]"),
            window("days: [mon, tue, thu]"),
        ),
        (
            window("from: '9:00', to: 17:30:00"),
            window("from: '09:00', to: '17:30'"),
        ),
        (
            window("from: 9am, to: 5:30 PM"),
            window("from: '09:00', to: '17:30'"),
        ),
        (
            degrade("sustained: { errors: 1%, slow: '0.7 %' }"),
            degrade("sustained: { errors: 0.01, slow: 0.007 }"),
        ),
        (
            degrade("score: { threshold: 80%, errors: { full: 2%, weight: 30% } }"),
            degrade("score: { threshold: 0.8, errors: { full: 0.02 } }"),
        ),
        (
            format!("x-defaults: &d {{ minors: exact }}\n{}", policy("<<: *d")),
            policy("minors: exact"),
        ),
        (json(r#""$schema": "policy.schema.json","#), json("")),
    ] {
        assert_eq!(meaning(&written, ""), meaning(&clean, ""), "{written}");
    }
    for unclear in [
        window("from: '9'"),
        window("from: '9:5'"),
        window("days: [t]"),
        degrade("sustained: { errors: 1 }"),
        degrade("sustained: { errors: .nan }"),
        rollout("steps: [1e999]"),
        rollout("min_acked: .nan"),
        policy("x-inner: 1"),
    ] {
        assert!(loaded(&unclear, "").is_err(), "{unclear}");
    }
}

#[test]
fn secret_in_an_unused_anchor_counts() {
    let has = |top: &str| has_secret(&file("p", &format!("{top}\n{}", policy(""))));
    assert!(has("x-a: { verification: { token: open-sesame } }"));
    assert!(has("x-token: open-sesame"));
    assert!(!has("x-a: { verification: { token_file: t.txt } }"));
}

#[test]
fn weights_of_groups_have_three_decimals() {
    let groups = |[a, b, c]: [&str; 3]| {
        policy(&format!(
            "experiment: {{ experiment: e, groups: [{{ name: a, weight: {a} }}, {{ name: b, weight: {b} }}, {{ name: c, weight: {c} }}] }}"
        ))
    };
    assert!(loaded(&groups(["33.3", "33.3", "33.4"]), "").is_ok());
    assert!(loaded(&groups(["33.3333", "33.3333", "33.3334"]), "").is_err());
}

#[test]
fn scalar_that_looks_like_a_number_stays_as_written() {
    let build = |id: &str| policy("").replace("cluster: b", &format!("cluster: b, build_id: {id}"));
    for id in ["1.10", "1e3", "1e999", "2024-05-01", "007", "0x1F", "no"] {
        let quoted = meaning(&build(&format!("'{id}'")), "");
        assert_eq!(meaning(&build(id), ""), quoted, "{id}");
        let aliased = format!("x-id: &id {id}\n{}", build("*id"));
        assert_eq!(meaning(&aliased, ""), quoted, "{id}");
    }
    assert_ne!(meaning(&build("1.10"), ""), meaning(&build("1.1"), ""));
    let keys = |[a, b]: [&str; 2]| {
        policy(&format!(
            "experiment: {{ experiment: e, groups: [{{ name: g, weight: 100, features: {{ {a}: x, {b}: x }} }}] }}\n    colors: {{ 007: v2, 7: v2 }}"
        ))
    };
    assert_eq!(
        meaning(&keys(["no", "off"]), ""),
        meaning(&keys(["'no'", "'off'"]), "")
    );
    assert!(refusal(&policy("colors: { 1.10: v2, 1.1: v2 }")).contains("`1.10` is not a color"));
}

proptest! {
    #[test]
    fn any_yaml_is_read_without_panic(
        text in r"(&a |\*a|<<: |x-a: |- |\? |[\[\]{},:é#\x{a0}]|\n|\r|\n---\n|\n\.\.\.\n|  ){0,24}",
    ) {
        let _ = loaded(&text, "");
        let _ = loaded(&policy(&text), "");
    }
}
