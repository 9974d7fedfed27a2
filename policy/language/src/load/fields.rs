//! The fields of policy files by name and as they are written, so that two versions can be compared in the words of the
//! people who wrote them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;
use serde_saphyr::Spanned;

use super::secrets::FIELDS as SECRETS;
use super::yaml::SourceTree;
use super::yaml_node::{YamlNode, written};
use super::{Files, SourceFile};

const SERVICES: &str = "services";
/// By which items of lists are found again.
const NAMES: [&str; 2] = ["name", "experiment"];
const HIDDEN: &str = "***";

/// A field that says something else in another version of the policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FieldChange {
    /// Its place, like `versions[v2].cluster`: items of lists stand under their names.
    pub field: String,
    /// What it says now. `null` when it is new.
    pub before: Option<String>,
    /// What it will say. `null` when it is removed.
    pub after: Option<String>,
}

/// The fields of all files of a policy, by place.
#[derive(Clone, Debug, Default)]
pub struct Fields(BTreeMap<String, Written>);

#[derive(Clone, Debug, PartialEq)]
struct Written {
    text: String,
    is_secret: bool,
}

impl Fields {
    /// Reads the fields of valid files. A file that is not YAML has none.
    pub fn read(policies: &[SourceFile], files: &dyn Files) -> Self {
        let mut fields = Self::default();
        for file in policies {
            let Some(tree) = SourceTree::new(file) else {
                continue;
            };
            let YamlNode::Map(root) = &tree.root().value else {
                continue;
            };
            for (key, node) in root.iter().filter(|(key, _)| *key != "apiVersion") {
                let reader = FieldReader { file, files };
                reader.read(node, key, SECRETS.contains(&key.as_str()), &mut fields.0);
            }
        }
        fields
    }

    /// The names of the services that have fields here.
    pub fn services(&self) -> BTreeSet<&str> {
        let fields = self.0.keys();
        fields.filter_map(|field| Some(service(field)?.0)).collect()
    }

    /// What differs in one service. Its fields are named from there.
    pub fn changes_of(&self, after: &Self, name: &str) -> Vec<FieldChange> {
        self.changes(after, |field| {
            let (service, rest) = service(field)?;
            (service == name).then_some(rest)
        })
    }

    /// What differs outside of services.
    pub fn other_changes(&self, after: &Self) -> Vec<FieldChange> {
        self.changes(after, |field| service(field).is_none().then_some(field))
    }

    fn changes<'f>(
        &'f self,
        after: &'f Self,
        named: impl Fn(&'f str) -> Option<&'f str>,
    ) -> Vec<FieldChange> {
        let all: BTreeSet<&String> = self.0.keys().chain(after.0.keys()).collect();
        let changed = all.into_iter().filter_map(|field| {
            let (before, after) = (self.0.get(field), after.0.get(field));
            let name = named(field).filter(|_| before != after)?;
            Some(FieldChange {
                field: name.to_owned(),
                before: before.map(Written::shown),
                after: after.map(Written::shown),
            })
        });
        changed.collect()
    }
}

impl Written {
    fn shown(&self) -> String {
        match self.is_secret {
            true => HIDDEN.to_owned(),
            false => self.text.clone(),
        }
    }
}

/// Splits `services[checkout].versions[v2].cluster`. Names have no `]`.
fn service(field: &str) -> Option<(&str, &str)> {
    let (name, rest) = field
        .strip_prefix(SERVICES)?
        .strip_prefix('[')?
        .split_once(']')?;
    Some((name, rest.trim_start_matches('.')))
}

struct FieldReader<'r> {
    file: &'r SourceFile,
    files: &'r dyn Files,
}

impl FieldReader<'_> {
    fn read(
        &self,
        node: &Spanned<YamlNode>,
        at: &str,
        is_secret: bool,
        found: &mut BTreeMap<String, Written>,
    ) {
        match &node.value {
            YamlNode::Map(entries) if !entries.is_empty() => {
                for (key, inner) in entries {
                    let is_secret = is_secret || SECRETS.contains(&key.as_str());
                    let is_experiment = matches!(key.as_str(), "experiment" | "experiments");
                    match at.strip_suffix(']') {
                        // A service has its experiments in its own file or in others, and one or several.
                        Some(_)
                            if is_experiment && service(at).is_some_and(|it| it.1.is_empty()) =>
                        {
                            self.read_experiments(inner, &format!("{at}.experiments"), found);
                        }
                        _ => self.read(inner, &format!("{at}.{key}"), is_secret, found),
                    }
                }
            }
            YamlNode::List(items)
                if !items.is_empty() && items.iter().all(|it| self.name(it).is_some()) =>
            {
                for item in items {
                    let name = self.name(item).unwrap_or_default();
                    self.read(item, &format!("{at}[{name}]"), is_secret, found);
                }
            }
            YamlNode::Map(_) | YamlNode::List(_) | YamlNode::Leaf(_) => {
                let text = self.text(node);
                found.insert(at.to_owned(), Written { text, is_secret });
            }
        }
    }

    fn read_experiments(
        &self,
        node: &Spanned<YamlNode>,
        at: &str,
        found: &mut BTreeMap<String, Written>,
    ) {
        match &node.value {
            YamlNode::List(items) => {
                for item in items {
                    self.read_experiments(item, at, found);
                }
            }
            YamlNode::Leaf(path) => {
                let path = path.as_deref().unwrap_or_default();
                let file = self.files.read(&self.file.name, path).ok();
                let Some(file) = &file else { return };
                if let Some(tree) = SourceTree::new(file) {
                    let files = self.files;
                    FieldReader { file, files }.read_experiments(tree.root(), at, found);
                }
            }
            YamlNode::Map(_) => {
                let name = self.name(node).unwrap_or_default();
                self.read(node, &format!("{at}[{name}]"), false, found);
            }
        }
    }

    fn name(&self, node: &Spanned<YamlNode>) -> Option<String> {
        let YamlNode::Map(entries) = &node.value else {
            return None;
        };
        let name = NAMES.iter().find_map(|key| entries.get(*key))?;
        matches!(name.value, YamlNode::Leaf(_)).then(|| self.text(name))
    }

    /// A value in one line.
    fn text(&self, node: &Spanned<YamlNode>) -> String {
        match &node.value {
            YamlNode::Leaf(Some(text)) => text.clone(),
            YamlNode::Leaf(None) => written(&self.file.text, node)
                .unwrap_or_default()
                .to_owned(),
            YamlNode::List(items) => {
                let items: Vec<String> = items.iter().map(|item| self.text(item)).collect();
                format!("[{}]", items.join(", "))
            }
            YamlNode::Map(entries) if entries.is_empty() => "{}".to_owned(),
            YamlNode::Map(entries) => {
                let entries = entries.iter();
                let entries = entries.map(|(key, inner)| format!("{key}: {}", self.text(inner)));
                format!("{{ {} }}", entries.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    struct Experiments(&'static str);

    impl Files for Experiments {
        fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
            let (name, text) = (path.to_owned(), self.0.to_owned());
            Ok(SourceFile { name, text })
        }
    }

    fn fields(service: &str, experiment: &'static str) -> Fields {
        let text =
            format!("# a comment\napiVersion: ombre/v1\nservices:\n  - name: shop\n{service}");
        let name = "policy.yaml".to_owned();
        Fields::read(&[SourceFile { name, text }], &Experiments(experiment))
    }

    #[test]
    fn changes_are_named_as_people_write_them() {
        let before = fields(
            "    versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]\n    unit: [{ header: x-user }, mint]\n    experiment: e.yaml\n    verification: { token: sesame-sesame }\n",
            "experiment: look\ngroups: [{ name: dark, weight: 40 }]",
        );
        let after = fields(
            "    versions:\n      - { name: v3, cluster: c }\n      - { name: v1, cluster: a2 }\n    unit: [{ header: x-user }]\n    experiments: [e.yaml]\n    verification: { token: sesame-other }\n",
            "experiment: look\ngroups: [{ name: dark, weight: 50 }]",
        );
        let found = before.changes_of(&after, "shop");
        let found: Vec<_> = found
            .iter()
            .map(|it| (it.field.as_str(), it.before.as_deref(), it.after.as_deref()))
            .collect();
        let expected = [
            (
                "experiments[look].groups[dark].weight",
                Some("40"),
                Some("50"),
            ),
            (
                "unit",
                Some("[{ header: x-user }, mint]"),
                Some("[{ header: x-user }]"),
            ),
            ("verification.token", Some("***"), Some("***")),
            ("versions[v1].cluster", Some("a"), Some("a2")),
            ("versions[v2].cluster", Some("b"), None),
            ("versions[v2].name", Some("v2"), None),
            ("versions[v3].cluster", None, Some("c")),
            ("versions[v3].name", None, Some("v3")),
        ];
        assert_eq!(found, expected);
        assert_eq!(before.other_changes(&after), []);
        assert_eq!(before.services(), BTreeSet::from(["shop"]));
    }
}
