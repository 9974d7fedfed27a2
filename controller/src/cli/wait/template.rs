//! `ombre wait NAMESPACE/RELEASE`: waits for the pod template that the Release's Deployment has now.

use anyhow::{Context, ensure};
use ombre_kubernetes::awaited::{self, DEPLOYMENT, Outcome, RELEASE};
use ombre_kubernetes::client::{Client, Error};
use ombre_kubernetes::names::{Key, is_label};
use ombre_release::duration::Millis;
use serde_json::{Value, json};

use crate::cli::controller_client::runtime;
use crate::cli::exit::Ended;
use crate::cli::output::OutputFormat;
use crate::cli::polling::Polling;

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
    let (client, mut polling) = (
        runtime.block_on(Client::new())?,
        Polling::new(timeout, output),
    );
    let (_, revision) = runtime.block_on(read(&client, &key))?;
    loop {
        let (outcome, message) = match runtime.block_on(read(&client, &key)) {
            Ok((release, present)) if present == revision => awaited::outcome(&release, &revision),
            Ok((_, present)) => (
                Outcome::Failed,
                format!("the template {present} has replaced it"),
            ),
            Err(error) if is_transient(&error) => (Outcome::Pending, format!("{error}; retrying")),
            Err(error) => return Err(error),
        };
        let (ended, word, state) = match outcome {
            Outcome::Released => (Ended::Done, "reached", "is released"),
            Outcome::Failed => (Ended::Otherwise, "ended_otherwise", "was not released"),
            Outcome::Pending if polling.is_late() => (Ended::TimeUp, "time_up", "timed out"),
            Outcome::Pending => {
                // Countdowns follow the first comma.
                polling.pause(
                    message.split(',').next().unwrap_or_default(),
                    format_args!("waiting: {message}"),
                );
                continue;
            }
        };
        let answer = json!({ "service": key.service(), "outcome": word, "revision": revision, "message": message });
        return output
            .print(
                &answer,
                format_args!("{key}: template {revision} {state}: {message}"),
            )
            .map(|()| ended);
    }
}

/// The Release, and the revision of its Deployment's template.
async fn read(client: &Client, key: &Key) -> anyhow::Result<(Value, String)> {
    let release = client.get(RELEASE, key).await?;
    let name = awaited::deployment(&release).with_context(|| {
        format!(
            "the Release `{key}` names no Deployment: use `ombre wait {}`",
            key.service()
        )
    })?;
    let revision = awaited::template(
        &release,
        &client
            .get(DEPLOYMENT, &Key::new(&key.namespace, name))
            .await?,
    );
    Ok((release, revision))
}

fn is_transient(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Error>()
        .is_some_and(|error| error.code().is_none_or(|code| code >= 500 || code == 429))
}
