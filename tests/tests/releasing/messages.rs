//! What the commands say over a release's whole life.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::envoy::Example;
use ombre_tests::release::{SHOP, follows_weight, phase, printed, prints};
use ombre_tests::stack::{Setup, Stack, marked};

const PARKED: &str = "held at 0% until an operator promotes it";

/// What `plan` says of a copy of the policy, which is then saved.
async fn edit(stack: &mut Stack, policy: &str) -> Result<String> {
    let copy = stack.dir().join("policy.yaml");
    fs::write(&copy, marked(policy, 0))?;
    let planned = printed(stack, &["plan", &copy.display().to_string()])?;
    stack.write_policy(&fs::read(copy)?)?;
    Ok(planned)
}

/// The number before `% get another version`.
fn moved(text: &str) -> Result<&str> {
    let (before, _) = text
        .split_once("% change version")
        .with_context(|| text.to_owned())?;
    before.rsplit(' ').next().context("no number")
}

#[tokio::test]
async fn commands_say_what_happens_from_the_first_edit_to_the_last() -> Result<()> {
    let parked = format!("{SHOP}    rollout: {{ candidate: v2, weight: 0 }}\n");
    let setup = Setup::new(&parked).example(Example::Specifier).unbound();
    setup
        .run(async |stack| {
            // N2, N11, N15.
            let guarded = format!("{parked}    degrade: {{}}\n");
            let planned = edit(stack, &guarded).await?;
            ensure!(
                planned.contains("degrade") && planned.contains(PARKED),
                "{planned}"
            );
            prints(stack, &["history", "shop"], "degrade <unset> -> {}").await?;
            prints(stack, &["status", "shop"], PARKED).await?;
            prints(stack, &["wait", "shop"], "its release has not started").await?;
            let mut validate = std::process::Command::new(ombre_tests::binaries::ombre()?);
            let validated = validate.arg("validate").arg(stack.policy_path()).output()?;
            ensure!(String::from_utf8(validated.stdout)?.contains(PARKED));

            // N14: one verb goes on, at 0 % and after a rollback.
            for _ in 0..2 {
                printed(stack, &["promote", "shop", "--reason", "go"])?;
                follows_weight(stack, 1).await?;
                let answer = printed(stack, &["rollback", "shop", "--reason", "stop"])?;
                ensure!(
                    answer.contains("`ombre promote shop --reason WHY`"),
                    "{answer}"
                );
                phase(stack, "failed_back").await?;
            }
            printed(stack, &["resume", "shop", "--reason", "fixed"])?;

            // N12.
            let rebuilt = guarded.replace("weight: 0", "weight: 25");
            edit(stack, &rebuilt).await?;
            prints(stack, &["history", "shop"], "rollout.weight 0 -> 25").await?;
            let rebuilt = rebuilt.replace("demo_v2 }", "demo_v2, build_id: second }");
            let planned = edit(stack, &rebuilt).await?;
            let history = prints(stack, &["history", "shop"], "<unset> -> second").await?;
            ensure!(
                moved(&planned)? == moved(&history)? && moved(&history)? != "0",
                "{planned}{history}"
            );

            // N3, N17.
            printed(stack, &["set-weight", "shop", "100", "--reason", "all"])?;
            let audit = prints(stack, &["audit", "--limit", "1"], "set-weight 100, ").await?;
            ensure!(audit.lines().count() == 2, "{audit}");
            let ended = format!("{SHOP}    degrade: {{}}\n").replace("default: v1", "default: v2");
            edit(stack, &ended).await?;
            prints(stack, &["history", "shop"], "default v1 -> v2").await?;
            edit(stack, &ended.replace("{}", "{ sustained: { for: 2m } }")).await?;
            prints(
                stack,
                &["history", "shop"],
                "degrade.sustained.for <unset> -> 2m",
            )
            .await
            .map(drop)
        })
        .await
}
