//! Reads the recordings that `ombre record --evidence` wrote up to 0.7.0: one line for each service and tick, and no commands.

use std::collections::BTreeMap;

use ombre_engine::recording::{Input, Line};
use ombre_release::duration::Moment;
use ombre_release::fleet::{ReleaseSamples, Tick};
use ombre_release::samples::Sample;
use serde::Deserialize;

/// What both versions of a service did in one tick.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EvidenceLine {
    at: Moment,
    service: String,
    candidate: Sample,
    stable: Sample,
}

/// Reads a line of either format. With a line of evidence it also returns the service.
///
/// # Errors
/// When the line has neither format.
pub(super) fn read(text: &str) -> serde_json::Result<(Line, Option<String>)> {
    let line: serde_json::Value = serde_json::from_str(text)?;
    if line.get("service").is_none() {
        return Ok((serde_json::from_str(text)?, None));
    }
    let EvidenceLine {
        at,
        service,
        candidate,
        stable,
    } = serde_json::from_str(text)?;
    let samples = ReleaseSamples {
        candidate,
        stable,
        critical: BTreeMap::new(),
    };
    let input = Input::Tick(Box::new(Tick {
        releases: [(service.clone(), samples)].into(),
        ..Tick::default()
    }));
    Ok((Line { at, input }, Some(service)))
}
