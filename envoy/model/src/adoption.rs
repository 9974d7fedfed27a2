//! From a configuration, and the policy if there is one, to the texts that `ombre init` writes.

mod completion;
mod existing;
mod outputs;
mod selection;

use ombre_language::load::{SourceFile, load_text};
use ombre_language::problem::Problems;

use crate::changes::Changes;
use crate::configuration::Configuration;
use crate::edits::Edit;
use crate::installation::Installation;
use crate::model::{Model, Setup};
use crate::policy::FirstPolicy;
use crate::references;
use crate::removal::{self, RemovalError};
use crate::services::{Discovery, VersionsError};

pub use existing::Existing;
pub use outputs::Output;
pub use selection::Selection;

/// A configuration after `ombre init`.
pub struct Adoption<'c> {
    before: &'c Configuration,
    after: Configuration,
    /// The first policy, if there was none.
    pub first_policy: Option<String>,
    /// The routes that stay Envoy's own.
    pub left: Vec<String>,
    /// What the operator should know.
    pub notes: Vec<String>,
}

/// Why nothing is written.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// `--versions` does not fit the configuration.
    #[error(transparent)]
    Versions(#[from] VersionsError),
    /// The first policy is not valid.
    #[error("these routes exceed what one policy can have: run `ombre init` on a part of them")]
    Policy(#[source] Problems),
    /// A route has no single stable cluster.
    #[error(transparent)]
    Removal(#[from] RemovalError),
    /// There is nothing to remove.
    #[error(
        "the configuration does not have ombre: name the one that Envoy runs, such as `ombre-envoy.yaml`"
    )]
    NoOmbre,
    /// The controller owns the listener.
    #[error("{0} comes from the controller by xDS: change `listeners` in the policy instead")]
    Discovered(String),
    /// A listener has the filter, and routes that cannot be read.
    #[error(
        "the routes of {0} are not in the configuration: use --envoy-admin, or name a bootstrap that has them"
    )]
    Unread(String),
}

impl<'c> Adoption<'c> {
    /// Adds ombre, with a first policy. `versions` are the clusters of some services, each with the stable one first.
    ///
    /// # Errors
    /// When `versions` do not fit the configuration, or no policy can hold its services.
    pub fn first(
        configuration: &'c Configuration,
        installation: &Installation,
        versions: &[Vec<String>],
    ) -> Result<Self, Refusal> {
        let model = Model::of(configuration);
        let discovery = Discovery::of(&model, versions)?;
        let text =
            FirstPolicy::text(&model, &discovery.services, &[], &[]).map_err(Refusal::Policy)?;
        let policy = load_text(&text).map_err(Refusal::Policy)?.policy;
        let files = [SourceFile {
            name: String::new(),
            text: text.clone(),
        }];
        let mut adoption = Self::update(
            configuration,
            installation,
            &Existing::new(&policy, &files, "", None),
        );
        adoption.first_policy = Some(text);
        adoption.notes.extend(discovery.notes(&model));
        Ok(adoption)
    }

    /// Adds what the configuration lacks for this policy.
    pub fn update(
        configuration: &'c Configuration,
        installation: &Installation,
        existing: &Existing<'_>,
    ) -> Self {
        let model = Model::of(configuration);
        let (targets, notes) = existing.targets(&model);
        let policy = (&targets[..], &existing.apis[..]);
        let changes = Changes::toward(&model, policy, installation);
        let mut adoption = Self::changed(configuration, changes);
        adoption.notes.extend(notes);
        for target in &targets {
            adoption
                .notes
                .extend(references::to_slots(configuration, &model, target));
        }
        adoption
    }

    /// Takes ombre out. Without a policy, routes lead to their fallbacks.
    ///
    /// # Errors
    /// When a route has no single stable cluster.
    pub fn remove(
        configuration: &'c Configuration,
        existing: Option<&Existing<'_>>,
    ) -> Result<Self, Refusal> {
        let model = Model::of(configuration);
        check_ownership(&model)?;
        let targets = existing.map(Existing::served_today).unwrap_or_default();
        let apis = existing.map(Existing::apis_today).unwrap_or_default();
        let edits = removal::edits(&model, (&targets, &apis))?;
        let mut adoption = Self::edited(configuration, &edits);
        let lost = removal::lost_versions(&Model::of(&adoption.after), &apis);
        adoption.notes.extend(lost);
        adoption.notes.extend(existing.map_or_else(
            || vec!["there is no policy, so routes lead to their fallbacks: if a release has changed a stable version since, pass --policy".to_owned()],
            Existing::farewell,
        ));
        if adoption
            .after
            .documents
            .to_string()
            .to_ascii_lowercase()
            .contains("x-ombre-")
        {
            adoption.notes.push("the configuration still mentions `x-ombre-` headers, which nothing sets or removes any longer".to_owned());
        }
        Ok(adoption)
    }

    fn changed(before: &'c Configuration, changes: Changes) -> Self {
        let mut adoption =
            Self::edited(before, changes.list.iter().flat_map(|change| &change.edits));
        let open = changes.list.iter().filter(|change| !change.has_edit());
        adoption.notes.extend(
            changes
                .notes
                .into_iter()
                .chain(open.map(ToString::to_string)),
        );
        adoption.left = changes.left;
        adoption
    }

    fn edited<'e>(before: &'c Configuration, edits: impl IntoIterator<Item = &'e Edit>) -> Self {
        let after = before.edited(edits);
        let is_redacted = after.documents.to_string().contains("[redacted]");
        let redacted =
            "Envoy does not show its secrets: replace each `[redacted]`, or use --envoy-config";
        Self {
            before,
            after,
            first_policy: None,
            left: Vec::new(),
            notes: Vec::from_iter(is_redacted.then(|| redacted.to_owned())),
        }
    }
}

/// Checks that the configuration has all that ombre does to its requests.
fn check_ownership(model: &Model<'_>) -> Result<(), Refusal> {
    if !model.has_ombre() {
        return Err(Refusal::NoOmbre);
    }
    let controller = model.controller_name();
    let sources = model
        .bootstrap
        .get("dynamic_resources")
        .map(|sources| sources.descendants())
        .unwrap_or_default();
    if sources
        .iter()
        .any(|source| source.text("cluster_name") == Some(&controller))
    {
        return Err(Refusal::Discovered("the configuration".to_owned()));
    }
    for manager in &model.managers {
        match manager.setup() {
            Some(Setup::Xds) => return Err(Refusal::Discovered(manager.place.clone())),
            Some(Setup::Specifier) if manager.table.is_none() => {
                return Err(Refusal::Unread(manager.place.clone()));
            }
            _ => {}
        }
    }
    Ok(())
}
