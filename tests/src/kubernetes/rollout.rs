//! What a kubelet would report about the pods of a Deployment. The real controller manager does the rest, so the
//! cluster needs `workloads`.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::api::{Api, Kind, text};
use crate::poll::{SOON, eventually};

/// Marks the pods that a Deployment has now as ready, and returns how many were not. A rolling update goes one step.
///
/// # Errors
/// When there is no such Deployment, or a pod is deleted meanwhile.
pub async fn mark_pods_ready(api: &Api, namespace: &str, name: &str) -> Result<usize> {
    let deployment = api.get(Kind::DEPLOYMENT, namespace, name).await?;
    let labels = deployment.pointer("/spec/selector/matchLabels");
    let labels = labels.and_then(Value::as_object);
    let labels = labels.context("the Deployment has no `matchLabels`")?;
    let labels = labels
        .iter()
        .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()));
    let selector = labels.collect::<Vec<_>>().join(",");
    let mut pods = api.list(Kind::POD, namespace, &selector).await?;
    pods.retain(|pod| text(pod, "/status/phase").is_ok_and(|phase| phase == "Pending"));
    for pod in &pods {
        let since = text(pod, "/metadata/creationTimestamp")?;
        let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": since });
        let patch = json!({ "status": { "phase": "Running", "conditions": [ready] } });
        let status = format!("{}/status", text(pod, "/metadata/name")?);
        api.patch(Kind::POD, namespace, &status, &patch).await?;
    }
    Ok(pods.len())
}

/// Marks pods as ready until all replicas of a Deployment are updated and available, and no old one remains.
///
/// # Errors
/// When that does not happen soon.
pub async fn finish_rollout(api: &Api, namespace: &str, name: &str) -> Result<()> {
    let what = format!("the rollout of {namespace}/{name} is complete");
    eventually(SOON, &what, async || {
        mark_pods_ready(api, namespace, name).await?;
        let deployment = api.get(Kind::DEPLOYMENT, namespace, name).await?;
        let number = |pointer| deployment.pointer(pointer).and_then(Value::as_u64);
        let observed = number("/status/observedGeneration") == number("/metadata/generation");
        let counts = [
            "/status/replicas",
            "/status/updatedReplicas",
            "/status/availableReplicas",
        ]
        .map(|pointer| Some(number(pointer).unwrap_or(0)));
        let complete = observed && counts == [number("/spec/replicas"); 3];
        ensure!(complete, "its status is {:?}", deployment.get("status"));
        Ok(())
    })
    .await
}
