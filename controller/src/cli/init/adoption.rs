//! From an Envoy's configuration to the texts that `ombre init` writes.

use anyhow::Context;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::plan::Plan;
use serde_json::Value;

use super::coverage::Coverage;
use super::document::{Document, Part};
use super::dump::DYNAMIC;
use super::insertions;
use super::policy::FirstPolicy;
use super::twins::{self, Installation};
use crate::policies::compiled::Compiled;

/// The request headers that the filter edits, beside its own.
pub(super) const EDITED: [&str; 3] = ["cookie", "baggage", "x-envoy-traffic-color"];

/// The result.
pub(super) struct Adoption {
    /// The configuration before, in the layout of `envoy`.
    pub(super) original: String,
    pub(super) envoy: String,
    /// The resources of a control plane, if they change.
    pub(super) dynamic: Option<String>,
    pub(super) policy: String,
    /// The routes that stay Envoy's own.
    pub(super) left: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Adoption {
    pub(super) fn of(document: &Document, installation: &Installation) -> anyhow::Result<Self> {
        let root = Part::root(&document.value);
        let coverage = Coverage::of(&root);
        let everything = document.value.to_string().to_ascii_lowercase();
        let policy = FirstPolicy {
            coverage: &coverage,
            keeps_headers: EDITED.iter().any(|name| everything.contains(name)),
            warnings: &[],
        };
        let Compiled { plan, warnings, .. } = compile(&policy.to_string())?;

        let added = twins::insertions(&root, &coverage, installation);
        let (mut before, mut after) = (
            document.value.clone(),
            insertions::applied(document, &added),
        );
        let adopted = coverage.routing.managers.iter().filter(|it| it.has_ombre);
        let mut notes = Vec::from_iter(adopted.map(|it| {
            format!(
                "{} has ombre's filter already, and is unchanged",
                it.listener
            )
        }));
        let in_place =
            insertions::applied_to_text(document, &added, &after).zip(document.text.clone());
        if in_place.is_none() && document.text.is_some() {
            notes.push("the configuration could not be extended in place: it is written anew, without comments and anchors".to_owned());
        }
        if everything.contains("[redacted]") {
            notes.push(
                "Envoy does not show its secrets: replace each `[redacted]`, or use --envoy-config"
                    .to_owned(),
            );
        }
        let (was, dynamic) = (take_dynamic(&mut before), take_dynamic(&mut after));
        let (envoy, original) = match in_place {
            Some(texts) => texts,
            None => (
                serde_saphyr::to_string(&after)?,
                serde_saphyr::to_string(&before)?,
            ),
        };
        Ok(Self {
            original,
            envoy,
            dynamic: (dynamic != was)
                .then(|| serde_saphyr::to_string(&dynamic))
                .transpose()?,
            left: coverage.left(&mut activate(plan)),
            policy: FirstPolicy {
                warnings: &warnings,
                ..policy
            }
            .to_string(),
            notes,
        })
    }
}

pub(super) fn compile(text: &str) -> anyhow::Result<Compiled> {
    let loaded = load_text(text).context(
        "these routes exceed what one policy can have: run `ombre init` on a part of them",
    )?;
    Ok(Compiled::new(loaded, &SlotTables::default()))
}

/// The plan as a filter runs it before any decision.
pub(super) fn activate(plan: Plan) -> ActivePlan {
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    active
}

fn take_dynamic(configuration: &mut Value) -> Option<Value> {
    let mut dynamic = configuration.as_object_mut()?.remove(DYNAMIC)?;
    dynamic.as_object_mut()?.remove("clusters");
    Some(dynamic)
}
