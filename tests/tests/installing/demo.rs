//! The demo of `make run`, started and stopped like by a user.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::process::{Group, Process};
use ombre_tests::{binaries, http};
use rustix::process::{Pid, Signal, kill_process};

fn demo(dir: &tempfile::TempDir) -> Result<Command> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ombre-demo"));
    command
        .arg("--dir")
        .arg(dir.path())
        .env("ENVOY_PATH", binaries::envoy()?)
        .env("OMBRE_BIN", binaries::ombre()?)
        .env("OMBRE_WASM", binaries::wasm()?);
    Ok(command)
}

#[test]
fn printed_curl_lines_show_what_they_claim() -> Result<()> {
    checked(&[])
}

#[test]
fn printed_curl_lines_work_with_the_module() -> Result<()> {
    checked(&["--native"])
}

fn checked(more: &[&str]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let output = demo(&dir)?
        .args(["--check", "--seconds", "3"])
        .args(more)
        .output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{printed}{complaints}");
    ensure!(printed.matches("curl -si ").count() == 5, "{printed}");
    let seconds: Vec<&str> = printed
        .lines()
        .filter(|line| line.contains(" s   v1 "))
        .collect();
    ensure!(seconds.len() == 3, "{printed}");
    ensure!(
        seconds.iter().all(|line| line.ends_with("errors     0")),
        "{printed}"
    );
    Ok(())
}

#[tokio::test]
async fn broken_checkout_is_named_and_rolled_back() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let log = dir.path().join("demo.log");
    let mut demo = Process::start("the demo", demo(&dir)?, &log, Group::Shared)?;
    let result = break_checkout(&demo, dir.path()).await;
    // Only SIGTERM lets the demo stop its own processes.
    demo.terminate(SOON).await?;
    result.with_context(|| demo.log_tail())
}

async fn break_checkout(demo: &Process, dir: &Path) -> Result<()> {
    let page = printed_address(demo, "demo page").await?;
    for button in ["release", "broken_checkout"] {
        let press = http::client()?.post(&page).json(button);
        press.send().await?.error_for_status()?;
    }
    eventually(Duration::from_secs(120), "v2 is rolled back", async || {
        let log = std::fs::read_to_string(dir.join("ombre.log"))?;
        ensure!(log.contains("to=failed_back"), "{log}");
        Ok(())
    })
    .await?;
    let controller = printed_address(demo, "controller").await?;
    let prints = |line: &str, expected| {
        let mut command = Command::new(binaries::ombre()?);
        command
            .args(line.split(' '))
            .current_dir(dir)
            .env("OMBRE_CONTROLLER", &controller)
            .env("OMBRE_STATE_DIR", "state");
        let output = command.output()?;
        ensure!(
            String::from_utf8_lossy(&output.stdout).contains(expected),
            "{output:?}"
        );
        Ok(())
    };
    let verdict = "POST /cart/checkout answered 403";
    prints("why shop", verdict)?;
    http::client()?.post(&page).json("pipeline").send().await?;
    eventually(SOON, "the policy has slots", async || {
        prints("status shop", "v2 is idle")
    })
    .await?;
    prints(
        "release shop --build broken --timeout 2m -- ./deploy",
        verdict,
    )?;
    http::client()?
        .post(&page)
        .json("two_stores")
        .send()
        .await?;
    eventually(SOON, "the idle slot gets the orders", async || {
        let log = demo.log();
        let (_, count) = log.rsplit_once(", in v2").context("no orders")?;
        ensure!(count.trim().parse::<u32>()? >= 10, "{count}");
        Ok(())
    })
    .await
}

async fn printed_address(demo: &Process, label: &str) -> Result<String> {
    eventually(3 * SOON, "the demo prints its addresses", async || {
        let log = demo.log();
        let address = log.lines().find_map(|line| line.strip_prefix(label));
        Ok(address.context("it has not started")?.trim().to_owned())
    })
    .await
}

mod long {
    use super::*;

    #[test]
    fn demo_with_several_controllers_loses_no_request() -> Result<()> {
        checked(&["--controllers", "3"])
    }

    #[test]
    fn printed_curl_lines_work_over_xds() -> Result<()> {
        checked(&["--xds"])
    }

    #[test]
    fn sigterm_stops_the_demo_and_its_processes() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let mut child = demo(&dir)?.stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        let mut addresses = Vec::new();
        for line in lines.by_ref() {
            let line = line?;
            addresses.extend(
                line.split_once("  http://")
                    .map(|(_, address)| address.to_owned()),
            );
            if line.contains(" s   v1 ") {
                break;
            }
        }
        ensure!(addresses.len() == 6, "{addresses:?}");
        let policy = dir.path().join("policy.yaml");
        let good = std::fs::read_to_string(&policy)?;
        for (text, expected) in [
            (
                good.replace("default: v1", "default: v7"),
                "services[0].default: `v7`",
            ),
            (good, "the policy is active again"),
        ] {
            std::fs::write(&policy, text)?;
            // One line is printed per second, which limits the wait.
            let printed = lines.by_ref().take(10).collect::<Result<Vec<_>, _>>()?;
            ensure!(
                printed.iter().any(|line| line.contains(expected)),
                "{printed:?}"
            );
        }
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("no pid")?;
        kill_process(pid, Signal::TERM)?;
        let status = child.wait()?;
        ensure!(status.success(), "{status}");
        for address in addresses {
            let refused = std::net::TcpStream::connect(&address).is_err();
            ensure!(refused, "{address} still listens");
        }
        Ok(())
    }

    #[tokio::test]
    async fn broken_candidate_shows_errors_only_without_protection() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let mut child = demo(&dir)?
            .args(["--seconds", "20"])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("no output")?)
            .lines()
            .map_while(Result::ok);
        let page = lines
            .find_map(|line| Some(line.strip_prefix("demo page")?.trim().to_owned()))
            .context("no page")?;
        let mut errors =
            lines.filter_map(|line| line.rsplit_once(" errors ")?.1.trim().parse::<u64>().ok());
        let mut seen = Vec::new();
        for (button, seconds) in [
            ("release", 3),
            ("failing", 4),
            ("protected_release", 4),
            ("dead", 9),
        ] {
            let press = ombre_tests::http::client()?
                .post(&page)
                .header("content-type", "application/json");
            press
                .body(format!("{button:?}"))
                .send()
                .await?
                .error_for_status()?;
            seen.push(errors.by_ref().take(seconds).sum::<u64>());
        }
        ensure!(errors.count() == 0 && child.wait()?.success());
        ensure!(
            matches!(seen[..], [0, without, _, with] if without >= 5 && with < 3),
            "{seen:?}"
        );
        let log = std::fs::read_to_string(dir.path().join("ombre.log"))?;
        ensure!(log.contains("to=failed_back"), "{log}");
        Ok(())
    }
}
