//! Why a candidate without a host waits.

use ombre_release::fleet::Member;
use ombre_release::machine::{HostStatus, Release};

/// What the candidate lacks, as a clause. `None` when it is not known to lack anything.
pub(super) fn lack(release: &Release) -> Option<&'static str> {
    Some(match release.reach.missing?.status {
        HostStatus::Available => return None,
        HostStatus::NoHealthyHost => "its cluster has no healthy host",
        HostStatus::NoCluster => "an Envoy does not have its cluster",
        HostStatus::NoEndpoint => "the policy gives its cluster no healthy endpoint",
    })
}

/// What the hold means, and what ends it.
pub(super) fn held(service: &str, member: &Member) -> String {
    let (candidate, cluster) = (&member.names().candidate, &member.spec.candidate_cluster);
    let lack = lack(&member.release).unwrap_or("it has no healthy host");
    let status = member.release.reach.missing.map(|missing| missing.status);
    if status == Some(HostStatus::NoCluster) {
        return format!(
            "{candidate} cannot advance because {lack}. The ramp resumes when `{cluster}` has a healthy host: add the cluster, run `ombre init` again, and reload Envoy"
        );
    }
    format!(
        "{candidate} cannot advance because {lack}. The ramp resumes when `{cluster}` has a healthy host; to override, run `ombre set-weight {service} PERCENT --reason WHY`"
    )
}
