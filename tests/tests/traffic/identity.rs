//! The recipes of `docs/routing/recipes.md` for users: who gets which version, visit after visit.

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::recipes;
use ombre_tests::stack::{Setup, Stack};

const VISITORS: usize = 24;

/// The cookie that a response sets, as a browser sends it back.
fn cookie(answer: &Answer) -> Option<String> {
    let cookie = answer.header("set-cookie")?;
    Some(cookie.split(';').next()?.to_owned())
}

fn version(answer: &Answer) -> Result<String> {
    Ok(answer
        .decision("version")
        .with_context(|| answer.seen())?
        .to_owned())
}

#[tokio::test]
async fn nobody_changes_version_at_login() -> Result<()> {
    let heading = "The same version before and after login";
    Stack::with(&recipes::policy(heading, "")?, async |stack| {
        for visitor in 0..VISITORS {
            let first = stack.ask(&Ask::get("/")).await?;
            let cookie = cookie(&first).context("a visitor gets a cookie")?;
            let user = format!("user-{visitor}");
            let logged_in = Ask::get("/")
                .header("cookie", &cookie)
                .header("x-user-id", &user);
            let answer = stack.ask(&logged_in).await?;
            ensure!(version(&answer)? == version(&first)?, "visitor {visitor}");
            let new_device = stack.ask(&Ask::get("/").header("x-user-id", &user)).await?;
            ensure!(
                new_device.header("set-cookie").is_none(),
                "{}",
                new_device.seen()
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn user_has_one_version_on_all_devices() -> Result<()> {
    Stack::with(
        &recipes::policy("The same version on all devices", "")?,
        async |stack| {
            for visitor in 0..VISITORS {
                let user = format!("user-{visitor}");
                let phone = Ask::get("/").header("x-user-id", &user);
                let laptop = phone
                    .clone()
                    .header("cookie", format!("ombre_uid=other-{visitor}"));
                let versions = [stack.ask(&phone).await?, stack.ask(&laptop).await?];
                ensure!(version(&versions[0])? == version(&versions[1])?, "{user}");
            }
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn requests_without_identity_are_spread() -> Result<()> {
    Stack::with(&recipes::policy("No identity", "")?, async |stack| {
        let mut candidate = 0;
        for _ in 0..400 {
            let answer = stack.ask(&Ask::get("/")).await?;
            ensure!(answer.header("set-cookie").is_none(), "{}", answer.seen());
            candidate += usize::from(version(&answer)? == "v2");
        }
        // 200 are expected; five standard deviations are 50.
        ensure!((150..=250).contains(&candidate), "{candidate} of 400");
        Ok(())
    })
    .await
}

/// The client's address comes from a load balancer in front.
#[tokio::test]
async fn programs_without_cookies_are_known_by_their_address() -> Result<()> {
    let policy = recipes::policy("Programs that keep no cookies", "")?;
    let trusting = "use_remote_address: true\n                xff_num_trusted_hops: 1";
    let setup = Setup::new(&policy).edit("use_remote_address: true", trusting);
    setup
        .run(async |stack| {
            let mut candidate = 0;
            for client in 0..VISITORS {
                let request =
                    Ask::get("/").header("x-forwarded-for", format!("203.0.113.{client}"));
                let first = stack.ask(&request).await?;
                ensure!(first.header("set-cookie").is_none(), "{}", first.seen());
                for _ in 0..3 {
                    let again = stack.ask(&request).await?;
                    ensure!(version(&again)? == version(&first)?, "client {client}");
                }
                candidate += usize::from(version(&first)? == "v2");
            }
            ensure!((1..VISITORS).contains(&candidate), "{candidate}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn first_of_two_cookies_of_one_name_counts() -> Result<()> {
    Stack::with(
        &recipes::policy("Several services that set cookies", "")?,
        async |stack| {
            for visitor in 0..VISITORS {
                let one = format!("shop_visitor=one-{visitor}");
                let both = format!("shop_visitor=; {one}; shop_visitor=two-{visitor}");
                let alone = stack.ask(&Ask::get("/").header("cookie", &one)).await?;
                let among = stack.ask(&Ask::get("/").header("cookie", &both)).await?;
                ensure!(version(&alone)? == version(&among)?, "{both}");
                ensure!(among.header("set-cookie").is_none(), "{}", among.seen());
            }
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn only_pages_get_a_cookie_if_the_policy_says_so() -> Result<()> {
    Stack::with(&recipes::policy("The first visit", "")?, async |stack| {
        let page = Ask::get("/").header("accept", "text/html,*/*;q=0.8");
        let call = Ask::get("/api").header("accept", "application/json");
        let script = Ask::get("/app.js").header("sec-fetch-dest", "script");
        ensure!(stack.ask(&page).await?.header("set-cookie").is_some());
        for ask in [call, script] {
            let answer = stack.ask(&ask).await?;
            ensure!(answer.header("set-cookie").is_none(), "{}", answer.seen());
        }
        Ok(())
    })
    .await
}

mod long {
    use super::*;

    /// The second Envoy is the upstream of the first.
    #[tokio::test]
    async fn two_hops_with_cookies_of_their_own_are_stable() -> Result<()> {
        let policy = recipes::policy("Several services that set cookies", "")?;
        Stack::with(&policy, async |second| {
            let port = format!("port_value: {} ", second.envoy.address().port());
            let edge = policy.replace("shop_visitor", "edge_visitor");
            let setup = Setup::new(&edge)
                .edit("port_value: 9001 ", &port)
                .edit("port_value: 9002 ", &port);
            setup
                .run(async |first| {
                    for visitor in 0..VISITORS {
                        let answer = first.ask(&Ask::get("/")).await?;
                        let cookies = answer.all("set-cookie");
                        let cookies = cookies.filter_map(|cookie| cookie.split(';').next());
                        let cookies: Vec<_> = cookies.collect();
                        ensure!(cookies.len() == 2, "{}", answer.seen());
                        let served = answer.echo()?.version;
                        let again = Ask::get("/").header("cookie", cookies.join("; "));
                        for _ in 0..3 {
                            let answer = first.ask(&again).await?;
                            ensure!(answer.header("set-cookie").is_none(), "{}", answer.seen());
                            ensure!(answer.echo()?.version == served, "visitor {visitor}");
                        }
                    }
                    Ok(())
                })
                .await
        })
        .await
    }
}
