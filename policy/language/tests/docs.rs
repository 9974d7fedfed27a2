//! Every example of a policy in the manual loads, and every field of the language has an example.
#![expect(clippy::panic, reason = "a test that cannot go on must stop")]

mod plan;

use std::collections::BTreeSet;

use ombre_language::decisions::Overrides;
use ombre_language::load::{Files, SourceFile, load};
use ombre_language::policy::{Cluster, Policy};
use ombre_language::problem::Problems;
use ombre_language::schema;
use ombre_release::duration::Moment;
use ombre_release::settings::Settings;
use serde_json::Value;

const PAGE: &str = concat!(
    include_str!("../../../docs/reference/policy.md"),
    include_str!("../../../docs/routing/audiences.md"),
    include_str!("../../../docs/experiments/results.md"),
    include_str!("../../../docs/reference/outcomes.md"),
    include_str!("../../../docs/releasing/rescue.md"),
    include_str!("../../../docs/releasing/pipelines.md"),
    include_str!("../../../docs/reference/analysis.md"),
    include_str!("../../../docs/releasing/rollouts.md"),
    include_str!("../../../docs/releasing/approvals.md"),
    include_str!("../../../docs/releasing/safeguards.md"),
    include_str!("../../../docs/releasing/small-canary.md"),
    include_str!("../../../docs/envoy/xds.md"),
    include_str!("../../../docs/releasing/sync-log.md")
);

/// A fenced block: the words after the fence, and its text.
type Block<'p> = (&'p str, String);

/// The files that the examples name: the page's own experiment, and a secret.
struct Beside;

impl Files for Beside {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        let text = match path {
            "ab-strategy.yaml" => one(&blocks("yaml experiment")).to_owned(),
            "token.txt" => "sesame-sesame\n".to_owned(),
            "tenants.txt" => "acme\n".to_owned(),
            _ => return Err(format!("`{path}` is not there")),
        };
        Ok(SourceFile {
            name: path.to_owned(),
            text,
        })
    }
}

#[test]
fn examples_load() {
    let whole = blocks("yaml");
    let fragments = blocks("yaml service");
    assert!(whole.len() == 1 && fragments.len() >= 10);
    for text in &whole {
        loaded(text);
    }
    for fragment in &fragments {
        loaded(&service(fragment));
    }
}

#[test]
fn example_of_a_member_loads() {
    let services = blocks("yaml services");
    let policy = loaded(&format!(
        "apiVersion: ombre/v1\nservices:\n{}",
        one(&services)
    ));
    assert_eq!(policy.front_of("checkout-v2"), Some("checkout"));
}

#[test]
fn migrated_policies_load() {
    let page = include_str!("../../../docs/start/migrating.md");
    let fragments = page.split("```yaml service\n").skip(1);
    let fragments = fragments.filter_map(|rest| rest.split("```").next());
    let releases = fragments.map(|fragment| loaded(&service(fragment)).planned_releases().len());
    assert_eq!(releases.collect::<Vec<_>>(), [1, 1]);
}

#[test]
fn policy_of_the_readme_loads() {
    let blocks = include_str!("../../../README.md").split("```");
    let mut policies = blocks.filter_map(|it| it.strip_prefix("yaml\n"));
    let policy = policies.find(|it| it.starts_with("apiVersion"));
    assert_eq!(
        loaded(policy.expect("a policy")).planned_releases().len(),
        1
    );
}

#[test]
fn experiment_is_that_of_the_fixture() {
    let fixture = include_str!("good/ab-strategy.yaml");
    let parse = |text: &str| -> Value { serde_saphyr::from_str(text).expect("YAML") };
    assert_eq!(parse(one(&blocks("yaml experiment"))), parse(fixture));
}

#[test]
fn overrides_are_valid_for_the_first_policy() {
    let policy = loaded(one(&blocks("yaml")));
    let patch = serde_json::from_str(one(&blocks("json overrides"))).expect("JSON");
    let overrides = Overrides::default().with(patch);
    if let Err(problems) = overrides.check(&policy, Moment::default()) {
        panic!("{problems}");
    }
}

#[test]
fn degrade_example_shows_the_defaults() {
    let fragments = blocks("yaml service");
    let example = fragments.iter().find(|text| text.contains("\ndegrade:\n"));
    let policy = loaded(&service(example.expect("an example")));
    let releases = policy.planned_releases();
    let release = releases.values().next().expect("a release");
    assert_eq!(release.settings, Settings::all_triggers());
    let bare = loaded(&service(
        "rollout: { slots: [v1, v2], weight: 10 }\ndegrade: {}",
    ));
    assert_eq!(releases, bare.planned_releases());
    assert_eq!(policy.terms_of("checkout"), bare.terms_of("checkout"));
}

#[test]
fn cluster_example_shows_the_defaults() {
    let example = with_clusters(one(&blocks("yaml xds")));
    let bare = with_clusters(
        "clusters:\n  - { name: checkout_v1, endpoints: ['10.0.0.1:8080'] }\n  - { name: checkout_v2, dns: 'checkout-v2.internal:8443', tls: { ca: ca.pem } }\nlisteners: [{ name: traffic, address: '0.0.0.0:8443', default_cluster: checkout_v1 }]\n",
    );
    let ([shown, shown_tls], [default, default_tls]) = (example.clusters(), bare.clusters()) else {
        panic!("not two clusters each");
    };
    assert_eq!(shown.connect_timeout, default.connect_timeout);
    assert_eq!(shown.http2, default.http2);
    assert_eq!(shown.circuit_breakers, default.circuit_breakers);
    assert_eq!(shown.outlier_detection, default.outlier_detection);
    assert_eq!(shown.health_check, default.health_check);
    let names = |cluster: &Cluster| cluster.tls.clone().map(|tls| (tls.sni, tls.san));
    assert_eq!(names(shown_tls), names(default_tls));
    let timeouts = [&example, &bare].map(|policy| policy.listeners().first().map(|l| l.timeout));
    assert_eq!(timeouts[0], timeouts[1]);
}

#[test]
fn debug_example_loads_beside_the_services() {
    loaded(&(one(&blocks("yaml")).to_owned() + one(&blocks("yaml debug"))));
}

#[test]
fn every_field_has_an_example() {
    let examples: String = all_blocks()
        .iter()
        .filter(|(kind, _)| kind.starts_with("yaml") || *kind == "json overrides")
        .map(|(_, text)| text.as_str())
        .collect();
    let mut fields = BTreeSet::new();
    add_fields(&schema::policy(), &mut fields);
    let api = schema::api();
    for name in ["OverridesPatch", "ServicePatch", "FreezeOverride"] {
        add_fields(&api[name], &mut fields);
    }
    for field in &fields {
        let is_key = |(at, _): (usize, &str)| {
            let before = examples.get(..at).and_then(|text| text.chars().next_back());
            let after = examples.get(at + field.len()..).unwrap_or_default();
            let is_start = before.is_none_or(|c| !c.is_alphanumeric() && c != '_');
            is_start && (after.starts_with(':') || after.starts_with("\":"))
        };
        assert!(
            examples.match_indices(field.as_str()).any(is_key),
            "`{field}` has no example"
        );
    }
    assert!(fields.len() > 100, "only {} fields", fields.len());
}

/// Adds the names of all fields that a JSON Schema describes.
fn add_fields(schema: &Value, fields: &mut BTreeSet<String>) {
    if let Some(Value::Object(properties)) = schema.get("properties") {
        fields.extend(properties.keys().cloned());
    }
    match schema {
        Value::Object(map) => map.values().for_each(|inner| add_fields(inner, fields)),
        Value::Array(list) => list.iter().for_each(|inner| add_fields(inner, fields)),
        _ => {}
    }
}

fn loaded(text: &str) -> Policy {
    let name = "policy.yaml".to_owned();
    let file = SourceFile {
        name,
        text: text.to_owned(),
    };
    match load(&[file], &Beside).map_err(|problems: Problems| problems.to_string()) {
        Ok(loaded) => {
            assert_eq!(loaded.warnings, [], "{text}");
            loaded.policy
        }
        Err(problems) => panic!("{problems}\n{text}"),
    }
}

/// The page's policy with its clusters and listeners.
fn with_clusters(blocks: &str) -> Policy {
    loaded(&(one(&self::blocks("yaml")).to_owned() + blocks))
}

/// A policy with this fragment of a service, completed with the required fields.
fn service(fragment: &str) -> String {
    let mut text = String::from("apiVersion: ombre/v1\nservices:\n  - name: checkout\n");
    for line in fragment.lines() {
        text.push_str(&format!("    {line}\n"));
    }
    let rest = [
        ("routes", "[{ name: checkout, path: '/checkout/{*rest}' }]"),
        (
            "versions",
            "[{ name: v1, cluster: checkout_v1 }, { name: v2, cluster: checkout_v2 }]",
        ),
        ("default", "v1"),
    ];
    for (key, value) in rest {
        if !fragment
            .lines()
            .any(|line| line.starts_with(&format!("{key}:")))
        {
            text.push_str(&format!("    {key}: {value}\n"));
        }
    }
    text
}

fn blocks(kind: &str) -> Vec<String> {
    let found = all_blocks().into_iter().filter(|(known, _)| *known == kind);
    // Envoy's configuration and Kubernetes objects are plain YAML too.
    let is_ours = |text: &String| kind != "yaml" || text.starts_with("apiVersion: ombre/v1");
    found.map(|(_, text)| text).filter(is_ours).collect()
}

fn one(blocks: &[String]) -> &str {
    match blocks {
        [one] => one,
        _ => panic!("{} blocks, not one", blocks.len()),
    }
}

fn all_blocks() -> Vec<Block<'static>> {
    let mut blocks = Vec::new();
    let mut open: Option<Block<'static>> = None;
    for line in PAGE.lines() {
        match (line.strip_prefix("```"), &mut open) {
            (Some(kind), None) => open = Some((kind, String::new())),
            (Some(_), Some(_)) => blocks.extend(open.take()),
            (None, Some((_, text))) => {
                text.push_str(line);
                text.push('\n');
            }
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a fence is not closed");
    blocks
}
