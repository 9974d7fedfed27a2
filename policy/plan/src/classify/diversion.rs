//! During a test the stable version serves some of the requests that the rollout gives the candidate.

use super::Chooser;
use crate::decisions::{Diversion, Diverted};
use crate::outcomes::Fingerprint;
use crate::verdict::VersionRequest;

impl<E: Fn() -> [u8; 16]> Chooser<'_, '_, E> {
    /// Whether the test is about this request, and the other version may serve it.
    #[cold]
    pub(super) fn is_diverted(
        &self,
        diversion: &Diversion,
        candidate: u8,
        request: Option<VersionRequest>,
        unit: Option<Fingerprint>,
    ) -> bool {
        let is_tested = match &diversion.requests {
            Diverted::Unit(tested) => unit.map(Fingerprint::get) == Some(*tested),
            Diverted::Route(tested) => self.route_name == tested,
        };
        let number = |version| self.service.version(version).map(|version| version.number);
        // The rollout decides a request for a version number only between the versions that share it.
        let has_asked_number = request.is_none() || number(diversion.to) == number(candidate);
        is_tested
            && has_asked_number
            && !self.admission.kept.has(diversion.to)
            && self.decision.fallback(diversion.to).is_none()
            && self.decision.frozen(diversion.to).is_none()
            && self.decision.frozen(candidate).is_none()
    }
}
