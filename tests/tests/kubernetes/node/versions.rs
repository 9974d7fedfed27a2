//! The life of an API version, with a Deployment and a Release for each.

mod long {
    use std::time::{Duration, Instant};

    use anyhow::{Result, ensure};
    use ombre_tests::client::{Ask, ask};
    use ombre_tests::http;
    use ombre_tests::kubernetes::{Kind, Node};
    use ombre_tests::poll::eventually;
    use ombre_tests::release::LONG;
    use ombre_tests::standing::Clients;
    use serde_json::{Value, json};

    use crate::kubernetes::node::site::{CHART, RELEASE_TIMEOUT, Site};

    /// What the pods of API v2 call themselves. Those of API v1 end up with the image `v2`.
    const NEW: &str = "api-v2";
    const OLD: &str = "v2";
    const RATE: u32 = 8;

    struct Api<'n> {
        site: Site<'n>,
        /// They ask for v1 by path, for nothing, for v2 by path, and for v2 by `Accept`.
        clients: [Clients; 4],
    }

    fn requests() -> [Ask; 4] {
        let order = |path| Ask::new("POST", path).body("order");
        [
            order("/api/v1/orders"),
            order("/orders"),
            order("/api/v2/orders"),
            order("/orders").header("accept", "application/vnd.api+v2"),
        ]
    }

    impl<'n> Api<'n> {
        /// Begins with the tutorial's single Release, which hands its routes to a front under load.
        async fn start(node: &'n Node) -> Result<Self> {
            let mut site = Site::start(node, "").await?;
            let gateway = site.gateway().await?;
            let clients = requests().map(|it| Clients::with_patience(gateway, it, RATE, LONG));
            node.shell(
                r#"kubectl apply -f "$OMBRE/deploy/example/checkout-v2.yaml"
                kubectl -n shop rollout status deployment/checkout-v2"#,
            )
            .await?;
            site.spec.as_object_mut().unwrap().remove("routes");
            let api = Self { site, clients };
            api.shows("checkout-v2", "NoFront").await?;
            api.apply_front(json!({})).await?;
            api.shows("api", "NotAMember").await?;
            api.site.apply_release().await?;
            api.reach(["v1", "v1", NEW, NEW]).await?;
            Ok(api)
        }

        async fn apply_front(&self, fields: Value) -> Result<()> {
            let route =
                |name, path| json!({ "name": name, "hosts": ["shop.example.com"], "path": path });
            let mut spec = json!({
                "routes": [route("api", "/api/{version}/{*rest}"), route("all", "/{*rest}")],
                "versions": [
                    { "name": "v1", "release": "checkout" },
                    { "name": "v2", "release": "checkout-v2", "degrade_to": "v1" },
                ],
                "default": "v1",
                "rewrite_version": true,
                "unit": [{ "header": "x-user-id" }],
                "degrade": {},
            });
            for (name, value) in fields.as_object().unwrap() {
                spec[name] = value.clone();
            }
            let metadata = json!({ "name": "api", "namespace": "shop" });
            let release = json!({ "apiVersion": "ombre.dev/v1", "kind": "Release", "metadata": metadata, "spec": spec });
            self.site.node.api.apply(&release).await.map(drop)
        }

        async fn run(&self, script: &str) -> Result<String> {
            let script = script.replace("kubectl", "kubectl -n shop");
            self.site.node.shell(&script).await
        }

        async fn shows(&self, name: &str, text: &str) -> Result<()> {
            eventually(
                RELEASE_TIMEOUT,
                &format!("{name} has `{text}`"),
                async || {
                    let release = self.site.node.api.get(Kind::RELEASE, "shop", name).await?;
                    let status = release["status"].to_string();
                    ensure!(status.contains(text), status);
                    Ok(())
                },
            )
            .await
        }

        /// Waits until these upstreams have answered all requests of three seconds.
        async fn reach(&self, upstreams: [&str; 4]) -> Result<()> {
            eventually(
                RELEASE_TIMEOUT,
                &format!("clients get {upstreams:?}"),
                async || {
                    let since = Instant::now() - Duration::from_secs(3);
                    for (clients, upstream) in self.clients.iter().zip(upstreams) {
                        let all = clients.since(since);
                        let other = all.iter().find(|it| !it.is_ok || !it.is_from(upstream));
                        ensure!(all.len() > RATE as usize && other.is_none(), "{other:?}");
                    }
                    Ok(())
                },
            )
            .await
        }

        fn lost(&self, since: Instant) -> [usize; 4] {
            let lost = |it: &Clients| it.since(since).iter().filter(|it| !it.is_ok).count();
            self.clients.each_ref().map(lost)
        }

        async fn release_both(&self) -> Result<()> {
            self.site.set_image(OLD).await?;
            self.run("kubectl set env deployment/checkout-v2 BUILD=2")
                .await?;
            self.site.wait().await?;
            self.run("ombre wait shop/checkout-v2").await?;
            self.reach([OLD, OLD, NEW, NEW]).await
        }

        async fn release_a_broken_v2(&self) -> Result<()> {
            let begun = Instant::now();
            self.run("kubectl set image deployment/checkout-v2 app=checkout:broken")
                .await?;
            self.shows("checkout-v2", r#""phase":"FailedBack""#).await?;
            self.reach([OLD, OLD, NEW, NEW]).await?;
            let lost = self.lost(begun);
            println!("a broken build has lost {lost:?}");
            ensure!(
                lost[..2] == [0, 0] && !self.run("kubectl events").await?.contains("FailedOver")
            );
            self.run("kubectl set image deployment/checkout-v2 app=checkout:api-v2")
                .await?;
            self.run("ombre wait shop/checkout-v2").await.map(drop)
        }

        async fn fail_over_and_fix(&self) -> Result<()> {
            let (node, begun) = (self.site.node, Instant::now());
            for (_, ip) in node.pods("shop", "app=checkout-v2,track=stable").await? {
                let request = http::client()?.post(format!("http://{ip}:8080/control"));
                request
                    .json(&json!({ "fail": 1.0 }))
                    .send()
                    .await?
                    .error_for_status()?;
            }
            self.reach([OLD; 4]).await?;
            for name in ["api", "checkout-v2"] {
                self.shows(name, "v2 has failed").await?;
            }
            self.run("kubectl set env deployment/checkout-v2 BUILD=fix")
                .await?;
            self.shows("checkout-v2", r#""phase":"Progressing""#)
                .await?;
            let ready = Instant::now();
            self.reach([OLD, OLD, NEW, NEW]).await?;
            let (took, lost) = (ready.elapsed(), self.lost(begun));
            println!("the fix has all users after {took:?}, and the crash has lost {lost:?}");
            ensure!(took < Duration::from_secs(60) && lost[..2] == [0, 0]);

            self.shows("checkout-v2", r#""phase":"Promoted""#).await?;
            let promoted = Instant::now();
            self.run("ombre wait shop/checkout-v2").await?;
            // Requests return to the Deployment only at the end of the release.
            let finished = Instant::now();
            eventually(LONG, "v2 has had more requests", async || {
                ensure!(self.clients[2].since(finished).len() >= 20);
                Ok(())
            })
            .await?;
            let answers = self.clients[2].since(promoted);
            let moved = answers.iter().filter(|it| it.is_from(OLD)).count();
            ensure!(moved == 0, "{moved} requests for v2 have reached v1");
            Ok(())
        }

        async fn retire_v1(&self) -> Result<()> {
            let (begun, gateway) = (Instant::now(), self.site.gateway().await?);
            let [v1, ..] = requests();
            self.apply_front(json!({
                "migrate": { "to": "v2", "weight": 100 },
                "deprecated": { "v1": { "since": "2027-01-01" } },
            }))
            .await?;
            self.reach([OLD, NEW, NEW, NEW]).await?;
            ensure!(ask(gateway, &v1).await?.header("deprecation").is_some());
            ensure!(self.lost(begun) == [0; 4], "{:?}", self.lost(begun));

            self.run("kubectl delete release/checkout deploy/checkout-ombre")
                .await?;
            self.shows("api", "MemberNotFound").await?;
            self.reach([OLD, NEW, NEW, NEW]).await?;
            eventually(LONG, "v1's Deployment is handed back", async || {
                let paused = self
                    .run("kubectl get deploy/checkout -o jsonpath={.spec.paused}")
                    .await?;
                let services = self.run("kubectl get services").await?;
                ensure!(
                    paused.is_empty() && !services.contains("checkout-ombre"),
                    "{paused} {services}"
                );
                Ok(())
            })
            .await?;
            let versions = json!([{ "name": "v2", "release": "checkout-v2" }]);
            let retired = json!({ "versions": versions, "default": "v2", "retired": ["v1"], "rewrite_version": false });
            self.apply_front(retired).await?;
            eventually(LONG, "v1 is gone", async || {
                ensure!(ask(gateway, &v1).await?.status == 410);
                Ok(())
            })
            .await?;
            self.run("kubectl delete deployment/checkout service/checkout")
                .await?;
            self.site.old_pods_are_gone().await?;
            ensure!(self.lost(begun)[1..] == [0; 3], "{:?}", self.lost(begun));
            Ok(())
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn both_versions_are_released_and_v1_is_retired() -> Result<()> {
        Node::run(async |node| {
            let begun = Instant::now();
            let api = Api::start(node).await?;
            api.release_both().await?;
            ensure!(api.lost(begun) == [0; 4], "{:?}", api.lost(begun));
            api.retire_v1().await
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broken_v2_is_rolled_back_and_a_dead_one_fails_over() -> Result<()> {
        Node::run(async |node| {
            let api = Api::start(node).await?;
            api.site.set_image(OLD).await?;
            api.run("kubectl rollout resume deployment/checkout")
                .await?;
            api.release_a_broken_v2().await?;
            api.fail_over_and_fix().await
        })
        .await
    }

    /// The tutorial's form, in which v1's Release is the front.
    #[tokio::test(flavor = "multi_thread")]
    async fn front_with_a_workload_keeps_its_canaries() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "").await?;
            site.helm(CHART).await?;
            let route = json!({ "name": "api", "hosts": ["shop.example.com"], "path": "/api/{version}/{*rest}" });
            site.spec["routes"].as_array_mut().unwrap().push(route);
            site.spec["versions"] = json!([{ "name": "v2", "release": "checkout-v2", "degrade_to": "stable" }]);
            site.apply_release().await?;
            node.shell(r#"kubectl apply -f "$OMBRE/deploy/example/checkout-v2.yaml""#).await?;
            site.wait().await?;
            let gateway = site.gateway().await?;
            let clients = requests().map(|it| Clients::with_patience(gateway, it, RATE, LONG));
            let api = Api { site, clients };
            api.reach(["v1", "v1", NEW, NEW]).await?;
            let begun = Instant::now();
            api.site.set_image(OLD).await?;
            api.site.shows(r#""phase":"Promoted""#).await?;
            let newest = api.clients[0].since(begun);
            ensure!(newest.iter().any(|it| it.is_from(OLD)), "v1's path skips its canary");
            api.site.wait().await?;
            api.reach([OLD, OLD, NEW, NEW]).await?;
            ensure!(api.lost(begun) == [0; 4], "{:?}", api.lost(begun));
            Ok(())
        })
        .await
    }
}
