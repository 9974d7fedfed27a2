//! Where the changes in a sync log go. A store belongs to its version, so two slots keep theirs when they swap roles.

use std::collections::BTreeMap;

use super::{Policy, Service};
use crate::raw::{RawService, RawSyncLog};
use crate::report::Field;

/// A store that receives changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SyncTarget {
    /// Its service.
    pub service: String,
    /// Its version. `None` if it gets the whole log, which then ends with its release.
    pub version: Option<String>,
    /// The address that applies a change.
    pub url: String,
    /// Whether it belongs to the stable version.
    pub is_stable: bool,
    /// Whether the candidate's changes reach it before a rollback.
    pub is_continuous: bool,
}

impl Policy {
    /// The stores of all services with a sync log.
    pub fn sync_targets(&self) -> impl Iterator<Item = SyncTarget> {
        self.services
            .iter()
            .filter_map(Service::sync_targets)
            .flatten()
    }

    /// Those of one service.
    #[must_use]
    pub fn sync_targets_of(&self, service: &str) -> Vec<SyncTarget> {
        self.service(service)
            .and_then(Service::sync_targets)
            .unwrap_or_default()
    }
}

impl Service {
    fn sync_targets(&self) -> Option<Vec<SyncTarget>> {
        let degrade = self.degrade.as_ref()?;
        let url = &degrade.settings.sync_log.as_ref()?.apply_url;
        let stable = &self.stable()?.name;
        let target = |version: Option<&String>, url: &String| SyncTarget {
            service: self.name.clone(),
            version: version.cloned(),
            url: url.clone(),
            is_stable: version.is_none_or(|it| it == stable),
            is_continuous: degrade.apply_urls.is_some(),
        };
        Some(match (&degrade.apply_urls, self.spare()) {
            (Some(urls), _) => urls
                .iter()
                .map(|(version, url)| target(Some(version), url))
                .collect(),
            (None, Some(spare)) => vec![target(Some(stable), url), target(Some(&spare.name), url)],
            (None, None) => self.rollout.iter().map(|_| target(None, url)).collect(),
        })
    }
}

/// Checks that `apply_urls` names the two versions of the release.
pub(super) fn apply_urls(
    at: &Field<'_>,
    raw: &RawSyncLog,
    service: &RawService,
    stable: &str,
) -> Option<BTreeMap<String, String>> {
    let urls = raw.apply_urls.clone()?;
    let at = at.key("sync_log.apply_urls");
    let mut needed = vec![stable.to_owned()];
    if let Some(rollout) = &service.rollout {
        needed.push(rollout.candidate.clone());
        needed = rollout.slots.clone().unwrap_or(needed);
    }
    if raw.apply_url.is_some() {
        at.error("replaces `apply_url`: remove one of the two");
    } else if urls.len() != 2 || !needed.iter().all(|name| urls.contains_key(name)) {
        at.error(format!(
            "must name exactly two versions: give an address for `{}`",
            needed.join("` and `")
        ));
    }
    Some(urls)
}
