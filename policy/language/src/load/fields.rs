//! The fields of policy files by name and as they are written, so that two versions can be compared in the words of the
//! people who wrote them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;

use super::documents::documents;
use super::extensions::is_extension;
use super::notes::is_keyword;
use super::secrets::FIELDS as SECRETS;
use super::yaml_node::{YamlNode, YamlValue};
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
            let found = &mut fields.0;
            let mut reader = FieldReader { file, files, found };
            for document in documents(&file.text).unwrap_or_default() {
                let YamlValue::Map(root) = &document.root.value else {
                    continue;
                };
                let own = root
                    .iter()
                    .filter(|(key, _)| key != "apiVersion" && !is_extension(key));
                for (key, node) in own {
                    reader.read(node, key, SECRETS.contains(&key.as_ref()));
                }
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
    found: &'r mut BTreeMap<String, Written>,
}

impl FieldReader<'_> {
    fn read(&mut self, node: &YamlNode<'_>, at: &str, is_secret: bool) {
        match &node.value {
            YamlValue::Map(entries) if !entries.is_empty() => {
                for (key, inner) in entries.iter() {
                    let is_secret = is_secret || SECRETS.contains(&key.as_ref());
                    let is_experiment = matches!(key.as_ref(), "experiment" | "experiments");
                    match at.strip_suffix(']') {
                        // A service has its experiments in its own file or in others, and one or several.
                        Some(_)
                            if is_experiment && service(at).is_some_and(|it| it.1.is_empty()) =>
                        {
                            self.read_experiments(inner, &format!("{at}.experiments"));
                        }
                        _ => self.read(inner, &format!("{at}.{key}"), is_secret),
                    }
                }
            }
            YamlValue::List(items)
                if !items.is_empty() && items.iter().all(|it| name(it).is_some()) =>
            {
                for item in items.iter() {
                    let name = name(item).unwrap_or_default();
                    self.read(item, &format!("{at}[{name}]"), is_secret);
                }
            }
            YamlValue::Map(_) | YamlValue::List(_) | YamlValue::Leaf(..) => {
                // In quotes the feature `NO` is a text, and without them `false`.
                let is_quoted = at.contains(".features.") && node.plain().is_none();
                let text = match text(node) {
                    word if is_quoted && is_keyword(&word) => format!("\"{word}\""),
                    text => text,
                };
                self.found
                    .insert(at.to_owned(), Written { text, is_secret });
            }
        }
    }

    fn read_experiments(&mut self, node: &YamlNode<'_>, at: &str) {
        match &node.value {
            YamlValue::List(items) => {
                for item in items.iter() {
                    self.read_experiments(item, at);
                }
            }
            YamlValue::Leaf(..) if node.is_null() => {}
            YamlValue::Leaf(path, _) => {
                let Ok(file) = self.files.read(&self.file.name, path) else {
                    return;
                };
                for document in documents(&file.text).unwrap_or_default() {
                    self.read_experiment(&document.root, at);
                }
            }
            YamlValue::Map(_) => self.read_experiment(node, at),
        }
    }

    fn read_experiment(&mut self, node: &YamlNode<'_>, at: &str) {
        let (YamlValue::Map(entries), Some(name)) = (&node.value, name(node)) else {
            return;
        };
        for (key, inner) in entries.iter().filter(|(key, _)| !is_extension(key)) {
            self.read(inner, &format!("{at}[{name}].{key}"), false);
        }
    }
}

fn name<'n>(node: &'n YamlNode<'_>) -> Option<&'n str> {
    NAMES.iter().find_map(|key| node.get(key))?.text()
}

/// A value in one line.
fn text(node: &YamlNode<'_>) -> String {
    match &node.value {
        YamlValue::Leaf(text, _) => text.to_string(),
        YamlValue::List(items) => {
            let items: Vec<String> = items.iter().map(text).collect();
            format!("[{}]", items.join(", "))
        }
        YamlValue::Map(entries) if entries.is_empty() => "{}".to_owned(),
        YamlValue::Map(entries) => {
            let entries = entries.iter();
            let entries = entries.map(|(key, inner)| format!("{key}: {}", text(inner)));
            format!("{{ {} }}", entries.collect::<Vec<_>>().join(", "))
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

    fn changes(before: &str, after: &str) -> Vec<String> {
        let found = fields(before, "").changes_of(&fields(after, ""), "shop");
        let shown = |it: &FieldChange| format!("{} {:?} {:?}", it.field, it.before, it.after);
        found.iter().map(shown).collect()
    }

    #[test]
    fn scalars_are_compared_as_they_are_written() {
        let pairs = [
            ("1.10", "1.1"),
            ("1e3", "1000"),
            ("007", "7"),
            ("no", "false"),
            ("1e999", "2e999"),
        ];
        for (one, other) in pairs {
            let build = |id| format!("    versions: [{{ name: v1, build_id: {id} }}]\n");
            let expected = format!("versions[v1].build_id Some({one:?}) Some({other:?})");
            assert_eq!(changes(&build(one), &build(other)), [expected]);
            assert_eq!(changes(&build(one), &build(&format!("'{one}'"))), [""; 0]);

            let both = format!(
                "    colors: {{ {one}: a, {other}: b }}\n    versions: [{{ name: {one} }}, {{ name: {other} }}]\n"
            );
            let one_left =
                format!("    colors: {{ {other}: b }}\n    versions: [{{ name: {other} }}]\n");
            let expected = [
                format!("colors.{one} Some(\"a\") None"),
                format!("versions[{one}].name Some({one:?}) None"),
            ];
            assert_eq!(changes(&both, &one_left), expected);
        }
    }

    #[test]
    fn quotes_count_where_they_make_a_feature_a_text() {
        let group = |value| {
            format!(
                "    experiment: {{ experiment: e, groups: [{{ name: g, features: {{ c: {value} }} }}] }}\n"
            )
        };
        assert_eq!(changes(&group("NO"), &group("'NO'")).len(), 1);
        assert_eq!(changes(&group("DE"), &group("'DE'")).len(), 0);
    }

    #[test]
    fn merges_and_documents_count_and_extensions_do_not() {
        let plain = "    mint: { a: 1, b: 2 }\n";
        let merged =
            "---\nx-mint: &m { a: 1, b: 1 }\nservices: [{ name: shop, mint: { b: 2, <<: *m } }]\n";
        assert_eq!(changes(plain, merged), [""; 0]);
        assert_eq!(fields(plain, "").other_changes(&fields(merged, "")), []);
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
