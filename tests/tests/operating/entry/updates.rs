//! Several listeners, which a control plane replaces under load.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::ask;
use ombre_tests::envoy::SECRET;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::release::{LONG, command};
use serde_json::json;

use super::{all_follow, all_on_v2, page, setup};

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn listeners_follow_across_updates_of_configuration_and_code() -> Result<()> {
        setup(&all_on_v2())
            .run(async |stack| {
                let config = stack.envoy.config()?;
                let (head, rest) = config.split_once("  listeners:\n").context("no listeners")?;
                let (listener, clusters) = rest.split_once("  clusters:\n").context("no clusters")?;
                let listener = listener.replace("- name: traffic", "- \"@type\": type.googleapis.com/envoy.config.listener.v3.Listener\n      name: traffic");
                let (other, lds) = (Port::free()?, stack.dir().join("lds.yaml"));
                let port = |number: u16| format!("port_value: {number}");
                let second = listener.replace(&port(stack.envoy.address().port()), &port(other.number()));
                let second = second.replace("traffic", "second").replace(SECRET, "another-secret-for-the-second");
                let both = format!("resources:\n{listener}{second}");
                fs::write(&lds, &both)?;
                let dynamic = format!("dynamic_resources: {{ lds_config: {{ path_config_source: {{ path: {} }} }} }}\n", lds.display());
                stack.envoy.set_arguments(&["--drain-time-s", "1"]);
                stack.envoy.restart_with(&format!("{head}  clusters:\n{clusters}{dynamic}"))?;
                stack.envoy.ready().await?;
                stack.in_force().await?;

                // The same code with a custom section more is another VM to Envoy.
                let (filter, rebuilt) = (binaries::wasm()?, stack.dir().join("rebuilt.wasm"));
                fs::write(&rebuilt, [fs::read(&filter)?, b"\0\x02\x01x".to_vec()].concat())?;
                let [filter, rebuilt] = [filter, rebuilt].map(|it| it.display().to_string());
                let configured = both.replace(SECRET, "a-secret-after-its-rotation");
                let updates = [configured.clone(), configured.replace(&filter, &rebuilt), both];
                for (number, (update, weight)) in (1..).zip(updates.into_iter().zip([0, 100, 0])) {
                    let before = if weight == 0 { "v2" } else { "v1" };
                    let draft = lds.with_extension("draft");
                    fs::write(&draft, update)?;
                    fs::rename(&draft, &lds)?;
                    // New connections, because Envoy closes those of a listener that it replaces.
                    eventually(LONG, "the old listeners have drained", async || {
                        for address in [stack.envoy.address(), other.address()] {
                            let answer = ask(address, &page()).await?;
                            assert_eq!(answer.echo()?.version, before, "update {number}: {}", answer.seen());
                        }
                        ensure!(stack.envoy.sum(r"^listener_manager\.lds\.update_success$").await? > number);
                        ensure!(stack.envoy.sum(r"^listener_manager\.total_.*(draining|warming)$").await? == 0);
                        Ok(())
                    })
                    .await?;
                    command(stack, json!({ "set_weight": weight })).await?;
                    all_follow(stack).await?;
                }
                // Longer than a VM that has ended would need to look crashed.
                let load = Load::start(other.address(), 2, Duration::from_millis(10), vec![Shot::new("user", page(), Some("v1"))])?;
                tokio::time::sleep(Duration::from_secs(4)).await;
                load.stop().await?.check()?;
                command(stack, json!({ "set_weight": 100 })).await?;
                all_follow(stack).await?;
                let listed = stack.controller.json("/v1/envoys").await?;
                ensure!(listed["envoys"][0]["crashed_workers"] == 0, "{listed:#}");
                Ok(())
            })
            .await
    }
}
