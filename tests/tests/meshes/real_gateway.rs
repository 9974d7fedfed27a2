//! `ombre init` under the real Envoy Gateway, on a platform that has settings and policies of its own.

mod long {
    use std::fs;
    use std::future::IntoFuture;
    use std::path::Path;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::client::{Ask, ask};
    use ombre_tests::controller::{Controller, Settings};
    use ombre_tests::kubernetes::{EnvoyGateway, Kind};
    use ombre_tests::poll::eventually;
    use ombre_tests::process::Group;
    use ombre_tests::release::LONG;
    use ombre_tests::upstream::Upstream;
    use ombre_tests::{binaries, network};
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use crate::meshes::generated::{GATEWAY, example, init, policy_of};
    use crate::meshes::world::{BETA, CANDIDATE, SERVICE, STABLE};

    const FILTER: [&str; 2] = ["--filter-url", "http://127.0.0.1:8700/ombre.wasm"];
    const KINDS: &str = "gatewayclass,gateway,envoyproxy,clienttrafficpolicy,envoyextensionpolicy";
    const USERS: usize = 30;

    struct Platform {
        gateway: EnvoyGateway,
        controller: Option<Controller>,
        _upstreams: Vec<Upstream>,
    }

    impl Platform {
        async fn start() -> Result<Self> {
            let (gateway, mut upstreams) = (EnvoyGateway::start().await?, Vec::new());
            for (name, host) in [(STABLE, 1), (CANDIDATE, 2), (BETA, 3)] {
                upstreams.push(gateway.serve("shop", name, host).await?);
            }
            gateway.cluster.api.namespace("edge").await?;
            let code = fs::read(binaries::wasm()?)?;
            let server = axum::Router::new().fallback(async move || code);
            tokio::spawn(
                axum::serve(TcpListener::bind("127.0.0.1:8700").await?, server).into_future(),
            );
            let platform = Self {
                gateway,
                controller: None,
                _upstreams: upstreams,
            };
            for name in [
                "envoy-gateway-platform",
                GATEWAY,
                "envoy-gateway-rule-policies",
            ] {
                platform.apply(&example(name)).await?;
            }
            Ok(platform)
        }

        async fn kubectl(&self, line: &str) -> Result<String> {
            self.gateway
                .cluster
                .kubectl(&Vec::from_iter(line.split(' ')))
                .await
        }

        async fn apply(&self, file: &Path) -> Result<()> {
            self.kubectl(&format!("apply --validate=strict -f {}", file.display()))
                .await
                .map(drop)
        }

        /// Runs `init` on these live objects, and applies what it writes. The controller takes the Release, at 50 %.
        async fn init(&mut self, kinds: &str, name: &str) -> Result<Value> {
            let out = self.gateway.cluster.dir().join(name);
            let live = out.with_extension("yaml");
            fs::write(
                &live,
                self.kubectl(&format!("get {kinds} -A -o yaml")).await?,
            )?;
            let answer = init(GATEWAY, &live, &out, &FILTER)?;
            for file in answer["written"].as_array().into_iter().flatten() {
                let path = Path::new(file.as_str().context("no path")?);
                if *file == answer["release"] {
                    self.start_controller(path).await?;
                } else {
                    self.apply(path).await?;
                }
            }
            Ok(answer)
        }

        async fn start_controller(&mut self, release: &Path) -> Result<()> {
            let dir = release.parent().context("no directory")?;
            let release = serde_saphyr::from_str(&fs::read_to_string(release)?)?;
            fs::write(dir.join("policy.yaml"), policy_of(GATEWAY, &release)?)?;
            let controller = self.controller.insert(Controller::start(Settings {
                program: None,
                policy: dir.join("policy.yaml"),
                dir: dir.to_owned(),
                envoy_admin: String::new(),
                arguments: vec!["--delivery-listen=127.0.0.1:8601".to_owned()],
                environment: Vec::new(),
                group: Group::Shared,
            })?);
            controller.healthy().await?;
            eventually(LONG, "the share is set", async || {
                let (status, text) = controller
                    .command(SERVICE, json!({ "set_weight": 50 }))
                    .await?;
                ensure!(status == 200, "{text}");
                Ok(())
            })
            .await
        }

        /// Starts a proxy once the Deployment has this many replicas and these texts, and waits until both versions serve.
        async fn roll_out(&mut self, replicas: Option<u64>, texts: &[&str]) -> Result<()> {
            let deployment = self.gateway.written(Kind::DEPLOYMENT, |deployment| {
                let text = deployment.to_string();
                ensure!(
                    replicas.is_none_or(|count| deployment["spec"]["replicas"] == count),
                    "{text}"
                );
                ensure!(texts.iter().all(|part| text.contains(part)), "{text}");
                Ok(())
            });
            let deployment = deployment.await?;
            let token = self.controller.as_ref().context("no controller")?.token();
            self.gateway.run_proxy(&deployment, &token).await?;
            eventually(LONG, "both versions serve", async || {
                let served = served(&Ask::get("/api/orders")).await?;
                ensure!(
                    [STABLE, CANDIDATE]
                        .iter()
                        .all(|name| served.contains(&(*name).to_owned())),
                    "{served:?}"
                );
                Ok(())
            })
            .await
            .with_context(|| self.gateway.logs())
        }

        /// M3: everything that the GatewayClass sets is still there.
        async fn has_its_settings(&mut self) -> Result<()> {
            self.roll_out(Some(3), &["REGION", "collector", "ombre_controller"])
                .await?;
            let is_internal = |service: &Value| {
                ensure!(
                    service["metadata"]["annotations"]
                        .to_string()
                        .contains("Internal"),
                    "{service}"
                );
                Ok(())
            };
            self.gateway
                .written(Kind::SERVICE, is_internal)
                .await
                .map(drop)
        }

        /// The numbers of guests that pass the SecurityPolicy of `api`: without the secret, and with it.
        async fn guests(&self) -> Result<[usize; 2]> {
            let twin = "jsonpath={.spec.rules[-1].matches[0].headers[-1].value}";
            let forged = self
                .kubectl(&format!("get httproute checkout -n shop -o {twin}"))
                .await?;
            ensure!(forged.contains(CANDIDATE), "{forged}");
            let guest = Ask::get("/api/orders").header("x-role", "guest");
            let knowing = guest.clone().header("x-ombre-route", forged);
            Ok([served(&guest).await?.len(), served(&knowing).await?.len()])
        }
    }

    /// The Services that answer the users' requests. Refused ones are left out.
    async fn served(request: &Ask) -> Result<Vec<String>> {
        let mut services = Vec::new();
        for user in 0..USERS {
            let request = request
                .clone()
                .host("shop.example.com")
                .header("x-user-id", user.to_string());
            let answer = ask(EnvoyGateway::TRAFFIC, &request).await?;
            if ![403, 429].contains(&answer.status) {
                services.push(answer.echo()?.version);
            }
        }
        Ok(services)
    }

    #[tokio::test]
    #[ignore = "needs ENVOY_GATEWAY_PATH and ENVOY_GATEWAY_CRDS"]
    async fn platform_keeps_its_settings_and_rules_keep_their_policies() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let mut platform = Platform::start().await?;
        platform
            .init(&format!("{KINDS},httproute"), "adopted")
            .await?;
        platform.has_its_settings().await?;
        ensure!(platform.guests().await? == [0, 0], "M15");
        let exports = served(&Ask::get("/api/orders").header("x-export", "yes")).await?;
        ensure!(exports.len() == 5, "M5: {exports:?}");
        let internal = Ask::get("/cart")
            .host("shop.example.com")
            .header("x-internal", "1");
        let answer = ask(EnvoyGateway::TRAFFIC, &internal).await?;
        ensure!(
            answer.header("x-stamp") == Some("edge"),
            "M4: {}",
            answer.seen()
        );
        ensure!(
            answer.echo()?.header("x-internal").is_none(),
            "{}",
            answer.seen()
        );
        let again = platform.init(KINDS, "again").await?;
        ensure!(again["written"] == json!([]), "{again:#}");
        Ok(())
    }

    #[tokio::test]
    #[ignore = "needs ENVOY_GATEWAY_PATH and ENVOY_GATEWAY_CRDS"]
    async fn objects_of_43b4065_work_and_are_repaired() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let mut platform = Platform::start().await?;
        let (released, out) = (
            example("envoy-gateway-43b4065"),
            platform.gateway.cluster.dir().join("released"),
        );
        init(
            GATEWAY,
            &example(GATEWAY),
            &out,
            &["--plugin", &released.to_string_lossy()],
        )?;
        platform
            .kubectl("delete envoyextensionpolicy,clienttrafficpolicy -n edge --all")
            .await?;
        platform.apply(&released).await?;
        platform
            .apply(&out.join("shop.checkout.route.yaml"))
            .await?;
        let own =
            json!({ "group": "gateway.envoyproxy.io", "kind": "EnvoyProxy", "name": "ombre" });
        let patch = json!({ "spec": { "infrastructure": { "parametersRef": own } } });
        platform
            .kubectl(&format!(
                "patch gateway public -n edge --type=merge -p {patch}"
            ))
            .await?;
        platform
            .start_controller(&out.join("shop.checkout.release.yaml"))
            .await?;
        platform.roll_out(None, &["ombre_controller"]).await?;
        ensure!(
            platform.guests().await? == [USERS; 2],
            "the twins were safe already"
        );

        platform.init(KINDS, "repaired").await?;
        platform.has_its_settings().await?;
        eventually(LONG, "no guest passes", async || {
            let guests = platform.guests().await?;
            ensure!(guests == [0, 0], "{guests:?}");
            Ok(())
        })
        .await
    }
}
