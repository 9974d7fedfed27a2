//! The network between an Envoy and the controller drops every packet: traffic goes on under the last policy,
//! and after it Envoy has the newest one.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::access;
use ombre_tests::feed::Feed;
use ombre_tests::load::Load;
use ombre_tests::network;
use ombre_tests::ports::Port;
use ombre_tests::release::{CONNECTIONS, PACE, users};
use ombre_tests::stack::Setup;

use crate::operating::promises::shop;

const CUT: Duration = Duration::from_secs(8);

#[tokio::test]
async fn cut_off_envoy_keeps_its_policy_and_catches_up() -> Result<()> {
    if !network::is_own()? {
        return Ok(());
    }
    // As an Envoy on another machine, which shows a token: local ones use a Unix socket.
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    std::fs::write(path("access.yaml"), access::file(&[]))?;
    std::fs::write(path("token"), access::token(dir.path()))?;
    let xds = Port::free()?;
    let address = xds.address().to_string();
    let setup = Setup::new(&shop("v1", ""))
        .feed(Feed::Delta)
        .arguments(&["--xds-listen", &address, "--access", &path("access.yaml")])
        .bootstrap(&["--controller", &address, "--token-file", &path("token")]);
    setup
        .run(async |stack| {
            let load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
            network::cut(&[xds.address(), stack.envoy.admin()])?;
            stack.save_policy(&shop("v2", ""))?;
            tokio::time::sleep(CUT).await;
            ensure!(stack.v2.counts().total == 0, "the edit came through");
            network::mend()?;
            stack.in_force().await?;
            load.stop().await?.check()
        })
        .await
}
