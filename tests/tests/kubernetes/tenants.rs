//! What a namespace can and cannot do: with its Releases, and with its tokens.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::kubernetes::{Cluster, Kind, Options, run, serve};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::{binaries, http};
use serde_json::{Value, json};

use super::shop::{Shop, message};

const CHECKOUT: &str = "shop/checkout";
const CANARY: &str = "rollout: { candidate: candidate, weight: 30 }";

#[tokio::test]
async fn namespace_stays_within_its_grants_and_verbs() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let keys = tempfile::NamedTempFile::new()?;
    let principals = [deployer(&cluster, keys.path()).await?];
    let shop = Shop::install(cluster, json!({ "access": { "principals": principals } })).await?;
    shop.apply(CANARY).await?;
    shop.shows(CHECKOUT, "Progressing AtShare").await?;
    let versions = shop.versions().await?;
    bad_specs_say_why(&shop).await?;
    other_namespace_takes_nothing(&shop).await?;
    assert_eq!(shop.versions().await?, versions);
    callee_gets_the_users_of_its_sibling(&shop).await?;
    example_is_accepted(&shop).await?;
    tokens_have_their_verbs(&shop).await
}

/// A principal of the access file for the service account `shop/deploy`, set up as the manual says.
async fn deployer(cluster: &Cluster, keys: &Path) -> Result<Value> {
    let get = async |path| cluster.kubectl(&["get", "--raw", path]).await;
    fs::write(keys, get("/openid/v1/jwks").await?)?;
    let discovery: Value = serde_json::from_str(&get("/.well-known/openid-configuration").await?)?;
    let jwt = json!({ "issuer": discovery["issuer"], "audience": "ombre", "service_account": "shop/deploy", "keys_file": keys });
    Ok(json!({ "name": "deployer", "role": "operator", "services": ["shop.checkout"], "jwt": jwt }))
}

async fn bad_specs_say_why(shop: &Shop) -> Result<()> {
    let api = &shop.cluster.api;
    let refusal = shop
        .apply("degrde: {}")
        .await
        .err()
        .context("it is accepted")?;
    assert!(refusal.to_string().contains("degrde"), "{refusal}");

    let mut sibling =
        shop.release("routes: [{ name: a, hosts: [shop.example.com], path: /taken }]")?;
    sibling["metadata"]["name"] = json!("sibling");
    api.apply(&sibling).await?;
    shop.shows("shop/sibling", "Stable Stable").await?;
    let colliding = "routes: [{ name: a, hosts: [shop.example.com], path: /taken }]";
    for (fields, expected) in [
        ("default: v9", "spec.default: `v9` is not a version"),
        (
            "verification: { token_file: token }",
            "spec.verification.token_file: references a file",
        ),
        (colliding, "collides with route"),
    ] {
        shop.apply(fields).await?;
        let status = shop.shows(CHECKOUT, "Progressing Refused").await?;
        assert!(message(&status).contains(expected), "{status}");
        assert_eq!(status["share"].as_f64(), Some(30.0));
    }
    shop.shows("shop/sibling", "Stable Stable").await?;
    api.delete(Kind::RELEASE, "shop", "sibling").await?;
    shop.shows(CHECKOUT, "Stable Stable").await?;
    shop.apply("").await?;
    shop.shows(CHECKOUT, "Stable Stable").await?;
    // If the CRD lacked this field, the API server would prune it, and the rollout would start.
    shop.apply(&format!(
        "{CANARY}, deployments: {{ stable: a, candidate: b }}"
    ))
    .await?;
    let status = shop.shows(CHECKOUT, "Stable Refused").await?;
    assert!(message(&status).contains("with a `workload`"), "{status}");
    shop.serves_only("stable").await?;
    shop.apply(CANARY).await?;
    shop.shows(CHECKOUT, "Progressing AtShare").await?;
    Ok(())
}

async fn callee_gets_the_users_of_its_sibling(shop: &Shop) -> Result<()> {
    let routes = "routes: [{ name: all, hosts: [shop.example.com], path: /orders }]";
    let mut orders = shop.release(&format!("behind: [checkout], {routes}, {CANARY}"))?;
    orders["metadata"]["name"] = json!("orders");
    shop.cluster.api.apply(&orders).await?;
    shop.shows("shop/orders", "Progressing AtShare").await?;

    let gateway = shop.gateway.address("http")?;
    let get = async |path, name, value: &str| {
        ask(gateway, &Ask::get(path).header(name, value))
            .await?
            .echo()
    };
    eventually(SOON, "calls get the version of their user", async || {
        for user in (0..30).map(|user| user.to_string()) {
            let page = get("/shop/a", "x-user-id", &user).await?;
            let call = get(
                "/orders",
                "baggage",
                page.header("baggage").context("no baggage")?,
            )
            .await?;
            ensure!(call.version == get("/orders", "x-user-id", &user).await?.version);
        }
        Ok(())
    })
    .await?;
    shop.cluster
        .api
        .delete(Kind::RELEASE, "shop", "orders")
        .await?;
    Ok(())
}

async fn other_namespace_takes_nothing(shop: &Shop) -> Result<()> {
    let api = &shop.cluster.api;
    api.namespace("bank").await?;
    let mut release =
        shop.release("routes: [{ name: a, hosts: [shop.example.com], path: /shop/a }]")?;
    release["metadata"]["namespace"] = json!("bank");
    let (mut own_host, mut deep) = (release.clone(), release.clone());
    own_host["spec"]["routes"][0]["hosts"] = json!(["checkout.bank.svc"]);
    for (release, expected) in [
        (&release, "does not belong to this namespace"),
        (&own_host, "the Service `stable` does not exist"),
    ] {
        api.apply(release).await?;
        let status = shop.shows("bank/checkout", "Refused Refused").await?;
        assert!(message(&status).contains(expected), "{status}");
    }

    // A spec that JSON parsers refuse to descend into.
    deep["metadata"]["name"] = json!("deep");
    deep["spec"]["audiences"] =
        json!({ "a": (0..200).fold(json!("b"), |inner, _| json!({ "not": inner })) });
    let created = api.request(reqwest::Method::POST, &Kind::RELEASE.collection("bank"));
    created.json(&deep).send().await?.error_for_status()?;
    let wait = [
        "wait",
        "-n",
        "bank",
        "release/deep",
        "--for=condition=Stalled",
    ];
    shop.cluster.kubectl(&wait).await?;

    let upstream = serve(api, "bank", "own").await?;
    own_host["spec"]["versions"] = json!([{ "name": "stable", "service": { "name": "own", "port": upstream.address().port() } }]);
    api.apply(&own_host).await?;
    shop.shows("bank/checkout", "Stable Stable").await?;
    Ok(())
}

async fn example_is_accepted(shop: &Shop) -> Result<()> {
    let page = fs::read_to_string(binaries::workspace().join("docs/kubernetes/releases.md"))?;
    let mut blocks = page.split("```").filter_map(|it| it.strip_prefix("yaml"));
    let example = blocks
        .find(|it| it.contains("versions:"))
        .context("no example")?;
    let mut example: Value = serde_saphyr::from_str(example)?;
    example["metadata"]["name"] = json!("example");
    for version in example["spec"]["versions"]
        .as_array_mut()
        .context("no versions")?
    {
        let metadata = json!({ "name": version["service"]["name"], "namespace": "shop" });
        let spec = json!({ "ports": [{ "port": shop.stable.address().port() }] });
        version["service"]["port"] = spec["ports"][0]["port"].clone();
        let service =
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
        shop.cluster.api.apply(&service).await?;
    }
    shop.cluster.api.apply(&example).await?;
    shop.shows("shop/example", "Progressing Progressing")
        .await?;
    Ok(())
}

async fn tokens_have_their_verbs(shop: &Shop) -> Result<()> {
    let api = &shop.cluster.api;
    let rules = json!([{ "apiGroups": ["ombre.dev"], "resources": ["releases"], "verbs": ["get", "rollback"], "resourceNames": ["checkout"] }]);
    api.apply(&json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": "brake" }, "rules": rules })).await?;
    let viewer = api.account("shop", "viewer", "ombre-viewer").await?;
    let banker = api.account("bank", "banker", "ombre-operator").await?;
    let brake = api.account("shop", "brake", "brake").await?;
    api.account("shop", "deploy", "ombre-viewer").await?;
    api.account("shop", "pipeline", "ombre-operator").await?;
    let token = async |account, audience| {
        let create = [
            "create",
            "token",
            account,
            "-n",
            "shop",
            "--audience",
            audience,
        ];
        shop.cluster.kubectl(&create).await
    };
    // Only `deploy` has a rule in the access file. RBAC decides for the others.
    let deploy = token("deploy", "ombre").await?;
    let misdirected = token("deploy", "other").await?;
    let pipeline = token("pipeline", "ombre").await?;
    let elsewhere = token("pipeline", "other").await?;
    let ombre = async |token: &str, line: &str| {
        let arguments = Vec::from_iter(line.split(' '));
        run(shop.controller.cli_as(token.trim(), &arguments)?).await
    };
    eventually(SOON, "the last binding holds", async || {
        ombre(&pipeline, "history shop.checkout").await
    })
    .await?;
    for (token, line, expected) in [
        (&viewer, "promote shop.checkout", Some("verb `promote`")),
        (&banker, "promote shop.checkout", Some("verb `promote`")),
        (
            &brake,
            "set-weight shop.checkout 100",
            Some("verb `set-weight`"),
        ),
        (&elsewhere, "promote shop.checkout", Some("not valid")),
        (
            &misdirected,
            "set-weight shop.checkout 35",
            Some("not valid"),
        ),
        (&deploy, "set-weight shop.checkout 35", None),
        (&pipeline, "promote shop.checkout", None),
        (&brake, "rollback shop.checkout", None),
        (
            &viewer,
            "route off shop.checkout.pages --for 1h",
            Some("verb `override`"),
        ),
        (
            &banker,
            "route off shop.checkout.pages --for 1h",
            Some("only to `bank.checkout`"),
        ),
        (&pipeline, "route off shop.checkout.pages --for 1h", None),
    ] {
        match (
            ombre(token, &format!("{line} --reason test")).await,
            expected,
        ) {
            (Ok(_), None) => {}
            (Err(error), Some(expected)) if format!("{error:#}").contains(expected) => {}
            (found, _) => anyhow::bail!("{line}: {found:?}"),
        }
    }
    let history = ombre(&viewer, "history shop.checkout").await?;
    assert!(
        history.contains("kubernetes:system:serviceaccount:shop:brake")
            && history.contains("deployer"),
        "{history}"
    );
    let seen = ombre(&banker, "history").await?;
    assert!(
        seen.contains("bank.checkout") && !seen.contains("shop.checkout"),
        "{seen}"
    );
    ensure!(ombre(&pipeline, "audit").await.is_err());
    let client = http::trusting(shop.installation.authority())?;
    let status = client.get(format!("{}/v1/status", shop.controller.url()?));
    let status = status.bearer_auth(&banker).send().await?.text().await?;
    assert!(
        status.contains("bank/checkout")
            && !status.contains("shop/checkout")
            && !status.contains("shop.checkout"),
        "{status}"
    );

    // Serde also reads a command from an array.
    let url = format!(
        "{}/v1/services/shop.checkout/commands",
        shop.controller.url()?
    );
    let request = client.post(url).bearer_auth(&brake);
    let answer = request
        .json(&json!(["promote", null, "test", null, null, null, null]))
        .send()
        .await?;
    assert_eq!(answer.status(), 403);
    Ok(())
}
