//! The chart in a real API server, and its pods as local processes.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{self, Ask};
use ombre_tests::kubernetes::{
    Cluster, ControllerPod, Installation, Kind, NAMESPACE, Options, Pod, Probe, run,
};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::upstream::Upstream;
use ombre_tests::{access, http};
use serde_json::{Value, json};

async fn upstream(version: &str) -> Result<Upstream> {
    Upstream::start(version, "127.0.0.1:0".parse()?).await
}

fn gateway(backend: &Upstream) -> Value {
    json!({ "enabled": true, "concurrency": 1, "defaultCluster": { "endpoints": [backend.address()] } })
}

async fn serves(gateway: &Pod, version: &str) -> Result<()> {
    let address = gateway.address("http")?;
    eventually(SOON, &format!("{version} answers"), async || {
        let seen = client::ask(address, &Ask::get("/")).await?.echo()?.version;
        ensure!(seen == version, "{seen} does");
        Ok(())
    })
    .await
}

/// Creates a pod of each Deployment in a namespace that enforces the Pod Security Standard `restricted`.
async fn pods_are_restricted(cluster: &Cluster) -> Result<()> {
    let api = &cluster.api;
    let label = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
    let patch = json!({ "metadata": { "labels": label } });
    api.patch(Kind::NAMESPACE, "", NAMESPACE, &patch).await?;
    for name in ["ombre", "ombre-gateway"] {
        let deployment = api.get(Kind::DEPLOYMENT, NAMESPACE, name).await?;
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": { "generateName": name, "namespace": NAMESPACE },
            "spec": deployment["spec"]["template"]["spec"],
        });
        let context = &pod["spec"]["containers"][0]["securityContext"];
        assert_eq!(context["readOnlyRootFilesystem"], true, "{name}");
        let mut as_root = pod.clone();
        as_root["spec"]["securityContext"].take();
        eventually(SOON, "the namespace refuses root", async || {
            let refusal = api.create(&as_root).await.err().context("it does not")?;
            ensure!(refusal.to_string().contains("PodSecurity"), refusal);
            Ok(())
        })
        .await?;
        api.create(&pod.take()).await?;
    }
    Ok(())
}

/// What the API server lets a token do in the namespace `shop`, as `RESOURCE VERB`.
async fn rights(cluster: &Cluster, token: &str) -> Result<BTreeSet<String>> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectRulesReview", "spec": { "namespace": "shop" },
    });
    let review = cluster.api.with_token(token).create(&review).await?;
    let mut rights = BTreeSet::new();
    for rule in review["status"]["resourceRules"].as_array().unwrap() {
        let words = |field| serde_json::from_value::<Vec<String>>(rule[field].clone());
        for resource in words("resources")? {
            rights.extend(words("verbs")?.iter().map(|it| format!("{resource} {it}")));
        }
    }
    // Every account may ask about itself.
    rights.retain(|right| !right.starts_with("selfsubject"));
    Ok(rights)
}

async fn has_rights(cluster: &Cluster, token: &str, expected: &[(&str, &str)]) -> Result<()> {
    let pairs = expected.iter().flat_map(|(resource, verbs)| {
        verbs
            .split(' ')
            .map(move |verb| format!("{resource} {verb}"))
    });
    let expected: BTreeSet<_> = pairs.collect();
    eventually(SOON, &format!("the rights are {expected:?}"), async || {
        let rights = rights(cluster, token).await?;
        ensure!(rights == expected, "they are {rights:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn controller_feeds_the_gateway_over_upgrades() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let (old, new) = (upstream("old").await?, upstream("new").await?);
    let mut values = json!({
        "tls": { "existingSecret": "ombre-tls", "insecureDelivery": true }, "gateway": gateway(&old),
    });
    let mut installation = Installation::install(&cluster, &values).await?;
    let mut controller = installation.start_controller(&cluster, 0).await?;
    controller.pod.probe(Probe::Startup).await?;
    controller.pod.probe(Probe::Liveness).await?;
    let envoy = installation.start_gateway(&cluster).await?;
    serves(&envoy, "old").await?;
    let listed = run(controller.cli(&["envoys"])?).await?;
    assert!(listed.contains("ombre-gateway-0"), "{listed}");

    // A running controller follows its policy and access files.
    let token = installation.envoy_token(&cluster).await?;
    let principals: Value = serde_saphyr::from_str(&access::file(&[]))?;
    values["access"] = json!({ "principals": principals["principals"] });
    values["gateway"] = gateway(&new);
    installation.upgrade(&cluster, &values).await?;
    controller.pod.sync_volumes().await?;
    serves(&envoy, "new").await?;
    eventually(SOON, "the new principal has access", async || {
        run(controller.cli_as(&access::token(cluster.dir()), &["history"])?).await
    })
    .await?;

    // A new pod has the state of the old one, and takes the token that Envoys have.
    run(controller.cli(&["blackout", "--for", "1h", "--reason", "old pod"])?).await?;
    controller.pod.process().terminate(SOON).await?;
    let controller = installation.start_controller(&cluster, 0).await?;
    let audit = controller.json("/v1/audit").await?.to_string();
    assert!(audit.contains("old pod"), "{audit}");
    assert_eq!(installation.envoy_token(&cluster).await?, token);
    delivers(&controller, &token).await
}

async fn delivers(controller: &ControllerPod, token: &str) -> Result<()> {
    let address = controller.pod.address("delivery")?;
    let url = format!("http://{address}/v1/delivery/policy");
    for (token, status) in [("ombre_wrong", 401), (token, 200)] {
        let poll = http::client()?.post(&url).bearer_auth(token);
        let answer = poll.json(&json!({ "after": 0 })).send().await?;
        assert_eq!(answer.status(), status);
    }
    Ok(())
}

mod long {
    use ombre_tests::postgres::Postgres;
    use ombre_tests::test_ca::TestCa;

    use super::*;

    async fn leads(controller: &ControllerPod) -> Result<bool> {
        let (_, metrics) = controller.text("/metrics").await?;
        Ok(metrics.lines().any(|line| line == "ombre_standby 0"))
    }

    #[tokio::test]
    async fn several_controllers_share_a_database() -> Result<()> {
        let ca = TestCa::new()?;
        let database = Postgres::over_tls(&ca, "sesame")?;
        let cluster = Cluster::start(Options::default()).await?;
        cluster.api.namespace(NAMESPACE).await?;
        let token = access::token(cluster.dir());
        let file: Value = serde_saphyr::from_str(&access::file(&[]))?;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "own", "namespace": NAMESPACE },
            "stringData": { "word": "sesame", "ca.crt": ca.pem(), "token": token },
        });
        cluster.api.apply(&secret).await?;
        let (old, new) = (upstream("old").await?, upstream("new").await?);
        let mut values = json!({
            "tls": { "insecure": true }, "replicas": 2, "gateway": gateway(&old),
            "envoyToken": { "existingSecret": "own", "hash": file["principals"][0]["tokens"][0] },
            "postgresql": { "url": database.url(), "passwordSecret": "own", "passwordKey": "word", "caSecret": "own" },
        });
        let mut installation = Installation::install(&cluster, &values).await?;
        let leader = installation.start_controller(&cluster, 1).await?;
        eventually(SOON, "the first one leads", async || {
            leads(&leader).await?.then_some(()).context("it follows")
        })
        .await?;
        let follower = installation.start_controller(&cluster, 0).await?;
        let envoy = installation.start_gateway(&cluster).await?;
        serves(&envoy, "old").await?;
        assert!(!leads(&follower).await?);
        delivers(&follower, &token).await?;

        drop(leader);
        values["gateway"] = gateway(&new);
        installation.upgrade(&cluster, &values).await?;
        follower.pod.sync_volumes().await?;
        serves(&envoy, "new").await?;
        assert!(leads(&follower).await?);
        Ok(())
    }

    #[tokio::test]
    async fn pods_and_roles_have_the_least_rights() -> Result<()> {
        let cluster = Cluster::start(Options::default()).await?;
        let values = json!({
            "tls": { "existingSecret": "ombre-tls" }, "replicas": 2,
            "postgresql": { "url": "postgres://ombre@db/ombre", "passwordSecret": "db", "caSecret": "db" },
            "gateway": { "enabled": true, "defaultCluster": { "dns": "web.shop.svc:80" } },
        });
        let installation = Installation::install(&cluster, &values).await?;
        pods_are_restricted(&cluster).await?;

        let api = &cluster.api;
        api.namespace("shop").await?;
        let viewer = api.account("shop", "viewer", "ombre-viewer").await?;
        has_rights(&cluster, &viewer, &[("releases", "get list watch")]).await?;
        let operator = api.account("shop", "operator", "ombre-operator").await?;
        let verbs = "get list watch promote approve accept pause unguard resume rollback set-weight follow-policy unlock override experiment";
        has_rights(&cluster, &operator, &[("releases", verbs)]).await?;
        has_rights(&cluster, &api.token(NAMESPACE, "ombre-gateway").await?, &[]).await?;

        let controller = api.token(NAMESPACE, "ombre").await?;
        let rights = [
            ("services", "list watch"),
            ("releases", "list watch"),
            ("releases/status", "patch"),
            ("deployments", "list watch"),
            ("events", "create patch"),
            ("tokenreviews", "create"),
            ("subjectaccessreviews", "create"),
        ];
        has_rights(&cluster, &controller, &rights).await?;
        // In a mesh it reads more, and writes nothing more.
        for (proxy, own) in [
            (
                "istio",
                "virtualservices destinationrules envoyfilters wasmplugins pods",
            ),
            (
                "envoy-gateway",
                "envoyextensionpolicies envoyproxies clienttrafficpolicies",
            ),
        ] {
            let mesh = json!({ "tls": { "insecure": true }, "proxy": proxy });
            installation.upgrade(&cluster, &mesh).await?;
            let kinds =
                format!("endpointslices gatewayclasses gateways httproutes grpcroutes {own}");
            let read = kinds.split(' ').map(|kind| (kind, "list watch"));
            has_rights(&cluster, &controller, &Vec::from_iter(read.chain(rights))).await?;
        }
        Ok(())
    }
}
