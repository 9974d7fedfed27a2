//! The declared call chains, as the console draws them.

use std::collections::BTreeMap;

use ombre_access::Principal;
use ombre_delivery::policies::publish::ActivePolicy;
use serde::Serialize;
use utoipa::ToSchema;

/// A service that calls another one, or is called by one.
#[derive(Serialize, ToSchema)]
pub(super) struct ChainService {
    service: String,
    /// Its direct callers.
    behind: Vec<String>,
    /// In the order of the policy.
    versions: Vec<String>,
    /// The versions that have users now. They also serve the colors that this service does not map.
    serving: Vec<String>,
    /// The version that each of its colors leads to now.
    colors: BTreeMap<String, String>,
}

/// The principal's services in call chains.
pub(super) fn all(active: &ActivePolicy, principal: &Principal) -> Vec<ChainService> {
    let policy = &active.compiled.policy;
    let decisions = &active.decided.decisions;
    let visible = policy
        .chain_members()
        .filter(|member| principal.services.contain(member.name()));
    let members = BTreeMap::from_iter(visible.map(|member| (member.name(), member)));
    if members.is_empty() {
        return Vec::new();
    }
    let services = policy
        .services()
        .zip(policy.traffic(decisions, &active.compiled.slots.health));
    let views = services.filter_map(|((name, versions), (_, traffic))| {
        let member = members.get(name)?;
        let colors = member.colors().map(|(color, version)| {
            let fallback = decisions
                .services
                .get(name)
                .and_then(|it| it.degraded.get(version));
            (
                color.to_owned(),
                fallback.map_or(version, String::as_str).to_owned(),
            )
        });
        let callers = member
            .behind()
            .filter(|caller| members.contains_key(caller.as_str()));
        Some(ChainService {
            service: name.to_owned(),
            behind: callers.cloned().collect(),
            versions: versions.into_iter().map(str::to_owned).collect(),
            serving: traffic
                .into_iter()
                .filter(|part| part.share.slots() > 0)
                .map(|part| part.version)
                .collect(),
            colors: colors.collect(),
        })
    });
    views.collect()
}
