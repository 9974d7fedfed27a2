//! What a run of `init` finds: the objects to write and to delete, and what the operator must know.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::manifest::{described, identity};

/// The objects to write and to delete.
#[derive(Default)]
pub struct Outcome {
    /// In the order in which to apply them.
    pub changes: Vec<Change>,
    pub(crate) deleted: Vec<Value>,
    /// What the operator has to do beside applying them.
    pub notes: Vec<String>,
    /// The rules that stay the mesh's own.
    pub left: Vec<String>,
}

/// A new or edited object.
pub struct Change {
    /// The file that it belongs in.
    pub file: File,
    pub(crate) object: Value,
    /// The object as it was read.
    pub(crate) original: Option<Value>,
    /// Its YAML, where that has comments.
    pub(crate) text: Option<String>,
}

/// A file of `init`. Those of a route have its `NAMESPACE.NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`name` shows what each is")]
pub enum File {
    Proxy,
    ClientTraffic,
    Plugin,
    Release(String),
    Patch(String),
    Route(String),
}

impl File {
    /// Its name. That has at most 255 bytes.
    pub fn name(&self) -> String {
        match self {
            Self::Proxy => "ombre-proxy.yaml".to_owned(),
            Self::ClientTraffic => "ombre-client-traffic.yaml".to_owned(),
            Self::Plugin => "ombre-plugin.yaml".to_owned(),
            Self::Release(route) => format!("{route:.234}.release.yaml"),
            Self::Patch(route) => format!("{route:.234}.patch.yaml"),
            Self::Route(route) => format!("{route:.234}.route.yaml"),
        }
    }

    /// The file with this name.
    pub fn named(name: &str) -> Option<Self> {
        let shared = [Self::Proxy, Self::ClientTraffic, Self::Plugin];
        match name.strip_suffix(".yaml")?.rsplit_once('.') {
            Some((route, "release")) => Some(Self::Release(route.to_owned())),
            Some((route, "patch")) => Some(Self::Patch(route.to_owned())),
            Some((route, "route")) => Some(Self::Route(route.to_owned())),
            _ => shared.into_iter().find(|file| file.name() == name),
        }
    }
}

impl Outcome {
    /// The commands that delete the objects that are not needed any more, in order.
    pub fn deletions(&self) -> Vec<String> {
        let command = |object| {
            let [group, kind, namespace, name] = identity(object);
            let namespace = if namespace.is_empty() {
                String::new()
            } else {
                format!(" -n {namespace}")
            };
            format!(
                "kubectl delete {}.{group} {name}{namespace}",
                kind.to_ascii_lowercase()
            )
        };
        let mut seen = BTreeSet::new();
        let distinct = self
            .deleted
            .iter()
            .filter(|object| seen.insert(identity(object)));
        distinct.map(command).collect()
    }

    /// Keeps an object, unless it is as it was read. It replaces an earlier change of the same object.
    pub(crate) fn write(&mut self, file: File, original: Option<&Value>, object: Value) {
        if original == Some(&object) {
            return;
        }
        self.changes
            .retain(|change| change.file != file || identity(&change.object) != identity(&object));
        self.changes.push(Change {
            file,
            object,
            original: original.cloned(),
            text: None,
        });
    }

    /// Keeps an edited copy of an object that may be the operator's own.
    pub(crate) fn edit(
        &mut self,
        file: File,
        original: &Value,
        edit: impl FnOnce(&mut Value) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut earlier = self.changes.iter().map(|change| &change.object);
        let mut edited = earlier
            .find(|object| identity(object) == identity(original))
            .unwrap_or(original)
            .clone();
        edit(&mut edited).map_err(|error| error.context(described(original)))?;
        if edited != *original {
            let hint = match identity(original) {
                [_, _, "", _] => ". It sets no namespace, so give `kubectl apply` the right one",
                _ => "",
            };
            self.note(format!(
                "{} has changed: replace the original{hint}",
                described(original)
            ));
            self.write(file, Some(original), edited);
        }
        Ok(())
    }

    pub(crate) fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    pub(crate) fn has(&self, file: &File) -> bool {
        self.changes.iter().any(|change| change.file == *file)
    }
}
