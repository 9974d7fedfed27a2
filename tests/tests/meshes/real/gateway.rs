//! Envoy Gateway, on a platform that has settings and policies of its own.

mod long {
    use std::path::PathBuf;
    use std::sync::atomic::Ordering;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::client::{Ask, ask};
    use ombre_tests::kubernetes::{EnvoyGateway, Kind, Workload};
    use ombre_tests::network;
    use ombre_tests::poll::eventually;
    use ombre_tests::release::LONG;
    use serde_json::{Value, json};

    use crate::meshes::generated::{CANDIDATE, GATEWAY, SERVICE, STABLE, example};
    use crate::meshes::real::platform::{ADMIN, Platform};
    use crate::meshes::recording;

    const ROUTE_POLICY: &str = "
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyExtensionPolicy
metadata: { name: own, namespace: shop }
spec:
  targetRefs: [{ group: gateway.networking.k8s.io, kind: HTTPRoute, name: checkout }]
  lua: [{ type: Inline, inline: 'function envoy_on_response(r) r:headers():add(\"x-own\", \"yes\") end' }]
";

    /// M3: everything that the GatewayClass sets is still there.
    async fn has_its_settings(platform: &mut Platform) -> Result<()> {
        platform
            .run_gateway(&["REGION", "collector", "ombre_controller", "\"replicas\":3"])
            .await?;
        platform
            .splits(&Ask::get("/cart"), [STABLE, CANDIDATE])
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
        EnvoyGateway::written(&platform.cluster.cluster, Kind::SERVICE, is_internal)
            .await
            .map(drop)
    }

    /// M15: waits until so many guests pass the SecurityPolicy of `api`, without the secret and with it.
    async fn guests_pass(platform: &Platform, expected: usize) -> Result<()> {
        let twin = r#"jsonpath={.spec.rules[?(@.name=="api-ombre-candidate")].matches[0].headers[-1].value}{.spec.rules[?(@.name=="api-twin-2")].matches[0].headers[-1].value}"#;
        let forged = platform
            .kubectl(&format!("get httproute checkout -n shop -o {twin}"))
            .await?;
        ensure!(forged.contains(CANDIDATE), "{forged}");
        let guest = Ask::get("/api/orders").header("x-role", "guest");
        eventually(LONG, "the policy is in effect", async || {
            for request in [
                guest.clone(),
                guest.clone().header("x-ombre-route", &forged),
            ] {
                let passed = platform.served(&request).await?.len();
                ensure!(passed == expected, "{passed} pass");
            }
            Ok(())
        })
        .await
    }

    #[tokio::test]
    #[ignore = "needs ENVOY_GATEWAY_PATH"]
    async fn platform_keeps_its_settings_and_rules_keep_their_policies() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let mut platform = Platform::adopted(GATEWAY).await?;
        has_its_settings(&mut platform).await?;
        platform
            .cluster
            .apply(&example("envoy-gateway-rule-policies"))
            .await?;
        guests_pass(&platform, 0).await?;
        eventually(LONG, "M5: the limit is in effect", async || {
            ensure!(
                recording::dump(ADMIN).await?["routes"]
                    .to_string()
                    .contains("x-export")
            );
            Ok(())
        })
        .await?;
        let exports = platform
            .served(&Ask::get("/api/orders").header("x-export", "yes"))
            .await?;
        ensure!(exports.len() == 5, "M5: {exports:?}");
        let answer = ask(
            platform.address,
            &Ask::get("/cart").header("x-internal", "1"),
        )
        .await?;
        ensure!(
            answer.header("x-stamp") == Some("edge")
                && answer.echo()?.header("x-internal").is_none(),
            "M4: {}",
            answer.seen()
        );
        let again = platform.init_live("again", &[]).await?;
        ensure!(again["written"] == json!([]), "{again:#}");

        platform.apply_text("own", ROUTE_POLICY).await?;
        let message = platform.condition(SERVICE, "Ready", "Drifted").await?;
        ensure!(message.contains("displaces the filter"), "{message}");
        platform.splits(&Ask::get("/cart"), [STABLE]).await?;
        platform.fix(&message).await?;
        platform
            .splits(&Ask::get("/cart"), [STABLE, CANDIDATE])
            .await?;
        ensure!(
            ask(platform.address, &Ask::get("/cart"))
                .await?
                .header("x-own")
                == Some("yes")
        );

        platform.condition(SERVICE, "Routed", "Routed").await?;
        let patch = json!({ "spec": { "filterOrder": null } });
        platform
            .kubectl(&format!(
                "patch envoyproxy internal -n edge --type=merge -p {patch}"
            ))
            .await?;
        let message = platform.condition(SERVICE, "Ready", "Drifted").await?;
        ensure!(message.contains("twins bypass the policies"), "{message}");
        platform.fix(&message).await?;
        platform.condition(SERVICE, "Routed", "Routed").await?;
        guests_pass(&platform, 0).await?;

        // M16
        platform.has_filter.store(false, Ordering::Relaxed);
        platform.restart_control_plane()?;
        let message = platform.condition(SERVICE, "Ready", "NoProxy").await?;
        ensure!(message.contains("download the filter"), "{message}");
        let (status, text) = platform
            .cluster
            .controller
            .command(SERVICE, json!({ "set_weight": 60 }))
            .await?;
        ensure!(status == 409, "{text}");
        Ok(())
    }

    /// M9, M13 and M14: the Service also has a port for gRPC, whose route has no host names.
    #[tokio::test]
    #[ignore = "needs ENVOY_GATEWAY_PATH and ENVOY_GATEWAY_QUICKSTART"]
    async fn quickstart_and_a_grpc_route_take_one_canary() -> Result<()> {
        if !network::is_own()? {
            return Ok(());
        }
        let quickstart = PathBuf::from(
            std::env::var("ENVOY_GATEWAY_QUICKSTART").context("set ENVOY_GATEWAY_QUICKSTART")?,
        );
        let mut platform = Platform::empty(GATEWAY, &[]).await?;
        platform.cluster.apply(&quickstart).await?;
        platform
            .apply_all(&platform.init(&quickstart, "out", &["--namespace", "default"])?)
            .await?;
        let ports = json!({ "spec": { "ports": [{ "name": "http-3000", "port": 3000 }, { "name": "http-9090", "port": 9090 }] } });
        platform
            .cluster
            .cluster
            .api
            .patch(Kind::SERVICE, "default", "backend", &ports)
            .await?;
        for service in ["backend", "backend-candidate"] {
            platform
                .serve(Workload {
                    namespace: "default",
                    service,
                    ports: &[3000, 9090],
                    version: None,
                })
                .await?;
        }
        platform.run_gateway(&["ombre_controller"]).await?;
        platform.set_weight("default.backend", 50).await?;
        let users = platform
            .splits(
                &Ask::get("/get").host("www.example.com"),
                ["backend", "backend-candidate"],
            )
            .await?;

        let rule = json!({ "matches": [{ "method": { "service": "shop.Cart" } }], "backendRefs": [{ "name": "backend", "port": 9090 }] });
        let route = json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "GRPCRoute", "metadata": { "name": "backend", "namespace": "default" },
            "spec": { "parentRefs": [{ "name": "eg" }], "rules": [rule] },
        });
        platform.apply_text("grpc", &route.to_string()).await?;
        platform
            .fix(
                &platform
                    .condition("default.backend", "Ready", "Drifted")
                    .await?,
            )
            .await?;
        let call = Ask::new("POST", "/shop.Cart/Get").host("rpc.example.com");
        ensure!(
            platform
                .splits(&call, ["backend", "backend-candidate"])
                .await?
                == users
        );
        platform
            .condition("default.backend", "Ready", "AtShare")
            .await
            .map(drop)
    }
}
