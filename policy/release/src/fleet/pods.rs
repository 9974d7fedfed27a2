//! What the releases of Kubernetes workloads know of their pods.

use ombre_plan::share::Share;

use super::{Fleet, Member, PodState, Tick, WayBack};
use crate::duration::Moment;

impl Fleet {
    /// The largest share for which a candidate has ready pods, if ombre scales it.
    #[must_use]
    pub fn capacity(&self, service: &str, member: &Member) -> Option<Share> {
        let is_scaled = member.spec.rules.is_scaled;
        is_scaled.then(|| self.capacities.get(service).copied().unwrap_or_default())
    }

    /// Whether the users of a promoted candidate may return to the stable pods. `None` until those are replaced.
    #[must_use]
    pub fn way_home(&self, service: &str, now: Moment) -> Option<WayBack> {
        match self.moves_with_peers(service) {
            true => Some(WayBack::Safe),
            false => self.member(service)?.way_home(now),
        }
    }

    pub(super) fn observe_pods(&mut self, samples: &Tick, now: Moment) {
        self.capacities.clone_from(&samples.capacities);
        let mut states = samples.pods.clone();
        states.retain(|service, it| *it != PodState::Replaced || !self.moves_with_peers(service));
        for (service, member) in &mut self.members {
            member.observe_pods(states.get(service).copied(), now);
        }
    }

    /// A trial would take the users of the whole group back, some of them to pods that still run an old build.
    fn moves_with_peers(&self, service: &str) -> bool {
        self.peers(service).any(|(_, it)| it.release.has_users())
    }
}
