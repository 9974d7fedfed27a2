//! The policy that an installation has already, and what the controller has decided since.

use ombre_language::compile::compile;
use ombre_language::load::SourceFile;
use ombre_language::policy::{Policy, ServiceApis, SlotTables};
use ombre_plan::decisions::DecisionTable;
use serde_json::Value;

use crate::configuration::Configuration;
use crate::document::{Part, parse};
use crate::edits::{Edit, applied};
use crate::flags::FlagError;
use crate::marks;
use crate::model::Model;
use crate::target::{Serving, Standing, Target, without_members};
use crate::text::{block, rewritten};

/// A valid policy with its files.
pub struct Existing<'p> {
    pub(super) policy: &'p Policy,
    /// With the stable clusters as they are written.
    pub(super) apis: Vec<ServiceApis>,
    files: &'p [SourceFile],
    /// The list of the files' values.
    values: Value,
    written: Standing,
    decided: Option<Standing>,
    /// A sentence on where the stable versions are from.
    source: String,
}

impl<'p> Existing<'p> {
    /// `last_known` is the content of the controller's file at `path`, if it can be read.
    pub fn new(
        policy: &'p Policy,
        files: &'p [SourceFile],
        path: &str,
        last_known: Option<&[u8]>,
    ) -> Self {
        let decided = last_known.map(Standing::of_file);
        let advice = "so the stable versions are those of the policy: if a candidate was promoted, make it the `default` first";
        Self {
            policy,
            apis: policy.apis().collect(),
            files,
            values: files
                .iter()
                .map(|file| parse(&file.text).unwrap_or_default())
                .collect(),
            written: Standing {
                plan: compile(policy, &policy.slots(&SlotTables::default())),
                decisions: DecisionTable::default(),
            },
            source: match &decided {
                Some(Ok(_)) => format!(
                    "the stable versions are those of `{path}`, the controller's last decisions"
                ),
                Some(Err(error)) => format!("`{path}` is unusable ({error}), {advice}"),
                None => format!("`{path}` cannot be read, {advice}"),
            },
            decided: decided.and_then(Result::ok),
        }
    }

    /// A service with slots, if the controller's file does not say which of them is stable.
    pub fn unknown_slot(&self) -> Option<&str> {
        let is_known = |name| {
            self.decided
                .as_ref()
                .is_some_and(|it| it.serving(name).is_some())
        };
        let mut services = self.policy.with_slots().map(|(name, _)| name);
        services.find(|name| !is_known(name))
    }

    /// Checks that the filter can follow the marks of a configuration's routes.
    ///
    /// # Errors
    /// When a mark is malformed or names an unknown version, or when its service does not support marks.
    pub fn check_marks(&self, configuration: &Configuration) -> Result<(), FlagError> {
        let model = Model::of(configuration);
        let errors = marks::errors(&model, (&self.served_today(), &self.apis));
        match errors.is_empty() {
            true => Ok(()),
            false => Err(FlagError::new("nothing was written", errors.join("\n"))),
        }
    }

    /// The API versions with the clusters that have their users today.
    pub(super) fn apis_today(&self) -> Vec<ServiceApis> {
        let mut all = self.apis.clone();
        for api in all.iter_mut().flat_map(|it| &mut it.apis) {
            if let Some(serving) = api.released_as.as_ref().and_then(|it| self.serving(it)) {
                serving.stable.clone_into(&mut api.stable);
            }
        }
        all
    }

    /// The items of `services` in all files.
    pub(super) fn services(&self) -> Vec<Part<'_>> {
        let files = self.values.as_array().into_iter().flatten().enumerate();
        files
            .flat_map(|(at, value)| {
                Part {
                    value,
                    pointer: format!("/{at}"),
                }
                .items("services")
            })
            .collect()
    }

    /// The decisions count while the policy has the cluster that they have made stable.
    fn serving(&self, name: &str) -> Option<Serving<'_>> {
        let name = self.policy.default_slots_of(name);
        let is_version = |serving: &Serving<'_>| {
            self.policy
                .serving()
                .any(|(service, _, cluster)| service == name && cluster == serving.stable)
        };
        let default = |standing: &Standing| {
            let service = standing
                .plan
                .services()
                .iter()
                .find(|service| service.name == name)?;
            Some(
                service
                    .versions
                    .get(usize::from(service.default))?
                    .cluster
                    .clone(),
            )
        };
        // After an edit of `default` the file is older than the policy.
        let decided = self.decided.as_ref().filter(|decided| {
            default(decided) == default(&self.written)
                || self.policy.with_slots().any(|(service, _)| service == name)
        });
        decided
            .and_then(|decided| decided.serving(name))
            .filter(is_version)
            .or_else(|| self.written.serving(name))
    }

    /// The services with their default versions as fallbacks: a candidate that has all users can still be rolled back.
    pub(super) fn targets(&self, model: &Model<'_>) -> (Vec<Target>, Vec<String>) {
        let (mut targets, mut notes) = (self.served_today(), Vec::new());
        for target in &mut targets {
            let mut services = self.written.plan.services().iter();
            let service = services.find(|it| it.name == target.name);
            let Some(default) = service.and_then(|it| it.versions.get(usize::from(it.default)))
            else {
                continue;
            };
            if target.spare.is_some() {
                // So that `init` changes nothing after a release.
                target.stable.clone_from(&default.cluster);
                let slots = self.policy.default_slots_of(&target.name);
                if !self.policy.has_home(slots) {
                    notes.extend(target.slot_fallback(&default.cluster));
                }
            } else if default.cluster != target.stable && model.may_have(&default.cluster) {
                notes.push(format!(
                    "`{}` serves all users of {}, and routes still fall back to `{}`: to finish, make it the `default` and run `ombre init` again",
                    target.stable, target.name, default.cluster
                ));
                target.stable.clone_from(&default.cluster);
            }
        }
        (targets, notes)
    }

    /// The services with the clusters that have their users today.
    pub(super) fn served_today(&self) -> Vec<Target> {
        let written = self.services();
        let targets = self
            .written
            .plan
            .services()
            .iter()
            .zip(self.policy.needs())
            .filter_map(|(service, needs)| {
                let own = written
                    .iter()
                    .find(|own| own.text("name") == Some(&service.name));
                Some(Target {
                    name: service.name.clone(),
                    versions: needs.clusters.into_iter().map(str::to_owned).collect(),
                    bind: own
                        .iter()
                        .flat_map(|own| own.texts("bind"))
                        .map(str::to_owned)
                        .collect(),
                    stable: self.serving(&service.name)?.stable.to_owned(),
                    spare: needs.spare_cluster.map(str::to_owned),
                    rescues: needs.rescues,
                    edits_headers: own
                        .is_some_and(|own| own.text("headers.send") != Some("routing")),
                })
            });
        without_members(targets.collect())
    }

    /// The file that gets new services: the last one.
    pub(super) const fn last_file(&self) -> Option<&SourceFile> {
        self.files.last()
    }

    /// The files that these edits change.
    pub(super) fn edited(&self, edits: &[Edit]) -> Vec<SourceFile> {
        let edited = applied(&self.values, edits);
        let files = self
            .files
            .iter()
            .enumerate()
            .filter(|(at, _)| edited.get(at) != self.values.get(at));
        let files = files.filter_map(|(at, file)| {
            let value = edited.get(at)?;
            let text = rewritten(&file.text, value).unwrap_or_else(|| block(value) + "\n");
            Some(SourceFile {
                name: file.name.clone(),
                text,
            })
        });
        files.collect()
    }

    /// What users notice when ombre is gone.
    pub(super) fn farewell(&self) -> Vec<String> {
        let (mut notes, written) = (vec![self.source.clone()], self.services());
        for service in self.written.plan.services() {
            let name = &service.name;
            if self.policy.front_of(name).is_some() {
                continue;
            }
            let Some(Serving {
                stable,
                candidate,
                has_experiments,
            }) = self.serving(name)
            else {
                continue;
            };
            notes.extend(candidate.map(|candidate| {
                format!("{name} has a release in progress, which ends: the users of `{candidate}` return to `{stable}`")
            }));
            notes.extend(
                has_experiments.then(|| {
                    format!("the experiments of {name} end: all their users get `{stable}`")
                }),
            );
            let own = written.iter().find(|it| it.text("name") == Some(name));
            notes.extend(own.and_then(|it| it.text("migrate.to")).map(|to| {
                format!("the migration of {name} ends: the users whom it has moved to `{to}` return to `{stable}`")
            }));
        }
        notes.push("rules, requested versions and disabled routes no longer apply".to_owned());
        notes
    }
}
