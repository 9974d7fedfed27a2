//! Istio's sidecars, subsets and Gateway API.

mod long {
    use std::fs;
    use std::path::PathBuf;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::client::Ask;
    use ombre_tests::kubernetes::{IstioProxy, Workload};
    use ombre_tests::load::{Load, Shot};
    use ombre_tests::network;
    use ombre_tests::release::PACE;
    use serde_json::json;

    use crate::meshes::generated::{CANDIDATE, ISTIO, SERVICE, STABLE, judged, sha256};
    use crate::meshes::real::platform::{ADMIN, ControlPlane, Platform};
    use crate::meshes::recording;

    const SUBSETS: &str = "
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: cart, namespace: shop }
spec:
  hosts: [cart]
  http:
    - { match: [{ name: admin, uri: { prefix: /admin/ } }], route: [{ destination: { host: cart, subset: admin } }] }
    - { route: [{ destination: { host: cart, subset: public } }] }
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: { name: cart, namespace: shop }
spec:
  host: cart
  subsets:
    - { name: admin, labels: { version: admin } }
    - { name: admin-candidate, labels: { version: admin-candidate } }
    - { name: public, labels: { version: public } }
    - { name: public-candidate, labels: { version: public-candidate } }
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: cart, namespace: bank }
spec:
  hosts: [cart]
  http: [{ route: [{ destination: { host: cart } }] }]
";

    fn run_proxy(platform: &mut Platform, proxy: IstioProxy<'_>, token: &str) -> Result<()> {
        let ControlPlane::Istio(istio) = &mut platform.control_plane else {
            anyhow::bail!("another mesh");
        };
        istio.run_proxy(&platform.cluster.cluster, proxy, token)
    }

    #[tokio::test]
    #[ignore = "needs ISTIOD_PATH"]
    async fn proxy_gets_only_a_specifier_that_its_version_has() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let (mut platform, cart) = (Platform::adopted(ISTIO).await?, Ask::get("/cart"));
        let users = platform.served(&cart).await?;
        for (version, expected) in [("1.29.6", [false, true]), ("1.30.0", [true, false])] {
            if let ControlPlane::Istio(istio) = &mut platform.control_plane {
                istio.proxy_version = version;
            }
            platform.run_gateway(&[]).await?;
            ensure!(platform.splits(&cart, [STABLE, CANDIDATE]).await? == users);
            let routes = recording::dump(ADMIN).await?["routes"].to_string();
            let found = ["MatcherClusterSpecifier", "LuaConfig"].map(|kind| routes.contains(kind));
            ensure!(found == expected, "{version}: {routes}");
        }
        Ok(())
    }

    /// M7, M8, M11, M12 and M14.
    #[tokio::test]
    #[ignore = "needs ISTIOD_PATH"]
    async fn sidecar_follows_services_subsets_and_ports_of_its_namespace() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let dir = tempfile::tempdir()?;
        let (access, token) = (
            dir.path().join("access.yaml"),
            "token-of-the-namespace-shop",
        );
        let limited = format!(
            r#"name: shop, role: envoy, services: ["shop.*"], tokens: ["{}"]"#,
            sha256(token)
        );
        fs::write(&access, ombre_tests::access::file(&[&limited]))?;
        let mut platform = Platform::empty(ISTIO, &["--access", &access.to_string_lossy()]).await?;
        for service in [STABLE, CANDIDATE] {
            platform
                .serve(Workload {
                    namespace: "shop",
                    service,
                    ports: &[80, 9090],
                    version: None,
                })
                .await?;
        }
        for version in ["admin", "admin-candidate", "public", "public-candidate"] {
            platform
                .serve(Workload {
                    namespace: "shop",
                    service: "cart",
                    ports: &[80],
                    version: Some(version),
                })
                .await?;
        }
        platform
            .serve(Workload {
                namespace: "bank",
                service: "cart",
                ports: &[80],
                version: None,
            })
            .await?;
        platform.apply_text("subsets", SUBSETS).await?;
        platform
            .apply_all(
                &platform
                    .init_live("out", &["--service", STABLE, "--service", "cart"])
                    .await?,
            )
            .await?;
        run_proxy(&mut platform, IstioProxy::Sidecar("shop"), token)?;
        platform.address = ([127, 0, 0, 1], 80).into();

        for service in [SERVICE, "shop.cart-admin", "shop.cart-public"] {
            platform.set_weight(service, 50).await?;
        }
        platform.condition("bank.cart", "Accepted", "Valid").await?;
        let checkout = Ask::get("/").host(STABLE);
        let users = platform.splits(&checkout, [STABLE, CANDIDATE]).await?;
        platform
            .splits(&Ask::get("/").host(CANDIDATE), [CANDIDATE])
            .await?;
        platform
            .splits(
                &Ask::get("/admin/").host("cart"),
                ["cart-admin", "cart-admin-candidate"],
            )
            .await?;
        platform
            .splits(
                &Ask::get("/").host("cart"),
                ["cart-public", "cart-public-candidate"],
            )
            .await?;
        platform
            .cluster
            .set_ready("shop", "cart-public-candidate", false)
            .await?;
        platform
            .condition("shop.cart-public", "Ready", "NoEndpoints")
            .await?;
        platform
            .splits(&Ask::get("/").host("cart"), ["cart-public"])
            .await?;

        // The ramp is judged by the requests on the second port alone.
        platform.address.set_port(9090);
        ensure!(platform.splits(&checkout, [STABLE, CANDIDATE]).await? == users);
        let shots = (0..200).map(|user| {
            Shot::new(
                "user",
                checkout.clone().header("x-user-id", user.to_string()),
                None,
            )
        });
        let _load = Load::start(platform.address, 4, PACE, shots.collect())?;
        platform.edit_release(SERVICE, judged()).await?;
        platform
            .cluster
            .controller
            .command(SERVICE, json!("follow_policy"))
            .await?;
        platform
            .release("it takes a step", |release| {
                release["share"].as_f64() > Some(50.0)
            })
            .await
            .map(drop)
    }

    /// M8, M9 and M13. `ISTIO_BOOKINFO` is the directory of that sample.
    #[tokio::test]
    #[ignore = "needs ISTIOD_PATH and ISTIO_BOOKINFO"]
    async fn bookinfo_takes_a_canary() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let bookinfo =
            PathBuf::from(std::env::var("ISTIO_BOOKINFO").context("set ISTIO_BOOKINFO")?);
        let (mut platform, options) = (
            Platform::empty(ISTIO, &[]).await?,
            ["--namespace", "default"],
        );
        let pods = [
            ("reviews", Some("v1")),
            ("reviews", Some("v2")),
            ("productpage", None),
            ("productpage-candidate", None),
        ];
        for (service, version) in pods {
            platform
                .serve(Workload {
                    namespace: "default",
                    service,
                    ports: &[9080],
                    version,
                })
                .await?;
        }
        let (token, page) = (
            platform.cluster.controller.token(),
            Ask::get("/productpage"),
        );
        let [rules, split, ingress, gateway_api] = [
            "networking/destination-rule-all",
            "networking/virtual-service-reviews-80-20",
            "networking/bookinfo-gateway",
            "gateway-api/bookinfo-gateway",
        ]
        .map(|name| bookinfo.join(format!("{name}.yaml")));
        for file in [&rules, &split, &ingress] {
            platform.cluster.apply(file).await?;
        }
        platform
            .apply_all(&platform.init(&split, "out", &options)?)
            .await?;
        // That file has no port, so the patch comes from the command in the status.
        let message = platform
            .condition("default.reviews", "Ready", "Drifted")
            .await?;
        platform.fix(&message).await?;
        run_proxy(&mut platform, IstioProxy::Sidecar("default"), &token)?;
        platform.address = ([127, 0, 0, 1], 9080).into();
        platform
            .condition("default.reviews", "Ready", "AtShare")
            .await?;
        let reviews = Ask::get("/").host("reviews");
        platform
            .splits(&reviews, ["reviews-v1", "reviews-v2"])
            .await?;
        platform.set_weight("default.reviews", 100).await?;
        platform.splits(&reviews, ["reviews-v2"]).await?;

        platform
            .apply_all(&platform.init(&ingress, "out", &options)?)
            .await?;
        platform.run_gateway(&[]).await?;
        platform.address.set_port(8080);
        platform.set_weight("default.bookinfo", 50).await?;
        let users = platform
            .splits(&page, ["productpage", "productpage-candidate"])
            .await?;

        platform.cluster.apply(&gateway_api).await?;
        platform
            .apply_all(&platform.init(&gateway_api, "out", &options)?)
            .await?;
        let label = ["gateway.networking.k8s.io/gateway-name", "bookinfo-gateway"];
        let spec = json!({ "selector": { label[0]: label[1] }, "ports": [{ "name": "http", "port": 80, "targetPort": 10080 }] });
        let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "bookinfo-gateway-istio", "namespace": "default" }, "spec": spec });
        platform.apply_text("service", &service.to_string()).await?;
        run_proxy(&mut platform, IstioProxy::Gateway("default", label), &token)?;
        platform.address.set_port(10080);
        ensure!(
            platform
                .splits(&page, ["productpage", "productpage-candidate"])
                .await?
                == users
        );
        platform
            .condition("default.bookinfo", "Routed", "Routed")
            .await
            .map(drop)
    }
}
