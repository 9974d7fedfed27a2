//! The goals of an experiment, and how they are judged.

use std::ops::RangeInclusive;

use ombre_plan::experiments::MAX_GROUPS;
use xxhash_rust::xxh64::xxh64;

use super::names::Unique;
use crate::raw::{Better, GoalValue, OnHarm, RawExperiment, RawGoal, RawService};
use crate::report::Field;
use crate::similar::similar;

/// Each guardrail goal widens the intervals of the other guardrails.
const MAX_GOALS: usize = 16;
const MAX_EVENT_NAME: usize = 200;
/// In percent.
const MIN_EFFECT: f64 = 5.0;

/// How an experiment is evaluated.
#[derive(Clone, Debug, PartialEq)]
pub struct Evaluation {
    /// The first one decides the verdict.
    pub goals: Vec<Goal>,
    /// The smallest relative difference that matters, as a fraction.
    pub min_effect: f64,
    /// What happens to a harmful group.
    pub on_harm: Option<OnHarm>,
}

/// A validated goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    /// Its name.
    pub name: String,
    /// What reaches it.
    pub trigger: GoalTrigger,
    /// What is measured of each unit.
    pub value: GoalValue,
    /// Which direction is an improvement.
    pub better: Better,
}

/// What reaches a goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GoalTrigger {
    /// A request to the route with this name that is answered with one of these statuses.
    Route(String, RangeInclusive<u16>),
    /// An event with this name.
    Event(String),
}

impl Goal {
    /// The name of the event that reaches it.
    pub fn event(&self) -> Option<&str> {
        match &self.trigger {
            GoalTrigger::Event(name) => Some(name),
            GoalTrigger::Route(..) => None,
        }
    }

    /// Identifies what is recorded for it; never zero. It is stored, and a renamed goal keeps it. All goals of one event
    /// share it.
    pub fn source(&self) -> u32 {
        let text = match &self.trigger {
            GoalTrigger::Event(name) => format!("event {name}"),
            GoalTrigger::Route(name, statuses) => {
                let value: &str = self.value.into();
                format!(
                    "route {name} {} {} {value}",
                    statuses.start(),
                    statuses.end()
                )
            }
        };
        (xxh64(text.as_bytes(), 0) >> 33).max(1) as u32
    }
}

impl Evaluation {
    pub(super) fn validate(at: &Field<'_>, raw: &RawExperiment, service: &RawService) -> Self {
        let (goals_at, groups) = (at.key("goals"), raw.groups.len());
        if raw.goals.len() > MAX_GOALS {
            goals_at.error(format!(
                "has {} goals: an experiment has at most {MAX_GOALS}",
                raw.goals.len()
            ));
        }
        if groups > MAX_GROUPS && (!raw.goals.is_empty() || raw.on_harm == Some(OnHarm::Stop)) {
            at.key("groups").error(format!(
                "has {groups} groups: `goals` and `on_harm` need at most {MAX_GROUPS}"
            ));
        }
        let percent = raw.min_effect.map_or(MIN_EFFECT, |it| it.0);
        if !(0.1..=100.0).contains(&percent) {
            at.key("min_effect").error(format!("{percent} is not between 0.1 and 100: write a percentage of the first group's value, like `5`"));
        }
        let mut names = Unique::default();
        let goals = goals_at.items(&raw.goals).filter_map(|(at, goal)| {
            names.check_name(&at.key("name"), &goal.name);
            Some(Goal {
                name: goal.name.clone(),
                trigger: trigger(&at, goal, service)?,
                value: goal.value,
                better: goal.better,
            })
        });
        Self {
            goals: goals.collect(),
            min_effect: percent / 100.0,
            on_harm: raw.on_harm,
        }
    }
}

fn trigger(at: &Field<'_>, raw: &RawGoal, service: &RawService) -> Option<GoalTrigger> {
    match (&raw.route, &raw.event) {
        (Some(route), None) => {
            check_route(
                &at.key("route"),
                route,
                service,
                "add it to `routes`, or post an `event` instead",
            );
            if raw.value == GoalValue::Sum {
                at.key("value").error(
                    "`sum` adds the values of events, and a request has none: write `count`",
                );
            }
            let status = raw.status.as_deref().unwrap_or("2xx");
            let statuses = statuses(status);
            if statuses.is_none() {
                at.key("status").error(format!(
                    "`{status}` is not a status: write a class like `2xx`, or one status like `201`"
                ));
            }
            Some(GoalTrigger::Route(route.clone(), statuses?))
        }
        (None, Some(event)) => {
            if !(1..=MAX_EVENT_NAME).contains(&event.len())
                || event.trim() != event
                || event.contains(char::is_control)
            {
                at.key("event").error(format!("use 1 to {MAX_EVENT_NAME} bytes, without control characters or surrounding spaces"));
            }
            if raw.status.is_some() {
                at.key("status")
                    .error("belongs to a goal with `route`: remove it");
            }
            Some(GoalTrigger::Event(event.clone()))
        }
        _ => {
            at.error("needs either `route` or `event`");
            None
        }
    }
}

pub(super) fn check_route(at: &Field<'_>, route: &str, service: &RawService, fix: &str) {
    let known = Vec::from_iter(service.routes.iter().map(|it| it.name.as_str()));
    if !known.contains(&route) {
        let hint = similar(route, &known)
            .map_or_else(|| fix.to_owned(), |name| format!("did you mean `{name}`?"));
        at.error(format!(
            "`{route}` is not a route of `{}`: {hint}",
            service.name
        ));
    }
}

pub(super) fn statuses(text: &str) -> Option<RangeInclusive<u16>> {
    match text.to_ascii_lowercase().as_bytes() {
        [class @ b'1'..=b'5', b'x', b'x'] => {
            let first = u16::from(class - b'0') * 100;
            Some(first..=first + 99)
        }
        [b'1'..=b'5', _, _] => text.parse().ok().map(|status| status..=status),
        _ => None,
    }
}
