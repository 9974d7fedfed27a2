//! The policy document of a Release. Its first line is a comment with what it was made from, so the last good spec and the
//! track are stored, published and restored together with the policy.

use ombre_language::compile::compile;
use ombre_language::load::{Files, Loaded, SourceFile, load, load_other};
use ombre_language::policy::SlotTables;
use ombre_language::problem::{Problem, Problems};
use ombre_language::raw::ParsedPolicy;
use ombre_plan::decisions::DecisionTable;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::names::Key;
use crate::settings::Settings;
use crate::spec::{Mistake, Spec};
use crate::tenancy::Tenant;
use crate::track::Track;

/// The path of the service in a document.
const SERVICE: &str = "services[0]";

/// What a document is made from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) spec: Spec,
    /// `None` without `deployments` or `workload`.
    pub(crate) track: Option<Track>,
}

/// Refuses every file: they would be the controller's.
pub(crate) struct NoFiles;

impl Files for NoFiles {
    fn read(&self, _: &str, _: &str) -> Result<SourceFile, String> {
        Err("references a file, which a Release does not support: inline its content".to_owned())
    }
}

impl Origin {
    /// Reads the first line of a document.
    pub(crate) fn of(document: &str) -> Option<Self> {
        let (line, _) = document.strip_prefix("# ")?.split_once('\n')?;
        serde_json::from_str(line).ok()
    }

    pub(crate) fn document(&self, key: &Key, settings: &Settings) -> SourceFile {
        let origin = serde_json::to_string(self).unwrap_or_default();
        let policy = policy(self.spec.service(key, settings, self.track.as_ref()));
        SourceFile {
            name: key.document(),
            text: format!("# {}\n{policy}\n", ascii(&origin)),
        }
    }
}

fn policy(service: Value) -> Value {
    json!({ "apiVersion": "ombre/v1", "services": [service] })
}

/// Escapes in JSON what a YAML parser could take for the end of a comment.
fn ascii(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => text.push(byte.into()),
            _ => text.push_str(&format!("\\u{unit:04x}")),
        }
    }
    text
}

/// Checks a spec by itself, and returns it with its warnings.
pub(crate) fn check(
    key: &Key,
    text: &str,
    settings: &Settings,
) -> Result<(Spec, Vec<Problem>), Problems> {
    let mut spec = Spec::parse(key, text, settings.proxy()).map_err(|it| problem(key, it))?;
    let file = SourceFile {
        name: key.document(),
        text: policy(spec.service(key, settings, None)).to_string(),
    };
    let Loaded {
        policy,
        mut warnings,
    } = load(std::slice::from_ref(&file), &NoFiles)?;
    // Its callers are other Releases, which only the whole policy has.
    warnings.retain(|warning| !warning.path.starts_with(&format!("{SERVICE}.behind")));
    let namespace = &key.namespace;
    // On the types that the policy is loaded from, so that no spelling gets past it.
    load_other(file, |at, raw: ParsedPolicy| {
        for (at, service) in at.key("services").items(&raw.services.unwrap_or_default()) {
            Tenant {
                settings,
                namespace,
            }
            .check(&at, service);
        }
    })?;
    if let (Some(workload), Some(release)) = (&mut spec.workload, policy.release_of(&key.service()))
    {
        if !settings.manages(namespace) {
            let message = format!(
                "lets ombre write Deployments and Services: ask ombre's administrator for `namespaces.{namespace}.workloads`"
            );
            return Err(problem(key, (".workload".to_owned(), message)).into());
        }
        // A new revision alone is no reason to publish a policy.
        workload.revision = None;
        workload.first_share = release.rules.weight.max(
            release
                .rules
                .shadow
                .map(|shadow| shadow.share)
                .unwrap_or_default(),
        );
    }
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    spec.plan_bytes = plan.encode(&DecisionTable::default()).len();
    Ok((spec, warnings))
}

/// A mistake in the spec as a problem of the document.
pub(crate) fn problem(key: &Key, (path, message): Mistake) -> Problem {
    Problem::of_field(&key.document(), format!("{SERVICE}{path}"), message)
}

/// A problem of the document, with its place in the Release.
pub(crate) fn in_release(problem: &Problem) -> String {
    let Problem { path, message, .. } = problem;
    let Some(path) = path.strip_prefix(SERVICE) else {
        return message.clone();
    };
    let path = path.replace("].cluster", "].service");
    format!("spec{path}: {}", message.replace(SERVICE, "spec"))
}
