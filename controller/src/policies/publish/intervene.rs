//! Changes who owns the slots of an experiment without an edit of the policy. Filters get that as a new policy, so those
//! of earlier releases follow it too.

use std::collections::BTreeMap;

use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, InterventionError, Signature};
use ombre_plan::experiments::UnitKey;
use tracing::error;

use super::commit::{Change, OverridesChange};
use super::{Publisher, State};
use crate::policies::compiled::Compiled;
use crate::store::NewEntry;
use crate::store::access::StoreUnavailable;

/// Why an experiment stays as it is.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InterveneError {
    /// An edit of the policy came first.
    #[error("the experiment has just left the policy")]
    Gone,
    /// Its state or its groups do not allow it.
    #[error(transparent)]
    Refused(#[from] InterventionError),
    /// A restart would lose it.
    #[error("it cannot be stored and is not applied: {0}")]
    Store(#[from] StoreUnavailable),
}

impl Publisher {
    /// Stores an intervention together with its history entry, and publishes it.
    pub(crate) fn intervene(
        &self,
        seen: &ExperimentSpec,
        change: &Intervention,
        by: Signature,
        entry: NewEntry,
    ) -> Result<(), InterveneError> {
        let mut state = self.state.lock();
        let active = self.status().active.ok_or(InterveneError::Gone)?;
        let spec = active
            .compiled
            .experiment(&seen.service, &seen.name)
            .ok_or(InterveneError::Gone)?;
        let decided = spec.interventions.with(change, by, &spec.group_names())?;
        let compiled = active
            .compiled
            .replanned(&spec.decided(&active.compiled.slots, decided));
        let history = OverridesChange {
            entries: state.overrides.clone(),
            history: BTreeMap::from([(spec.service.clone(), vec![entry])]),
        };
        let change = Change {
            overrides: Some(history),
            ..Change::of_policy(false)
        };
        let table = Some(active.decided.table.encode());
        self.activate(&mut state, compiled, active.files.to_vec(), table, change)?;
        Ok(())
    }
}

impl State {
    /// A policy with the slots as they are now: an experiment may have been stopped while it was compiled. The first
    /// policy with an experiment also gets the secret.
    pub(super) fn up_to_date(&self, compiled: Compiled) -> Compiled {
        if compiled.experiments.is_empty() {
            return compiled;
        }
        let mut slots = self.slots.clone();
        slots.secret = slots.secret.or_else(secret);
        match compiled.policy.slots(&slots) == compiled.slots {
            true => compiled,
            false => compiled.replanned(&slots),
        }
    }
}

fn secret() -> Option<UnitKey> {
    let mut random = [0; 16];
    let drawn = getrandom::fill(&mut random);
    let drawn = drawn
        .inspect_err(|error| error!(%error, "no random numbers: experiments are not measured"));
    drawn.ok().map(|()| UnitKey::new(random))
}
