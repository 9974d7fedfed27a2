//! Warns of a rule that can never decide, because other rules cover its whole audience. It finds what follows from the
//! structure of the conditions and from their values, and says nothing where it is not sure.

use std::cell::RefCell;
use std::collections::HashMap;

use ombre_plan::targeting::{
    AudienceUse, Check, Condition, ConditionId, Effect, Matcher, Targeting, Test,
};

use crate::raw::{Hint, RawService};
use crate::report::Field;

/// Whether every request that meets one condition meets another. Each pair is decided once.
struct Implications<'t> {
    targeting: &'t Targeting,
    known: RefCell<HashMap<(ConditionId, ConditionId), bool>>,
}

pub(super) fn check(at: &Field<'_>, raw: &RawService, targeting: &Targeting) {
    let implications = Implications {
        targeting,
        known: RefCell::default(),
    };
    let rules = || targeting.uses.iter().take(raw.rules.len()).enumerate();
    // A rule whose version others are kept from lets some of its audience through to the next.
    let is_final = |version| rules().all(|(_, it)| it.effect.never() != Some(version));
    for (number, rule) in rules() {
        let hider = |hides: &dyn Fn(bool, Effect) -> bool| {
            let others = rules().filter(|(other, it)| hides(*other < number, it.effect));
            implications.covering(rule.condition, &Vec::from_iter(others.map(|(_, it)| it)))
        };
        let of_version = rule.effect.version().map(|version| {
            hider(&|is_earlier, it| {
                it.never() == Some(version) || is_earlier && it.version().is_some_and(is_final)
            })
        });
        let of_never = rule
            .effect
            .never()
            .map(|never| hider(&|is_earlier, it| is_earlier && it.never() == Some(never)));
        // A rule with both effects still decides while one of them does.
        let hiders: Option<Vec<_>> = of_version.into_iter().chain(of_never).collect();
        let Some(first) = hiders.and_then(|it| Some(&it.first()?.text)) else {
            continue;
        };
        at.item(number).hint(&raw.allow, Hint::HiddenRule, format!(
            "never decides, because other rules take its whole audience ({first}): move it before them, narrow them, or remove it"
        ));
    }
}

impl Implications<'_> {
    /// One of the rules whose audiences together cover `id`, if they do.
    fn covering<'u>(&self, id: ConditionId, rules: &[&'u AudienceUse]) -> Option<&'u AudienceUse> {
        let single = |id| {
            rules
                .iter()
                .copied()
                .find(|it| self.implies(id, it.condition))
        };
        single(id).or_else(|| {
            let Some(Condition::Any(parts)) = self.get(id) else {
                return None;
            };
            let covering: Option<Vec<_>> = parts.iter().copied().map(single).collect();
            covering?.first().copied()
        })
    }

    fn implies(&self, one: ConditionId, other: ConditionId) -> bool {
        if let Some(known) = self.known.borrow().get(&(one, other)) {
            return *known;
        }
        let both = self.get(one).zip(self.get(other));
        let implies = one == other
            || both.is_some_and(|both| match both {
                (Condition::Any(parts), _) => parts.iter().all(|it| self.implies(*it, other)),
                (_, Condition::All(parts)) => parts.iter().all(|it| self.implies(one, *it)),
                (Condition::All(parts), _) if parts.iter().any(|it| self.implies(*it, other)) => {
                    true
                }
                (_, Condition::Any(parts)) => parts.iter().any(|it| self.implies(one, *it)),
                (Condition::Not(one), Condition::Not(other)) => self.implies(*other, *one),
                (Condition::Check(one), Condition::Check(other)) => self.is_stricter(one, other),
                _ => false,
            });
        self.known.borrow_mut().insert((one, other), implies);
        implies
    }

    /// Whether every value that passes one check passes the other.
    fn is_stricter(&self, one: &Check, other: &Check) -> bool {
        let folded = |text: &str| match other.ignores_case {
            true => text.to_ascii_lowercase(),
            false => text.to_owned(),
        };
        let passes = |value: &str| {
            other
                .test
                .passes(folded(value).as_bytes(), &self.targeting.matchers)
        };
        match (&one.test, &other.test) {
            _ if one.input != other.input => false,
            (_, Test::Present) => true,
            (Test::AtLeast(one), Test::AtLeast(other)) => one >= other,
            (Test::Below(one), Test::Below(other)) => one <= other,
            _ if one.ignores_case && !other.ignores_case => false,
            (Test::Equal(value), _) => passes(value),
            (Test::Prefix(one), Test::Prefix(other)) => folded(one).starts_with(other),
            (Test::Suffix(one), Test::Suffix(other)) => folded(one).ends_with(other),
            (one, other) => match (self.matcher(one), self.matcher(other)) {
                (Some(Matcher::Values(values)), _) => values.iter().all(passes),
                (Some(Matcher::Addresses(one)), Some(Matcher::Addresses(other))) => {
                    one.ranges().iter().all(|range| other.covers(range))
                }
                _ => false,
            },
        }
    }

    fn get(&self, id: ConditionId) -> Option<&Condition> {
        self.targeting.conditions.get(usize::from(id))
    }

    fn matcher(&self, test: &Test) -> Option<&Matcher> {
        let Test::Matches(number) = test else {
            return None;
        };
        self.targeting
            .matchers
            .get(usize::from(*number))
            .map(AsRef::as_ref)
    }
}
