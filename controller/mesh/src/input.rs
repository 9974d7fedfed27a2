//! The objects that the operator gives to `init`, and those that earlier runs have written.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};

use crate::args::{Mesh, MeshArgs};
use crate::catalog::{Catalog, RELEASE, SERVICE};
use crate::manifest::{described, field, identity, is, is_label, is_name, objects};
use crate::outcome::File;
use crate::route::{Route, RouteKind};

/// The content of a file.
pub struct Source {
    /// Its path, for messages.
    pub path: String,
    /// Set if `init` has written it.
    pub file: Option<File>,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

pub(crate) struct Input {
    /// The operator's own files come first: where `init` has written a copy beside one, it writes that copy again.
    pub(crate) given: Vec<Value>,
    /// From the output directory.
    pub(crate) earlier: Vec<(File, Value)>,
}

impl Input {
    pub(crate) fn read(
        given: &[Source],
        earlier: &[Source],
        args: &MeshArgs,
    ) -> anyhow::Result<Self> {
        let read = |source: &Source| {
            let read = objects(&source.bytes).and_then(|all| {
                all.into_iter()
                    .map(|object| checked(object, args))
                    .collect()
            });
            read.with_context(|| format!("in `{}`", source.path))
        };
        let mut sources = Vec::from_iter(given);
        sources.sort_by_key(|source| source.file.is_some());
        let mut input = Self {
            given: Vec::new(),
            earlier: Vec::new(),
        };
        let mut seen = BTreeMap::new();
        for source in sources {
            let found: Vec<Value> = read(source)?;
            for object in found
                .iter()
                .filter(|object| source.file.is_none() && is_routing(object))
            {
                let (path, first) = seen
                    .entry(identity(object).map(str::to_owned))
                    .or_insert((&source.path, object.clone()));
                ensure!(
                    first == object,
                    "{} is in `{path}`, and differently in `{}`: pass the one that the cluster has",
                    described(object),
                    source.path
                );
            }
            input.given.extend(found);
        }
        for source in earlier {
            let (file, found): (_, Vec<Value>) =
                (source.file.clone().unwrap_or(File::Plugin), read(source)?);
            input
                .earlier
                .extend(found.into_iter().map(|object| (file.clone(), object)));
        }
        Ok(input)
    }

    pub(crate) fn catalog(&self) -> Catalog<'_> {
        self.given
            .iter()
            .chain(self.earlier.iter().map(|(_, object)| object))
            .collect()
    }

    /// Drops the earlier files of other routes, and prefers the adopted copy of a route to its original. Returns notes.
    pub(crate) fn narrow_for_removal(&mut self) -> Vec<String> {
        let stems = BTreeSet::from_iter(self.given.iter().map(|object| {
            let [.., namespace, name] = identity(object);
            format!("{namespace}.{name}")
        }));
        self.earlier.retain(|(file, _)| match file {
            File::Release(stem) | File::Patch(stem) => stems.contains(stem),
            _ => true,
        });
        self.given.reverse();
        let mut seen = BTreeSet::new();
        let originals = self
            .given
            .iter()
            .filter(|object| is_routing(object) && !seen.insert(identity(object)));
        let note = |object| {
            format!(
                "the input has {} twice: the result comes from the copy of `ombre init`, without later edits of the original",
                described(object)
            )
        };
        originals.map(note).collect()
    }

    pub(crate) fn has_releases(&self) -> bool {
        self.given.iter().any(|object| is(RELEASE, object))
    }
}

/// The routes of the chosen namespace, or of all.
pub(crate) fn routes(
    mesh: Mesh,
    catalog: &Catalog<'_>,
    args: &MeshArgs,
) -> anyhow::Result<Vec<Route>> {
    let all = Route::all(mesh.profile().routes, |kind| catalog.all(kind).collect());
    if let Some(route) = all.iter().find(|route| route.namespace.is_empty()) {
        bail!(
            "{}: metadata.namespace is missing: name it with --namespace",
            described(&route.object)
        );
    }
    let chosen = Vec::from_iter(
        all.iter()
            .filter(|route| args.includes(&route.namespace))
            .cloned(),
    );
    if let ([only], [], Some(given)) = (all.as_slice(), chosen.as_slice(), &args.namespace) {
        ensure!(
            catalog.within(RELEASE, given).len() + catalog.within(SERVICE, given).len() > 0,
            "metadata.namespace is `{}`, not `{given}`: omit --namespace, or give it to `helm template` too",
            only.namespace
        );
    }
    Ok(chosen)
}

fn is_routing(object: &Value) -> bool {
    let mut routes = RouteKind::WITH_RULES.iter().map(|kind| kind.kind());
    routes.any(|kind| is(kind, object)) || is(RELEASE, object)
}

/// Checks the names that become part of file names, and adds the chosen namespace.
fn checked(mut object: Value, args: &MeshArgs) -> anyhow::Result<Value> {
    if !is_routing(&object) && !is(SERVICE, &object) {
        return Ok(object);
    }
    let [_, kind, _, name] = identity(&object);
    ensure!(
        is_name(name),
        "{kind}: metadata.name: write lower-case letters, digits, `-` and `.`"
    );
    match (object.pointer("/metadata/namespace"), &args.namespace) {
        (Some(own), _) => ensure!(
            own.as_str().is_some_and(is_label),
            "{}: metadata.namespace: write up to 63 lower-case letters, digits and `-`",
            described(&object)
        ),
        (None, Some(given)) => {
            *field(&mut object, &["metadata", "namespace"]).context("metadata")? = json!(given)
        }
        (None, None) => {}
    }
    Ok(object)
}
