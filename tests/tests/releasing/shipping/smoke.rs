//! `ombre release --smoke`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::home::{deployed, line, with_deploy, with_home};
use super::*;

/// Writes the script `./smoke`, in which `$URL` is Envoy's address.
fn write_test(stack: &Stack, script: &str) -> Result<()> {
    let path = stack.dir().join("smoke");
    let url = format!("URL=http://{}", stack.envoy.address());
    fs::write(&path, format!("#!/bin/sh\n{url}\n{script}\n"))?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o755),
    )?)
}

fn curl(path: &str) -> String {
    format!(
        r#"curl --silent --fail --noproxy '*' -o /dev/null -H "$OMBRE_SMOKE_HEADER" $URL{path}"#
    )
}

#[tokio::test]
async fn only_a_canary_that_passes_its_test_gets_users() -> Result<()> {
    with_home(async |stack| {
        let load = traffic(stack)?;
        let _operator = promoter(stack)?;
        let job = line("--build a --smoke ./smoke");
        write_test(stack, &curl("/shop/cart"))?;
        stack.v2.set_faults(failing());
        let failed = "testing build a on v2 failed: the command ended with exit status: 22";
        run(stack, &job, 1, failed).await?;

        write_test(
            stack,
            &curl("/shop/cart").replace("$OMBRE_SMOKE_HEADER", "a: b"),
        )?;
        run(
            stack,
            &job,
            1,
            "the canary has answered none of its requests",
        )
        .await?;
        ensure!(!stack.v2.counts().paths.contains_key("/shop/a"));

        stack.v2.set_faults(Faults::default());
        write_test(stack, &format!("echo smoke >> log; {}", curl("/shop/cart")))?;
        run(stack, &job, 0, "stable on v1").await?;
        deployed(stack, "v2=a v2=a v2=a smoke v1=a").await?;
        load.stop().await?.check()
    })
    .await
}

#[tokio::test]
async fn token_leads_only_to_its_canary_and_expires_without_the_controller() -> Result<()> {
    const VALID: Duration = Duration::from_secs(10);
    let shop = quick_policy("home: v1");
    let (_, ui) = shop.split_once("services:\n").context("no service")?;
    let policy = format!("{shop}{}", ui.replace("shop", "ui").replace("pages", "ui"));
    let setup = Setup::new(&policy).feed(Feed::File).admin(String::new());
    with_deploy(setup, async |stack| {
        write_test(
            stack,
            r#"echo "$OMBRE_SMOKE_HEADER" > new; mv new header; sleep 60"#,
        )?;
        let options = format!(
            "--build a --smoke ./smoke --smoke-timeout {}s",
            VALID.as_secs()
        );
        let mut job = start(stack, &line(&options))?;
        let written = async || Ok(fs::read_to_string(stack.dir().join("header"))?);
        let header = eventually(LONG, "the test runs", written).await?;
        let expired = Instant::now() + VALID;
        let (name, token) = header.trim().split_once(": ").context("no header")?;
        let reaches = async |stack: &Stack, path: &str, token: &str, upstream: &str| {
            let echo = stack
                .ask(&Ask::get(path).header(name, token))
                .await?
                .echo()?;
            let is_hidden = !format!("{echo:?}").contains(token);
            ensure!(echo.version == upstream && is_hidden, "{path}: {echo:?}");
            Ok(())
        };
        stack.controller.kill()?;
        reaches(stack, "/shop/a", token, "v2").await?;
        reaches(stack, "/shop/a", "guessed-token", "v1").await?;
        reaches(stack, "/ui/a", token, "v1").await?;
        reaches(stack, "/unmanaged", token, "v1").await?;
        sleep_until(expired).await;
        reaches(stack, "/shop/a", token, "v1").await?;

        eventually(LONG, "the job ends", async || {
            job.try_wait()?.context("it runs")
        })
        .await?;
        let output = job.wait_with_output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(printed.contains("has exceeded `--smoke-timeout`"), printed);
        let found = std::process::Command::new("grep")
            .args(["-rlF", "--devices=skip", token, "."])
            .current_dir(stack.dir())
            .output()?;
        ensure!(
            found.stdout == b"./header\n" && !printed.contains(token),
            "{found:?}"
        );
        Ok(())
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn service_without_degrade_is_tested_too() -> Result<()> {
        let policy = format!("{SHOP}    rollout: {{ slots: [v1, v2], weight: 50 }}\n");
        with_deploy(Setup::new(&policy).admin(String::new()), async |stack| {
            write_test(stack, &curl("/shop/cart"))?;
            let job = line("--build a --smoke ./smoke --timeout 15s");
            run(stack, &job, 3, "build a is the candidate on v2").await?;
            ensure!(stack.v2.counts().paths.contains_key("/shop/cart"));
            Ok(())
        })
        .await
    }

    #[tokio::test]
    async fn token_arrives_over_xds() -> Result<()> {
        with_deploy(
            quick("home: v1, watch: 1s").feed(Feed::Delta),
            async |stack| {
                let load = traffic(stack)?;
                let _operator = promoter(stack)?;
                write_test(stack, &curl("/shop/cart"))?;
                run(stack, &line("--build a --smoke ./smoke"), 0, "stable on v1").await?;
                load.stop().await?.check()
            },
        )
        .await
    }

    #[tokio::test]
    async fn one_request_of_a_colleague_does_not_void_the_test() -> Result<()> {
        with_deploy(
            automatic("within: 10s, on_no_traffic: withdraw"),
            async |stack| {
                stack
                    .change_policy(
                        &policy_with("hold: 500ms, within: 10s, on_no_traffic: withdraw")
                            .replace("weight: 50", "weight: 1"),
                    )
                    .await?;
                write_test(stack, &curl("/shop/cart"))?;
                let job = start(stack, &line("--build a --smoke ./smoke"))?;
                prints(stack, &["status", "shop"], "is the candidate").await?;
                ensure!(version(stack, "/shop/cart", 1).await? == "v1");
                ends(job, 0, "so its smoke test counts as its traffic").await
            },
        )
        .await
    }

    #[tokio::test]
    async fn test_stands_in_for_traffic_unless_it_is_a_health_check() -> Result<()> {
        let rollout = "within: 4s, on_no_traffic: withdraw";
        with_deploy(automatic(rollout), async |stack| {
            for (build, path, code, verdict) in [
                (
                    "a",
                    "/shop/healthz",
                    2,
                    "inconclusive after 4s: it needs traffic",
                ),
                (
                    "b",
                    "/shop/cart",
                    0,
                    "so its smoke test counts as its traffic",
                ),
            ] {
                write_test(stack, &curl(path))?;
                let job = line(&format!("--build {build} --smoke ./smoke --force"));
                run(stack, &job, code, verdict).await?;
            }
            Ok(())
        })
        .await
    }
}
