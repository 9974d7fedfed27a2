//! Kubernetes objects in files, as people and `kubectl get` write them.

use anyhow::{Context, anyhow, bail};
use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::selector::Selector;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

/// The fields of `metadata` that the API server sets.
const OF_THE_SERVER: [&str; 6] = [
    "creationTimestamp",
    "generation",
    "managedFields",
    "resourceVersion",
    "selfLink",
    "uid",
];
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// All objects of a file with several documents or a `List`, without what the API server has added.
pub(crate) fn objects(bytes: &[u8]) -> anyhow::Result<Vec<Value>> {
    let source = ombre_language::text::decode(bytes)?;
    // kubectl reads `0440` as octal.
    let options = serde_saphyr::options! { legacy_octal_numbers: true,
    // The defaults are too small for the objects of a cluster. The size of a file is limited.
    budget: serde_saphyr::budget! { max_documents: 1 << 16, max_nodes: 1 << 22, max_events: 1 << 23 } };
    // Without the lines around the error, which may have secrets.
    let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(&source, options)
        .map_err(
            |error| match ombre_language::load::misplaced_space(&source) {
                Some(mistake) => anyhow!(mistake),
                None => anyhow!("{}", error.without_snippet()),
            },
        )?;
    let objects = documents.into_iter().flat_map(|mut document| {
        match document.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => vec![document],
        }
    });
    Ok(objects.filter(Value::is_object).map(as_applied).collect())
}

/// What tells objects apart: group, kind, namespace and name. A missing part is empty.
pub(crate) fn identity(object: &Value) -> [&str; 4] {
    let [version, kind, namespace, name] = [
        "/apiVersion",
        "/kind",
        "/metadata/namespace",
        "/metadata/name",
    ]
    .map(|pointer| text(object, pointer).unwrap_or_default());
    let group = version.split_once('/').map_or("", |(group, _)| group);
    [group, kind, namespace, name]
}

/// Whether an object is of this kind, in any version.
pub(crate) fn is(kind: Kind, object: &Value) -> bool {
    let [group, name, ..] = identity(object);
    (group, name) == (kind.group, kind.name)
}

/// Whether Helm owns an object, and would undo or refuse an edit of it.
pub(crate) fn is_of_helm(object: &Value) -> bool {
    let manager = object.pointer("/metadata/labels/app.kubernetes.io~1managed-by");
    manager.is_some_and(|name| name == "Helm")
}

pub(crate) fn new_object(kind: Kind, namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": kind.api_version(),
        "kind": kind.name,
        "metadata": { "name": name, "namespace": namespace },
    })
}

/// Such as "the EnvoyProxy `edge/internal`".
pub(crate) fn described(object: &Value) -> String {
    match identity(object) {
        [_, kind, "", name] => format!("the {kind} `{name}`"),
        [_, kind, namespace, name] => format!("the {kind} `{namespace}/{name}`"),
    }
}

/// Whether `labels` has all that `wanted` has.
pub(crate) fn has_labels(labels: Option<&Value>, wanted: Option<&Value>) -> bool {
    Selector::of_labels(wanted.unwrap_or_default()).matches_at(labels.unwrap_or_default(), "")
}

fn as_applied(mut object: Value) -> Value {
    drop_nulls(&mut object);
    remove(&mut object, "", "status");
    remove(&mut object, "/metadata/annotations", LAST_APPLIED);
    for field in OF_THE_SERVER {
        remove(&mut object, "/metadata", field);
    }
    if object.pointer("/metadata/annotations") == Some(&Map::new().into()) {
        remove(&mut object, "/metadata", "annotations");
    }
    object
}

/// Kubernetes reads a field without a value as a missing one, except in a patch, where it deletes one.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, it| !it.is_null());
            for (_, inner) in fields.iter_mut().filter(|(name, _)| *name != "patch") {
                drop_nulls(inner);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

pub(crate) fn to_yaml(objects: &[Value]) -> anyhow::Result<String> {
    // A long value stays on one line, where people search for it.
    let options = || serde_saphyr::ser_options! { folded_wrap_chars: 1 << 20 };
    let text = |object| serde_saphyr::to_string_with_options(object, options());
    let texts = objects.iter().map(text);
    Ok(texts.collect::<Result<Vec<_>, _>>()?.join("---\n"))
}

pub(crate) fn text<'v>(value: &'v Value, pointer: &str) -> Option<&'v str> {
    at(value, pointer)?.as_str()
}

/// [`Value::pointer`] without escapes, for which that allocates twice at every step.
fn at<'v>(value: &'v Value, pointer: &str) -> Option<&'v Value> {
    pointer
        .split('/')
        .skip(1)
        .try_fold(value, |value, step| match value {
            Value::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => value.get(step),
        })
}

/// The items of a list, which may be missing.
pub(crate) fn items<'v>(value: &'v Value, pointer: &str) -> &'v [Value] {
    let items = at(value, pointer).and_then(Value::as_array);
    items.map_or(&[], Vec::as_slice)
}

/// Reads each item of the list `name`, which may be missing. `place` is that of `parent`, for errors.
pub(crate) fn list<T: DeserializeOwned>(
    parent: &Value,
    place: &str,
    name: &str,
) -> anyhow::Result<Vec<T>> {
    let items = match parent.get(name) {
        None => return Ok(Vec::new()),
        Some(Value::Array(items)) => items,
        Some(_) => bail!("{place}.{name}: write a list, with a `-` before each item"),
    };
    let read = |(at, item)| T::deserialize(item).with_context(|| format!("{place}.{name}[{at}]"));
    items.iter().enumerate().map(read).collect()
}

pub(crate) fn remove(value: &mut Value, pointer: &str, field: &str) {
    if let Some(Value::Object(fields)) = value.pointer_mut(pointer) {
        fields.remove(field);
    }
}

/// Removes the items of a list that `is_removed` accepts. If that empties it, the list and the maps on its path go too.
pub(crate) fn remove_items(value: &mut Value, path: &[&str], is_removed: &impl Fn(&Value) -> bool) {
    match (value, path) {
        (Value::Array(items), []) => items.retain(|item| !is_removed(item)),
        (Value::Object(fields), [name, rest @ ..]) => {
            let is_empty = |value: &Value| *value == json!([]) || *value == json!({});
            if let Some(inner) = fields.get_mut(*name).filter(|inner| !is_empty(inner)) {
                remove_items(inner, rest, is_removed);
                if is_empty(inner) {
                    fields.remove(*name);
                }
            }
        }
        _ => {}
    }
}

/// A field below a value. What is missing on the way is created; `None` if something else than a map is there.
pub(crate) fn field<'v>(value: &'v mut Value, path: &[&str]) -> Option<&'v mut Value> {
    path.iter().try_fold(value, |value, name| {
        if value.is_null() {
            *value = Map::new().into();
        }
        Some(value.as_object_mut()?.entry(*name).or_insert(Value::Null))
    })
}

/// The same for a field that is a list.
pub(crate) fn list_field<'v>(value: &'v mut Value, path: &[&str]) -> Option<&'v mut Vec<Value>> {
    let list = field(value, path)?;
    if list.is_null() {
        *list = Value::Array(Vec::new());
    }
    list.as_array_mut()
}

/// Adds an item to such a list, unless it is there.
pub(crate) fn append(value: &mut Value, path: &[&str], item: Value) -> Option<()> {
    let list = list_field(value, path)?;
    if !list.contains(&item) {
        list.push(item);
    }
    Some(())
}

/// Whether a Service, a subset or a namespace may have this name.
pub(crate) fn is_label(text: &str) -> bool {
    text.len() <= 63 && !text.contains('.') && is_name(text)
}

/// Whether other objects may have this name.
pub(crate) fn is_name(text: &str) -> bool {
    let is_part = |part: &str| {
        let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
        !part.is_empty() && part.trim_matches('-') == part && part.bytes().all(is_allowed)
    };
    text.len() <= 253 && text.split('.').all(is_part)
}
