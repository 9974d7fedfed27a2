//! A directory stands for the policy files in it.

use serde_json::Value;

use super::*;

fn policy_of(service: &str) -> String {
    POLICY
        .replace("shop", service)
        .replace("cart", &format!("{service}-cart"))
}

#[test]
fn directory_is_watched() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let policies = dir.path().join("policies");
    fs::create_dir(&policies).unwrap();
    let write = |name: &str, text: &str| fs::write(policies.join(name), text).unwrap();
    write("one.yaml", &policy_of("one"));
    write("access.yaml", "apiVersion: ombre/v1\nprincipals: []\n");
    write("look.yaml", "experiment: look\ngroups: []\n");
    write(".one.yaml", &policy_of("one"));
    write("one.yaml~", &policy_of("one"));
    let serving = Serving::with(dir.path(), &["--policy", "policies"]);
    let becomes = |services: &str, refused: usize| {
        let start = Instant::now();
        loop {
            let status = run(
                dir.path(),
                &["status", "-o", "json", "--controller", &serving.address],
            );
            let status: Value = serde_json::from_slice(&status.stdout).unwrap_or_default();
            let names = status["policy"]["services"]
                .as_array()
                .into_iter()
                .flatten();
            let names =
                Vec::from_iter(names.filter_map(|service| service["name"].as_str())).join(" ");
            if names == services
                && status["refused_files"].as_array().map(Vec::len) == Some(refused)
            {
                break;
            }
            assert!(
                start.elapsed() < SOON,
                "not `{services}` and {refused} refused: {status:#}"
            );
        }
    };
    becomes("one shop", 0);
    write("two.yml", &policy_of("two"));
    becomes("one two shop", 0);
    assert!(
        text(&run(dir.path(), &["validate", "policies"]).stdout).starts_with("valid: 2 services")
    );
    write("two.yml", "no policy: at all\n");
    write(
        "three.yaml",
        &policy_of("three").replace("services:", "service:"),
    );
    becomes("one two shop", 2);
    for name in ["two.yml", "three.yaml"] {
        fs::remove_file(policies.join(name)).unwrap();
    }
    becomes("one shop", 0);
    let away = dir.path().join("away");
    fs::rename(&policies, &away).unwrap();
    becomes("one shop", 1);
    fs::rename(away.join("one.yaml"), away.join("renamed.yaml")).unwrap();
    fs::rename(&away, &policies).unwrap();
    becomes("one shop", 0);
}

#[test]
fn renamed_service_is_no_collision() {
    let renamed = POLICY.replace("- name: shop", "- name: store");
    let dir = dir_with(&[("old.yaml", POLICY), ("new.yaml", &renamed)]);
    let plan = run(
        dir.path(),
        &["plan", "new.yaml", "--against", "old.yaml", "-o", "json"],
    );
    assert_eq!(plan.status.code(), Some(2), "{}", text(&plan.stderr));
    let plan: Value = serde_json::from_slice(&plan.stdout).unwrap();
    let changes = plan["services"].as_array().unwrap().iter();
    let changes =
        Vec::from_iter(changes.map(|change| format!("{} {}", change["service"], change["change"])));
    assert_eq!(changes, [r#""shop" "removed""#, r#""store" "added""#]);
}
