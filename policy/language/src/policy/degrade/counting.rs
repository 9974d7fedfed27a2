//! What the `degrade` block asks of the filters: its own errors, and exemplars.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ombre_plan::outcomes::{CountingOptions, ErrorRule};
use ombre_release::settings::EvidenceSource;

use crate::policy::goal;
use crate::policy::names::header_name;
use crate::raw::{JsonMode, RawDegrade, RawErrorRule, RawService};
use crate::report::Field;
use crate::similar::similar;

pub(super) fn options(at: &Field<'_>, raw: &RawDegrade, service: &RawService) -> CountingOptions {
    let evidence = raw.evidence.unwrap_or_default();
    if raw.json.is_some_and(|it| it != JsonMode::Off)
        && evidence.source == Some(EvidenceSource::Statistics)
    {
        at.key("json")
            .error("Envoy's statistics do not show bodies: remove it, or `evidence.source`");
    }
    let at = at.key("errors");
    if raw.errors.len() > ErrorRule::MOST {
        at.error(format!(
            "has {} entries: use at most {}",
            raw.errors.len(),
            ErrorRule::MOST
        ));
    }
    if !raw.errors.is_empty() && evidence.source == Some(EvidenceSource::Statistics) {
        at.error("Envoy's statistics do not show these errors: remove them, or `evidence.source`");
    }
    let rules = at
        .items(&raw.errors)
        .map(|(at, raw)| rule(&at, raw, service));
    CountingOptions {
        exemplars: evidence.exemplars.unwrap_or(true),
        protection: None,
        errors: (!raw.errors.is_empty()).then(|| Arc::new(rules.collect())),
    }
}

fn rule(at: &Field<'_>, raw: &RawErrorRule, service: &RawService) -> ErrorRule {
    match (&raw.header, &raw.json) {
        (Some(_), Some(_)) => at.error("has both `header` and `json`: write an entry for each"),
        (None, None) if raw.status.is_none() => at.error("needs `status`, `header` or `json`"),
        (None, None) if raw.is.is_some() => at
            .key("is")
            .error("belongs to `header` or `json`: add one, or remove it"),
        _ => {}
    }
    if raw.is.as_deref() == Some("") {
        at.key("is")
            .error("is empty: write a value, or remove it to match any value");
    }
    let known = Vec::from_iter(service.routes.iter().map(|route| route.name.as_str()));
    for (at, route) in at.key("routes").items(&raw.routes) {
        if !known.contains(&route.as_str()) {
            let hint = similar(route, &known).map_or_else(
                || "write the name of one of its `routes`".to_owned(),
                |name| format!("did you mean `{name}`?"),
            );
            at.error(format!(
                "`{route}` is not a route of `{}`: {hint}",
                service.name
            ));
        }
    }
    ErrorRule {
        routes: raw.routes.clone(),
        statuses: raw
            .status
            .as_ref()
            .and_then(|text| statuses(&at.key("status"), text)),
        header: raw
            .header
            .as_ref()
            .map(|name| header_name(&at.key("header"), name)),
        json: raw
            .json
            .as_ref()
            .map(|path| keys(&at.key("json"), path))
            .unwrap_or_default(),
        value: raw.is.clone(),
    }
}

fn statuses(at: &Field<'_>, text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let ends = goal::statuses(first).zip(goal::statuses(last));
    let range = ends.map(|(first, last)| *first.start()..=*last.end());
    let range = range.filter(|range| !range.is_empty());
    if range.is_none() {
        at.error(format!(
            "`{text}` is not a status: write one like `429`, a class like `4xx`, or a range like `400-403`"
        ));
    }
    range
}

fn keys(at: &Field<'_>, path: &str) -> Vec<String> {
    let keys: Vec<String> = path.split('.').map(str::to_owned).collect();
    if keys
        .iter()
        .any(|key| key.is_empty() || key == "$" || key.contains(['"', '\\', '[', ']']))
    {
        at.error(format!(
            "`{path}` is not a field: write keys of objects with dots between them, like `errors` or `result.code`"
        ));
    }
    keys
}
