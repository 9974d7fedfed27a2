//! The harness's control plane does what other tests rely on.

mod long {
    use anyhow::{Context, Result};
    use ombre_tests::kubernetes::{Cluster, Kind, Options, finish_rollout, run};
    use ombre_tests::poll::{SOON, eventually};
    use reqwest::Method;
    use serde_json::json;

    /// What a watch of namespaces gets in a second, from this version on.
    async fn watched(cluster: &Cluster, version: &str) -> Result<String> {
        let query = format!("watch=true&timeoutSeconds=1&resourceVersion={version}");
        let path = format!("{}?{query}", Kind::NAMESPACE.collection(""));
        let answer = cluster.api.request(Method::GET, &path).send().await?;
        Ok(answer.text().await?)
    }

    #[tokio::test]
    async fn watch_survives_a_restart_but_not_compaction() -> Result<()> {
        let mut cluster = Cluster::start(Options::default()).await?;
        cluster.api.namespace("first").await?;
        let first = cluster.api.get(Kind::NAMESPACE, "", "first").await?;
        let version = first["metadata"]["resourceVersion"].as_str();
        let version = version.context("no version")?;
        cluster.api.namespace("second").await?;

        cluster.stop_api_server()?;
        assert!(cluster.api.namespace("third").await.is_err());
        cluster.restart_api_server().await?;
        let resumed = watched(&cluster, version).await?;
        assert!(resumed.contains(r#""name":"second""#), "{resumed}");

        cluster.expire_watches().await?;
        let expired = watched(&cluster, version).await?;
        assert!(expired.contains(r#""code":410"#), "{expired}");

        cluster.api.account("first", "pod", "view").await?;
        let kubeconfig = cluster.kubeconfig("first", "pod").await?;
        let as_pod = || {
            let mut kubectl = cluster.tools.kubectl(&["auth", "whoami"]);
            kubectl.env("KUBECONFIG", &kubeconfig);
            run(kubectl)
        };
        assert!(as_pod().await?.contains("system:serviceaccount:first:pod"));
        cluster.disconnect_pods();
        assert!(as_pod().await.is_err());
        Ok(())
    }

    #[tokio::test]
    async fn rollout_waits_until_pods_are_marked_ready() -> Result<()> {
        let options = Options {
            workloads: true,
            watch_cache: true,
        };
        let cluster = Cluster::start(options).await?;
        let api = &cluster.api;
        api.namespace("shop").await?;
        for image in ["checkout:1", "checkout:2"] {
            let labels = json!({ "app": "checkout" });
            let pod = json!({ "containers": [{ "name": "app", "image": image }] });
            api.apply(&json!({
                "apiVersion": "apps/v1", "kind": "Deployment",
                "metadata": { "name": "checkout", "namespace": "shop" },
                "spec": {
                    "replicas": 2, "selector": { "matchLabels": labels },
                    "template": { "metadata": { "labels": labels }, "spec": pod },
                },
            }))
            .await?;
            eventually(SOON, "a new pod is pending", async || {
                let pods = api.list(Kind::POD, "shop", "").await?;
                let mut pending = pods.iter().filter(|it| it["status"]["phase"] == "Pending");
                pending.next().map(drop).context("there is none")
            })
            .await?;
            finish_rollout(api, "shop", "checkout").await?;
            let pods = api.list(Kind::POD, "shop", "").await?;
            let images = pods.iter().map(|it| &it["spec"]["containers"][0]["image"]);
            assert_eq!(images.collect::<Vec<_>>(), [image; 2]);
        }
        Ok(())
    }
}
