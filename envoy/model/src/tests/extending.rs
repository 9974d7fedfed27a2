//! `--canary` for a further cluster adds a service to the policy.

use super::*;
use crate::additions::Additions;
use crate::adoption::Selection;
use crate::flags::Flags;

/// The policy after `init --canary` for these clusters, and the notes.
fn with_canaries(text: &str, clusters: &[&str], policy: Option<&str>) -> (String, Vec<String>) {
    let canaries = Vec::from_iter(clusters.iter().map(|it| format!("{it}=127.0.0.1:9002")));
    let flags: Flags = serde_json::from_value(json!({ "canary": canaries })).unwrap();
    let (original, mut notes) = (Configuration::parse(text).unwrap(), Vec::new());
    let additions = Additions::new(&flags, "/run/delivery.sock", None, "");
    let configuration = additions.apply(&original, &mut notes).unwrap();
    let selection = Selection::new(&configuration, &flags, &[], &[]);
    let Some(policy) = policy else {
        return (selection.first_policy(&mut notes).unwrap(), notes);
    };
    let files = [SourceFile {
        name: "policy.yaml".to_owned(),
        text: policy.to_owned(),
    }];
    let loaded = load_text(policy).unwrap();
    let existing = Existing::new(&loaded.policy, &files, "last-known", None);
    let mut edited = selection.extend(&existing, &mut notes).unwrap();
    (edited.remove(0).text, notes)
}

fn two_routes() -> Value {
    json!([route("/cart", "cart"), route("/", "shop")])
}

#[test]
fn second_service_is_written_like_the_first() {
    let text = envoy(&[], &two_routes());
    let (first, _) = with_canaries(&text, &["cart"], None);
    let (at_once, _) = with_canaries(&text, &["cart", "shop"], None);
    let (extended, _) = with_canaries(&text, &["cart", "shop"], Some(&first));
    assert_eq!(extended, at_once);
}

#[test]
fn policy_in_another_layout_gets_the_same_service() {
    let text = envoy(&[], &two_routes());
    let value = |policy: &str| crate::document::parse(policy).unwrap();
    let (first, _) = with_canaries(&text, &["cart"], None);
    let (at_once, _) = with_canaries(&text, &["cart", "shop"], None);
    let version_last = first.replace("apiVersion: ombre/v1\n", "") + "apiVersion: ombre/v1\n";
    for layout in [format!("{:#}", value(&first)), version_last] {
        let (extended, _) = with_canaries(&text, &["cart", "shop"], Some(&layout));
        assert_eq!(value(&extended), value(&at_once), "{layout}");
    }
}

#[test]
fn transcoded_reads_are_said_to_have_no_rescue() {
    for (kind, has_note) in [("grpc_json_transcoder", true), ("grpc_web", false)] {
        let text = envoy_of(&[], &[manager(&[filter(kind, json!({}))], &two_routes())]);
        let (policy, notes) = with_canaries(&text, &["shop"], None);
        assert!(policy.contains("rescue: {}"), "{policy}");
        let found = notes.iter().any(|it| it.contains("transcoder"));
        assert_eq!(found, has_note, "{notes:?}");
    }
}
