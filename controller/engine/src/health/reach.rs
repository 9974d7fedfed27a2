//! Names the Envoys that cannot reach a version, and corrects the figures of the versions for what clients get there.

use ombre_delivery::policies::compiled::Compiled;
use ombre_release::caveats::Detour;
use ombre_release::duration::Moment;
use ombre_release::health::{Figures, VersionSpec};
use ombre_status::health as sentences;

use super::monitors::Monitors;
use crate::Handle;

/// The misrouted requests that concern one version.
pub(super) struct Misrouted {
    /// Those that were meant for it, and went elsewhere.
    pub(super) lost: f64,
    /// The failures among those.
    failed: f64,
    /// Those of other versions that it has served.
    pub(super) gained: f64,
}

impl Handle {
    /// A sentence for each version that an Envoy cannot reach, with its service.
    pub fn unreached(&self, compiled: &Compiled) -> Vec<(String, String)> {
        let monitors = self.monitors.read();
        let lasting = monitors.misroutes.lasting().into_iter();
        let texts = lasting.map(|(detour, envoys)| {
            let text = sentences::unreached(&compiled.policy, detour, &envoys);
            (detour.service.clone(), text)
        });
        texts.collect()
    }
}

impl Monitors {
    /// The same for one version.
    pub(super) fn unreached(
        &self,
        compiled: &Compiled,
        service: &str,
        version: &str,
    ) -> Vec<String> {
        let lasting = self.misroutes.lasting().into_iter();
        let own = lasting.filter(|(it, _)| it.service == service && it.version == version);
        let texts = own.map(|(it, envoys)| sentences::unreached(&compiled.policy, it, &envoys));
        texts.collect()
    }

    /// What has become of a version's requests since a moment. Those of a member's slots are its version's at the front.
    pub(super) fn misrouted(
        &self,
        compiled: &Compiled,
        (service, version): (&str, &VersionSpec),
        begin: Moment,
    ) -> Misrouted {
        let policy = &compiled.policy;
        let member = version.member.as_ref().map(|it| &it.service);
        let lost = self.misroutes.since(begin, |it| {
            Some(&it.service) == member || it.service == service && it.version == version.name
        });
        // Only the first version on a cluster gets them.
        let has_served = |it: &Detour| {
            let mut own = policy.serving().filter(|(own, ..)| *own == service);
            let serving = own.find(|(.., cluster)| *cluster == it.cluster);
            (it.service == service || policy.front_of(&it.service) == Some(service))
                && serving.is_some_and(|(_, name, _)| name == version.name)
        };
        Misrouted {
            lost: lost.requests,
            failed: lost.failed,
            gained: self.misroutes.since(begin, has_served).requests,
        }
    }
}

impl Misrouted {
    /// The percentage of errors that the version's clients get, wherever their requests go.
    pub(super) fn errors(&self, own: &Figures) -> Option<f64> {
        let reached = match own.errors.trials {
            0 => 0.0,
            _ => (own.requests as f64 - self.lost).max(1.0),
        };
        let failed = own.errors.ratio() * reached + self.failed;
        let all = reached + self.lost;
        (all > 0.0).then(|| 100.0 * failed / all)
    }
}
