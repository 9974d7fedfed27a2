//! Turns the objects of the API server, and the documents in force, into the next documents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ombre_language::load::SourceFile;
use ombre_language::problem::{Problem, Problems};
use serde_json::{Value, json};

use crate::binding::Binding;
use crate::document::{self, Origin};
use crate::members::{Checked, Choice, Linker, Mismatch, Newest};
use crate::names::{DOCUMENTS, Key, Proxy, ServiceRef, candidate_name};
use crate::objects::{Edition, Objects, Release};
use crate::quota::Quota;
use crate::record::Record;
use crate::service::Unusable;
use crate::settings::Settings;
use crate::spec::Spec;
use crate::track::Track;

/// Remembers its results, so that an edit checks and renders only one Release.
#[derive(Debug)]
pub struct Reconciler {
    settings: Settings,
    checked: BTreeMap<Key, (Edition, Checked)>,
    rendered: BTreeMap<Key, (Arc<Origin>, SourceFile)>,
    linker: Linker,
}

/// Problems by the name of their document.
pub type Rejections = BTreeMap<String, Problems>;

/// What the policy should have.
#[derive(Debug, Default)]
pub struct Desired {
    /// The shared document, then one for each Release that has, or had, a good spec. `None` until all objects are listed.
    pub documents: Option<Vec<SourceFile>>,
    /// The specs that are refused, and under the shared document's name a failure of the API server.
    pub rejected: Rejections,
    /// What became of each Release.
    pub standings: BTreeMap<Key, Standing>,
}

/// What became of one generation of a Release.
#[derive(Debug)]
pub struct Standing {
    pub(crate) edition: Edition,
    /// Its warnings, or why it is refused.
    pub(crate) verdict: Result<Vec<Problem>, Problems>,
    /// Set if it is refused for what another Release is or lacks.
    pub(crate) mismatch: Option<Mismatch>,
    /// What its document is made from.
    pub(crate) origin: Option<Arc<Origin>>,
    /// Whether that document is in force, and that of its front.
    pub(crate) is_in_force: bool,
}

impl Standing {
    /// The generation that it describes.
    pub const fn edition(&self) -> &Edition {
        &self.edition
    }

    /// Whether the Release has, or had, a good spec.
    pub const fn has_document(&self) -> bool {
        self.origin.is_some()
    }
}

impl Desired {
    fn add(&mut self, key: &Key, standing: Standing) {
        if let Err(problems) = &standing.verdict {
            self.rejected.insert(key.document(), problems.clone());
        }
        self.standings.insert(key.clone(), standing);
    }

    /// The Services of each Release that has a document.
    pub fn bindings(&self) -> Vec<Binding> {
        let standings = self.standings.iter();
        let specs =
            standings.filter_map(|(key, standing)| Some((key, &standing.origin.as_ref()?.spec)));
        specs
            .map(|(key, spec)| Binding::of(key.clone(), spec))
            .collect()
    }

    /// Whether both have the same documents and rejections.
    pub fn asks_the_same(&self, other: &Self) -> bool {
        self.documents == other.documents && self.rejected == other.rejected
    }

    /// Whether both have the same documents for all Releases but those with these names. They differ if a member moves
    /// to or from a front that is among those.
    pub fn agrees_apart_from(&self, other: &Self, names: &Rejections) -> bool {
        let [own, other] = [self, other].map(|desired| {
            let documents = desired.documents.iter().flatten();
            documents.filter(|it| it.name != DOCUMENTS && !names.contains_key(&it.name))
        });
        own.eq(other)
    }

    /// Whether the documents with these names are in force as they are.
    pub fn is_in_force_for(&self, names: &Rejections) -> bool {
        let keys = names.keys().filter_map(|name| Key::of_document(name));
        let mut standings = keys.filter_map(|key| self.standings.get(&key));
        standings.all(|it| it.is_in_force)
    }
}

impl Reconciler {
    /// A reconciler that has checked nothing.
    pub const fn new(settings: Settings) -> Self {
        Self {
            settings,
            checked: BTreeMap::new(),
            rendered: BTreeMap::new(),
            linker: Linker::new(),
        }
    }

    /// `in_force` has the text of each published document, and `refused` the problems that a spec has together with
    /// other documents. A refused spec is replaced by the one in force, whose workload and Services are still followed.
    pub fn desired(
        &mut self,
        objects: &Objects,
        in_force: &BTreeMap<&str, &str>,
        refused: &Rejections,
    ) -> Desired {
        let failure = objects.failure().map(|it| Problem::of_file(DOCUMENTS, it));
        let mut desired = Desired::default();
        desired
            .rejected
            .extend(failure.map(|it| (DOCUMENTS.to_owned(), it.into())));
        let Some(releases) = objects.complete() else {
            return desired;
        };
        self.checked.retain(|key, _| releases.contains_key(key));
        self.rendered.retain(|key, _| releases.contains_key(key));
        let mut choices = self.choices(releases, objects, in_force, refused);
        choices.extend(self.deleted(releases, objects, in_force));
        self.linker.link(&mut choices, &self.settings);
        let origins = BTreeMap::from_iter(choices.iter().filter_map(|(key, choice)| {
            let track = track(key, choice, objects);
            Some((key, self.render(key, choice.spec()?, track)))
        }));

        let mut documents = vec![self.shared(&backends(&choices, objects), objects)];
        let mut outdated = BTreeSet::new();
        for (key, (origin, alone)) in &origins {
            let members = origin.spec.members.iter();
            let members = Vec::from_iter(members.map(|it| key.sibling(&it.release)));
            let document = match members.as_slice() {
                [] => alone.clone(),
                members => {
                    let members = members.iter().filter_map(|it| Some(&*origins.get(it)?.0));
                    origin.document(key, &Vec::from_iter(members), &self.settings)
                }
            };
            if in_force.get(document.name.as_str()) != Some(&document.text.as_str()) {
                outdated.extend(members.into_iter().chain([(*key).clone()]));
            }
            documents.push(document);
        }
        for (key, choice) in &choices {
            if let (Some(release), Newest::Spec(newest)) = (releases.get(key), &choice.newest) {
                let standing = Standing {
                    edition: release.edition.clone(),
                    verdict: newest.clone().map(|it| it.1.clone()),
                    mismatch: choice.mismatch,
                    origin: origins.get(key).map(|(origin, _)| Arc::clone(origin)),
                    is_in_force: !outdated.contains(key),
                };
                desired.add(key, standing);
            }
        }
        desired.documents = Some(documents);
        desired
    }

    /// Checks each Release by itself.
    fn choices(
        &mut self,
        releases: &BTreeMap<Key, Arc<Release>>,
        objects: &Objects,
        in_force: &BTreeMap<&str, &str>,
        refused: &Rejections,
    ) -> BTreeMap<Key, Choice> {
        let mut quota = Quota::default();
        let published = Vec::from_iter(releases.keys().map(|key| {
            let text = in_force.get(key.document().as_str());
            let before = text.and_then(|text| self.origin(key, text));
            quota.add(key, before.as_ref().map(|it| &it.spec));
            before
        }));
        let choices = releases
            .iter()
            .zip(published)
            .map(|((key, release), before)| {
                let newest = self.check(key, release).and_then(|checked| {
                    self.check_services(key, &checked.0, objects)?;
                    refused.get(&key.document()).cloned().map_or(Ok(()), Err)?;
                    let replaced =
                        quota.replace(key, before.as_ref().map(|it| &it.spec), &checked.0);
                    replaced.map_err(|it| document::problem(key, it))?;
                    Ok(checked)
                });
                let choice = Choice {
                    newest: Newest::Spec(newest),
                    before,
                    mismatch: None,
                };
                (key.clone(), choice)
            });
        choices.collect()
    }

    /// A deleted Release keeps its document while its workload has a record, unless another Release takes its Service.
    fn deleted(
        &self,
        releases: &BTreeMap<Key, Arc<Release>>,
        objects: &Objects,
        in_force: &BTreeMap<&str, &str>,
    ) -> Vec<(Key, Choice)> {
        let found = in_force.iter().filter_map(|(name, text)| {
            let key = Key::of_document(name).filter(|key| !releases.contains_key(key))?;
            let before = Origin::of(text)?;
            let spec = &before.spec;
            let has_record = record(&key, spec, objects).is_some_and(|it| it.release == key.name);
            let mut others = self
                .checked
                .iter()
                .filter(|(other, _)| other.namespace == key.namespace)
                .flat_map(|(_, (_, checked))| checked);
            let is_replaced =
                others.any(|other| other.0.default_backend() == spec.default_backend());
            let choice = Choice {
                newest: match has_record && !is_replaced {
                    true => Newest::Retained,
                    false => Newest::Deleted,
                },
                before: Some(Arc::new(before)),
                mismatch: None,
            };
            Some((key, choice))
        });
        found.collect()
    }

    fn origin(&self, key: &Key, text: &str) -> Option<Arc<Origin>> {
        match self.rendered.get(key) {
            Some((origin, document)) if document.text == text => Some(Arc::clone(origin)),
            _ => Origin::of(text).map(Arc::new),
        }
    }

    /// The document lacks the services of its members.
    fn render(
        &mut self,
        key: &Key,
        spec: &Spec,
        track: Option<Track>,
    ) -> (Arc<Origin>, SourceFile) {
        let known = self.rendered.get(key);
        if let Some(known) = known.filter(|(it, _)| it.track == track && it.spec == *spec) {
            return known.clone();
        }
        let origin = Arc::new(Origin {
            spec: spec.clone(),
            track,
        });
        let rendered = (
            Arc::clone(&origin),
            origin.document(key, &[], &self.settings),
        );
        self.rendered.insert(key.clone(), rendered.clone());
        rendered
    }

    fn check(&mut self, key: &Key, release: &Release) -> Checked {
        if let Some((_, checked)) = self.checked.get(key).filter(|it| it.0 == release.edition) {
            return checked.clone();
        }
        let checked = document::check(key, &release.spec, &self.settings).map(Arc::new);
        self.checked
            .insert(key.clone(), (release.edition.clone(), checked.clone()));
        checked
    }

    fn check_services(&self, key: &Key, spec: &Spec, objects: &Objects) -> Result<(), Problems> {
        let backends = spec.used_backends(None).zip(spec.backend_paths());
        let problems = backends
            .filter(|_| self.has_clusters())
            .filter_map(|(backend, path)| {
                let error = self.cluster(&key.namespace, backend, objects).err()?;
                let message = format!("the Service `{}` {error}", backend.name);
                Some(document::problem(key, (path, message)))
            });
        Problems::none_of(problems.collect())
    }

    fn has_clusters(&self) -> bool {
        self.settings.proxy() == Proxy::Gateway
    }

    fn cluster(
        &self,
        namespace: &str,
        backend: &ServiceRef,
        objects: &Objects,
    ) -> Result<Value, Unusable> {
        let service = objects.services.get(&Key::new(namespace, &backend.name));
        let host = format!(
            "{}.{namespace}.svc.{}",
            backend.name, self.settings.cluster_domain
        );
        service
            .ok_or(Unusable::Missing)?
            .cluster(&host, backend.port, self.settings.balance)
    }

    /// The document with the clusters, which several Releases may use. It also keeps the policy from having no document.
    fn shared(&self, backends: &BTreeSet<(&String, ServiceRef)>, objects: &Objects) -> SourceFile {
        let backends = backends.iter().filter(|_| self.has_clusters());
        let clusters = backends.map(|(namespace, backend)| {
            // Without hosts: the address of a deleted Service may go to another namespace.
            let nowhere =
                |_| json!({ "dns": format!("{}.invalid:{}", backend.name, backend.port) });
            let mut cluster = self
                .cluster(namespace, backend, objects)
                .unwrap_or_else(nowhere);
            let name = Proxy::Gateway.cluster(backend, namespace, &self.settings.cluster_domain);
            cluster
                .as_object_mut()
                .map(|it| it.insert("name".to_owned(), name.into()));
            cluster
        });
        let policy = json!({ "apiVersion": "ombre/v1", "services": [], "clusters": Vec::from_iter(clusters) });
        SourceFile {
            name: DOCUMENTS.to_owned(),
            text: format!("{policy}\n"),
        }
    }
}

/// The Services that need a cluster. The last good spec returns if the newest one contradicts another document.
fn backends<'c>(
    choices: &'c BTreeMap<Key, Choice>,
    objects: &Objects,
) -> BTreeSet<(&'c String, ServiceRef)> {
    let mut backends = BTreeSet::new();
    for (key, choice) in choices {
        for spec in choice.spec().into_iter().chain(choice.last_good()) {
            let track = recorded_track(key, spec, objects);
            let used = spec.used_backends(track.as_ref());
            backends.extend(used.map(|it| (&key.namespace, it.clone())));
        }
    }
    backends
}

/// A refused spec without a workload keeps the track in force, which 0.7.0 stored for two `deployments`. Without it, their
/// candidate would get users whatever it runs.
fn track(key: &Key, choice: &Choice, objects: &Objects) -> Option<Track> {
    let kept = choice
        .before
        .as_ref()
        .filter(|_| choice.accepted().is_none());
    recorded_track(key, choice.spec()?, objects).or_else(|| kept?.track.clone())
}

fn record(key: &Key, spec: &Spec, objects: &Objects) -> Option<Record> {
    let candidate = key.sibling(&candidate_name(&spec.workload.as_ref()?.deployment));
    Record::parse(objects.deployments.get(&candidate)?.record.as_ref()?)
}

/// `None` without a `workload`.
fn recorded_track(key: &Key, spec: &Spec, objects: &Objects) -> Option<Track> {
    spec.workload.as_ref()?;
    Some(
        record(key, spec, objects)
            .map(|record| record.track(&key.name))
            .unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests;
