//! `spec.workload`, which stands for two versions and the rollout between them.

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::json::set;
use crate::names::{CANDIDATE_SUFFIX, ServiceRef, candidate_name, is_label};
use crate::track::Track;

/// Releases each new pod template of one Deployment. ombre runs the candidate. The versions are `stable` and `candidate`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Workload {
    /// The name of the Deployment.
    pub(crate) deployment: String,
    /// The Service that selects its pods.
    pub(crate) service: ServiceRef,
    /// The API version that it serves, if `versions` lists others. Default: v1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) api: Option<String>,
    /// How long pods stay after every proxy has stopped using them. Default: 30s.
    pub(crate) drain: Option<Millis>,
    /// Whether a candidate may run beside the stable pods although the Deployment's strategy never overlaps two builds.
    /// Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) overlap: bool,
    /// Any text that changes with the pod template. It raises the Release's generation, so that `helm --wait` waits for the
    /// status of that template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revision: Option<String>,
    /// The share for which the first pods are started.
    #[serde(default)]
    #[schemars(skip)]
    pub(crate) first_share: Share,
}

impl Workload {
    /// Writes the fields that it stands for, or returns a mistake and its path below `spec`.
    pub(super) fn expand(
        &self,
        spec: &mut Map<String, Value>,
        has_members: bool,
    ) -> Result<(), (&'static str, &'static str)> {
        self.check(spec)?;
        let Some(Value::Object(rollout)) = spec.get_mut("rollout") else {
            return Err((
                ".rollout",
                "is missing: say how each new template ramps, like `{ weight: 5 }`",
            ));
        };
        if rollout
            .insert("candidate".to_owned(), json!("candidate"))
            .is_some_and(|name| name != "candidate")
        {
            return Err((
                ".rollout.candidate",
                "is derived from `workload`: remove it",
            ));
        }
        if rollout
            .insert("retry".to_owned(), json!("manual"))
            .is_some_and(|retry| retry != "manual")
        {
            return Err((
                ".rollout.retry",
                "must be `manual`, because a failed template is not retried automatically: remove it",
            ));
        }
        // The policy allows more, to leave room for the changes of a template.
        let standing = rollout.get("expect").and_then(Value::as_array);
        if standing.is_some_and(|it| it.len() > ExpectedChange::MOST) {
            return Err((".rollout.expect", "has too many entries: use at most 32"));
        }
        let candidate = ServiceRef {
            name: candidate_name(&self.deployment),
            ..self.service.clone()
        };
        let api = self.api.as_deref().or(has_members.then_some("v1"));
        let versions =
            [("stable", &self.service), ("candidate", &candidate)].map(|(name, service)| {
                let mut version = json!({ "name": name, "service": service });
                if let Some(api) = api {
                    set(&mut version, "", "api", api.into());
                }
                version
            });
        spec.insert("versions".to_owned(), json!(versions));
        spec.insert("default".to_owned(), json!("stable"));
        Ok(())
    }

    fn check(&self, spec: &Map<String, Value>) -> Result<(), (&'static str, &'static str)> {
        let name = &self.deployment;
        if spec.contains_key("default") {
            Err((".default", "cannot be combined with `workload`: remove it"))
        } else if spec.get("versions").is_some_and(|it| *it != json!([])) {
            Err((
                ".versions",
                "cannot be combined with `workload`, except for versions with `release`: remove the others",
            ))
        } else if !is_label(&candidate_name(name))
            || !name.starts_with(char::is_lowercase)
            || name.ends_with(CANDIDATE_SUFFIX)
        {
            Err((
                ".workload.deployment",
                "must be a DNS label of at most 57 characters that begins with a letter and does not end in `-ombre`, because it also names the candidate's Service",
            ))
        } else if self.service.subset.is_some() {
            Err((
                ".workload.service",
                "has a `subset`, but the candidate gets a Service of its own: remove it here, and list the subset in `bind`",
            ))
        } else if spec
            .get("degrade")
            .is_some_and(|degrade| degrade.get("sync_log").is_some())
        {
            Err((
                ".degrade.sync_log",
                "cannot be combined with `workload`, which returns users to the stable version without applying it",
            ))
        } else {
            Ok(())
        }
    }
}

/// Tells the policy which builds the service of a workload runs.
pub(super) fn describe_builds(service: &mut Map<String, Value>, track: Option<&Track>) {
    let (stable, candidate) = match track {
        Some(Track::Releasing(build)) => (build.stable.as_ref(), Some(build)),
        Some(Track::Settled(stable)) => (stable.as_ref(), None),
        Some(Track::Waiting(_)) | None => (None, None),
    };
    let first = service.get_mut("versions").and_then(|it| it.get_mut(0));
    if let Some((version, id)) = first.zip(stable) {
        set(version, "", "build_id", json!(id));
    }
    if let Some(rollout) = service.get_mut("rollout") {
        let serial = candidate.map_or(0, |it| it.serial());
        set(rollout, "", "workload", serial.into());
        if let Some(before) = candidate.and_then(|it| it.stable_at_start) {
            set(rollout, "", "stable_at_start", json!(before));
        }
    }
}
