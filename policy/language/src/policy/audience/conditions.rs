//! Turns the written conditions of a service into one list without repetitions. A name is a reference into it, so an
//! audience costs the same however often it is used.

use std::collections::BTreeMap;

use ombre_plan::targeting::{Condition, ConditionId, Input, MAX_DEPTH, Targeting};

use super::checks::{Checks, shortened};
use super::matchers::{KnownMatchers, Matchers};
use crate::policy::names::check_name;
use crate::raw::{RawAudience, RawCondition, RawService};
use crate::report::Field;
use crate::similar::similar;
use crate::source::Files;

const MAX_AUDIENCES: usize = 128;
const MAX_CONDITIONS: usize = 512;
/// The longest description of a condition, in bytes.
const MAX_TEXT: usize = 400;
/// The audience that every service has, unless it defines one of this name.
const CRAWLERS: &str = "crawlers";

/// The conditions of one service so far.
pub(super) struct Conditions<'r, 's> {
    /// The service's `audiences`.
    at: Field<'r>,
    service: &'s RawService,
    checks: Checks<'s>,
    /// `None` for an audience with a mistake, which is reported once.
    named: BTreeMap<&'s str, Option<ConditionId>>,
    /// The audiences that are being resolved.
    open: Vec<&'s str>,
    list: Vec<Condition>,
    /// For each condition its description, and how deep it is nested.
    notes: Vec<(String, usize)>,
    /// Whether a limit was reported. Nothing is read after that.
    is_past_limit: bool,
}

impl<'r, 's> Conditions<'r, 's> {
    pub(super) fn new(
        service_at: &Field<'r>,
        service: &'s RawService,
        files: &'s dyn Files,
        known: &'s mut KnownMatchers,
    ) -> Self {
        let (at, count) = (service_at.key("audiences"), service.audiences.len());
        if count > MAX_AUDIENCES {
            at.error(format!(
                "has {count} audiences: a service has at most {MAX_AUDIENCES}"
            ));
        }
        Self {
            checks: Checks {
                matchers: Matchers::new(&at.place.file, files, known, &service.allow),
            },
            at,
            service,
            named: BTreeMap::new(),
            open: Vec::new(),
            list: Vec::new(),
            notes: Vec::new(),
            is_past_limit: count > MAX_AUDIENCES,
        }
    }

    pub(super) fn all(&self) -> &[Condition] {
        &self.list
    }

    pub(super) fn text(&self, id: ConditionId) -> &str {
        self.notes.get(usize::from(id)).map_or("", |(text, _)| text)
    }

    /// Checks the audiences that nothing has used, and returns the conditions of the others.
    pub(super) fn finish(mut self) -> Targeting {
        let (conditions, matchers) = (self.list.clone(), self.checks.matchers.used.clone());
        for name in self.service.audiences.keys() {
            let at = self.at.key(name);
            check_name(&at, name);
            self.reference(&at, name, 0);
        }
        let reads = |is_input: fn(&Input) -> bool| {
            let mut all = conditions.iter();
            all.any(|it| matches!(it, Condition::Check(check) if is_input(&check.input)))
        };
        Targeting {
            reads_address: reads(|input| *input == Input::Address),
            reads_claims: reads(|input| matches!(input, Input::Claim(_))),
            conditions,
            matchers,
            ..Targeting::default()
        }
    }

    /// Adds an audience that stands inside `depth` combinations.
    pub(super) fn audience(
        &mut self,
        at: &Field<'_>,
        raw: &RawAudience,
        depth: usize,
    ) -> Option<ConditionId> {
        if depth > MAX_DEPTH {
            self.too_deep(at);
        }
        match raw {
            _ if self.is_past_limit => None,
            RawAudience::Named(name) => self.reference(at, name, depth),
            RawAudience::Condition(raw) => self.condition(at, raw, depth),
        }
    }

    fn reference(&mut self, at: &Field<'_>, name: &str, depth: usize) -> Option<ConditionId> {
        let Some((name, raw)) = self.service.audiences.get_key_value(name) else {
            return self.predefined(at, name);
        };
        if let Some(known) = self.named.get(name.as_str()) {
            return *known;
        }
        if self.open.contains(&name.as_str()) {
            at.error(format!(
                "`{name}` is defined by itself: write its conditions here"
            ));
            return None;
        }
        self.open.push(name);
        let id = self.audience(&self.at.key(name), raw, depth);
        self.open.pop();
        self.named.insert(name, id);
        id
    }

    fn predefined(&mut self, at: &Field<'_>, name: &str) -> Option<ConditionId> {
        if name == CRAWLERS {
            let check = self.checks.crawlers(at)?;
            return self.add(at, Condition::Check(check));
        }
        let names = self.service.audiences.keys().map(String::as_str);
        let names: Vec<&str> = names.chain([CRAWLERS]).collect();
        at.error(match similar(name, &names) {
            Some(meant) => {
                format!("`{name}` is not an audience of this service: did you mean `{meant}`?")
            }
            None => {
                format!("`{name}` is not an audience of this service: define it in `audiences`")
            }
        });
        None
    }

    fn condition(
        &mut self,
        at: &Field<'_>,
        raw: &RawCondition,
        depth: usize,
    ) -> Option<ConditionId> {
        Checks::has_one_subject(at, raw).then_some(())?;
        let condition = match (&raw.all, &raw.any, &raw.not) {
            (Some(all), ..) => Condition::All(self.parts(&at.key("all"), all, depth)?),
            (_, Some(any), _) => Condition::Any(self.parts(&at.key("any"), any, depth)?),
            (.., Some(not)) => Condition::Not(self.audience(&at.key("not"), not, depth + 1)?),
            (None, None, None) => {
                let (checks, is_negated) = self.checks.of(at, raw)?;
                let checks = checks
                    .into_iter()
                    .map(|it| self.add(at, Condition::Check(it)));
                match checks.collect::<Option<Vec<_>>>()?.as_slice() {
                    [check] if is_negated => Condition::Not(*check),
                    [check] => return Some(*check),
                    checks => Condition::All(checks.to_vec()),
                }
            }
        };
        self.add(at, condition)
    }

    fn parts(
        &mut self,
        at: &Field<'_>,
        raw: &[RawAudience],
        depth: usize,
    ) -> Option<Vec<ConditionId>> {
        if raw.is_empty() {
            at.error("is empty: list at least one condition");
        }
        let mut parts = Vec::new();
        // Every part is checked, also those behind a wrong one.
        for (at, raw) in at.items(raw) {
            let part = self.audience(&at, raw, depth + 1);
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        parts.into_iter().collect()
    }

    fn add(&mut self, at: &Field<'_>, condition: Condition) -> Option<ConditionId> {
        if let Some(known) = self.list.iter().position(|it| *it == condition) {
            return known.try_into().ok();
        }
        let (text, depth) = self.describe(&condition);
        if depth > MAX_DEPTH {
            self.too_deep(at);
        } else if self.list.len() == MAX_CONDITIONS {
            self.past_limit(at, &format!(
                "is one condition too many: a service has at most {MAX_CONDITIONS}; list values with `in` or `in_file`"
            ));
        }
        let id = self
            .list
            .len()
            .try_into()
            .ok()
            .filter(|_| !self.is_past_limit)?;
        self.list.push(condition);
        self.notes.push((shortened(text, MAX_TEXT), depth));
        Some(id)
    }

    fn describe(&self, condition: &Condition) -> (String, usize) {
        let (parts, link) = match condition {
            Condition::Check(check) => return (check.text.clone(), 0),
            Condition::Not(inner) => (std::slice::from_ref(inner), ""),
            Condition::All(parts) => (parts.as_slice(), " and "),
            Condition::Any(parts) => (parts.as_slice(), " or "),
        };
        let notes = parts
            .iter()
            .filter_map(|id| self.notes.get(usize::from(*id)));
        let depth = notes.map(|(_, depth)| depth + 1).max();
        let texts = parts
            .iter()
            .map(|id| match self.list.get(usize::from(*id)) {
                Some(Condition::Check(_) | Condition::Not(_)) if !link.is_empty() => {
                    self.text(*id).to_owned()
                }
                _ => format!("({})", self.text(*id)),
            });
        let text = texts.collect::<Vec<_>>().join(link);
        let text = if link.is_empty() {
            format!("not {text}")
        } else {
            text
        };
        (text, depth.unwrap_or_default())
    }

    fn too_deep(&mut self, at: &Field<'_>) {
        self.past_limit(at, &format!(
            "is nested too deeply: at most {MAX_DEPTH} levels of `all`, `any` and `not`, counting those of named audiences"
        ));
    }

    fn past_limit(&mut self, at: &Field<'_>, message: &str) {
        if !std::mem::replace(&mut self.is_past_limit, true) {
            at.error(message);
        }
    }
}
