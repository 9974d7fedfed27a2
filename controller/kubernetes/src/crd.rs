//! The CustomResourceDefinition of `Release`, generated from the types of the policy language.

use std::collections::BTreeMap;

use ombre_language::raw::RawService;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::json::set;
use crate::names::{GROUP, ServiceRef};
use crate::spec::Workload;
use crate::status::Status;

/// The keywords that are copied as they are. Defaults stay with the controller.
const KEYWORDS: [&str; 7] = [
    "description",
    "type",
    "enum",
    "required",
    "minimum",
    "maximum",
    "pattern",
];

/// With a mesh: the Services whose routing rules the Release takes. Without `routes`, defaults to that of the first version.
#[derive(JsonSchema)]
struct Bind(#[expect(dead_code, reason = "only its schema is used")] Vec<ServiceRef>);

/// Rules that keep leading to a bound Service alone, as `ROUTE/RULE`, or `ROUTE` for all rules of a route.
#[derive(JsonSchema)]
struct ExceptRules(#[expect(dead_code, reason = "only its schema is used")] Vec<String>);

/// In place of `service`: a Release of this namespace that has a `workload` and no `routes`. It serves the version with its
/// own canaries. Needs the chart's gateway.
#[derive(JsonSchema)]
struct MemberRelease(#[expect(dead_code, reason = "only its schema is used")] String);

/// The definition.
pub fn definition() -> Value {
    // A field that the API server drops, such as `priority: 0`, makes a later `helm install` conflict with `kubectl apply`.
    let column = |name, kind, path: &str| json!({ "name": name, "type": kind, "jsonPath": path });
    let ready = r#".status.conditions[?(@.type=="Ready")]"#;
    let columns = [
        column("Phase", "string", ".status.phase"),
        column("Share", "number", ".status.share"),
        column("Stable", "string", ".status.stable.revision"),
        column("Candidate", "string", ".status.candidate.revision"),
        column("Ready", "string", &format!("{ready}.status")),
        column("Reason", "string", &format!("{ready}.reason")),
        column("Age", "date", ".metadata.creationTimestamp"),
        json!({ "name": "Message", "type": "string", "jsonPath": format!("{ready}.message"), "priority": 1 }),
    ];
    let mut status = schema::<Status>();
    // Helm takes a resource without a status for ready.
    status.insert("default".to_owned(), json!({ "observedGeneration": -1 }));
    let schema = json!({
        "type": "object",
        "description": "A service whose versions ombre routes, analyzes and rolls out.",
        "required": ["spec"],
        "properties": { "spec": spec(), "status": status },
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("releases.{GROUP}") },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": { "kind": "Release", "listKind": "ReleaseList", "plural": "releases", "singular": "release" },
            "versions": [{
                "name": "v1",
                "served": true,
                "storage": true,
                "subresources": { "status": {} },
                "additionalPrinterColumns": columns,
                "schema": { "openAPIV3Schema": schema },
            }],
        },
    })
}

fn spec() -> Value {
    let mut spec = Value::from(schema::<RawService>());
    // The API server would prune an unknown field, and leave a valid rollout to a stale Deployment.
    let mut removed = schema::<BTreeMap<String, String>>();
    let description = "No longer supported: a Release that has it is refused. Use `workload`.";
    removed.insert("description".to_owned(), description.into());
    replace(&mut spec, "name", "deployments", removed);
    replace(&mut spec, "", "workload", schema::<Workload>());
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("required");
        // Marks are for the routes that `ombre init` adopts.
        if let Some(Value::Object(properties)) = fields.get_mut("properties") {
            properties.remove("marks");
        }
        fields.insert(
            "anyOf".to_owned(),
            json!([{ "required": ["workload"] }, { "required": ["versions", "default"] }]),
        );
    }
    replace(&mut spec, "bind", "bind", schema::<Bind>());
    replace(&mut spec, "", "except_rules", schema::<ExceptRules>());
    if let Some(Value::Object(routes)) = spec.pointer_mut("/properties/routes") {
        let description = "The requests that belong to the service. With `bind` they are optional, and only name parts of it.";
        routes.insert("description".to_owned(), description.into());
    }
    if let Some(version) = spec.pointer_mut("/properties/versions/items") {
        replace(version, "cluster", "service", schema::<ServiceRef>());
        replace(version, "member", "release", schema::<MemberRelease>());
        let either = json!([{ "required": ["service"] }, { "required": ["release"] }]);
        set(version, "", "anyOf", either);
    }
    spec
}

/// Replaces a property by an optional one.
fn replace(object: &mut Value, old: &str, new: &str, schema: Map<String, Value>) {
    if let Some(Value::Object(properties)) = object.get_mut("properties") {
        properties.remove(old);
        properties.insert(new.to_owned(), schema.into());
    }
    if let Some(Value::Array(required)) = object.get_mut("required") {
        required.retain(|name| name != old);
    }
}

fn schema<T: JsonSchema>() -> Map<String, Value> {
    let settings = SchemaSettings::draft2020_12().with(|it| it.inline_subschemas = true);
    structural(
        settings
            .into_generator()
            .into_root_schema_for::<T>()
            .as_value(),
    )
}

/// Kubernetes needs one type for each field. A field with several forms is left to the controller.
fn structural(schema: &Value) -> Map<String, Value> {
    let copied = KEYWORDS
        .iter()
        .filter_map(|&it| Some((it.to_owned(), schema.get(it)?.clone())));
    let mut result = Map::from_iter(copied);
    let alternatives = ["anyOf", "oneOf"]
        .iter()
        .filter_map(|it| schema.get(it)?.as_array());
    let is_null = |kind: Option<&Value>| kind.is_some_and(|kind| kind == "null");
    let alternatives = Vec::from_iter(alternatives.flatten().filter(|it| !is_null(it.get("type"))));
    let words: Option<Vec<_>> = alternatives
        .iter()
        .map(|it| it.get("const").filter(|it| it.is_string()))
        .collect();
    match (alternatives.as_slice(), words) {
        ([], _) => {}
        ([_, ..], Some(words)) => result.extend([
            ("type".to_owned(), json!("string")),
            ("enum".to_owned(), json!(words)),
        ]),
        ([only], None) => result = structural(only).into_iter().chain(result).collect(),
        _ => {}
    }
    if let Some(Value::Array(words)) = result.get_mut("enum") {
        words.retain(|it| !it.is_null());
    }
    if let Some(Value::Array(mut kinds)) = result.get("type").cloned() {
        kinds.retain(|it| !is_null(Some(it)));
        match kinds.as_slice() {
            [only] => drop(result.insert("type".to_owned(), only.clone())),
            _ => result.retain(|keyword, _| keyword == "description"),
        }
    }
    if !result.contains_key("type") {
        result.insert(
            "x-kubernetes-preserve-unknown-fields".to_owned(),
            true.into(),
        );
        return result;
    }
    if let Some(Value::Object(properties)) = schema.get("properties") {
        let properties = properties
            .iter()
            .map(|(name, it)| (name.clone(), structural(it).into()));
        result.insert("properties".to_owned(), Value::Object(properties.collect()));
    }
    for keyword in ["items", "additionalProperties"] {
        let nested = schema.get(keyword).filter(|it| it.is_object());
        result.extend(nested.map(|it| (keyword.to_owned(), structural(it).into())));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chart_has_this_definition() {
        let text = include_str!("../../../deploy/helm/ombre/crds/releases.yaml");
        let committed: Value = serde_saphyr::from_str(text).unwrap();
        let fix = "run `ombre schema --crd > deploy/helm/ombre/crds/releases.yaml`";
        assert!(committed == definition(), "{fix}");
    }
}
