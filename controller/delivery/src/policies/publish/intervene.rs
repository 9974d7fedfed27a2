//! Changes who owns the slots of an experiment, which build is where, or which version has taken over, without an edit of the policy. Filters get that
//! as a new policy, so those of earlier releases follow it too.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::{Intervention, InterventionError, Signature};
use ombre_language::policy::HealthRecords;
use ombre_plan::experiments::UnitKey;
use ombre_release::builds::Slots;
use ombre_runtime::store::access::StoreUnavailable;
use ombre_store::{EntryKind, HistoryEntry, HistoryQuery, NewEntry};
use tracing::error;

use super::commit::{Change, OverridesChange};
use super::{ActivePolicy, Publisher, State};
use crate::policies::compiled::Compiled;

/// Why an experiment stays as it is.
#[derive(Debug, thiserror::Error)]
pub enum InterveneError {
    /// An edit of the policy came first.
    #[error("the experiment was just removed from the policy")]
    Gone,
    /// Another command came first.
    #[error("another command has just changed it, so this one was not applied")]
    Changed,
    /// Its state or its groups do not allow it.
    #[error(transparent)]
    Refused(#[from] InterventionError),
    /// A restart would lose it.
    #[error("it cannot be stored and is not applied: {0}")]
    Store(#[from] StoreUnavailable),
}

/// Why the slots of a service stay as they are.
#[derive(Debug, thiserror::Error)]
pub enum BuildsError {
    #[error("the policy has just changed: try again")]
    Outdated,
    #[error(transparent)]
    Store(#[from] StoreUnavailable),
}

impl Publisher {
    /// Stores an intervention together with its history entry, and publishes it.
    pub fn intervene(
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
        if matches!(change, Intervention::Ship(_)) && spec.interventions != seen.interventions {
            return Err(InterveneError::Changed);
        }
        let slots = spec.decided(&active.compiled.slots, decided);
        let history = BTreeMap::from([(spec.service.clone(), vec![entry])]);
        Ok(self.replace(
            &mut state,
            &active,
            active.compiled.replanned(&slots),
            history,
        )?)
    }

    /// Stores the next slots of these services with their history entries, and publishes them. They were made under `seen`.
    pub fn publish_builds(
        &self,
        seen: &Arc<Compiled>,
        changes: BTreeMap<String, (Slots, Option<NewEntry>)>,
    ) -> Result<(), BuildsError> {
        let mut state = self.state.lock();
        let active = self.still_active(seen)?;
        let (mut tables, mut history) = (seen.slots.clone(), BTreeMap::new());
        for (service, (mut slots, entry)) in changes {
            let before = seen.policy.slots_of(&service, &seen.slots);
            let moves_users = |before: Slots| {
                before.stable.name != slots.stable.name
                    || before.is_rolling() && !slots.is_rolling()
            };
            if before.is_some_and(moves_users) && !slots.is_recovered() {
                let last = slots.swapped.unwrap_or_default();
                slots.swapped = Some(last.max(active.decisions_revision).next(0));
            }
            tables.builds.insert(service.clone(), slots);
            history.insert(service, Vec::from_iter(entry));
        }
        Ok(self.replace(&mut state, &active, seen.replanned(&tables), history)?)
    }

    /// Stores the next health records with their alerts, and publishes the takeovers. They were made under `seen`. Returns
    /// the alerts as the history has them.
    pub fn publish_health(
        &self,
        seen: &Arc<Compiled>,
        records: HealthRecords,
        alerts: BTreeMap<String, Vec<NewEntry>>,
    ) -> Result<Vec<HistoryEntry>, BuildsError> {
        let mut state = self.state.lock();
        let active = self.still_active(seen)?;
        let queries = Vec::from_iter(alerts.iter().map(|(service, own)| HistoryQuery {
            service: Some(service.clone()),
            kind: Some(EntryKind::Alert.name().to_owned()),
            before: None,
            limit: u32::try_from(own.len()).unwrap_or(u32::MAX),
        }));
        self.replace(&mut state, &active, seen.with_health(&records), alerts)?;
        let stored = |query| self.store.read(|store| store.history(query));
        let stored = queries.iter().filter_map(|query| stored(query).ok());
        Ok(stored.flat_map(|newest| newest.into_iter().rev()).collect())
    }

    fn still_active(&self, seen: &Arc<Compiled>) -> Result<ActivePolicy, BuildsError> {
        let active = self.status().active;
        let active = active.filter(|active| Arc::ptr_eq(&active.compiled, seen));
        active.ok_or(BuildsError::Outdated)
    }

    fn replace(
        &self,
        state: &mut State,
        active: &ActivePolicy,
        compiled: Compiled,
        history: BTreeMap<String, Vec<NewEntry>>,
    ) -> Result<(), StoreUnavailable> {
        let history = OverridesChange {
            entries: state.overrides.clone(),
            history,
        };
        let change = Change {
            overrides: Some(history),
            ..Change::of_policy(false)
        };
        let table = Some(active.decided.table.encode());
        self.activate(state, compiled, active.files.to_vec(), table, change)?;
        Ok(())
    }
}

impl State {
    /// A policy with the slots as they are now: an experiment may have been stopped, or a build released, while it was
    /// compiled. The first policy with an experiment or a call chain also gets the secret, and so does the
    /// first one that compares JSON.
    pub(super) fn up_to_date(&self, compiled: Compiled) -> Compiled {
        let mut slots = self.slots.clone();
        if !compiled.experiments.is_empty() || compiled.policy.chain_members().next().is_some() {
            slots.secret = slots.secret.or_else(secret);
        }
        if compiled.policy.needs_json_secret() {
            // Where the first secret has keyed the hashes so far, they stay the same.
            slots.json_secret = slots.json_secret.or(slots.secret).or_else(secret);
        }
        match compiled.policy.slots(&slots) == compiled.slots {
            true => compiled,
            false => compiled.replanned(&slots),
        }
    }
}

fn secret() -> Option<UnitKey> {
    let mut random = [0; 16];
    let drawn = getrandom::fill(&mut random);
    let drawn = drawn.inspect_err(
        |error| error!(%error, "cannot generate random numbers: experiments are not measured, call chains carry no user, and the hashes of JSON keys have no key"),
    );
    drawn.ok().map(|()| UnitKey::new(random))
}
