//! Waits until the chart's MutatingAdmissionPolicy works. The API server looks for the schemas of new CRDs every five
//! seconds, and until then refuses each update that such a policy would mutate, whatever its `failurePolicy`.

use anyhow::{Result, ensure};
use serde_json::json;

use super::api::{Api, Kind, text};
use crate::poll::eventually;
use crate::release::LONG;

const PROBE: &str = "admission-probe";

/// The policy matches only updates, so this stores a Release for a moment. Call it before a controller could see that.
pub(super) async fn wait_until_ready(api: &Api, namespace: &str) -> Result<()> {
    let workload = json!({ "deployment": PROBE, "service": { "name": PROBE, "port": 80 } });
    let release = json!({
        "apiVersion": Kind::RELEASE.api_version,
        "kind": Kind::RELEASE.name,
        "metadata": { "name": PROBE, "namespace": namespace },
        "spec": { "workload": workload, "rollout": { "weight": 5 } },
    });
    api.apply(&release).await?;
    let as_helm = format!("{PROBE}?fieldManager=helm&dryRun=All");
    eventually(LONG, "the admission policy mutates Releases", async || {
        let admitted = api
            .patch(Kind::RELEASE, namespace, &as_helm, &json!({}))
            .await?;
        // An update also succeeds while the policy is not loaded, but only the policy sets this field.
        ensure!(text(&admitted, "/spec/workload/revision")?.starts_with("helm-"));
        Ok(())
    })
    .await?;
    api.delete(Kind::RELEASE, namespace, PROBE).await
}
