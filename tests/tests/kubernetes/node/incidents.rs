//! What an operator sees and does when a release goes wrong.

mod long {
    use std::fs;
    use std::time::Instant;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::binaries::workspace;
    use ombre_tests::client::Ask;
    use ombre_tests::http;
    use ombre_tests::kubernetes::Node;
    use ombre_tests::load::{Load, Shot};
    use ombre_tests::poll::eventually;
    use ombre_tests::postgres::Postgres;
    use ombre_tests::release::LONG;
    use ombre_tests::test_ca::TestCa;
    use serde_json::json;

    use crate::kubernetes::node::site::{
        CANDIDATE, CHART, CONNECTIONS, CONTROLLER, PACE, Site, USERS, loses_nothing,
    };

    const PROGRESSING: &str = r#""phase":"Progressing""#;

    /// The command of the manual's page for incidents.
    fn emergency_rollback() -> Result<String> {
        let page = fs::read_to_string(workspace().join("docs/operating/troubleshooting.md"))?;
        let mut lines = page.lines();
        let line = lines.find(|it| it.contains("ombre rollback shop.checkout"));
        Ok(line.context("the page has no rollback")?.to_owned())
    }

    /// Two controllers, whose database needs TLS and a password.
    async fn use_database(site: &mut Site<'_>) -> Result<Postgres> {
        let ca = TestCa::new()?;
        let mut database = Postgres::over_tls(&ca, "sesame")?;
        database.allow_network(&Node::ADDRESS.to_string())?;
        database.present(&ca.sign(&["db.ombre.svc"])?)?;
        let port = database.port().context("no port")?;
        let metadata = json!({ "name": "db", "namespace": "ombre", "labels": { "kubernetes.io/service-name": "db" } });
        for object in [
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "word": "sesame", "ca.crt": ca.pem() } }),
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "port": 5432 }] } }),
            json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
                "ports": [{ "name": "", "port": port }], "endpoints": [{ "addresses": [Node::ADDRESS] }],
            }),
        ] {
            site.node.api.apply(&object).await?;
        }
        site.values["replicas"] = json!(2);
        site.values["postgresql"] = json!({
            "url": "postgres://ombre@db.ombre.svc/postgres", "passwordSecret": "db", "passwordKey": "word", "caSecret": "db",
        });
        Ok(database)
    }

    async fn leader(node: &Node) -> Result<String> {
        for (name, ip) in node.pods("ombre", CONTROLLER).await? {
            let metrics = http::client()?
                .get(format!("http://{ip}:8600/metrics"))
                .send()
                .await?;
            if metrics.text().await?.contains("\nombre_standby 0") {
                return Ok(name);
            }
        }
        anyhow::bail!("no controller leads")
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn next_leader_rolls_a_broken_build_back() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "").await?;
            let _database = use_database(&mut site).await?;
            site.spec["rollout"]["within"] = json!("10m");
            site.values["access"] = json!({ "public": ["metrics", "readyz"] });
            site.install(CHART).await?;
            let _load = site.load().await?;
            site.set_image("v2").await?;
            site.shows(PROGRESSING).await?;

            // Too few failures for an outage, which is rolled back without any wait.
            let faults = json!({ "fail": 0.45 });
            let old = leader(node).await?;
            for (_, ip) in node.pods("shop", CANDIDATE).await? {
                let control = http::client()?.post(format!("http://{ip}:8080/control"));
                control.json(&faults).send().await?.error_for_status()?;
            }
            let begun = Instant::now();
            node.shell(&format!("kubectl -n ombre delete pod {old} --wait=false"))
                .await?;
            site.shows(r#""phase":"Fail"#).await?;
            println!(
                "rolled back {:?} after the leader's pod was deleted",
                begun.elapsed()
            );
            site.serves("v1").await?;
            let history = eventually(LONG, "a controller answers", async || {
                site.ombre("history").await
            })
            .await?;
            println!("{history}");
            ensure!(!history.contains("automatic rollback is disabled"), history);
            ensure!(leader(node).await? != old, "the old pod leads");

            // With several controllers, the command may reach a follower.
            site.set_image("v1").await?;
            site.wait().await?;
            node.shell("kubectl -n shop set env deployment/checkout BUILD=2")
                .await?;
            site.shows(PROGRESSING).await?;
            node.shell(&emergency_rollback()?).await?;
            site.shows("(WHY)").await.map(drop)
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_read_is_lost_to_a_build_that_fails_a_tenth() -> Result<()> {
        Node::run(async |node| {
            let site = Site::start(node, "").await?;
            let read = |user: u32| Ask::get("/orders").header("x-user-id", user.to_string());
            let reads = (0..USERS).map(|user| Shot::new("read", read(user), None));
            let reads = Load::start(site.gateway().await?, CONNECTIONS, PACE, reads.collect())?;
            let _writes = site.load().await?;
            let arguments = r#"{ name: app, image: "checkout:v2", args: [--listen=0.0.0.0:8080, --version=v2, --fail=0.1] }"#;
            let patch = format!("spec: {{ template: {{ spec: {{ containers: [{arguments}] }} }} }}");
            node.shell(&format!("kubectl -n shop patch deployment/checkout -p '{patch}'")).await?;
            site.shows(r#""phase":"FailedBack""#).await?;
            let report = loses_nothing(reads).await?;
            ensure!(report.versions.contains_key("v2"), "{report:?}");
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn status_and_manual_lead_out_of_a_failed_release() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "").await?;
            site.use_tls().await?;
            site.install(CHART).await?;
            let volumes = json!({ "volumes": [{ "name": "key", "secret": { "secretName": "key" } }] });
            let mounts = json!([{ "name": "app", "volumeMounts": [{ "name": "key", "mountPath": "/key" }] }]);
            let mut patch = json!({ "spec": { "template": { "spec": volumes } } });
            patch["spec"]["template"]["spec"]["containers"] = mounts;
            node.shell("kubectl -n shop get deployment/checkout -o jsonpath={.spec.template} >template.json").await?;
            node.shell(&format!("kubectl -n shop patch deployment/checkout -p '{patch}'")).await?;
            let status = site.shows("ContainerCreating (it needs Secret/key").await?;
            let advice = status.split('`').find(|it| it.starts_with("kubectl"));
            let advice = advice.context("no command")?;
            eventually(LONG, "the advice names the cause", async || {
                let events = node.shell(advice).await?;
                ensure!(events.contains(r#"secret "key" not found"#), events);
                Ok(())
            })
            .await?;

            node.shell("kubectl -n shop create secret generic key").await?;
            site.shows(PROGRESSING).await?;
            node.shell(&emergency_rollback()?).await?;
            site.shows("commit a fix or a revert").await?;
            let refusal = node.shell("kubectl -n shop rollout undo deployment/checkout").await;
            ensure!(refusal.is_err(), "the manual says that `rollout undo` is refused");
            node.shell(r#"kubectl -n shop patch deployment/checkout --type=json -p "[{op: replace, path: /spec/template, value: $(cat template.json)}]""#).await?;
            site.wait().await?;
            let events = node.shell("kubectl -n shop describe release checkout").await?;
            ensure!(!events.contains("still run the failed template"), events);
            Ok(())
        })
        .await
    }
}
