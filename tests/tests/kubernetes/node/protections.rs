//! What a workload protects users from by default.

mod long {
    use std::fs;
    use std::net::SocketAddr;
    use std::time::Duration;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::binaries::workspace;
    use ombre_tests::client::{Ask, ask};
    use ombre_tests::kubernetes::Node;
    use ombre_tests::poll::eventually;
    use ombre_tests::release::LONG;
    use serde_json::{Value, json};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::task::JoinSet;

    use crate::kubernetes::node::site::{CHART, Site};

    /// The spec of the first Release in the manual.
    fn smallest_spec() -> Result<Value> {
        let page = fs::read_to_string(workspace().join("docs/kubernetes/releases.md"))?;
        let block = page.split("```").find_map(|it| it.strip_prefix("yaml\n"));
        let mut release: Value = serde_saphyr::from_str(block.context("no Release")?)?;
        Ok(release["spec"].take())
    }

    /// Loads the page in a new browser, and returns its later request for the script.
    async fn open_page(gateway: SocketAddr) -> Result<Ask> {
        let page = Ask::get("/").header("accept", "text/html");
        let page = ask(gateway, &page.header("sec-fetch-dest", "document")).await?;
        let cookies = Vec::from_iter(page.all("set-cookie").filter_map(|it| it.split(';').next()));
        let text = String::from_utf8_lossy(&page.body);
        let script = Ask::get(text.split('"').nth(1).context("no script")?);
        Ok(script
            .header("sec-fetch-dest", "script")
            .header("cookie", cookies.join("; ")))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn smallest_release_keeps_fields_and_scripts() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::with_shop(node, 4, &["--version=v1"]).await?;
            site.spec = smallest_spec()?;
            site.install(CHART).await?;
            let (_load, gateway) = (site.load().await?, site.gateway().await?);
            site.commit(&["--version=v2", "--field=sum"]).await?;
            site.shows("`total` is missing").await?;
            site.shows(r#""phase":"FailedBack""#).await?;

            let mut scripts = Vec::new();
            for _ in 0..30 {
                scripts.push(open_page(gateway).await?);
            }
            site.commit(&["--version=v3"]).await?;
            site.shows("the candidate is at").await?;
            for _ in 0..30 {
                scripts.push(open_page(gateway).await?);
            }
            eventually(LONG, "it has all users", async || {
                site.ombre("set-weight shop.checkout 100 --reason pages")
                    .await
            })
            .await?;
            site.serves("v3").await?;
            for script in scripts {
                let answer = ask(gateway, &script).await?;
                ensure!(answer.status == 200, "{script:?}: {}", answer.seen());
            }
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn users_stay_on_the_candidate_while_the_new_pods_fail() -> Result<()> {
        Node::run(async |node| {
            let site = Site::start_shop(node, 2, &["--version=v1"]).await?;
            let load = site.load().await?;
            site.commit(&["--version=v2", "--track=$(TRACK)", "--broken-track=stable"])
                .await?;
            let error = site.wait().await.err().context("`wait` has succeeded")?;
            ensure!(
                format!("{error:#}").contains("stay on the candidate"),
                "{error:#}"
            );
            site.serves("v2").await?;

            eventually(LONG, "it is paused for a fix", async || {
                site.commit(&["--version=v3"]).await
            })
            .await?;
            node.shell("kubectl -n shop rollout resume deployment/checkout")
                .await?;
            site.serves("v3").await?;
            site.wait().await?;
            let report = load.stop().await?;
            println!("{}", report.line());
            ensure!(report.sent - report.statuses[&200] <= 40, "{report:?}");
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn metrics_need_the_token_of_the_service_monitor() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "").await?;
            let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
            let kind = json!({
                "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": { "name": "servicemonitors.monitoring.coreos.com" },
                "spec": {
                    "group": "monitoring.coreos.com", "scope": "Namespaced",
                    "names": { "kind": "ServiceMonitor", "plural": "servicemonitors" },
                    "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
                },
            });
            node.shell(&format!("kubectl apply -f - <<<'{kind}'")).await?;
            site.values["serviceMonitor"] = json!({ "enabled": true });
            site.install(CHART).await?;
            let address = node.service("ombre", "ombre", 8600).await?;
            let script = format!(
                r#"of() {{ kubectl -n ombre get servicemonitor ombre -o "jsonpath={{.spec.endpoints[0].authorization.credentials.$1}}"; }}
                token=$(kubectl -n ombre get secret "$(of name)" -o "jsonpath={{.data.$(of key)}}" | base64 -d)
                for header in 'Accept: */*' "Authorization: Bearer $token"; do
                    curl -s -o /dev/null -w '%{{http_code}} ' -H "$header" http://{address}/metrics
                done"#
            );
            assert_eq!(node.shell(&script).await?.trim(), "401 200");
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn decisions_beside_open_streams_take_little_memory() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::with_shop(node, 1, &["--version=v1"]).await?;
            site.values["gateway"]["replicas"] = json!(1);
            site.spec["rollout"] = json!({ "weight": 10, "ramp": "manual" });
            site.install(CHART).await?;
            site.commit(&["--version=v2"]).await?;
            site.shows("AtShare").await?;
            let resident = async || -> Result<u64> {
                let kilobytes = node.shell(r#"ps -o rss= -p "$(pgrep -nx envoy)""#).await?;
                Ok(kilobytes.trim().parse()?)
            };

            let (before, mut streams) = (resident().await?, JoinSet::new());
            for decision in 0..100 {
                // Nothing in the request says that it is a stream.
                let mut stream = TcpStream::connect(site.gateway().await?).await?;
                stream.write_all(&Ask::get("/events").encode()).await?;
                streams.spawn(async move {
                    let mut text = Vec::new();
                    while stream.read_buf(&mut text).await? > 0 && !text.ends_with(b"0\r\n\r\n") {}
                    anyhow::Ok(String::from_utf8(text)?)
                });
                let weight = 11 + decision % 50;
                site.ombre(&format!(
                    "set-weight shop.checkout {weight} --reason memory"
                ))
                .await?;
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            let grown = resident().await?.saturating_sub(before);
            let reloads = site
                .envoy_admin("/stats?filter=ombre.config_reload")
                .await?;
            println!("Envoy has grown by {grown} kB from {before} kB: {reloads}");
            let ended = streams.try_join_next();
            ensure!(ended.is_none(), "a stream has ended: {ended:?}");
            ensure!(grown <= 10_000, "{grown} kB");
            Ok(())
        })
        .await
    }
}
