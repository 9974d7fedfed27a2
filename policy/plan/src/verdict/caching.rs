//! What a response depends on beside its URL, so that a shared cache hands it to no request that would get another.

use super::{Choice, Reason, ResolvedUnit};
use crate::plan::ServicePlan;
use crate::targeting::Effect;
use crate::vocabulary::{ColorSource, Detector, UnitSource, VersionSource};

impl Choice<'_> {
    /// Whether another API answers than the one that the request was meant for. A cache would serve that answer under the
    /// same URL after the version is back.
    pub(super) fn has_other_api(&self) -> bool {
        self.degraded
            .is_some_and(|meant| meant.number != self.serving.number)
    }

    /// Whether no shared cache may store the response. `Vary` is not enough for a new cookie, a token, a tag that is set
    /// behind the cache, an address, a pin or a diversion, which end
    /// unannounced, or a tester's color, which must not leak through a CDN that
    /// ignores `Vary`.
    pub(super) fn is_personal(&self, service: &ServicePlan) -> bool {
        let is_lane =
            |source| self.reason == Reason::Color || self.is_lane() || source == &ColorSource::Tag;
        self.is_staged
            || self.is_pinned()
            || matches!(self.unit, ResolvedUnit::Header(UnitSource::ADDRESS, _))
            || matches!(self.reason, Reason::Diverted | Reason::Breaker)
            || matches!(self.unit, ResolvedUnit::Minted(_))
            || self.recolored_by.is_some_and(is_lane)
            || self.depends_on_client(service)
    }

    /// Whether an address or a claim could have changed the answer, whether it did or not.
    fn depends_on_client(&self, service: &ServicePlan) -> bool {
        let mut uses = service.audience_uses().iter();
        uses.any(|used| used.is_private && (self.is_split || used.effect != Effect::Rollout))
    }

    /// Writes the value of `Vary` to `names`. It is empty for an ordinary request while all users get the same.
    pub(super) fn list_deciding_headers(&self, service: &ServicePlan, names: &mut Vec<u8>) {
        let for_all = match self.is_split || self.hop.is_some_and(|hop| hop.is_split_behind) {
            true => &service.vary.with_rollout,
            false => &service.vary.without_rollout,
        };
        names.clear();
        names.extend_from_slice(for_all.as_bytes());
        let detector = self.request.map(|request| request.detector);
        let asks_by_header = !matches!(detector, None | Some(Detector::Path | Detector::Query));
        // The list for all requests, if there is one, already names the version headers.
        if asks_by_header && for_all.is_empty() {
            for name in service.detect.iter().filter_map(VersionSource::header) {
                add(names, name);
            }
        }
        if matches!(self.unit, ResolvedUnit::Token(_)) {
            add(names, "authorization");
        }
        // A color that maps to no version here may do so at the next hop.
        if let Some(name) = self.recolored_by.and_then(ColorSource::header) {
            add(names, name);
        }
    }
}

/// Adds the value of a member's `Vary` to that of its front. The headers that have led to the member then count too.
#[inline(never)]
pub(super) fn add_of_member(names: &mut Vec<u8>, front: &ServicePlan, of_member: &[u8]) {
    let Some(own) = str::from_utf8(of_member).ok().filter(|it| !it.is_empty()) else {
        return;
    };
    let detected = front.detect.iter().filter_map(VersionSource::header);
    for name in own.split(',').map(str::trim_ascii).chain(detected) {
        add(names, name);
    }
}

#[inline(never)]
fn add(names: &mut Vec<u8>, name: &str) {
    let mut listed = names.split(|byte| *byte == b',');
    if listed.any(|listed| listed.trim_ascii() == name.as_bytes()) {
        return;
    }
    if !names.is_empty() {
        names.extend_from_slice(b", ");
    }
    names.extend_from_slice(name.as_bytes());
}
