//! The guardrails of a `degrade` block. Their queries name versions and clusters, which the release fills in.

use ombre_release::duration::Millis;
use ombre_release::guardrail::{Guardrail, GuardrailLimits};

use super::Version;
use super::names::{DAY, Unique};
use crate::raw::RawGuardrail;
use crate::report::Field;

const LASTING: Millis = Millis::from_secs(60);
/// What a query may name.
const NAMES: [&str; 5] = ["service", "version", "cluster", "stable", "stable_cluster"];

/// What the names in a query stand for.
pub(super) struct Named<'a> {
    pub(super) service: &'a str,
    pub(super) candidate: &'a Version,
    pub(super) stable: &'a Version,
}

/// The guardrails, with their queries as they are written.
pub(super) fn validate(at: &Field<'_>, raw: &[RawGuardrail]) -> Vec<Guardrail> {
    let mut names = Unique::default();
    let guardrails = at.items(raw).map(|(at, guardrail)| {
        names.check_name(&at.key("name"), &guardrail.name);
        let named = check_query(&at.key("promql"), &guardrail.promql);
        let limits = limits(&at, guardrail);
        let compares = limits.times_stable.is_some();
        if compares && !named.iter().any(|name| ["version", "cluster"].contains(name)) {
            let at = at.key("promql");
            at.error(format!(
                "`{}` gives both versions the same value, and `times_stable` compares them: use `{{{{version}}}}` or `{{{{cluster}}}}` in it",
                guardrail.promql
            ));
        }
        let lasting = guardrail.lasting.unwrap_or(LASTING);
        if lasting > DAY {
            at.key("for").error(format!("{lasting} is longer than 24h"));
        }
        Guardrail {
            name: guardrail.name.clone(),
            query: guardrail.promql.clone(),
            stable_query: compares.then(|| guardrail.promql.clone()),
            limits,
            lasting,
            on_breach: guardrail.on_breach,
            missing: guardrail.missing,
        }
    });
    guardrails.collect()
}

fn limits(at: &Field<'_>, raw: &RawGuardrail) -> GuardrailLimits {
    let all = [
        ("max", raw.max),
        ("min", raw.min),
        ("times_stable", raw.times_stable),
    ];
    if all.iter().all(|(_, limit)| limit.is_none()) {
        at.error("has no limit: give `max`, `min` or `times_stable`");
    }
    for (key, limit) in all {
        if limit.is_some_and(|limit| !limit.is_finite()) {
            at.key(key).error("is not a number");
        }
    }
    GuardrailLimits {
        max: raw.max,
        min: raw.min,
        times_stable: raw.times_stable,
    }
}

/// The names that a query has.
fn check_query<'q>(at: &Field<'_>, query: &'q str) -> Vec<&'q str> {
    if query.trim().is_empty() {
        at.error("is empty: write a query for one value");
    }
    let names: Vec<&str> = parts(query).filter_map(|(_, name)| name).collect();
    for name in names.iter().filter(|name| !NAMES.contains(name)) {
        let known = NAMES.map(|name| format!("`{{{{{name}}}}}`")).join(", ");
        at.error(format!("names `{{{{{name}}}}}`, which is none of {known}"));
    }
    names
}

/// A query in parts: text, and the name after it.
fn parts(query: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    query.split("}}").map(|part| match part.split_once("{{") {
        Some((text, name)) => (text, Some(name.trim())),
        None => (part, None),
    })
}

impl Named<'_> {
    /// This guardrail with the names filled in.
    pub(super) fn fill(&self, guardrail: &Guardrail) -> Guardrail {
        let stable_query = guardrail.stable_query.as_deref();
        Guardrail {
            query: self.filled(&guardrail.query, self.candidate),
            stable_query: stable_query.map(|query| self.filled(query, self.stable)),
            ..guardrail.clone()
        }
    }

    fn filled(&self, query: &str, version: &Version) -> String {
        let mut filled = String::new();
        let parts: Vec<_> = parts(query).collect();
        let last = parts.len().saturating_sub(1);
        for (number, (text, name)) in parts.into_iter().enumerate() {
            filled.push_str(text);
            let value = match name {
                Some("service") => self.service,
                Some("version") => &version.name,
                Some("cluster") => &version.cluster,
                Some("stable") => &self.stable.name,
                Some("stable_cluster") => &self.stable.cluster,
                // Two braces that close two blocks of PromQL.
                _ if number < last => "}}",
                _ => "",
            };
            // In PromQL names stand in quotes.
            filled.push_str(&value.replace('\\', r"\\").replace('"', "\\\""));
        }
        filled
    }
}
