//! Changes the operator's settings with which ombre would harm users, and takes those changes back.
//!
//! The controller's cluster records the earlier values in its metadata, so `--remove` needs no other file.

use serde_json::{Map, Value, json};

use crate::configuration::Configuration;
use crate::document::Part;
use crate::edits::Edit;
use crate::model::Model;

/// How long compiling the filter may block Envoy on a busy machine.
const COMPILING_SECONDS: f64 = 10.0;
/// The least that Envoy tells from none.
const JITTER_SECONDS: f64 = 0.001;
const RECORD: &str = "metadata.filter_metadata.ombre_adjustments";

/// A field that `init` may have to change.
struct Adjustment<'v> {
    /// Names the map in notes and in the record.
    place: String,
    map: Part<'v>,
    field: &'static str,
    safe_value: Value,
    /// What happens with the present value, if that is harmful.
    harm: Option<&'static str>,
}

/// A sentence for each harmful setting.
pub(crate) fn hazards(model: &Model<'_>) -> Vec<String> {
    let sentence =
        |it: &Adjustment<'_>| Some(format!("{}: {}: set {}", it.place, it.harm?, it.setting()));
    all(model).iter().filter_map(sentence).collect()
}

/// Changes and records the harmful settings that `init` can write.
pub(crate) fn apply(configuration: &Configuration, notes: &mut Vec<String>) -> Configuration {
    let model = Model::of(configuration);
    let is_written = |part: &Part<'_>| configuration.is_written(part);
    let Some(controller) = model.controller().filter(|it| is_written(it)) else {
        return configuration.clone();
    };
    let mut edits = Vec::new();
    for adjustment in all(&model).iter().filter(|it| is_written(&it.map)) {
        let Adjustment {
            place,
            map,
            field,
            safe_value,
            harm: Some(harm),
        } = adjustment
        else {
            continue;
        };
        let earlier = Map::from_iter(
            map.get(field)
                .map(|it| ("was".to_owned(), it.value.clone())),
        );
        let path = Vec::from_iter(RECORD.split('.').chain([place.as_str()]));
        edits.push(Edit::set(controller, &path, earlier));
        edits.push(Edit::set(map, &[field], safe_value.clone()));
        notes.push(format!(
            "{place} gets {} until --remove, because otherwise {harm}",
            adjustment.setting()
        ));
    }
    configuration.edited(&edits)
}

/// Restores the recorded values, except where the operator has edited the field since.
pub(crate) fn undo(model: &Model<'_>) -> Vec<Edit> {
    let records = model
        .controller()
        .map(|it| it.entries(RECORD))
        .unwrap_or_default();
    let restore = |it: &Adjustment<'_>| {
        let (_, record) = records.iter().find(|(place, _)| *place == it.place)?;
        let present = it
            .map
            .get(it.field)
            .filter(|field| *field.value == it.safe_value)?;
        Some(match record.get("was") {
            Some(earlier) => Edit::replace(&present, earlier.value.clone()),
            None => Edit::remove(&present),
        })
    };
    all(model).iter().filter_map(restore).collect()
}

/// Carries the record over to the cluster that replaces `old`.
pub(crate) fn keep_record(old: &Part<'_>) -> Option<Edit> {
    let path = Vec::from_iter(RECORD.split('.'));
    Some(Edit::set(old, &path, old.get(RECORD)?.value.clone()))
}

impl Adjustment<'_> {
    fn setting(&self) -> String {
        format!(
            "`{}: {}`",
            self.field,
            self.safe_value.to_string().trim_matches('"')
        )
    }
}

fn all<'v>(model: &Model<'v>) -> Vec<Adjustment<'v>> {
    let mut found = sessions(model);
    found.extend(health_checks(model));
    found
}

fn sessions<'v>(model: &Model<'v>) -> Vec<Adjustment<'v>> {
    const HARM: &str = "each session that a release moves to the other cluster gets 503";
    let mut found = Vec::new();
    for manager in model.managers.iter().filter(|it| it.ombre().is_some()) {
        let discovered = model.table_of(manager).filter(|_| manager.part.has("rds"));
        let parts = [&manager.part]
            .into_iter()
            .chain(discovered.map(|table| &table.part));
        let sessions = parts
            .flat_map(Part::descendants)
            .filter(|it| it.has("session_state"));
        found.extend((1..).zip(sessions).map(|(number, map)| Adjustment {
            place: format!("`stateful_session` {number} of {}", manager.place),
            harm: (map.flag("strict") == Some(true)).then_some(HARM),
            map,
            field: "strict",
            safe_value: json!(false),
        }));
    }
    found
}

/// Envoy starts the first check before it compiles the filter, and with any jitter only afterwards. A host that has failed
/// it gets no requests, or in panic mode a dead one gets its share, until an idle cluster's next check a minute later.
fn health_checks<'v>(model: &Model<'v>) -> Vec<Adjustment<'v>> {
    const HARM: &str =
        "requests fail for a minute if the first check times out while Envoy compiles the filter";
    let mut found = Vec::new();
    for (name, cluster) in &model.clusters {
        for (number, map) in (1..).zip(cluster.items("health_checks")) {
            let is_harmful = !model.has_module()
                && seconds(&map, "timeout").is_some_and(|it| it < COMPILING_SECONDS)
                && seconds(&map, "initial_jitter").is_none_or(|it| it < JITTER_SECONDS);
            // 0.7.0 has changed and recorded this field instead.
            found.push(Adjustment {
                place: format!("health check {number} of `{name}`"),
                map: map.clone(),
                field: "no_traffic_interval",
                safe_value: json!("1s"),
                harm: None,
            });
            found.push(Adjustment {
                place: format!("the start of health check {number} of `{name}`"),
                map,
                field: "initial_jitter",
                safe_value: json!(format!("{JITTER_SECONDS}s")),
                harm: is_harmful.then_some(HARM),
            });
        }
    }
    found
}

/// Envoy reads a duration as `2s` or as `{ seconds: 2 }`.
fn seconds(map: &Part<'_>, field: &str) -> Option<f64> {
    let duration = map.get(field)?;
    match duration.value.as_str() {
        Some(text) => text.trim_end_matches('s').parse().ok(),
        None => Some(duration.number("seconds").unwrap_or_default() as f64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn harmful_health_check_is_changed_and_restored() {
        for (check, is_changed) in [
            ("timeout: 2s", true),
            ("timeout: { seconds: 2 }", true),
            ("timeout: 0.5s, initialJitter: 0s", true),
            ("timeout: 2s, initial_jitter: 1s", false),
            ("timeout: 10s", false),
        ] {
            let shop = format!("name: shop, health_checks: [{{ {check} }}]");
            let text = format!(
                "static_resources: {{ clusters: [{{ {shop} }}, {{ name: ombre_controller }}] }}"
            );
            let original = Configuration::parse(&text).unwrap();
            let adjusted = apply(&original, &mut Vec::new());
            assert_eq!(!adjusted.is_equivalent(&original), is_changed, "{check}");
            assert!(hazards(&Model::of(&adjusted)).is_empty(), "{check}");
            let restored = adjusted.edited(&undo(&Model::of(&adjusted)));
            assert_eq!(
                Model::of(&restored).clusters["shop"],
                Model::of(&original).clusters["shop"]
            );
        }
    }
}
