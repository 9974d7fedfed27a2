//! `ombre wait NAMESPACE/RELEASE`: waits for the pod template that the Release's Deployment has now.

use anyhow::{Context, bail, ensure};
use ombre_kubernetes::awaited::{self, DEPLOYMENT, Outcome, RELEASE};
use ombre_kubernetes::client::{Client, Error};
use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::{Key, is_label};
use ombre_release::duration::Millis;
use serde_json::{Value, json};

use crate::cli::controller_client::runtime;
use crate::cli::exit::Ended;
use crate::cli::output::OutputFormat;
use crate::cli::polling::{Polling, Progress};

pub(super) fn wait(
    namespace: &str,
    name: &str,
    timeout: Millis,
    output: OutputFormat,
) -> anyhow::Result<Ended> {
    let (key, runtime) = (Key::new(namespace, name), runtime()?);
    ensure!(
        is_label(namespace) && name.split('.').all(is_label),
        "`{key}` is not NAMESPACE/RELEASE"
    );
    let client = runtime.block_on(Client::new())?;
    let (_, deployment) = runtime.block_on(read(&client, &key))?;
    let revision = awaited::template(&deployment);
    let (message, ended) = Polling::new(timeout, output).until(|_| {
        let (outcome, message) = match runtime.block_on(read(&client, &key)) {
            Ok((release, deployment)) => outcome(&release, &deployment, &revision),
            // Only an error of the API server can be transient.
            Err(error) if error.is::<Error>() => return Err(error),
            Err(error) => return Ok((Err(error), Progress::Ended(Ended::Failed))),
        };
        let progress = match outcome {
            Outcome::Released => Progress::Ended(Ended::Done),
            Outcome::Failed => Progress::Ended(Ended::Otherwise),
            Outcome::Pending => Progress::waiting(format!("waiting: {message}")),
        };
        Ok((Ok(message), progress))
    })?;
    let message = message?;
    let state = match ended {
        Ended::Done => "is released",
        Ended::TimeUp => "timed out",
        Ended::Otherwise | Ended::Failed => "was not released",
    };
    let answer = json!({ "service": key.service(), "outcome": ended.outcome(), "revision": revision, "message": message });
    output.print(
        &answer,
        format_args!("{key}: template {revision} {state}: {message}"),
    )?;
    Ok(ended)
}

fn outcome(release: &Value, deployment: &Value, revision: &str) -> (Outcome, String) {
    let present = awaited::template(deployment);
    if present != revision {
        return (
            Outcome::Failed,
            format!("the template {present} has replaced it"),
        );
    }
    match awaited::outcome(release, revision) {
        (Outcome::Failed, _) if awaited::is_overruled(release, deployment) => (
            Outcome::Pending,
            "the controller has not yet observed that the Deployment was resumed".to_owned(),
        ),
        outcome => outcome,
    }
}

/// The Release and its Deployment.
async fn read(client: &Client, key: &Key) -> anyhow::Result<(Value, Value)> {
    let release = get(client, RELEASE, key).await?;
    let name = awaited::deployment(&release).with_context(|| {
        format!(
            "the Release `{key}` names no Deployment: use `ombre wait {}`",
            key.service()
        )
    })?;
    let deployment = get(client, DEPLOYMENT, &Key::new(&key.namespace, name)).await?;
    Ok((release, deployment))
}

async fn get(client: &Client, kind: Kind, key: &Key) -> anyhow::Result<Value> {
    match client.get(kind, key).await {
        Err(error) if error.code() == Some(404) => bail!(
            "the {} `{key}` was not found: check its name, and whether it has been deleted",
            kind.name
        ),
        found => Ok(found?),
    }
}
