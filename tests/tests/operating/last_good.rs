//! The last good policy outlives the controller: with broken or missing files it serves what was good, with
//! its releases, to an Envoy that was there and to one that starts later. A broken file holds back only its
//! own edits.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::load::Load;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::{CONNECTIONS, PACE, command, phase, users};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::with_every_feed;
use serde_json::json;

/// A service `name` whose paths are below `/name`.
fn service(name: &str, default: &str, more: &str) -> String {
    format!(
        r#"  - name: {name}
    routes: [{{ name: {name}, path: "/{name}/{{*rest}}" }}]
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: {default}
{more}"#
    )
}

fn policy(services: &[String]) -> String {
    format!("apiVersion: ombre/v1\nservices:\n{}", services.concat())
}

/// Waits until every worker sends this service's requests to a version.
async fn serves(stack: &Stack, service: &str, version: &str) -> Result<()> {
    let ask = Ask::get(&format!("/{service}/a")).header("x-user-id", "1");
    let served = stack.on_every_worker(&ask, |answer| {
        let due = answer.status == 200 && answer.decision("version") == Some(version);
        ensure!(due && answer.echo()?.version == version, "not {version}");
        Ok(())
    });
    served
        .await
        .with_context(|| format!("`{service}` at {version}"))
}

/// Waits until exactly these files are refused, each with its last good version.
async fn refused(stack: &Stack, files: &[&str]) -> Result<()> {
    eventually(SOON, &format!("{files:?} are refused"), async || {
        let refused = stack.controller.refused_files().await?;
        let all_known = refused
            .iter()
            .all(|it| it.get("has_last_good") == Some(&json!(true)));
        let paths = refused.iter().filter_map(|it| it.get("file")?.as_str());
        let found = files
            .iter()
            .all(|file| paths.clone().any(|path| path.ends_with(file)));
        ensure!(
            refused.len() == files.len() && found && all_known,
            "{refused:#?}"
        );
        Ok(())
    })
    .await
}

async fn restart_controller(stack: &mut Stack) -> Result<()> {
    stack.controller.kill()?;
    stack.controller.restart()?;
    stack.controller.healthy().await
}

/// An Envoy that has nothing of the one before it.
async fn start_new_envoy(stack: &mut Stack) -> Result<()> {
    stack.envoy.kill()?;
    stack.envoy.restart()?;
    stack.envoy.ready().await
}

/// What happens to the only policy file.
#[derive(Clone, Copy, Debug)]
enum Breakage {
    Replace(&'static str, &'static str),
    Remove,
}

impl Breakage {
    fn apply(self, stack: &Stack) -> Result<()> {
        let path = stack.policy_path();
        match self {
            Self::Replace(piece, other) => {
                let good = fs::read_to_string(path)?;
                let broken = good.replacen(piece, other, 1);
                ensure!(broken != good, "nothing was replaced");
                stack.write_policy(broken.as_bytes())
            }
            Self::Remove => Ok(fs::remove_file(path)?),
        }
    }
}

/// v2 has all of the traffic by a person's command, and v1 is gone: Envoy's own default would fail.
async fn broken_policy_and_its_release_survive_a_restart(feed: Feed) -> Result<()> {
    let rollout = "    unit: [{ header: x-user-id }]\n    rollout: { candidate: v2, weight: 10 }\n";
    let good = policy(&[service("shop", "v1", rollout)]);
    Stack::fed(feed, &good, async |stack| {
        command(stack, json!({ "set_weight": 100 })).await?;
        serves(stack, "shop", "v2").await?;
        stack.v1.close();
        for (name, breakage) in [
            (
                "unknown default",
                Breakage::Replace("default: v1", "default: v3"),
            ),
            ("bad YAML", Breakage::Replace("services:", "services: [")),
            ("no file", Breakage::Remove),
        ] {
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            breakage.apply(stack)?;
            refused(stack, &["policy.yaml"]).await.context(name)?;
            restart_controller(stack).await?;
            refused(stack, &["policy.yaml"]).await.context(name)?;
            let now = phase(stack, "stable").await.context(name)?;
            ensure!(now.get("share") == Some(&json!(100)), "{name}: {now:#}");
            serves(stack, "shop", "v2").await.context(name)?;
            load.stop().await?.check().context(name)?;
            start_new_envoy(stack).await?;
            serves(stack, "shop", "v2").await.context(name)?;
            // A release can be moved although its file is broken.
            command(stack, json!({ "set_weight": 99.5 }))
                .await
                .context(name)?;
            command(stack, json!({ "set_weight": 100 }))
                .await
                .context(name)?;
            stack.change_policy(&good).await.context(name)?;
            refused(stack, &[]).await.context(name)?;
        }
        Ok(())
    })
    .await
}

/// How the edits of two teams count while one of the files is broken.
async fn broken_file_holds_back(set: &str, files: &[&str], versions: [&str; 2]) -> Result<()> {
    let [ours, theirs] = versions;
    let setup = Setup::new(&policy(&[service("ours", "v1", "")]))
        .policy("theirs.yaml", &policy(&[service("theirs", "v1", "")]))
        .arguments(&["--policy-set", set]);
    setup
        .run(async |stack| {
            stack.write_file("theirs.yaml", &policy(&[service("theirs", "v3", "")]))?;
            refused(stack, &["theirs.yaml"]).await?;
            stack.save_policy(&policy(&[service("ours", "v2", "")]))?;
            let all = async |stack: &Stack| {
                refused(stack, files).await?;
                serves(stack, "ours", ours).await?;
                serves(stack, "theirs", theirs).await
            };
            all(stack).await.context("before a restart")?;
            restart_controller(stack).await?;
            all(stack).await.context("after a restart")?;
            start_new_envoy(stack).await?;
            all(stack).await.context("on a new Envoy")?;
            stack.write_file("theirs.yaml", &policy(&[service("theirs", "v2", "")]))?;
            refused(stack, &[]).await?;
            serves(stack, "ours", "v2").await?;
            serves(stack, "theirs", "v2").await
        })
        .await
}

#[tokio::test]
async fn broken_file_holds_back_only_its_own_edits() -> Result<()> {
    broken_file_holds_back("independent", &["theirs.yaml"], ["v2", "v1"]).await
}

with_every_feed!(broken_policy_and_its_release_survive_a_restart);

mod long {
    use super::*;

    #[tokio::test]
    async fn broken_file_holds_back_the_whole_atomic_set() -> Result<()> {
        broken_file_holds_back("atomic", &["theirs.yaml", "policy.yaml"], ["v1", "v1"]).await
    }
}
