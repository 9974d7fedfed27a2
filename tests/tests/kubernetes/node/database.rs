//! Both builds use one PostgreSQL.

mod long {
    use std::time::Duration;

    use anyhow::{Result, ensure};
    use ombre_tests::kubernetes::Node;
    use ombre_tests::load::Load;
    use ombre_tests::poll::eventually;
    use ombre_tests::postgres::Postgres;
    use serde_json::json;
    use tokio::time::sleep;

    use crate::kubernetes::node::site::{
        CANDIDATE, CHART, CONNECTIONS, PACE, RELEASE_TIMEOUT, Site,
    };

    const DATABASE: &str = "--database=postgres://shop:$(PASSWORD)@10.244.0.1/postgres";
    const STABLE: [&str; 2] = ["--version=v1", DATABASE];
    const GOOD: [&str; 3] = ["--version=v2", DATABASE, "--pool=2"];
    const GREEDY: [&str; 3] = ["--version=v2", DATABASE, "--pool=200"];

    async fn set_secret(node: &Node, password: &str) -> Result<()> {
        let metadata = json!({ "name": "db", "namespace": "shop" });
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "word": password } });
        node.api.apply(&secret).await.map(drop)
    }

    /// A site that has had traffic for long enough to know its stable pods.
    async fn start<'n>(
        node: &'n Node,
        replicas: u32,
        within: &str,
    ) -> Result<(Site<'n>, Postgres, Load)> {
        let database = Postgres::for_shop(&Node::ADDRESS.to_string(), "old")?;
        let mut site = Site::with_shop(node, replicas, &["--version=v0"]).await?;
        set_secret(node, "old").await?;
        site.commit(&STABLE).await?;
        site.spec["rollout"]["within"] = json!(within);
        site.install(CHART).await?;
        let load = site.load().await?;
        sleep(Duration::from_secs(15)).await;
        Ok((site, database, load))
    }

    async fn loses_at_most_a_minute(load: Load) -> Result<()> {
        let report = load.stop().await?;
        let lost = report.sent - report.statuses.get(&200).unwrap_or(&0);
        let seconds = lost as f64 * PACE.as_secs_f64() / CONNECTIONS as f64;
        println!("{seconds:.0} s of requests were lost: {}", report.line());
        ensure!(seconds <= 60.0, "{seconds} s");
        Ok(())
    }

    /// Waits until the candidate has all users, and the stable pods are kept.
    async fn is_held(site: &Site<'_>) -> Result<()> {
        site.shows("began to fail with this release").await?;
        site.serves("v2").await?;
        let paused = "kubectl -n shop get deployment/checkout -o jsonpath={.spec.paused}";
        ensure!(site.node.shell(paused).await? == "true");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn four_pods_that_take_all_connections_are_rolled_back() -> Result<()> {
        Node::run(async |node| {
            let (site, _database, load) = start(node, 4, "5m").await?;
            site.commit(&GREEDY).await?;
            site.shows("OnTrial").await?;
            site.shows("starting again").await?;
            let status = site.shows(r#""phase":"FailedBack""#).await;
            println!("{}", site.ombre("history").await?);
            ensure!(status?.contains("harm something that both builds use"));
            site.serves("v1").await?;
            loses_at_most_a_minute(load).await
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn one_pod_that_takes_all_connections_is_not_promoted() -> Result<()> {
        Node::run(async |node| {
            let (site, _database, load) = start(node, 1, "1m").await?;
            site.commit(&GREEDY).await?;
            is_held(&site).await?;
            // Its deadline passes.
            sleep(Duration::from_secs(70)).await;
            is_held(&site).await?;
            site.ombre("rollback shop.checkout --reason pool").await?;
            site.serves("v1").await?;
            loses_at_most_a_minute(load).await
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn database_that_fails_by_itself_rolls_no_build_back() -> Result<()> {
        Node::run(async |node| {
            let (site, mut database, _load) = start(node, 4, "1m").await?;
            site.commit(&GOOD).await?;
            site.shows("the candidate is at").await?;
            database.crash()?;
            site.shows("OnTrial").await?;
            database.restart()?;
            let released = site.wait().await;
            println!("{}", site.ombre("history").await?);
            released?;
            site.serves("v2").await
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn new_pods_keep_running_after_a_change_of_the_password() -> Result<()> {
        Node::run(async |node| {
            let (site, database, load) = start(node, 4, "5m").await?;
            site.commit(&GOOD).await?;
            site.shows("the candidate is at").await?;
            let first = node.pods("shop", CANDIDATE).await?;
            set_secret(node, "new").await?;
            database.execute("ALTER ROLE shop PASSWORD 'new'")?;
            is_held(&site).await?;
            eventually(
                RELEASE_TIMEOUT,
                "a trial has asked the stable pods again",
                async || {
                    let history = site.ombre("history").await?;
                    ensure!(history.contains("serves worse"), history);
                    Ok(())
                },
            )
            .await?;
            let pods = node.pods("shop", CANDIDATE).await?;
            ensure!(
                pods.len() == 4 && first.iter().all(|it| pods.contains(it)),
                "{pods:?}"
            );
            loses_at_most_a_minute(load).await
        })
        .await
    }
}
