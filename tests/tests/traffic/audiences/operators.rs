//! Audiences as an operator meets them: lists that change, explanations, and judging.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_language::explain::read_trace;
use ombre_tests::feed::Feed;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::{CONNECTIONS, LONG, PACE, SHOP, phase, release};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Faults;
use ombre_tests::with_feed;
use serde_json::Value;

use super::{on_v2, page, served_by};

fn printed(stack: &Stack, arguments: &[&str]) -> Result<String> {
    let output = stack.controller.cli(arguments)?.output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

async fn refusal(stack: &Stack, expected: &str) -> Result<()> {
    eventually(SOON, "the policy is refused", async || {
        let refused = Value::from(stack.controller.refused_files().await?).to_string();
        ensure!(refused.contains(expected), "{refused}");
        Ok(())
    })
    .await
}

async fn edited_list_takes_effect_and_a_broken_one_does_not(feed: Feed) -> Result<()> {
    let policy = on_v2(&["{ header: x-tenant, in_file: tenants.txt }"]);
    let many = String::from_iter((0..100_000).map(|number| format!("org_{number:08}\n")));
    let setup = Setup::new(&policy).feed(feed);
    let setup = setup.file("tenants.txt", "\u{feff}# large tenants\r\n acme \r\n\r\n");
    setup
        .run(async |stack| {
            let [acme, last] = ["acme", "org_00099999"].map(|it| page(&[("x-tenant", it)]));
            stack.on_every_worker(&acme, served_by("v2")).await?;
            stack.write_file("tenants.txt", &many)?;
            stack.on_every_worker(&last, served_by("v2")).await?;
            stack.on_every_worker(&acme, served_by("v1")).await?;

            stack.write_file("tenants.txt", "acme\nglobex\tDE\n")?;
            refusal(stack, "line 2 has a tab").await?;
            stack.controller.kill()?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            let explained = printed(
                stack,
                &["explain", "-H", "x-tenant: org_00000007", "/shop/a"],
            )?;
            ensure!(explained.starts_with("goes to v2"), "{explained}");
            stack.on_every_worker(&last, served_by("v2")).await
        })
        .await
}

with_feed!(
    file,
    File,
    edited_list_takes_effect_and_a_broken_one_does_not
);
with_feed!(
    sotw::long,
    Sotw,
    edited_list_takes_effect_and_a_broken_one_does_not
);

#[tokio::test]
async fn trace_explain_status_and_plan_name_the_condition() -> Result<()> {
    let policy = SHOP.replace("services:", "debug: { token: sesame-sesame }\nservices:")
        + "    audiences:
      staff: { any: [{ claim: groups, has: staff }, { address: 127.0.0.0/8 }] }
    rules:
      - { audience: { header: x-tenant, in_file: tenants.txt }, never: v2 }
      - { audience: staff, version: v2 }
";
    let setup = Setup::new(&policy).file("tenants.txt", "acme\nglobex\n");
    setup
        .run(async |stack| {
            let answer = stack.ask(&page(&[("x-debug-token", "sesame-sesame")])).await?;
            let traced = read_trace(answer.header("x-ombre-trace").context("no trace")?)?;
            let by_address = "goes to v2 (cluster demo_v2): rule 2 puts `staff` on v2 (the address is in `127.0.0.0/8`)";
            ensure!(traced.summary == by_address, "{traced}");
            let outside = "rule 1 keeps its audience from v2: the request is outside (not: header x-tenant is in `tenants.txt`)";
            ensure!(traced.steps.iter().any(|step| step.found == outside), "{traced}");

            let draft = stack.dir().join("draft");
            fs::create_dir(&draft)?;
            fs::write(draft.join("tenants.txt"), "acme\ninitech\numbrella\n")?;
            let edited = fs::read_to_string(stack.policy_path())?.replace("has: staff", "has: ops");
            let draft = draft.join(stack.policy_path().file_name().context("no name")?);
            fs::write(&draft, edited)?;
            let draft = draft.display().to_string();
            let staff = r#"{"groups": ["staff"]}"#;
            for (arguments, expected) in [
                (&["explain", "--address", "127.0.0.9", "/shop/a"][..], by_address),
                (&["explain", "--claims", staff, "/shop/a"], "on v2 (claim groups has the member `staff`)"),
                (
                    &["explain", "--claims", staff, "-H", "x-tenant: acme", "-H", "x-api-version: 2", "/shop/a"],
                    "goes to v1 (cluster demo_v1): rule 1 keeps its audience from v2 (header x-tenant is in `tenants.txt`)",
                ),
                (&["explain", "--address", "office", "/shop/a"], "`office` is not an IP address"),
                (&["status", "shop"], "rule 2 puts `staff` on v2: claim groups has the member `staff` or the address is in"),
                (&["plan", &draft], "added: rule 2 puts `staff` on v2: claim groups has the member `ops`"),
                (&["plan", &draft], "`tenants.txt`: the list gains 2 and loses 1"),
            ] {
                let printed = printed(stack, arguments)?;
                ensure!(printed.contains(expected), "{arguments:?}: {printed}");
            }
            Ok(())
        })
        .await
}

/// The users outside the audience send nine of ten requests, all to the stable version.
#[tokio::test(flavor = "multi_thread")]
async fn candidate_is_compared_within_its_audience() -> Result<()> {
    let policy = format!(
        "{SHOP}    rollout: {{ candidate: v2, weight: 50, ramp: manual, audience: {{ header: x-ring, is: beta }} }}
    degrade: {{ evidence: {{ interval: 250ms, judge: 500ms }} }}
"
    );
    Stack::with(&policy, async |stack| {
        let user = |number: u32| {
            let ring = if number.is_multiple_of(10) {
                "beta"
            } else {
                "stable"
            };
            Shot::new(
                "user",
                page(&[("x-ring", ring), ("x-user-id", &number.to_string())]),
                None,
            )
        };
        let _load = Load::start(
            stack.envoy.address(),
            CONNECTIONS,
            PACE,
            (0..2000).map(user).collect(),
        )?;
        let [candidate, stable] = eventually(LONG, "both versions are judged", async || {
            let now = release(stack).await?;
            let seen = ["candidate", "stable"].map(|side| {
                now.pointer(&format!("/judgement/{side}/requests"))
                    .and_then(Value::as_u64)
                    .unwrap_or(0)
            });
            ensure!(seen.iter().all(|it| *it > 100), "{now:#}");
            Ok(seen)
        })
        .await?;
        ensure!(stable < 3 * candidate, "{candidate} against {stable}");
        stack.v2.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        phase(stack, "failed_back").await.map(drop)
    })
    .await
}
