//! A candidate among the scheduler, the HPA controller, policies and GitOps tools.

mod long {
    use anyhow::{Result, ensure};
    use ombre_tests::kubernetes::Kind;
    use serde_json::{Value, json};

    use crate::kubernetes::team::{CANDIDATE, CHECKOUT, Team};

    #[tokio::test(flavor = "multi_thread")]
    async fn capacity_follows_the_load_throughout() -> Result<()> {
        let mut team = Team::start(true).await?;
        let _demand = team.shop.load()?;
        team.shop.cluster.start_autoscaler().await?;
        team.kubelet.set_demand(185).await;
        team.has("checkout", "/status/replicas", json!(2)).await?;
        team.prints("get pods -o go-template={{.items|len}}", "2")
            .await?;
        // Not before or after: the pods that the HPA removes break their connections.
        let load = team.shop.load()?;
        team.upgrade("image=shop:2,rollout.watch=5m").await?;
        team.shop.shows(CHECKOUT, "Promoted Promoted").await?;
        team.prints("describe hpa checkout", "cannot see the candidate's load")
            .await?;

        team.kubelet.set_demand(790).await;
        for name in [CANDIDATE, "checkout"] {
            team.has(name, "/status/availableReplicas", json!(8))
                .await?;
        }
        team.upgrade("image=shop:2,drain=15s").await?;
        team.ends(0, "is released").await?;
        ensure!(
            team.kubectl("get deployment checkout -o jsonpath={.spec.replicas}")
                .await?
                == "8"
        );
        load.stop().await?.check()?;
        team.rests_on("shop:2").await?;
        team.prints("get hpa checkout-ombre", "NotFound").await?;
        team.kubelet.set_demand(185).await;
        team.has("checkout", "/status/replicas", json!(2)).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn one_pod_per_node_needs_one_spare_node() -> Result<()> {
        let team = Team::start(true).await?;
        let _scheduler = team.shop.cluster.start_scheduler()?;
        team.kubelet.add_nodes(4).await?;
        team.kubectl("scale deployment/checkout --replicas=3")
            .await?;
        team.hotfix("spread=true").await?;
        let load = team.shop.load()?;
        team.upgrade("spread=true,image=shop:2,drain=5s").await?;
        team.shop.shows(CHECKOUT, "Promoted Promoted").await?;
        let nodes = team
            .kubectl("get pods -l ombre.dev/candidate-of -o jsonpath={..nodeName}")
            .await?;
        ensure!(
            std::collections::BTreeSet::from_iter(nodes.split(' ')).len() == 3,
            "{nodes}"
        );
        team.ends(0, "is released").await?;
        load.stop().await?.check()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn candidate_is_treated_like_stable_or_stays_out() -> Result<()> {
        let team = Team::start(true).await?;
        let api = &team.shop.cluster.api;
        let edit = json!({
            "metadata": { "labels": { "scrape": "yes" }, "annotations": { "prometheus.io/port": "80", "example.com/hostname": "shop" } },
            "spec": { "sessionAffinity": "ClientIP", "trafficDistribution": "PreferClose" },
        });
        api.patch(Kind::SERVICE, "shop", "checkout", &edit).await?;
        let copied = r"get service checkout-ombre -o jsonpath={..sessionAffinity},{..trafficDistribution},{..scrape},{..prometheus\.io/port},{..example\.com/hostname};";
        team.prints(copied, "ClientIP,PreferClose,yes,80,;").await?;
        let edit = json!({ "spec": { "sessionAffinity": "None", "trafficDistribution": null } });
        api.patch(Kind::SERVICE, "shop", "checkout", &edit).await?;
        team.prints(copied, "None,,").await?;

        team.kubectl(r#"patch deployment checkout --type=merge -p {"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}"#).await?;
        team.upgrade("image=shop:2").await?;
        team.ends(2, "NoOverlap: the Deployment has the strategy Recreate")
            .await?;
        ensure!(team.candidates_of("shop:2").await == 0);

        // Without this policy, the candidate would differ in this label.
        let pods = json!({ "matchLabels": { "app.kubernetes.io/instance": "checkout" } });
        let peer = json!({ "namespaceSelector": { "matchLabels": { "team": "shop" } }, "podSelector": pods });
        let policy = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "name": "database", "namespace": "default" },
            "spec": { "podSelector": {}, "ingress": [{ "from": [peer] }] },
        });
        api.apply(&policy).await?;
        team.kubectl("label namespace shop team=shop").await?;
        team.kubectl(
            r#"patch release checkout --type=merge -p {"spec":{"workload":{"overlap":true}}}"#,
        )
        .await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        team.prints("get pods -l app.kubernetes.io/instance=checkout", CANDIDATE)
            .await
    }

    /// The API server evaluates the recipe's CEL on the live Deployment, in place of Flux.
    #[tokio::test(flavor = "multi_thread")]
    async fn flux_recipe_waits_for_the_promotion() -> Result<()> {
        let team = Team::start(false).await?;
        let recipe: Value =
            serde_saphyr::from_str(include_str!("../../../deploy/flux/health.yaml"))?;
        let [failed, current] = ["failed", "current"].map(|name| {
            recipe["spec"]["healthCheckExprs"][0][name]
                .as_str()
                .unwrap()
        });
        let health = format!(
            "[object.spec].map(spec, [object.status].map(status, ({failed}) ? 'is failed' : ({current}) ? 'is current' : 'is in progress'))[0][0]"
        );
        let policy = json!({
            "matchConstraints": { "resourceRules": [{ "apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["deployments"] }] },
            "validations": [{ "expression": "!request.dryRun", "messageExpression": health }],
        });
        let binding = json!({ "policyName": "flux", "validationActions": ["Deny"] });
        for (kind, spec) in [
            ("ValidatingAdmissionPolicy", policy),
            ("ValidatingAdmissionPolicyBinding", binding),
        ] {
            let object = json!({ "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": { "name": "flux" }, "spec": spec });
            team.shop.cluster.api.apply(&object).await?;
        }
        let check = "label deployment checkout checked=yes --dry-run=server";
        team.prints(check, "is current").await?;
        team.upgrade("image=shop:2").await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        team.prints(check, "is in progress").await?;
        let _load = team.shop.load()?;
        team.rests_on("shop:2").await?;
        team.prints(check, "is current").await
    }
}
