//! The last results of experiments, for the time after they have left the policy.

use ombre_api::experiments::{ExperimentResults, ExperimentState};
use ombre_api::timestamp::short;
use ombre_runtime::clock::wall;
use ombre_store::{ExperimentStore, StoreError};
use serde_json::json;

/// Stores results as they are shown once the experiment is removed.
pub(super) fn save(
    store: &ExperimentStore,
    run: u64,
    mut results: ExperimentResults,
) -> Result<(), StoreError> {
    let now = wall();
    let experiment = &mut results.experiment;
    experiment.text = format!(
        "removed from the policy; at {} it was {}",
        short(now),
        experiment.text
    );
    experiment.needs_person.clear();
    if experiment.state == ExperimentState::Running {
        experiment.state = ExperimentState::Stopped;
    }
    if let Some(verdict) = &mut experiment.verdict {
        verdict.text = verdict.text.replacen("keep running", "undecided", 1);
    }
    let key = format!("{}/{}", experiment.service, experiment.name);
    store.archive(run, &key, now, &json!(results).to_string())
}

pub(super) fn read(
    store: &ExperimentStore,
    service: &str,
    name: &str,
    current: Option<u64>,
) -> Result<Option<ExperimentResults>, StoreError> {
    let text = store.archived(&format!("{service}/{name}"), current)?;
    Ok(text.and_then(|text| serde_json::from_str(&text).ok()))
}
