//! What was decided about an experiment while it ran: groups that were stopped, and its end. Like a release's share it
//! outlasts edits of the policy. Only another salt begins anew.

use std::collections::BTreeMap;

use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};

/// The decisions about one experiment. They are stored with its slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Interventions {
    /// The groups whose units get the first group.
    pub stopped_groups: BTreeMap<String, Signature>,
    /// Set while no unit is exposed, and all units get one group.
    pub end: Option<End>,
    /// When it was last resumed.
    pub resumed: Moment,
}

/// The end of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// The group that all units get. `None`: the first.
    pub shipped: Option<String>,
    /// Since when no unit is exposed. A later decision for another group keeps it.
    pub since: Moment,
    /// Who decided last.
    pub by: Signature,
}

/// Who decided, when and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// `None` for the controller itself.
    pub actor: Option<String>,
    /// Why.
    pub reason: String,
    /// When.
    pub at: Moment,
}

/// A change of an experiment's course.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intervention {
    /// Ends it, and gives all units the first group.
    Stop,
    /// Gives the units of this group the first group. Stopping the last other group ends the experiment.
    StopGroup(String),
    /// Ends it, and gives all units this group.
    Ship(String),
    /// Gives all units their own groups again, and goes on measuring.
    Resume,
}

/// Why an intervention changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InterventionError {
    /// The experiment has no such group.
    #[error("it has no group `{0}`, only {1}")]
    UnknownGroup(String, String),
    /// The first group cannot be stopped.
    #[error(
        "`{0}` is the first group, which takes the units of stopped ones: ship another group instead"
    )]
    FirstGroup(String),
    /// A group cannot be stopped while all units get another one.
    #[error("it has ended, and all units get one group: stop or resume the whole experiment")]
    Ended,
    /// It is in this state already.
    #[error("it is {0} already")]
    AlreadyDone(&'static str),
}

impl Interventions {
    /// The decisions after one more. `groups` are the names of the experiment's groups.
    ///
    /// # Errors
    /// When it names no suitable group, or changes nothing.
    pub fn with(
        &self,
        change: &Intervention,
        by: Signature,
        groups: &[&str],
    ) -> Result<Self, InterventionError> {
        if let Intervention::StopGroup(group) | Intervention::Ship(group) = change
            && !groups.contains(&group.as_str())
        {
            let known = format!("`{}`", groups.join("`, `"));
            return Err(InterventionError::UnknownGroup(group.clone(), known));
        }
        let mut after = self.clone();
        let ended = self
            .end
            .as_ref()
            .map(|end| (end.shipped.as_ref(), end.by.actor.is_some()));
        match change {
            // A person's repetition confirms an automatic stop.
            Intervention::Stop if ended == Some((None, true)) => {
                return Err(InterventionError::AlreadyDone("stopped"));
            }
            Intervention::Ship(group) if ended == Some((Some(group), true)) => {
                return Err(InterventionError::AlreadyDone("shipped"));
            }
            Intervention::Resume if ended.is_none() && self.stopped_groups.is_empty() => {
                return Err(InterventionError::AlreadyDone("running"));
            }
            Intervention::Stop => after.finish(None, by),
            Intervention::Ship(group) => after.finish(Some(group.clone()), by),
            Intervention::StopGroup(group) => after.stop_group(group, by, groups)?,
            Intervention::Resume => {
                after = Self {
                    resumed: by.at,
                    ..Self::default()
                }
            }
        }
        Ok(after)
    }

    /// The position of the group that the units of the group at `own` get instead, if any.
    pub fn replacement(&self, own: usize, groups: &[&str]) -> Option<usize> {
        let Some(end) = &self.end else {
            let name = groups.get(own).filter(|_| own > 0)?;
            return self.stopped_groups.contains_key(*name).then_some(0);
        };
        let shipped = groups
            .iter()
            .position(|it| Some(*it) == end.shipped.as_deref());
        Some(shipped.unwrap_or(0))
    }

    /// Why these groups would give units another group than was decided, if they would.
    pub(crate) fn undone_by(&self, groups: &[&str]) -> Option<String> {
        match self.end.as_ref().and_then(|end| end.shipped.as_deref()) {
            Some(shipped) => (!groups.contains(&shipped))
                .then(|| format!("lacks `{shipped}`, which was shipped")),
            None => {
                let first = groups
                    .first()
                    .filter(|it| self.stopped_groups.contains_key(**it))?;
                Some(format!("begins with `{first}`, which was stopped"))
            }
        }
    }

    /// Without the decisions about groups that the experiment no longer has, or that have become its first.
    pub(crate) fn under(&self, groups: &[&str]) -> Self {
        let mut kept = self.clone();
        let others = groups.get(1..).unwrap_or_default();
        kept.stopped_groups
            .retain(|name, _| others.contains(&name.as_str()));
        if let Some(end) = &mut kept.end {
            end.shipped.take_if(|name| !groups.contains(&name.as_str()));
        }
        kept
    }

    fn finish(&mut self, shipped: Option<String>, by: Signature) {
        let since = self.end.as_ref().map_or(by.at, |end| end.since);
        self.end = Some(End { shipped, since, by });
    }

    fn stop_group(
        &mut self,
        group: &str,
        by: Signature,
        groups: &[&str],
    ) -> Result<(), InterventionError> {
        if groups.first() == Some(&group) {
            return Err(InterventionError::FirstGroup(group.to_owned()));
        }
        match (self.stopped_groups.get(group), &self.end) {
            (
                _,
                Some(End {
                    shipped: Some(_), ..
                }),
            )
            | (None, Some(_)) => return Err(InterventionError::Ended),
            (Some(known), _) if known.actor.is_some() => {
                return Err(InterventionError::AlreadyDone("stopped"));
            }
            _ => {}
        }
        self.stopped_groups.insert(group.to_owned(), by.clone());
        if self.stopped_groups.len() + 1 == groups.len() {
            self.finish(None, by);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use Intervention::{Resume, Stop};
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    const GROUPS: [&str; 3] = ["control", "green", "blue"];

    /// The group that the units of each group get instead, or the last error.
    fn served(changes: &[Intervention]) -> Result<[Option<usize>; 3], String> {
        let mut state = Interventions::default();
        for change in changes {
            let by = Signature {
                actor: Some("ann".to_owned()),
                reason: "test".to_owned(),
                at: Moment::from_unix_millis(1),
            };
            state = state
                .with(change, by, &GROUPS)
                .map_err(|it| it.to_string())?;
        }
        Ok([0, 1, 2].map(|own| state.replacement(own, &GROUPS)))
    }

    #[test]
    fn interventions_say_which_group_is_served() {
        let stop = |name: &str| Intervention::StopGroup(name.to_owned());
        let ship = |name: &str| Intervention::Ship(name.to_owned());
        for (changes, expected) in [
            (vec![Stop], Ok([Some(0); 3])),
            (vec![ship("blue")], Ok([Some(2); 3])),
            (vec![ship("blue"), Stop], Ok([Some(0); 3])),
            (vec![stop("green")], Ok([None, Some(0), None])),
            (vec![stop("green"), stop("blue")], Ok([Some(0); 3])),
            (vec![stop("green"), ship("blue"), Resume], Ok([None; 3])),
            (vec![Resume], Err("it is running already")),
            (vec![Stop, Stop], Err("it is stopped already")),
            (
                vec![stop("green"), stop("green")],
                Err("it is stopped already"),
            ),
            (vec![ship("blue"), stop("blue")], Err("it has ended")),
            (vec![stop("control")], Err("`control` is the first group")),
            (
                vec![ship("red")],
                Err("it has no group `red`, only `control`, `green`"),
            ),
        ] {
            match (served(&changes), expected) {
                (Err(error), Err(start)) => assert!(error.starts_with(start), "{error}"),
                (found, _) => assert_eq!(found, expected.map_err(str::to_owned), "{changes:?}"),
            }
        }
    }
}
