use ombre_language::compile::compile;
use ombre_language::policy::SlotTables;
use ombre_store::IncludedFile;

use super::*;

/// A file with one service for each name. A name with `!` is not valid.
fn text(services: &[&str]) -> String {
    let services = services.iter().map(|name: &&str| {
        format!(
            "  - {{ name: {name}, default: v1, versions: [{{ name: v1, cluster: {name} }}], routes: [{{ name: {name}, path: /{name} }}] }}\n"
        )
    });
    format!(
        "apiVersion: ombre/v1\nservices:\n{}",
        services.collect::<String>()
    )
}

fn newest(files: &[(&str, &[&str])]) -> Vec<NewestFile> {
    let files = files.iter().map(|(path, services)| NewestFile {
        path: (*path).to_owned(),
        text: match services {
            ["unreadable"] => Err(Problem::of_file(*path, "no such file")),
            services => Ok(text(services)),
        },
    });
    files.collect()
}

fn select(set: PolicySet, last_good: &[PolicyFile], files: &[(&str, &[&str])]) -> Selection {
    let candidates = Candidates {
        newest: &newest(files),
        files: &StoredFiles(&[]),
        last_good,
        refused: None,
        now: Moment::default(),
    };
    candidates.select(set)
}

fn services(selection: &Selection) -> Vec<&str> {
    let loaded = selection.loaded.as_ref();
    let services = loaded
        .into_iter()
        .flat_map(|loaded| loaded.policy.services());
    services.map(|(name, _)| name).collect()
}

#[test]
fn broken_file_holds_back_only_its_own_edits() {
    type Files<'a> = &'a [(&'a str, &'a [&'a str])];
    let before: Files = &[("a", &["cart"]), ("b", &["shop"]), ("c", &["user"])];
    for (name, set, after, expected, rejected) in [
        (
            "one is not valid",
            PolicySet::Independent,
            &[
                ("a", &["cart", "cart2"][..]),
                ("b", &["sh!op"]),
                ("c", &["user"]),
            ] as Files,
            &["cart", "cart2", "shop", "user"][..],
            &["b"][..],
        ),
        (
            "one cannot be read",
            PolicySet::Independent,
            &[
                ("a", &["cart", "cart2"]),
                ("b", &["unreadable"]),
                ("c", &["user"]),
            ],
            &["cart", "cart2", "shop", "user"],
            &["b"],
        ),
        (
            "a service moves to another file",
            PolicySet::Independent,
            &[
                ("a", &["cart", "shop"]),
                ("b", &["shop2"]),
                ("c", &["user"]),
            ],
            &["cart", "shop", "shop2", "user"],
            &[],
        ),
        (
            "a service moves to a broken file",
            PolicySet::Independent,
            &[
                ("a", &["cart", "shop", "us!er"]),
                ("b", &["shop2"]),
                ("c", &["user"]),
            ],
            &["cart", "shop", "user"],
            &["a", "b"],
        ),
        (
            "a service is removed",
            PolicySet::Independent,
            &[("a", &["cart"]), ("b", &["shop"]), ("c", &["other"])],
            &["cart", "shop", "other"],
            &[],
        ),
        (
            "one of an atomic set is not valid",
            PolicySet::Atomic,
            &[
                ("a", &["cart", "cart2"]),
                ("b", &["sh!op"]),
                ("c", &["user"]),
            ],
            &["cart", "shop", "user"],
            &["a", "b"],
        ),
        (
            "an atomic set is valid",
            PolicySet::Atomic,
            &[("a", &["cart2"]), ("b", &["shop2"]), ("c", &["user"])],
            &["cart2", "shop2", "user"],
            &[],
        ),
    ] {
        let first = select(set, &[], before);
        let next = select(set, &first.files, after);
        assert_eq!(services(&next), expected, "{name}: {:?}", next.rejected);
        let refused: Vec<&str> = next.rejected.keys().map(String::as_str).collect();
        assert_eq!(refused, rejected, "{name}");
        assert_eq!(next.files.len(), 3, "{name}");
        // The chosen versions make the same policy after a restart.
        let again = StoredFiles(&next.files).load().unwrap();
        let again: Vec<&str> = again.policy.services().map(|(name, _)| name).collect();
        assert_eq!(again, expected, "{name}");
    }
}

#[test]
fn valid_files_become_active_beside_one_that_was_never_valid() {
    let files: &[(&str, &[&str])] = &[("a", &["cart"]), ("b", &["sh!op"])];
    let selection = select(PolicySet::Independent, &[], files);
    assert_eq!(services(&selection), ["cart"]);
    let none = select(PolicySet::Atomic, &[], files);
    assert!(none.loaded.is_none());
    let none = select(PolicySet::Independent, &[], &[("a", &["unreadable"])]);
    assert!(none.loaded.is_none());
}

#[test]
fn contradiction_holds_back_only_the_edit_that_causes_it() {
    let before: &[(&str, &[&str])] = &[("a", &["cart"]), ("b", &["shop"])];
    let before = select(PolicySet::Independent, &[], before);
    let both: &[(&str, &[&str])] = &[("a", &["cart", "shop"]), ("b", &["shop", "new"])];
    let after = select(PolicySet::Independent, &before.files, both);
    assert_eq!(services(&after), ["cart", "shop", "new"]);
    assert_eq!(after.rejected.keys().collect::<Vec<_>>(), ["a"]);
}

#[test]
fn token_file_is_stored_as_hash() {
    let policy = text(&["shop"]).replace(
        "default: v1",
        "default: v1, verification: { token_file: token.txt }",
    );
    let token = IncludedFile {
        reference: "token.txt".to_owned(),
        path: "token.txt".to_owned(),
        text: "sesame-sesame\nabc-abc-abc\n".to_owned(),
    };
    let beside = PolicyFile {
        path: "a".to_owned(),
        text: String::new(),
        included: vec![token],
        accepted_at: Moment::default(),
    };
    let newest = [NewestFile {
        path: "a".to_owned(),
        text: Ok(policy),
    }];
    let select = |files: &[PolicyFile]| {
        let candidates = Candidates {
            newest: &newest,
            files: &StoredFiles(files),
            last_good: &[],
            refused: None,
            now: Moment::default(),
        };
        let selection = candidates.select(PolicySet::default());
        let policy = selection.loaded.expect("a policy").policy;
        let plan = compile(&policy, &policy.slots(&SlotTables::default()));
        (selection.files, plan)
    };
    let (stored, plan) = select(&[beside]);
    let text = &stored[0].included[0].text;
    assert!(
        !text.contains("sesame") && !text.contains("abc-abc"),
        "{text}"
    );
    let (again, same_plan) = select(&stored);
    assert_eq!((again, same_plan), (stored, plan), "it means the same");
}
