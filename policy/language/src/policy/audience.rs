//! The rules of a service, and the audiences to which its rollout and its experiments are limited.

mod checks;
mod conditions;
mod hidden;
mod matchers;

use ombre_plan::targeting::{AudienceUse, Check, Condition, ConditionId, Effect, Input, Targeting};
use ombre_plan::vocabulary::UnitSource;

use super::version::find_version;
use super::{Policy, Service};
use crate::raw::{RawAudience, RawExperiment, RawRule, RawService};
use crate::report::Field;
use crate::source::Files;
pub use checks::DEFAULT_PAYLOAD;
pub(super) use checks::claim_path;
use conditions::Conditions;
pub(crate) use matchers::KnownMatchers;

pub(super) const MAX_RULES: usize = 64;

/// The validated audiences of a service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Audiences {
    pub(crate) targeting: Targeting,
    /// A sentence for each rule and limit, with the conditions of its audience.
    pub(crate) summaries: Vec<String>,
}

/// An audience where it is used, and the words before and after its name.
struct Written<'r, 'w> {
    at: Field<'r>,
    audience: &'w RawAudience,
    effect: Option<Effect>,
    sentence: (String, String),
}

impl Audiences {
    /// Validates the audiences of a service whose other parts are validated.
    pub(crate) fn validate<'r>(
        at: &Field<'r>,
        raw: &RawService,
        experiments: &[(Field<'r>, RawExperiment)],
        files: &dyn Files,
        service: &Service,
        known: &mut KnownMatchers,
    ) -> Self {
        let rules_at = at.key("rules");
        if raw.rules.len() > MAX_RULES {
            rules_at.error(format!(
                "has {} rules: a service has at most {MAX_RULES}; combine audiences with `any` or a list",
                raw.rules.len()
            ));
            return Self::default();
        }
        let rules = (1..).zip(rules_at.items(&raw.rules));
        let rules = rules.map(|(number, (at, written))| rule(&at, number, written, raw));
        let limits = limits(at, raw, experiments, service);
        let mut conditions = Conditions::new(at, raw, files, known);
        let (mut uses, mut summaries) = (Vec::new(), Vec::new());
        for written in rules.chain(limits).chain(colored(at, raw)) {
            let condition = conditions.audience(&written.at, written.audience, 0);
            let Some((condition, effect)) = condition.zip(written.effect) else {
                continue;
            };
            let is_private = checks(conditions.all(), condition).any(|it| match it.input {
                Input::Unit => service.unit_claim.is_some(),
                _ => matches!(it.input, Input::Address | Input::Claim(_)),
            });
            uses.push(AudienceUse {
                condition,
                effect,
                is_private,
                text: written.text(),
            });
            summaries.push(format!(
                "{}: {}",
                written.text(),
                conditions.text(condition)
            ));
        }
        let mut targeting = conditions.finish();
        targeting.uses = uses;
        targeting.url_units = url_units(service);
        targeting.reads_claims |= service.unit_claim.is_some();
        hidden::check(&rules_at, raw, &targeting);
        Self {
            targeting,
            summaries,
        }
    }
}

impl Written<'_, '_> {
    fn text(&self) -> String {
        let (before, after) = &self.sentence;
        match self.audience {
            RawAudience::Named(name) => format!("{before} `{name}`{after}"),
            RawAudience::Condition(_) => format!("{before} its audience{after}"),
        }
    }
}

impl Service {
    /// Whether its rollout is limited to an audience.
    pub(crate) fn is_limited(&self) -> bool {
        let mut uses = self.audiences.targeting.uses.iter();
        uses.any(|used| used.effect == Effect::Rollout)
    }

    /// Whether a `never` rule reads the unit.
    pub(crate) fn excludes_units(&self) -> bool {
        let Targeting {
            uses, conditions, ..
        } = &self.audiences.targeting;
        let exclusions = uses.iter().filter(|used| used.effect.never().is_some());
        exclusions
            .flat_map(|used| checks(conditions, used.condition))
            .any(|check| check.input == Input::Unit)
    }

    /// Whether only a filter with audiences can run it. Earlier ones also let the last of several versions with one API
    /// number serve all requests for it.
    pub(crate) fn is_targeted(&self) -> bool {
        let Targeting {
            uses, url_units, ..
        } = &self.audiences.targeting;
        let numbers = || self.versions.iter().filter_map(|version| version.api);
        let is_shared = |(at, number)| numbers().take(at).any(|earlier| earlier == number);
        !uses.is_empty()
            || !url_units.is_empty()
            || self.unit_claim.is_some()
            || numbers().enumerate().any(is_shared)
    }
}

impl Policy {
    /// The rules and limits of each service as sentences, in the order of [`Self::services`].
    pub fn audiences(&self) -> impl Iterator<Item = &[String]> {
        self.services
            .iter()
            .map(|it| it.audiences.summaries.as_slice())
    }
}

/// The checks that a condition consists of, each once.
pub(crate) fn checks(all: &[Condition], id: ConditionId) -> impl Iterator<Item = &Check> {
    let mut is_part = vec![false; all.len()];
    let mut open = vec![id];
    while let Some(at) = open.pop().map(usize::from) {
        let Some(seen @ false) = is_part.get_mut(at) else {
            continue;
        };
        *seen = true;
        match all.get(at) {
            Some(Condition::All(parts) | Condition::Any(parts)) => open.extend(parts),
            Some(Condition::Not(inner)) => open.push(*inner),
            Some(Condition::Check(_)) | None => {}
        }
    }
    all.iter().zip(is_part).filter_map(|part| match part {
        (Condition::Check(check), true) => Some(check),
        _ => None,
    })
}

fn rule<'r, 'w>(
    at: &Field<'r>,
    number: usize,
    raw: &'w RawRule,
    service: &RawService,
) -> Written<'r, 'w> {
    let find =
        |key, name: &Option<String>| find_version(&at.key(key), &service.versions, name.as_ref()?);
    let (version, never) = (find("version", &raw.version), find("never", &raw.never));
    let (verb, after) = match (&raw.version, &raw.never) {
        (Some(version), None) => ("puts", format!(" on {version}")),
        (Some(version), Some(never)) => {
            if version == never {
                at.key("never").error(format!(
                    "`{never}` is also the rule's `version`: remove one"
                ));
            }
            ("puts", format!(" on {version}, never on {never}"))
        }
        (None, Some(never)) => {
            if *never == service.default {
                at.key("never").error(format!(
                    "`{never}` is the default version: add `version` to say which one this audience gets instead"
                ));
            }
            ("keeps", format!(" from {never}"))
        }
        (None, None) => {
            at.error("has no effect: add `version` or `never`");
            Default::default()
        }
    };
    Written {
        at: at.key("audience"),
        audience: &raw.audience,
        effect: Some(Effect::Rule { version, never }),
        sentence: (format!("rule {number} {verb}"), after),
    }
}

fn limits<'r, 'w>(
    at: &Field<'r>,
    raw: &'w RawService,
    experiments: &'w [(Field<'r>, RawExperiment)],
    service: &Service,
) -> Vec<Written<'r, 'w>> {
    let limit = |at: &Field<'r>, audience, effect, subject: &str| Written {
        at: at.key("audience"),
        audience,
        effect,
        sentence: (format!("{subject} is limited to"), String::new()),
    };
    let rollout = raw.rollout.as_ref().and_then(|it| it.audience.as_ref());
    let rollout =
        rollout.map(|it| limit(&at.key("rollout"), it, Some(Effect::Rollout), "the rollout"));
    let experiments = experiments.iter().filter_map(|(at, raw)| {
        let effect = (0..).zip(&service.layers).find_map(|(layer, written)| {
            let mut experiments = (0..).zip(&written.experiments);
            let (experiment, _) = experiments.find(|(_, it)| it.name == raw.experiment)?;
            Some(Effect::Experiment { layer, experiment })
        });
        let subject = format!("experiment {}", raw.experiment);
        Some(limit(at, raw.audience.as_ref()?, effect, &subject))
    });
    rollout.into_iter().chain(experiments).collect()
}

/// The audiences of `assign_colors`, in their order.
fn colored<'r, 'w>(at: &Field<'r>, raw: &'w RawService) -> Vec<Written<'r, 'w>> {
    let at = at.key("assign_colors");
    let entries = at
        .items(&raw.assign_colors)
        .take(MAX_RULES)
        .filter_map(|(at, entry)| {
            Some(Written {
                at: at.key("audience"),
                audience: entry.audience.as_ref()?,
                effect: Some(Effect::COLOR),
                sentence: (
                    format!("the color {} is assigned to", entry.color),
                    String::new(),
                ),
            })
        });
    entries.collect()
}

fn url_units(service: &Service) -> Vec<UnitSource> {
    let of_layers = service.layers.iter().flat_map(|layer| &layer.unit);
    let mut found = Vec::new();
    for source in service.units.iter().chain(of_layers) {
        let is_decoded =
            matches!(source, UnitSource::Query(_) | UnitSource::Host) || source.is_address();
        if is_decoded && !found.contains(source) {
            found.push(source.clone());
        }
    }
    found
}
