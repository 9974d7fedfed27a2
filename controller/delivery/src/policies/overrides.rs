//! Overrides as the store has them: one entry each, with who set it, why and when.

use std::collections::{BTreeMap, BTreeSet};

use ombre_api::history::HistoryEvent;
use ombre_api::records::override_end;
use ombre_api::timestamp::short;
use ombre_language::decisions::Overrides;
use ombre_language::problem::Problem;
use ombre_release::duration::Moment;
use ombre_store::{NewEntry, OverrideEntry};
use serde_json::{Value, json};

/// What an override of all services has in place of a name.
pub const FLEET: &str = "*";
/// No release goes forward, of any service.
const BLACKOUT: &str = "blackout";

/// The overrides of these entries. An entry that this release cannot read has no effect.
pub(crate) fn of(entries: &[OverrideEntry]) -> Overrides {
    let mut services: BTreeMap<&str, BTreeMap<&str, BTreeMap<&str, &Value>>> = BTreeMap::new();
    let of_services = entries.iter().filter(|entry| entry.service != FLEET);
    for entry in of_services {
        let fields = services.entry(&entry.service).or_default();
        let names = fields.entry(&entry.field).or_default();
        names.insert(&entry.name, &entry.value);
    }
    let mut overrides: Overrides =
        serde_json::from_value(json!({ "services": services })).unwrap_or_default();
    let blackout = entries.iter().find(|entry| is_blackout(entry));
    overrides.blackout = blackout.and_then(|it| serde_json::from_value(it.value.clone()).ok());
    overrides
}

/// The blackout that holds now, if there is one.
pub fn blackout(entries: &[OverrideEntry], now: Moment) -> Option<&OverrideEntry> {
    let mut entries = entries.iter();
    entries.find(|entry| is_blackout(entry) && holds(entry, now))
}

fn is_blackout(entry: &OverrideEntry) -> bool {
    entry.service == FLEET && entry.field == BLACKOUT
}

/// The entries of these overrides. One that was there before keeps who set it.
pub(crate) fn entries(
    overrides: &Overrides,
    before: &[OverrideEntry],
    (actor, reason, now): (&str, &str, Moment),
) -> Vec<OverrideEntry> {
    let document = serde_json::to_value(overrides).unwrap_or_default();
    let services = document.get("services").and_then(Value::as_object);
    let services = services.cloned().unwrap_or_default();
    let blackout = overrides.blackout.iter();
    let fleet = blackout.map(|it| (FLEET.to_owned(), json!({ BLACKOUT: { FLEET: it } })));
    let mut entries = Vec::new();
    for (service, fields) in services.into_iter().chain(fleet) {
        for (field, names) in fields.as_object().into_iter().flatten() {
            for (name, value) in names.as_object().into_iter().flatten() {
                let entry = OverrideEntry {
                    service: service.clone(),
                    field: field.clone(),
                    name: name.clone(),
                    value: value.clone(),
                    actor: actor.to_owned(),
                    reason: reason.to_owned(),
                    since: now,
                };
                let mut before = before.iter();
                let known =
                    before.find(|known| key(known) == key(&entry) && known.value == entry.value);
                entries.push(known.cloned().unwrap_or(entry));
            }
        }
    }
    entries
}

/// What the history keeps of a change: one entry for each override that was set, changed or ended, by service.
pub(crate) fn changes(
    before: &[OverrideEntry],
    after: &[OverrideEntry],
    (actor, reason, now): (&str, &str, Moment),
    request_key: Option<&str>,
) -> BTreeMap<String, Vec<NewEntry>> {
    let set = after.iter().filter(|entry| !before.contains(entry));
    let set = set.map(|entry| (entry, entry.value.clone()));
    let kept: BTreeSet<_> = after.iter().map(key).collect();
    let ended = before.iter().filter(|entry| !kept.contains(&key(entry)));
    let ended = ended.map(|entry| (entry, Value::Null));
    let mut changes: BTreeMap<String, Vec<NewEntry>> = BTreeMap::new();
    for (entry, value) in set.chain(ended) {
        let of_service = changes.entry(entry.service.clone()).or_default();
        let change = sentence_of(&entry.field, &entry.name, &value);
        let text = format!("{change} ({actor}: {reason})");
        let event = HistoryEvent::Override {
            field: entry.field.clone(),
            name: entry.name.clone(),
            value,
            request: request_key.map(str::to_owned),
        };
        of_service.push(NewEntry::new(now, Some((actor, reason)), &text, &event));
    }
    changes
}

/// An override with who set it: `the route admin is off (ann at ..: maintenance)`.
pub fn sentence(entry: &OverrideEntry, without_effect: &[Problem]) -> String {
    let OverrideEntry {
        service,
        field,
        name,
        value,
        actor,
        reason,
        since,
    } = entry;
    let place = place(service, field, name);
    let is_idle = without_effect.iter().any(|problem| problem.path == place);
    let what = sentence_in_force(!is_idle, sentence_of(field, name, value));
    format!("{what} ({actor} at {}: {reason})", short(*since))
}

/// What an override does, or would do.
pub fn sentence_in_force(has_effect: bool, sentence: String) -> String {
    match has_effect {
        true => sentence,
        false => format!("currently inactive: {sentence}"),
    }
}

/// Where `without_effect` has an override.
pub fn place(service: &str, field: &str, name: &str) -> String {
    format!("services.{service}.{field}.{name}")
}

/// Whether an override has not ended by itself.
pub fn holds(entry: &OverrideEntry, now: Moment) -> bool {
    override_end(&entry.value).is_none_or(|until| now < until)
}

/// What an override does; one without a value has been ended.
pub fn sentence_of(field: &str, name: &str, value: &Value) -> String {
    let end = override_end(value).map(|until| format!(" until {}", short(until)));
    let end = end.unwrap_or_default();
    match (field, value) {
        ("degraded", Value::Null) => format!("requests to {name} are no longer rerouted"),
        ("degraded", to) if to == name => format!("{name} keeps its requests, even if it fails"),
        ("degraded", to) => {
            let to = to.as_str().unwrap_or_default();
            format!("requests to {name} are rerouted to {to}")
        }
        (BLACKOUT, Value::Null) => "the blackout is lifted".to_owned(),
        (BLACKOUT, _) => format!("all rollouts are paused{end}"),
        ("frozen", Value::Null) => format!("writes to {name} are allowed again"),
        ("frozen", _) => format!("writes to {name} are refused{end}"),
        (_, Value::Null) => format!("the route {name} is enabled"),
        _ => format!("the route {name} is disabled{end}, and returns 404"),
    }
}

/// What an entry is about.
/// Service, field and name, which identify an override.
pub(crate) fn key(entry: &OverrideEntry) -> [&str; 3] {
    [&entry.service, &entry.field, &entry.name]
}

#[cfg(test)]
mod tests {
    use ombre_language::decisions::TimedOverride;

    use super::*;

    #[test]
    fn entries_keep_who_set_them() {
        let overrides = |shop: Value| -> Overrides {
            serde_json::from_value(json!({ "services": { "shop": shop } })).unwrap()
        };
        let at = Moment::from_unix_millis;
        let first = overrides(json!({ "degraded": { "v2": "v1" } }));
        let ann = entries(&first, &[], ("ann", "it fails", at(1)));
        assert_eq!(of(&ann), first);
        let both =
            overrides(json!({ "degraded": { "v2": "v1" }, "disabled_routes": { "admin": true } }));
        let after = entries(&both, &ann, ("bob", "maintenance", at(2)));
        assert_eq!(of(&after), both);
        let actors: Vec<_> = after.iter().map(|entry| entry.actor.as_str()).collect();
        assert_eq!(actors, ["ann", "bob"]);
        let mut closed = both.clone();
        closed.blackout = Some(TimedOverride { until: at(9) });
        let with_blackout = entries(&closed, &after, ("bob", "holidays", at(2)));
        assert_eq!(of(&with_blackout), closed);
        let holding = |now| blackout(&with_blackout, at(now)).map(|entry| entry.reason.as_str());
        assert_eq!((holding(8), holding(9)), (Some("holidays"), None));
        let set = changes(&after, &with_blackout, ("bob", "holidays", at(2)), None);
        assert_eq!(
            set[FLEET][0].detail["text"],
            "all rollouts are paused until 1970-01-01T00:00:00Z (bob: holidays)"
        );
        let ended = changes(&after, &ann, ("eve", "done", at(3)), None);
        assert_eq!(ended["shop"].len(), 1);
        let detail = &ended["shop"][0].detail;
        assert_eq!(detail["text"], "the route admin is enabled (eve: done)");
        assert_eq!(
            (&detail["name"], &detail["value"]),
            (&json!("admin"), &Value::Null)
        );
        let idle = Problem {
            path: "services.shop.degraded.v2".to_owned(),
            ..Problem::of_file("overrides", "v1 has taken over")
        };
        let text = after
            .iter()
            .map(|it| sentence(it, std::slice::from_ref(&idle)));
        assert_eq!(
            text.collect::<Vec<_>>(),
            [
                "currently inactive: requests to v2 are rerouted to v1 (ann at 1970-01-01T00:00:00Z: it fails)",
                "the route admin is disabled, and returns 404 (bob at 1970-01-01T00:00:00Z: maintenance)",
            ]
        );
        let set = changes(&ann, &after, ("bob", "maintenance", at(2)), None);
        assert_eq!(set["shop"][0].detail["value"], true);
    }
}
