//! What an analyst decides about an experiment: who is exposed, which actions count, and when there is a verdict.

use ombre_release::calendar::Zone;
use ombre_release::duration::{Millis, Moment};
use serde::{Deserialize, Serialize};

use super::goal::check_route;
use crate::raw::{GoalValue, RawExperiment, RawGoal, RawService};
use crate::report::Field;

/// The protocol of an experiment.
#[derive(Clone, Debug, PartialEq)]
pub struct Protocol {
    /// The routes that expose a unit. Empty: all.
    pub exposure: Vec<String>,
    /// In the order of the goals.
    pub limits: Vec<GoalLimits>,
    /// How long it runs before any verdict.
    pub min_duration: Option<Millis>,
    /// The horizon of a fixed-horizon test.
    pub planned_end: Option<PlannedEnd>,
}

/// Which actions of a unit count for a goal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GoalLimits {
    /// The largest magnitude of a unit's total.
    pub cap: Option<f64>,
    /// How long after the first exposure.
    pub window: Option<Millis>,
}

/// When an experiment takes its last unit. It is stored with the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlannedEnd {
    /// This long after its first request.
    After(Millis),
    /// At this time.
    At(Moment),
}

impl Protocol {
    pub(super) fn validate(at: &Field<'_>, raw: &RawExperiment, service: &RawService) -> Self {
        let (exposure_at, goals_at) = (at.key("exposure"), at.key("goals"));
        if raw.exposure.as_ref().is_some_and(Vec::is_empty) {
            exposure_at.error("is empty: name a route, or remove it to expose on all routes");
        }
        let exposure = raw.exposure.clone().unwrap_or_default();
        for (at, route) in exposure_at.items(&exposure) {
            check_route(&at, route, service, "add it to `routes`");
        }
        if raw.planned_end.is_some() && raw.min_duration.is_some() {
            at.key("min_duration").error(
                "has no effect, because the only verdict is at `planned_end`: remove one of them",
            );
        }
        let default = window(at, raw.conversion_window);
        let limits = goals_at.items(&raw.goals).map(|(at, goal)| GoalLimits {
            cap: cap(&at.key("cap"), goal),
            window: window(&at, goal.conversion_window).or(default),
        });
        Self {
            exposure,
            limits: limits.collect(),
            min_duration: raw.min_duration,
            planned_end: raw
                .planned_end
                .as_ref()
                .and_then(|text| planned_end(&at.key("planned_end"), text)),
        }
    }
}

fn window(at: &Field<'_>, window: Option<Millis>) -> Option<Millis> {
    if window?.get() == 0 {
        at.key("conversion_window")
            .error("is zero, so nothing would count: write a duration like `7d`");
    }
    window
}

fn cap(at: &Field<'_>, goal: &RawGoal) -> Option<f64> {
    let cap = goal.cap?;
    if goal.value == GoalValue::Conversion {
        at.error("needs `value: sum` or `value: count`, because a conversion counts once");
    } else if !(cap.is_finite() && cap > 0.0) {
        at.error(format!(
            "{cap} is not a positive number: write the most that one unit may add, like `500`"
        ));
    }
    Some(cap)
}

fn planned_end(at: &Field<'_>, text: &str) -> Option<PlannedEnd> {
    let after = text.parse::<Millis>().ok().filter(|span| span.get() > 0);
    let end = after
        .map(PlannedEnd::After)
        .or_else(|| Some(PlannedEnd::At(Zone::UTC.moment(text).ok()?.1)));
    if end.is_none() {
        at.error(format!("`{text}` is neither a duration nor a time: write it like `14d`, `2027-01-15` or `2027-01-15T18:00+01:00`"));
    }
    end
}

#[cfg(test)]
mod tests {
    use crate::load::load_text;

    #[test]
    fn mistakes_of_an_analyst_are_named() {
        for (fields, expected) in [
            ("exposure: [shp]", "did you mean `shop`?"),
            ("exposure: []", "is empty: name a route"),
            ("planned_end: soon", "neither a duration nor a time"),
            ("planned_end: 14d, min_duration: 7d", "has no effect"),
            ("conversion_window: 0s", "nothing would count"),
            (
                "goals: [{ name: a, event: a, cap: 5 }]",
                "needs `value: sum`",
            ),
            (
                "goals: [{ name: a, event: a, value: sum, cap: 0 }]",
                "not a positive number",
            ),
            ("on_login: keep_group", "needs a `unit` with a user id"),
            (
                "unit: [{ header: X-Request-Id }]",
                "changes with every request",
            ),
        ] {
            let policy = format!(
                "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: shop, path: / }}]
    versions: [{{ name: v1, cluster: v1 }}]
    default: v1
    experiment: {{ experiment: e, groups: [{{ name: a, weight: 100 }}], {fields} }}
"
            );
            let found = format!("{:?}", load_text(&policy).map(|loaded| loaded.warnings));
            assert!(found.contains(expected), "{fields}: {found}");
        }
    }
}
