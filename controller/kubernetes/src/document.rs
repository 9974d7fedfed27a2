//! The policy document of a Release. Its first line is a comment with what it was made from, so the last good spec and the
//! track are stored, published and restored together with the policy. A policy needs a front and its members in one
//! document, so the front's has their services too, and a member's has only that line.

use ombre_language::compile::compile;
use ombre_language::load::{Files, Loaded, SourceFile, load, load_other};
use ombre_language::policy::SlotTables;
use ombre_language::problem::{Problem, Problems};
use ombre_language::raw::RawPolicy;
use ombre_plan::decisions::DecisionTable;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::json::set;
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
    /// `None` without a `workload`.
    pub(crate) track: Option<Track>,
}

/// The error has the position of a Release, where 0 is the front, and its first mistake.
pub(crate) type JointCheck = Result<(), (usize, Mistake)>;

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

    /// `members` has the origin of each member of its spec.
    pub(crate) fn document(&self, key: &Key, members: &[&Self], settings: &Settings) -> SourceFile {
        let origin = serde_json::to_string(self).unwrap_or_default();
        let services = if self.spec.is_member() {
            Vec::new()
        } else {
            let members = members.iter().map(|it| (&it.spec, it.track.as_ref()));
            services(key, (&self.spec, self.track.as_ref()), members, settings)
        };
        let policy = policy(&services);
        SourceFile {
            name: key.document(),
            text: format!("# {}\n{policy}\n", ascii(&origin)),
        }
    }
}

fn policy(services: &[Value]) -> Value {
    json!({ "apiVersion": "ombre/v1", "services": services })
}

/// The service of a Release, and then those of its members.
fn services<'s>(
    key: &Key,
    (spec, track): (&Spec, Option<&Track>),
    members: impl Iterator<Item = (&'s Spec, Option<&'s Track>)>,
    settings: &Settings,
) -> Vec<Value> {
    let mut services = vec![spec.service(key, settings, track)];
    for (member, (own, track)) in spec.members.iter().zip(members) {
        let mut service = own.service(&key.sibling(&member.release), settings, track);
        if let Some(api) = member.api() {
            versions(&mut service).for_each(|it| drop(it.insert("api".to_owned(), api.clone())));
        }
        services.push(service);
    }
    services
}

fn versions(service: &mut Value) -> impl Iterator<Item = &mut Map<String, Value>> {
    let all = service.get_mut("versions").and_then(Value::as_array_mut);
    all.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// The service of a Release, with stand-ins for its front or its members.
fn standalone(key: &Key, spec: &Spec, settings: &Settings) -> Value {
    let mut service = spec.service(key, settings, None);
    for version in versions(&mut service) {
        if let Some(name) = version.remove("member") {
            version.insert("cluster".to_owned(), name);
        }
    }
    if spec.is_member() {
        let host = format!("*.{}.svc", key.namespace);
        let route = json!({ "name": key.service(), "hosts": [host], "path": "/" });
        set(&mut service, "", "routes", json!([route]));
    }
    service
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
    let file_of = |spec: &Spec| SourceFile {
        name: key.document(),
        text: policy(&[standalone(key, spec, settings)]).to_string(),
    };
    let is_valid = |spec: &Spec| load(&[file_of(spec)], &NoFiles).is_ok();
    spec.choose_safeguards(settings.proxy(), is_valid);
    let file = file_of(&spec);
    let Loaded {
        policy,
        mut warnings,
    } = load(std::slice::from_ref(&file), &NoFiles)?;
    // Its callers are other Releases, which only the whole policy has.
    warnings.retain(|warning| !warning.path.starts_with(&format!("{SERVICE}.behind")));
    // A member gets these from its front.
    let inherited = ["unit", "routes"].map(|it| format!("{SERVICE}.{it}"));
    warnings
        .retain(|it| !(spec.is_member() && inherited.iter().any(|own| it.path.starts_with(own))));
    let namespace = &key.namespace;
    // On the types that the policy is loaded from, so that no spelling gets past it.
    load_other(file, |at, raw: RawPolicy| {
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

/// Checks a front together with its members, each of which is valid by itself.
pub(crate) fn check_together(
    key: &Key,
    front: &Spec,
    members: &[&Spec],
    settings: &Settings,
) -> JointCheck {
    let members = members.iter().map(|it| (*it, None));
    let file = SourceFile {
        name: key.document(),
        text: policy(&services(key, (front, None), members, settings)).to_string(),
    };
    let problems = load(&[file], &NoFiles).err();
    let Some(first) = problems.iter().flat_map(Problems::iter).next() else {
        return Ok(());
    };
    let place = first
        .path
        .strip_prefix("services[")
        .and_then(|it| it.split_once(']'));
    let (position, path) = place.unwrap_or_default();
    Err((
        position.parse().unwrap_or_default(),
        (path.replace("].member", "].release"), first.message.clone()),
    ))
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
