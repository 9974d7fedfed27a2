//! Stops, ships and resumes experiments, and tells the history and its subscribers.

use ombre_api::experiments::ExperimentVerdict;
use ombre_api::history::HistoryEvent;
use ombre_delivery::policies::publish::{InterveneError, Publisher};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, Signature};
use ombre_runtime::event_bus::{BusEvent, EventBus};
use ombre_store::{EntryKind, HistoryQuery, NewEntry};
use serde_json::json;

use super::sentences;

/// Carries out an intervention. The history keeps the verdict of that moment, which outlasts the results. Blocks.
pub fn intervene(
    (publisher, events): (&Publisher, &EventBus),
    spec: &ExperimentSpec,
    (change, by): (Intervention, Signature),
    verdict: Option<ExperimentVerdict>,
) -> Result<(), InterveneError> {
    let (command, group) = match &change {
        Intervention::Stop => ("experiment_stop", None),
        Intervention::StopGroup(group) => ("experiment_stop", Some(group)),
        Intervention::Ship(group) => ("experiment_ship", Some(group)),
        Intervention::Resume => ("experiment_resume", None),
    };
    let actor = by.actor.as_deref().unwrap_or(sentences::CONTROLLER);
    let text = format!(
        "{} ({actor}: {})",
        sentences::done(spec, &change),
        by.reason
    );
    let event = HistoryEvent::Experiment {
        command: command.to_owned(),
        experiment: spec.name.clone(),
        group: group.cloned(),
        verdict: verdict.map(|verdict| verdict.text),
    };
    let entry = NewEntry::new(by.at, Some((actor, &by.reason)), &text, &event);
    publisher.intervene(spec, &change, by, entry)?;
    announce(publisher, events, &spec.service, EntryKind::Experiment);
    Ok(())
}

/// Sends the newest history entry of this kind to subscribers. Blocks.
pub fn announce(publisher: &Publisher, events: &EventBus, service: &str, kind: EntryKind) {
    let newest = HistoryQuery {
        service: Some(service.to_owned()),
        kind: Some(kind.name().to_owned()),
        before: None,
        limit: 1,
    };
    for entry in publisher
        .store()
        .read(|store| store.history(&newest))
        .unwrap_or_default()
    {
        events.send(BusEvent::event(kind.name(), json!(entry)));
    }
}
