use super::*;
use crate::permission::Permission;

const HASH: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn load_text(text: &str) -> Result<AccessRules, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("access.yaml");
    std::fs::write(&path, text).unwrap();
    let folder = format!("{}/", dir.path().display());
    load(&path).map_err(|problems| problems.to_string().replace(&folder, ""))
}

#[test]
fn every_field_is_read() {
    let text = format!(
        "apiVersion: ombre/v1
public: [readyz]
principals:
  - {{ name: ann, role: operator, services: [shop-*], tokens: [\"{HASH}\"] }}
  - {{ name: edge, role: envoy, certificate: {{ dns: \"*.Edge.example.com\" }} }}
  - {{ name: mesh, role: envoy, certificate: {{ spiffe: spiffe://example.com/ns/edge/sa/envoy }} }}
"
    );
    let rules = load_text(&text).unwrap();
    assert!(!rules.are_open_for(Permission::Metrics));
    assert!(rules.are_open_for(Permission::Readiness));
    let ann = rules.with_token(b"abc").unwrap();
    assert_eq!((&*ann.name, ann.role), ("ann", Role::Operator));
    assert!(ann.services.contain("shop-cart") && !ann.services.contain("pay"));
    for (name, expected) in [
        ("e1.edge.example.com", "edge"),
        ("spiffe://example.com/ns/edge/sa/envoy", "mesh"),
    ] {
        let names = [name.to_owned()].into_iter().collect();
        let envoy = rules.with_certificate(&names).unwrap();
        assert_eq!(envoy.name, expected);
        assert!(envoy.services.are_all(), "an Envoy gets the whole policy");
    }
}

#[test]
fn metrics_and_readiness_are_open_by_default() {
    let rules = load_text("apiVersion: ombre/v1\nprincipals: []\n").unwrap();
    assert!(rules.are_open_for(Permission::Metrics));
    assert!(rules.are_open_for(Permission::Readiness));
    assert!(!rules.are_open_for(Permission::Read));
}

#[test]
fn mistakes_are_reported_with_place_and_fix() {
    let ann = format!("name: ann, role: viewer, services: [\"*\"], tokens: [\"{HASH}\"]");
    let second = "name: bob, role: viewer, services: [shop]";
    for (name, principals, expected) in [
        (
            "token instead of its hash",
            format!("{second}, tokens: [ombre_5ec3e7]"),
            "access.yaml:3:59: principals[0].tokens[0]: is not the hash of a token",
        ),
        (
            "token instead of a list",
            format!("{second}, tokens: ombre_5ec3e7"),
            "principals[0].tokens: ",
        ),
        (
            "token as a key",
            format!("{second}, ombre_5ec3e7: 1"),
            "unknown field `ombre_..`",
        ),
        (
            "no proof",
            second.to_owned(),
            "principals[0]: has no credentials",
        ),
        (
            "same token twice",
            format!("{ann} }}\n  - {{ {second}, tokens: [\"{HASH}\"]"),
            "principals[1].tokens[0]: is a duplicate",
        ),
        (
            "same name twice",
            format!("{ann} }}\n  - {{ {}", ann.replace("ba78", "ba79")),
            "principals[1].name: is a duplicate",
        ),
        (
            "no services",
            ann.replace("services: [\"*\"], ", ""),
            "principals[0].services: is missing",
        ),
        (
            "unknown role",
            ann.replace("viewer", "root"),
            "principals[0].role: `root` is not one of",
        ),
        (
            "name with a blank",
            ann.replace("ann", "ann for bob"),
            "principals[0].name: `ann for bob` is not a name",
        ),
        (
            "built-in name",
            ann.replace("ann", "admin-token"),
            "principals[0].name: `admin-token` is reserved",
        ),
        (
            "last segment of a SPIFFE ID",
            format!("{second}, certificate: {{ spiffe: edge-1 }}"),
            "principals[0].certificate.spiffe: `edge-1` is not a SPIFFE ID",
        ),
        (
            "every DNS name",
            format!("{second}, certificate: {{ dns: \"*.*\" }}"),
            "principals[0].certificate.dns: `*.*` is not a DNS name",
        ),
        (
            "two certificates",
            format!("{second}, certificate: {{ dns: a, spiffe: b }}"),
            "principals[0].certificate: give either `dns` or `spiffe`",
        ),
    ] {
        let text = format!("apiVersion: ombre/v1\nprincipals:\n  - {{ {principals} }}\n");
        let error = load_text(&text).unwrap_err();
        assert!(error.contains(expected), "{name}: {error}");
        assert!(!error.contains("5ec3e7"), "{name}: {error}");
    }
    let error = load_text("apiVersion: ombre/v2\nprincipals: []").unwrap_err();
    assert!(
        error.contains("apiVersion: `ombre/v2` is not known"),
        "{error}"
    );
}

#[test]
fn documented_file_is_valid() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/operating/access-control.md"
    );
    let text = std::fs::read_to_string(path).unwrap();
    let (_, yaml) = text.split_once("```yaml\n").unwrap();
    let (yaml, _) = yaml.split_once("```").unwrap();
    assert_eq!(load_text(yaml).unwrap().members.len(), 5);
}

#[test]
fn documented_oidc_is_valid_and_mistakes_are_not() {
    let page = include_str!("../../../../docs/operating/access-control.md");
    let block = page
        .split("```")
        .find_map(|it| it.strip_prefix("yaml\noidc:"))
        .unwrap();
    let good = format!("apiVersion: ombre/v1\nprincipals: []\noidc:{block}");
    assert!(load_text(&good).unwrap().oidc.is_some());
    for (right, wrong, expected) in [
        ("https:", "http:", "oidc.issuer: is not an `https://`"),
        ("openid, ", "", "oidc.scopes: lacks `openid`"),
        ("viewer", "envoy", "oidc.groups[0].role: is not a role"),
        ("\"*\"", "", "oidc.groups[0].services: is missing"),
    ] {
        let found = load_text(&good.replace(right, wrong)).unwrap_err();
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn documented_workloads_are_valid_and_loose_rules_are_not() {
    let page = include_str!("../../../../docs/operating/access-control.md");
    let block = page
        .split("```")
        .find_map(|it| it.strip_prefix("yaml\nprincipals:"))
        .unwrap();
    let good = format!("apiVersion: ombre/v1\nprincipals:{block}");
    assert_eq!(load_text(&good).unwrap().workloads.len(), 2);
    let github = "https://token.actions.githubusercontent.com";
    let people = format!("v1\noidc: {{ issuer: '{github}', client_id: a, groups: [] }}");
    let wider = format!(
        "principals:\n  - {{ name: all, role: viewer, services: [a], jwt: {{ issuer: '{github}', audience: ombre, repository: acme/shop }} }}"
    );
    for (right, wrong, expected) in [
        (
            "repository: acme/shop",
            "",
            "give either `repository` or `service_account`",
        ),
        (
            "acme/shop",
            "acme/*",
            "jwt.repository: `acme/*` is not of the form",
        ),
        (
            "ci/deploy",
            "deploy",
            "jwt.service_account: `deploy` is not of the form",
        ),
        ("audience: ombre", "", "missing field `audience`"),
        ("audience: ombre", "audience: ''", "jwt.audience: is empty"),
        ("ref:", "repository:", "jwt.claims: has `repository`"),
        (
            "https://token",
            "http://token",
            "jwt.issuer: is not an `https://`",
        ),
        ("v1", &people, "jwt.issuer: is also `oidc.issuer`"),
        ("principals:", &wider, "never applies, because `all`"),
    ] {
        let found = load_text(&good.replacen(right, wrong, 1)).unwrap_err();
        assert!(found.contains(expected), "{found}");
    }
}
