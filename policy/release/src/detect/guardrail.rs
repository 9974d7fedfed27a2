//! Guardrails: values that another system measures, each with its limits. The controller asks for them, and here is what
//! they mean. A value that is missing is neither good nor bad.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::{Millis, Moment};
use crate::evidence::Sides;
use crate::unbounded;

/// An answer that is older counts as missing.
const STALE: Millis = Millis::from_secs(60);

/// A value with its limits.
#[derive(Debug, Clone, PartialEq)]
pub struct Guardrail {
    /// Its name.
    pub name: String,
    /// The query for the candidate's value.
    pub query: String,
    /// The query for the stable version's value, if both are compared.
    pub stable_query: Option<String>,
    /// What the candidate's value must keep to.
    pub limits: GuardrailLimits,
    /// How long a breach lasts until it has a consequence beside holding the step.
    pub lasting: Millis,
    /// This consequence.
    pub on_breach: OnBreach,
    /// What a missing value means.
    pub missing: OnMissing,
}

/// The limits of a value. It must keep to all that are given.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailLimits {
    /// The highest value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// The lowest value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// The highest value, as a multiple of the stable version's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub times_stable: Option<f64>,
}

/// What follows when a breach lasts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnBreach {
    /// The candidate does not advance, and an operator is alerted.
    #[default]
    Hold,
    /// The candidate is rolled back.
    FailBack,
}

/// What follows when a value is missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnMissing {
    /// The candidate takes no step.
    #[default]
    Hold,
    /// Nothing.
    Ignore,
}

/// What the store answered.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Reading {
    /// When it was asked.
    pub at: Moment,
    /// The candidate's value. `None` when the store has none.
    #[serde(default, with = "unbounded")]
    pub value: Option<f64>,
    /// The stable version's value, if both are compared.
    #[serde(default, with = "unbounded", skip_serializing_if = "Option::is_none")]
    pub stable: Option<f64>,
}

/// Where a value stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GuardrailState {
    /// It keeps to its limits.
    Within,
    /// It is beyond one of them.
    Beyond,
    /// It is not known.
    Missing,
}

/// A guardrail of a release as it is now.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailStatus {
    /// Its name.
    pub name: String,
    /// Where the value stands.
    pub state: GuardrailState,
    /// Since when.
    pub since: Moment,
    /// The candidate's value. ±1e308 stands for infinity.
    #[serde(serialize_with = "unbounded::serialize")]
    pub value: Option<f64>,
    /// The stable version's value, if both are compared.
    #[serde(serialize_with = "unbounded::serialize")]
    pub stable: Option<f64>,
    /// What the candidate's value must keep to.
    #[serde(flatten)]
    pub limits: GuardrailLimits,
}

/// How a guardrail holds the next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuardrailHold {
    /// For a moment: it may pass.
    Begun,
    /// For so long that a person should look.
    Lasting,
}

/// The guardrails of one release, in the order of the policy.
#[derive(Debug, Clone, Default)]
pub(crate) struct Guardrails {
    readings: BTreeMap<String, Reading>,
    pub(crate) statuses: Vec<GuardrailStatus>,
}

impl Guardrails {
    /// Takes over new answers, and finds out where each value stands. An answer without a value does not end a breach: the
    /// last value counts until it is too old.
    ///
    /// `users` says which versions have some. Without them there is nothing that a guardrail could measure, and its value
    /// means nothing.
    pub(crate) fn observe(
        &mut self,
        rules: &[Guardrail],
        new: Option<&BTreeMap<String, Reading>>,
        users: Sides<bool>,
        now: Moment,
    ) {
        for (name, reading) in new.into_iter().flatten() {
            let known = self.readings.get(name);
            let known = known.filter(|known| now.since(known.at) < STALE);
            let mut rules = rules.iter().filter(|rule| rule.name == *name);
            let compares = rules.any(|rule| rule.stable_query.is_some());
            let is_whole = reading.value.is_some() && (reading.stable.is_some() || !compares);
            if is_whole || known.is_none() {
                self.readings.insert(name.clone(), *reading);
            }
        }
        self.readings
            .retain(|name, _| rules.iter().any(|rule| rule.name == *name));
        let before = std::mem::take(&mut self.statuses);
        let statuses = rules.iter().map(|rule| {
            let reading = self.readings.get(&rule.name);
            let reading = reading.filter(|reading| now.since(reading.at) < STALE);
            let (value, stable) = reading.map_or((None, None), |it| (it.value, it.stable));
            let stable = stable.filter(|_| users.stable);
            let state = rule.limits.state(value, stable);
            let known = before.iter().find(|known| known.name == rule.name);
            let known = known.filter(|known| known.state == state && users.candidate);
            GuardrailStatus {
                name: rule.name.clone(),
                state,
                since: known.map_or(now, |known| known.since),
                value,
                stable,
                limits: rule.limits,
            }
        });
        self.statuses = statuses.collect();
    }

    /// How they hold the next step, if they do.
    pub(crate) fn hold(&self, rules: &[Guardrail], now: Moment) -> Option<GuardrailHold> {
        let holding = self
            .with_rules(rules)
            .filter(|(rule, status)| rule.holds(status.state));
        let holds = holding.map(
            |(rule, status)| match now.since(status.since) >= rule.lasting {
                true => GuardrailHold::Lasting,
                false => GuardrailHold::Begun,
            },
        );
        holds.max_by_key(|hold| *hold == GuardrailHold::Lasting)
    }

    /// The one that asks for a fail-back.
    pub(crate) fn fired<'a>(
        &'a self,
        rules: &'a [Guardrail],
        now: Moment,
    ) -> Option<&'a GuardrailStatus> {
        let mut all = self.with_rules(rules);
        let fired = all.find(|(rule, status)| {
            rule.on_breach == OnBreach::FailBack
                && status.state == GuardrailState::Beyond
                && now.since(status.since) >= rule.lasting
        });
        fired.map(|(_, status)| status)
    }

    fn with_rules<'a>(
        &'a self,
        rules: &'a [Guardrail],
    ) -> impl Iterator<Item = (&'a Guardrail, &'a GuardrailStatus)> {
        let pairs = rules.iter().zip(&self.statuses);
        // The policy may have changed since the last tick.
        pairs.filter(|(rule, status)| rule.name == status.name)
    }
}

impl Guardrail {
    /// Whether a value that stands there holds the next step.
    #[must_use]
    pub fn holds(&self, state: GuardrailState) -> bool {
        match state {
            GuardrailState::Within => false,
            GuardrailState::Beyond => true,
            GuardrailState::Missing => self.missing == OnMissing::Hold,
        }
    }
}

impl GuardrailLimits {
    fn state(&self, value: Option<f64>, stable: Option<f64>) -> GuardrailState {
        let Some(value) = value else {
            return GuardrailState::Missing;
        };
        let above = |limit: Option<f64>| limit.is_some_and(|limit| value > limit);
        let times = self.times_stable.zip(stable);
        if above(self.max)
            || self.min.is_some_and(|min| value < min)
            || above(times.map(|(times, stable)| times * stable))
        {
            return GuardrailState::Beyond;
        }
        match self.times_stable.is_some() && stable.is_none() {
            true => GuardrailState::Missing,
            false => GuardrailState::Within,
        }
    }
}

#[cfg(test)]
mod tests;
