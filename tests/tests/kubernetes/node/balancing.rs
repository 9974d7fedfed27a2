//! The gateway balances over pods, and a good release loses no request.

mod long {
    use std::time::Instant;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::client::{Ask, ask};
    use ombre_tests::http;
    use ombre_tests::kubernetes::Node;
    use ombre_tests::poll::{SOON, eventually};
    use ombre_tests::release::LONG;
    use ombre_tests::standing::Clients;
    use serde_json::json;

    use crate::kubernetes::node::site::PACE;
    use crate::kubernetes::node::site::{
        CANDIDATE, CHART, RELEASE_TIMEOUT, STABLE, Site, loses_nothing, order, requests_of,
    };
    use ombre_tests::grpc_load::GrpcLoad;
    use ombre_tests::upstream::GRPC_METHOD;

    const H2C: &str = r"s|targetPort: http|&, appProtocol: kubernetes.io/h2c|";
    const HOSTS: &str = "_ombre_pods_checkout.shop.svc:80::";
    const HEADLESS: &str = r"s|^  selector: { app|  clusterIP: None\n&|";

    async fn release_loses_nothing(node: &Node, edit: &str) -> Result<()> {
        let site = Site::start(node, edit).await?;
        let load = site.load().await?;
        site.set_image("v2").await?;
        site.wait().await?;
        candidate_is_gone(&site).await?;
        loses_nothing(load).await?;
        site.serves("v2").await
    }

    async fn candidate_is_gone(site: &Site<'_>) -> Result<()> {
        eventually(LONG, "the candidate has no pod", async || {
            ensure!(
                site.node.pods("shop", CANDIDATE).await?.is_empty(),
                "it has"
            );
            Ok(())
        })
        .await?;
        site.old_pods_are_gone().await
    }

    /// The addresses in the gateway's cluster of the stable Service.
    async fn hosts(site: &Site<'_>) -> Result<Vec<String>> {
        let clusters = site.envoy_admin("/clusters").await?;
        let hosts = clusters.lines().filter_map(|line| {
            let rest = line.strip_prefix(HOSTS)?;
            Some(rest.split_once("::health_flags::")?.0.to_owned())
        });
        Ok(hosts.collect())
    }

    async fn has_hosts(site: &Site<'_>, count: usize) -> Result<()> {
        eventually(
            LONG,
            &format!("the gateway has {count} hosts"),
            async || {
                let hosts = hosts(site).await?;
                ensure!(hosts.len() == count, "{hosts:?}");
                Ok(())
            },
        )
        .await
    }

    async fn revision(site: &Site<'_>) -> Result<serde_json::Value> {
        let status: serde_json::Value =
            serde_json::from_str(&site.ombre("status --output json").await?)?;
        let mut policy = status["policy"].clone();
        ensure!(!policy["revision"].is_null(), "{status}");
        Ok(json!([
            policy["revision"].take(),
            policy["loaded_at"].take()
        ]))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn release_over_http1_loses_nothing() -> Result<()> {
        Node::run(async |node| release_loses_nothing(node, "").await).await
    }

    /// Its `targetPort` is a name.
    #[tokio::test(flavor = "multi_thread")]
    async fn release_behind_a_headless_service_loses_nothing() -> Result<()> {
        Node::run(async |node| release_loses_nothing(node, &format!("{HEADLESS};{H2C}")).await)
            .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn grpc_pods_share_the_load_and_lose_nothing() -> Result<()> {
        Node::run(async |node| {
            let site = Site::start(node, H2C).await?;
            let load = GrpcLoad::start(site.gateway().await?, GRPC_METHOD, PACE).await?;
            site.set_image("v2").await?;
            let pods = eventually(RELEASE_TIMEOUT, "four candidate pods serve", async || {
                let mut pods = Vec::new();
                for (_, ip) in node.pods("shop", CANDIDATE).await? {
                    pods.push((ip, requests_of(ip).await?));
                }
                ensure!(pods.len() == 4, "{pods:?}");
                Ok(pods)
            })
            .await?;
            // The last pod may not be ready yet, which the first requests must not be enough to show.
            let counts = eventually(LONG, "they have served 200 calls", async || {
                let mut counts = Vec::new();
                for (ip, before) in &pods {
                    counts.push(requests_of(*ip).await? - before);
                }
                ensure!(counts.iter().sum::<u64>() >= 200, "{counts:?}");
                Ok(counts)
            })
            .await?;
            println!("calls of each candidate pod: {counts:?}");
            let total: u64 = counts.iter().sum();
            ensure!(
                counts.iter().all(|count| count * 100 <= total * 40),
                "{counts:?}"
            );
            site.wait().await?;
            candidate_is_gone(&site).await?;
            load.loses_nothing("v2").await
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn endpoints_follow_pods_and_rights_without_a_new_policy() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::start(node, "").await?;
            // Four pods, and the ClusterIP.
            has_hosts(&site, 5).await?;
            let (load, before) = (site.load().await?, revision(&site).await?);
            let (name, ip) = node.pods("shop", STABLE).await?.pop().context("no pod")?;
            let begun = Instant::now();
            node.shell(&format!("kubectl -n shop delete pod {name} --wait=false")).await?;
            eventually(SOON, "the gateway has dropped the pod", async || {
                ensure!(!hosts(&site).await?.contains(&format!("{ip}:8080")), "not yet");
                Ok(())
            })
            .await?;
            println!("the deletion reached the gateway in {:?}", begun.elapsed());
            has_hosts(&site, 5).await?;
            assert_eq!(revision(&site).await?, before);

            // The ClusterRole of 0.5.0 without workloads.
            node.shell(
                "kubectl get clusterrole ombre-controller -o json >role.json
                sed 's/\"endpointslices\"/\"others\"/' role.json | kubectl replace -f -
                kubectl -n ombre rollout restart deployment/ombre
                kubectl -n ombre rollout status deployment/ombre",
            )
            .await?;
            // Only the cluster of the Service is left.
            has_hosts(&site, 0).await?;
            let log = node.shell("kubectl -n ombre logs deployment/ombre").await?;
            ensure!(log.contains("check the controller's ClusterRole"), log);
            node.shell("grep -v '\"resourceVersion\"' role.json | kubectl replace --field-manager=helm -f -").await?;
            has_hosts(&site, 5).await?;

            site.values["gateway"]["balance"] = json!("services");
            site.helm(&format!("{CHART} --force-conflicts")).await?;
            has_hosts(&site, 0).await?;
            loses_nothing(load).await.map(drop)
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn ejected_pod_gets_no_requests_through_the_cluster_ip() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "s/replicas: 4/replicas: 2/").await?;
            site.values["gateway"]["replicas"] = json!(1);
            site.install(CHART).await?;
            has_hosts(&site, 3).await?;
            let service = node.service("shop", "checkout", 80).await?;
            let count = async |suffix: &str| -> Result<String> {
                let clusters = site.envoy_admin("/clusters").await?;
                let mut lines = clusters.lines().filter(|it| it.starts_with(HOSTS));
                Ok(lines
                    .find(|it| it.contains(suffix))
                    .context("no such line")?
                    .to_owned())
            };
            let through_service = format!("{service}::rq_total");
            let before = count(&through_service).await?;
            let (_, ip) = node.pods("shop", STABLE).await?.pop().context("no pod")?;
            let control = http::client()?.post(format!("http://{ip}:8080/control"));
            control.json(&json!({ "fail": 1.0 })).send().await?;
            let _load = site.load().await?;
            eventually(LONG, "it is ejected", async || {
                count("failed_outlier_check").await
            })
            .await?;
            for user in 0..100 {
                ask(site.gateway().await?, &order(user)).await?;
            }
            assert_eq!(count(&through_service).await?, before);
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn rescue_passes_a_listed_pod_that_is_gone() -> Result<()> {
        Node::run(async |node| {
            let mut site = Site::prepare(node, "").await?;
            site.spec["rollout"] = json!({ "weight": 50, "ramp": "manual" });
            site.spec["degrade"] = json!({ "rescue": {} });
            site.install(CHART).await?;
            site.set_image("v2").await?;
            site.shows("AtShare").await?;
            node.shell("kubectl -n ombre scale deployment/ombre --replicas=0")
                .await?;
            site.old_pods_are_gone().await?;

            // As if only the stable build had the file.
            eventually(LONG, "every candidate pod has started", async || {
                for (_, ip) in node.pods("shop", CANDIDATE).await? {
                    let control = http::client()?.post(format!("http://{ip}:8080/control"));
                    let faults = json!({ "fail": 1.0, "status": 404 });
                    control.json(&faults).send().await?;
                }
                Ok(())
            })
            .await?;
            let file = Ask::get("/assets/index-B3xk9aZq.js");
            let clients = Clients::with_patience(site.gateway().await?, file, 20, LONG);
            let begun = Instant::now();
            for (name, _) in node.pods("shop", STABLE).await?.iter().take(2) {
                node.shell(&format!("kubectl -n shop delete pod {name}"))
                    .await?;
            }
            let gone = Instant::now();
            eventually(LONG, "200 more files are asked for", async || {
                ensure!(clients.since(gone).len() >= 200);
                Ok(())
            })
            .await?;
            let lost = clients.since(begun).iter().filter(|it| !it.is_ok).count();
            ensure!(lost == 0, "{lost} files were lost");
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pods_of_a_headless_service_expire_to_its_name() -> Result<()> {
        Node::run(async |node| {
            let edit = format!("{HEADLESS};s/targetPort: http/targetPort: 8080/");
            let site = Site::start(node, &edit).await?;
            let load = site.load().await?;
            let count = async |name: &str| -> Result<u32> {
                let filter = format!("/stats?filter=checkout.shop.svc_80.assignment_{name}");
                let lines = site.envoy_admin(&filter).await?;
                let own = lines.lines().find(|it| it.starts_with("cluster.checkout."));
                Ok(own
                    .and_then(|it| it.split(' ').nth(1))
                    .context("no count")?
                    .parse()?)
            };
            let renewals = count("timeout_received").await?;
            eventually(
                LONG,
                "the list is renewed for longer than it lasts",
                async || {
                    ensure!(count("timeout_received").await? >= renewals + 4);
                    Ok(())
                },
            )
            .await?;
            ensure!(count("stale").await? == 0);

            node.shell("kubectl -n ombre scale deployment/ombre --replicas=0")
                .await?;
            has_hosts(&site, 0).await?;
            site.serves("v1").await?;
            node.shell("kubectl -n ombre scale deployment/ombre --replicas=1")
                .await?;
            has_hosts(&site, 4).await?;
            loses_nothing(load).await.map(drop)
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn application_restarts_while_the_controller_is_down() -> Result<()> {
        Node::run(async |node| {
            let site = Site::start(node, "").await?;
            has_hosts(&site, 5).await?;
            let load = site.load().await?;
            node.shell("kubectl -n ombre scale deployment/ombre --replicas=0")
                .await?;
            site.old_pods_are_gone().await?;
            site.set_image("v2").await?;
            node.shell(
                "kubectl -n shop rollout resume deployment/checkout
                kubectl -n shop rollout status deployment/checkout",
            )
            .await?;
            site.old_pods_are_gone().await?;
            has_hosts(&site, 0).await?;
            site.serves("v2").await?;
            loses_nothing(load).await.map(drop)
        })
        .await
    }
}
