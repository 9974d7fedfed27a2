//! The demo policy, and a large policy that contains it.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use ombre_tests::binaries;

const ROUTES: usize = 10_000;
const EXPERIMENTS: usize = 20;

/// `envoy/demo-policy.yaml` without `bind`, so that its `routes` say which requests it takes.
pub(crate) fn demo() -> Result<String> {
    Ok(bound()?.replace("    bind: [demo_v1]\n", ""))
}

/// The README's policy, for the demo's clusters.
pub(crate) fn readme() -> Result<String> {
    let mut blocks = include_str!("../../../README.md").split("```");
    let policy = blocks
        .find_map(|block| block.strip_prefix("yaml\n"))
        .context("the README has no policy")?;
    Ok(policy
        .replace("name: checkout", "name: shop")
        .replace("checkout_canary", "demo_v2")
        .replace("checkout", "demo_v1"))
}

/// The README's policy with half of the users on a candidate.
pub(crate) fn releasing() -> Result<String> {
    Ok(readme()?.replace(
        "slots: [home, canary], home: home, weight: 10",
        "candidate: canary, weight: 50",
    ))
}

/// The README's policy for routes that ask for v1.
pub(crate) fn marked() -> Result<String> {
    let numbered = readme()?.replace(", cluster: ", ", api: v1, cluster: ");
    Ok(numbered + "    marks: { demo_v1: v1 }\n")
}

/// One of those without `degrade.json`.
pub(crate) fn without_json(policy: &str) -> String {
    policy.replace("json: true", "json: false")
}

/// Makes the README's service a member, which gets all requests of a front with its name.
pub(crate) fn behind_front(policy: &str) -> String {
    const FRONT: &str = "  - name: shop
    bind: [demo_v1]
    versions: [{ name: v2, member: shop-v2 }]
    default: v2
    unit: [{ header: x-user-id }, mint]
    degrade: {}
  - name: shop-v2";
    let lines = policy.lines().filter(|line| !line.contains("bind:"));
    let unbound = String::from_iter(lines.map(|line| format!("{line}\n")));
    unbound.replace("  - name: shop", FRONT)
}

/// A further service, which the shop calls.
pub(crate) const CALLEE: &str = "  - { name: orders, bind: [orders], behind: [shop], versions: [{ name: v1, cluster: orders }], default: v1 }\n";

/// `envoy/demo-policy.yaml`.
pub(crate) fn bound() -> Result<String> {
    let path = binaries::workspace().join("envoy/demo-policy.yaml");
    std::fs::read_to_string(&path).with_context(|| format!("`{}` cannot be read", path.display()))
}

/// The demo's service with no header but that for routing. Its responses show no decision, so another service refuses
/// `/ready/v9` to show that the policy has arrived.
pub(crate) fn routing() -> Result<String> {
    let headers = "headers: { version: x-api-version, stage: x-env-stage }";
    let text = demo()?.replace(
        headers,
        "headers: { send: routing }\n    caching: untouched",
    );
    Ok(
        text + "  - { name: ready, routes: [{ name: ready, path: \"/ready/{version}\" }], versions: [{ name: v1, cluster: demo_v1 }], default: v1, on_unknown: reject }\n"
    )
}

/// The demo's service with an experiment, among 10,000 routes. Some of them belong to it, the others to 19
/// more services with an experiment each. The demo's requests are decided as under the demo policy, and
/// their users are also in the experiment.
pub(crate) fn large() -> Result<String> {
    let mut text = demo()?;
    text.push_str(&experiment(0));
    let each = ROUTES / EXPERIMENTS;
    let mut routes = String::new();
    for number in 2..each {
        writeln!(
            routes,
            "      - {{ name: shop-{number}, path: \"/shop/p{number}/{{id}}\" }}"
        )?;
    }
    text = text.replacen("    routes:\n", &format!("    routes:\n{routes}"), 1);
    for service in 1..EXPERIMENTS {
        write!(text, "  - name: s{service}\n    routes:\n")?;
        for number in 0..each {
            writeln!(
                text,
                "      - {{ name: s{service}-{number}, path: \"/s{service}/{{version}}/p{number}/{{id:[0-9]+}}/{{*rest}}\" }}"
            )?;
        }
        text.push_str(
            "    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]\n    default: v1\n    \
             unit: [{ header: x-user-id }]\n",
        );
        text.push_str(&experiment(service));
    }
    Ok(text)
}

/// The demo's service, counted, with the demo's experiment.
pub(crate) fn measured() -> Result<String> {
    let lines = include_str!("../../../envoy/demo-experiment.yaml").lines();
    Ok(demo()?
        + "    degrade: {}\n"
        + &String::from_iter(lines.map(|line| format!("    {line}\n"))))
}

/// The demo's service with ten rules on most kinds of input and test. No request of the mix meets one, so each evaluates all.
pub(crate) fn rules() -> Result<String> {
    let audiences = [
        "{ header: x-email, suffix: \"@example.com\" }",
        "{ header: x-tenant, in: [acme, globex, initech] }",
        "{ header: x-groups, has: staff }",
        "{ all: [{ header: x-app-version, at_least: 5.2 }, { header: x-client, is: app }] }",
        "{ header: referer, regex: \"https://(beta|next)[.]example[.]com/.*\" }",
        "{ cookie: theme, is: beta }",
        "{ query: preview, present: true }",
        "{ host: { prefix: beta. } }",
        "{ unit: [ann, bob, carol] }",
        "{ address: [203.0.113.0/24, \"2001:db8::/32\"] }",
    ];
    let rules = audiences.map(|it| format!("      - {{ audience: {it}, version: v2 }}\n"));
    Ok(demo()? + "    rules:\n" + &rules.concat())
}

/// The demo's service with a rule for a list of users. The mix has none of them, so that both sizes route alike.
pub(crate) fn list(ids: usize) -> Result<String> {
    let ids: Vec<String> = (0..ids)
        .map(|id| format!("user-{}", 1_000_000 + id))
        .collect();
    let rule = format!(
        "{{ audience: {{ unit: [{}] }}, version: v2 }}",
        ids.join(", ")
    );
    Ok(format!("{}    rules: [{rule}]\n", demo()?))
}

fn experiment(number: usize) -> String {
    format!(
        "    experiment: {{ experiment: e{number}, groups: [{{ name: control, weight: 50 }}, \
         {{ name: variant, weight: 50, features: {{ look: new }} }}] }}\n"
    )
}
