//! The `degrade` block: how the candidate is judged, and which version takes over when it fails.

mod checks;
mod counting;
mod settings;

use std::collections::BTreeMap;

use ombre_plan::outcomes::{CountingOptions, Remarks};
use ombre_release::guardrail::Guardrail;
use ombre_release::settings::{EvidenceSource, Settings, Terms};

use super::protection::Mechanisms;
use super::version::find_version;
use super::{guardrail, sync_log};
use crate::raw::{Disabled, JsonMode, RawDegrade, RawService};
use crate::report::Field;

/// A validated `degrade` block.
#[derive(Clone, Debug)]
pub(crate) struct Degrade {
    pub(crate) settings: Settings,
    /// Without those of the rollout.
    pub(crate) terms: Terms,
    /// The version that takes over; `None` for the default version.
    pub(crate) fallback: Option<u8>,
    /// Their queries are as they were written.
    pub(crate) guardrails: Vec<Guardrail>,
    pub(crate) counting: CountingOptions,
    pub(crate) remarks: Remarks,
    pub(crate) mechanisms: Mechanisms,
    /// By version, if the sync log runs in both directions.
    pub(crate) apply_urls: Option<BTreeMap<String, String>>,
}

impl Degrade {
    pub(crate) fn validate(
        at: &Field<'_>,
        raw: &RawDegrade,
        service: &RawService,
        candidate: Option<u8>,
        default: Option<u8>,
    ) -> Self {
        let fallback_at = at.key("fallback");
        let fallback = raw.fallback.as_ref();
        let fallback = fallback.and_then(|it| find_version(&fallback_at, &service.versions, it));
        let settings = settings::settings(at, raw);
        // The candidate and the stable version differ, also in their clusters: evidence is counted by cluster.
        let stable = default.map(|default| fallback.unwrap_or(default));
        let version = |number: Option<u8>| service.versions.get(usize::from(number?));
        if let (Some(candidate), Some(stable)) = (version(candidate), version(stable)) {
            let (name, other, cluster) = (&candidate.name, &stable.name, &stable.cluster);
            if name == other {
                fallback_at.error(format!(
                    "`{name}` is the candidate: name the version that it is rolled back to"
                ));
            } else if let Some(cluster) = cluster
                && candidate.cluster.as_ref() == Some(cluster)
            {
                at.error(format!("`{name}` and `{other}` have the same cluster `{cluster}`: evidence is counted by cluster, so give each its own"));
            }
        }
        let json = raw.json.unwrap_or(match settings.evidence.source {
            EvidenceSource::Filter => JsonMode::Contract,
            EvidenceSource::Statistics => JsonMode::Off,
        });
        let terms = Terms {
            lasting: raw.sustained.and_then(|it| it.lasting).unwrap_or_default(),
            min_requests: raw.guards.and_then(|it| it.min_requests).unwrap_or(0),
            compares_json: json != JsonMode::Off,
            has_default_json: raw.json.is_none(),
            tolerates_blank_json: json == JsonMode::Contract,
            is_strict: json == JsonMode::Strict,
            keeps_streams: raw.disable.iter().any(|it| matches!(it, Disabled::Streams)),
            has_json_errors: raw.errors.iter().any(|it| it.json.is_some()),
            ..Terms::default()
        };
        let stable = raw.fallback.as_ref().unwrap_or(&service.default);
        let disabled_remarks = raw.disable.iter().filter_map(Disabled::remark);
        Self {
            settings,
            apply_urls: raw
                .sync_log
                .as_ref()
                .and_then(|log| sync_log::apply_urls(at, log, service, stable)),
            terms,
            fallback,
            counting: counting::options(at, raw, service),
            remarks: disabled_remarks.fold(Remarks::ALL, Remarks::without),
            mechanisms: Mechanisms::validate(at, raw, service),
            guardrails: guardrail::validate(&at.key("guardrails"), &raw.guardrails),
        }
    }
}

#[cfg(test)]
mod tests;
