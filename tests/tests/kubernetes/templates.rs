//! What Helm makes of the chart's values, without a cluster.

use anyhow::{Context, Result};
use ombre_tests::kubernetes::{Tools, chart, run};
use serde_json::{Value, json};

/// What Argo CD needs, and what the cases change.
const BASE: &str = "tls.insecure=true,envoyToken.existingSecret=token,\
    envoyToken.hash=sha256:20cac7992dc450e1add27c253fbf69313802a69feedee5e0a8eebb3f53b1c851";
const TLS: &str = "tls.insecure=false,tls.existingSecret=certificate";
const SEVERAL: &str = "replicas=3,postgresql.url=postgres://ombre@db/ombre";
const GATEWAY: &str = "gateway.enabled=true,gateway.defaultCluster.dns=web.shop.svc:80";

async fn helm(command: &[&str], values: &str) -> Result<String> {
    let home = tempfile::tempdir()?;
    let mut helm = Tools::find(home.path())?.helm(command);
    helm.arg(chart()).args(["--set", BASE, "--set", values]);
    run(helm).await
}

async fn render(values: &str) -> Result<Vec<Value>> {
    let text = helm(&["template", "ombre"], values).await?;
    Ok(serde_saphyr::from_multiple(&text)?)
}

/// The object that is named as `KIND/NAME`.
fn find<'o>(objects: &'o [Value], name: &str) -> Option<&'o Value> {
    let (kind, name) = name.split_once('/')?;
    let mut objects = objects.iter();
    objects.find(|it| it["kind"] == kind && it["metadata"]["name"] == name)
}

#[tokio::test]
async fn chart_passes_lint_and_has_this_version() -> Result<()> {
    helm(&["lint", "--strict"], &[TLS, SEVERAL, GATEWAY].join(",")).await?;
    let text = std::fs::read_to_string(chart().join("Chart.yaml"))?;
    let about: Value = serde_saphyr::from_str(&text)?;
    assert_eq!(about["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(about["appVersion"], env!("CARGO_PKG_VERSION"));
    Ok(())
}

#[tokio::test]
async fn values_shape_the_objects() -> Result<()> {
    let istio = format!("{TLS},proxy=istio,tls.insecureDelivery=true");
    let public = "serviceMonitor.enabled=true,access.public={metrics,readyz}";
    let (_, hash) = BASE.rsplit_once('=').context("no hash")?;
    let token = format!("serviceMonitor.token.existingSecret=own,serviceMonitor.token.hash={hash}");
    let monitored = format!("{TLS},serviceMonitor.enabled=true,{token}");
    let (claim, none) = ("PersistentVolumeClaim/ombre", Value::Null);
    let mesh_ports = json!([
        { "name": "https-api", "port": 8600, "targetPort": "api" },
        { "name": "http-delivery", "port": 8601, "targetPort": "delivery" },
    ]);
    #[rustfmt::skip]
    let cases = [
        ("", "Deployment/ombre", "/spec/strategy/type", json!("Recreate")),
        ("", "Deployment/ombre", "/spec/template/spec/containers/0/image", json!(concat!("ombre:", env!("CARGO_PKG_VERSION")))),
        ("", claim, "/metadata/annotations/helm.sh~1resource-policy", json!("keep")),
        ("", "Service/ombre", "/spec/ports/2", json!({ "name": "grpc-xds", "port": 18000, "targetPort": "xds" })),
        ("", "Secret/ombre-envoy", "", none.clone()),
        ("", "PodDisruptionBudget/ombre", "", none.clone()),
        ("persistence.existingClaim=own", claim, "", none.clone()),
        (SEVERAL, claim, "", none.clone()),
        (SEVERAL, "Deployment/ombre", "/spec/strategy/type", json!("RollingUpdate")),
        (SEVERAL, "PodDisruptionBudget/ombre", "/spec/maxUnavailable", json!(1)),
        (&istio, "Service/ombre", "/spec/ports", mesh_ports),
        (&monitored, "ServiceMonitor/ombre", "/spec/endpoints/0/port", json!("https-api")),
        (&monitored, "ServiceMonitor/ombre", "/spec/endpoints/0/honorLabels", json!(true)),
        (&monitored, "ServiceMonitor/ombre", "/spec/endpoints/0/authorization/credentials/name", json!("own")),
        (public, "ServiceMonitor/ombre", "/spec/endpoints/0", json!({ "port": "http-api", "path": "/metrics", "honorLabels": true })),
        (&monitored, "ServiceMonitor/ombre", "/spec/endpoints/0/tlsConfig/serverName", json!("ombre.default.svc")),
        (GATEWAY, "Service/ombre-gateway", "/spec/selector/app.kubernetes.io~1component", json!("gateway")),
    ];
    for (values, name, pointer, expected) in cases {
        let objects = render(values).await?;
        let found = find(&objects, name).and_then(|object| object.pointer(pointer));
        assert_eq!(found.unwrap_or(&none), &expected, "{values}: {name}");
    }
    Ok(())
}

#[tokio::test]
async fn gateway_with_a_sidecar_keeps_its_services() -> Result<()> {
    let sidecar = r"gateway.podLabels.istio\.io/rev=stable";
    for (values, uses_services) in [
        ("gateway.balance=", false),
        ("gateway.balance=services", true),
        (sidecar, true),
        (r"gateway.podLabels.istio\.io/dataplane-mode=ambient", true),
        (r"gateway.podLabels.istio\.io/dataplane-mode=none", false),
        (&format!("{sidecar},gateway.balance=pods"), false),
    ] {
        let objects = render(&format!("{GATEWAY},{values}")).await?;
        let config = find(&objects, "ConfigMap/ombre").context("no ConfigMap")?;
        let settings = config["data"]["kubernetes.yaml"].to_string();
        // The controller of an earlier image refuses the key, so the default is left out.
        assert_eq!(settings.contains("balance"), uses_services, "{values}");
    }
    Ok(())
}

#[tokio::test]
async fn only_an_internal_gateway_keeps_the_forwarded_scheme() -> Result<()> {
    for (values, keeps) in [
        ("gateway.service.type=ClusterIP", true),
        ("gateway.service.type=LoadBalancer", false),
        (
            "gateway.listener.tls.cert=a,gateway.listener.tls.key=b",
            false,
        ),
        ("gateway.listener.behind_proxy=false", false),
    ] {
        let objects = render(&format!("{GATEWAY},{values}")).await?;
        let policies = find(&objects, "ConfigMap/ombre-policies").context("no ConfigMap")?;
        let policy = policies["data"]["gateway.yaml"].to_string();
        assert_eq!(policy.contains("behind_proxy: true"), keeps, "{values}");
    }
    Ok(())
}

#[tokio::test]
async fn only_settings_restart_the_controller() -> Result<()> {
    let template = async |values| {
        let objects = render(values).await?;
        let deployment = find(&objects, "Deployment/ombre").context("no Deployment")?;
        anyhow::Ok(deployment["spec"]["template"].clone())
    };
    let before = template("").await?;
    assert_eq!(before, template("access.principals[0].name=ann").await?);
    assert_ne!(before, template("namespaces.shop.guardrails=true").await?);
    Ok(())
}

#[tokio::test]
async fn refused_values_name_the_fix() -> Result<()> {
    #[rustfmt::skip]
    let cases = [
        ("tls.insecure=false", "set tls.existingSecret to a TLS Secret for ombre.default.svc"),
        ("tls.existingSecret=certificate", "exclude each other"),
        (&format!("{TLS},proxy=istio"), "set tls.insecureDelivery=true"),
        ("replicas=2", "set postgresql.url, or replicas=1"),
        ("postgresql.passwordSecret=db", "no address: set postgresql.url"),
        ("postgresql.url=postgres://ombre:word@db/ombre", "set postgresql.passwordSecret"),
        ("envoyToken.hash=", "`ombre token create"),
        ("envoyToken.hash=,envoyToken.existingSecret=", "each rendering would make a new token"),
        ("envoyToken.hash=ombre_123", "/envoyToken/hash"),
        ("access.principals[0].name=envoy", "choose another name in access.principals"),
        ("serviceMonitor.enabled=true", "set serviceMonitor.token.existingSecret"),
        ("gateway.enabled=true", "set gateway.defaultCluster.dns"),
        (&format!("{GATEWAY},proxy=envoy-gateway"), "set proxy=gateway"),
        (&format!(r"{GATEWAY},policies.gateway\.yaml=a"), "choose another name in policies"),
        ("proxy=nginx", "'envoy-gateway'"),
        ("namespaces.shop.host=shop.example.com", "'host' not allowed"),
    ];
    for (values, fix) in cases {
        let message = render(values).await.expect_err(values).to_string();
        assert!(message.contains(fix), "{values}: {message}");
    }
    Ok(())
}

#[tokio::test]
async fn post_renderer_adopts_each_rendering_of_a_chart() -> Result<()> {
    const TEMPLATE: &str = "helm template web ./web -n shop --set httpRoute.enabled=true";
    for mesh in ["envoy-gateway", "istio"] {
        let home = tempfile::tempdir()?;
        let tools = Tools::find(home.path())?;
        let init = format!(
            "{TEMPLATE} | ombre init --for {mesh} - --namespace shop --out ombre --filter-url oci://example.com/filter"
        );
        let printed = run(tools.shell(&format!("helm create web; {init}; {init}"))?).await?;
        assert!(printed.contains("--post-renderer ombre-shop"), "{printed}");
        let rendered = async |values: &str| {
            let script = format!(
                "HELM_PLUGINS=ombre {TEMPLATE} --post-renderer ombre-shop --set '{values}'"
            );
            anyhow::Ok(serde_saphyr::from_multiple::<Value>(
                &run(tools.shell(&script)?).await?,
            )?)
        };
        let first = rendered("image.tag=1").await?;
        let second = rendered("httpRoute.rules[0].matches[0].path.value=/new").await?;
        let plain: Vec<Value> = serde_saphyr::from_multiple(&run(tools.shell(TEMPLATE)?).await?)?;
        assert_eq!(second.len(), plain.len() + 1);
        assert_eq!(
            find(&second, "Deployment/web"),
            find(&plain, "Deployment/web")
        );
        let revision =
            |objects| find(objects, "Release/web").unwrap()["spec"]["workload"]["revision"].clone();
        assert_ne!(revision(&first), revision(&second));
        for rule in find(&second, "HTTPRoute/web").unwrap()["spec"]["rules"]
            .as_array()
            .unwrap()
        {
            assert!(
                rule["name"].is_string() && rule["matches"][0]["path"]["value"] == "/new",
                "{rule}"
            );
        }
        // Istio's patch is applied apart from the chart.
        assert_eq!(rendered("httpRoute.rules[0].matches[0].path.value=/a,httpRoute.rules[1].matches[0].path.value=/b").await.is_err(), mesh == "istio");
    }
    Ok(())
}
